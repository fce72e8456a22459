//! The schemas that this broker knows: its own replay of `_schemas`, and who waits for it.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use arc_swap::ArcSwap;
use parking_lot::Mutex as SyncMutex;
use stream_schema::registry::{Registry, Subject, ValidatorCache};
use stream_schema::{SchemaType, Validator};
use stream_types::{Monotonic, NodeId, Offset, Uuid};
use tokio::sync::{Mutex, Notify, watch};
use tokio::time::timeout;

/// How far the topic is replayed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Replayed {
    /// The topic; none before the first replay of one has come to its end.
    pub(crate) topic: Option<Uuid>,
    /// Everything below is in the registry.
    pub(crate) end: Offset,
}

/// What this broker knows of `_schemas`.
#[derive(Debug, Default)]
pub(crate) struct Schemas {
    registry: ArcSwap<Registry>,
    replayed: watch::Sender<Replayed>,
    /// Held while a change is decided and stored: the next one is decided with it.
    pub(crate) changing: Mutex<()>,
    topics_changed: Notify,
    /// Compiled schemas, or why one cannot validate records.
    validators: SyncMutex<ValidatorCache<Result<TypedValidator, String>>>,
    pub(crate) catch_up: CatchUpState,
}

type TypedValidator = (SchemaType, Arc<Validator>);

/// How this broker's replay compares with the leader's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Freshness {
    Current,
    Behind,
    /// The leader did not respond.
    Unknown,
}

/// The rounds of `registry::catch_up`.
#[derive(Debug, Default)]
pub(crate) struct CatchUpState {
    /// Held during a round.
    pub(crate) turn: Mutex<()>,
    pub(crate) begun: AtomicU64,
    pub(crate) last: SyncMutex<Option<CatchUpRound>>,
}

/// A finished round.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CatchUpRound {
    pub(crate) number: u64,
    pub(crate) leader: Option<NodeId>,
    pub(crate) freshness: Freshness,
    pub(crate) ended: Monotonic,
}

impl Schemas {
    /// Everything that is registered, as far as it is replayed here.
    pub(crate) fn registry(&self) -> Arc<Registry> {
        self.registry.load_full()
    }

    /// Takes over a newer state.
    pub(crate) fn publish(&self, registry: Registry, replayed: Replayed) {
        self.registry.store(Arc::new(registry));
        self.replayed.send_replace(replayed);
    }

    /// How far this broker is.
    pub(crate) fn replayed(&self) -> Replayed {
        *self.replayed.borrow()
    }

    /// Waits until everything below `end` of the topic is replayed; whether that was within `wait`.
    pub(crate) async fn wait_for(&self, topic: Uuid, end: Offset, wait: Duration) -> bool {
        let mut replayed = self.replayed.subscribe();
        let is_there = |replayed: &Replayed| replayed.topic == Some(topic) && replayed.end >= end;
        timeout(wait, replayed.wait_for(is_there)).await.is_ok_and(|found| found.is_ok())
    }

    /// What validates payloads by a schema, if that was needed before.
    pub(crate) fn known(&self, registry: &Registry, subject: &Subject, id: i32) -> Option<TypedValidator> {
        let key = registry.schema_key(subject, id)?;
        self.validators.lock().get(&key)?.as_ref().ok().cloned()
    }

    /// What validates payloads by a schema.
    ///
    /// # Errors
    /// When there is no such schema, or it cannot validate.
    pub(crate) fn validator(&self, registry: &Registry, subject: &Subject, id: i32) -> Result<TypedValidator, String> {
        let key = registry.schema_key(subject, id).ok_or("Schema not found")?;
        if let Some(known) = self.validators.lock().get(&key) {
            return known.clone();
        }
        // This error is not cached: a missing reference may still be replayed.
        let schema = registry.schema(subject, id).map_err(|error| error.message)?;
        let validator = schema.validator().map_err(|error| error.to_string());
        let typed = validator.map(|validator| (schema.schema_type(), Arc::new(validator)));
        let text_bytes = registry.text_bytes(subject, id);
        self.validators.lock().insert(key, text_bytes, typed.clone());
        typed
    }

    /// Topics or their partitions are others than before.
    pub(crate) fn note_topics(&self) {
        self.topics_changed.notify_one();
    }

    /// Waits for that.
    pub(crate) async fn topics_changed(&self) {
        self.topics_changed.notified().await;
    }
}
