//! The registry's state on this broker: its own replay of `_schemas`, and the compiled schemas.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use parking_lot::Mutex as SyncMutex;
use stream_schema::registry::{Registry, Subject, ValidatorCache};
use stream_schema::{SchemaType, Validator};
use stream_types::{Offset, Uuid};
use tokio::sync::{Mutex, Notify, watch};
use tokio::time::timeout;

use super::catch_up::CatchUpState;
use crate::context::Context;

/// How far the topic is replayed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Replayed {
    /// The topic; none before the first replay of one has come to its end.
    pub(crate) topic: Option<Uuid>,
    /// Everything below is in the registry.
    pub(crate) end: Offset,
}

/// What this broker knows of `_schemas`.
#[derive(Debug)]
pub(crate) struct Schemas {
    pub(super) context: Arc<Context>,
    registry: ArcSwap<Registry>,
    replayed: watch::Sender<Replayed>,
    /// Held while a change is decided and stored: the next one is decided with it.
    pub(super) changing: Mutex<()>,
    topics_changed: Notify,
    /// Compiled schemas, or why one cannot validate records.
    validators: SyncMutex<ValidatorCache<Result<TypedValidator, String>>>,
    pub(super) catch_up: CatchUpState,
}

type TypedValidator = (SchemaType, Arc<Validator>);

impl Schemas {
    pub(crate) fn new(context: Arc<Context>) -> Schemas {
        let (registry, replayed, changing, topics_changed, validators, catch_up) = Default::default();
        Schemas { context, registry, replayed, changing, topics_changed, validators, catch_up }
    }

    /// Everything that is registered, as far as it is replayed here.
    pub(crate) fn registry(&self) -> Arc<Registry> {
        self.registry.load_full()
    }

    /// Replaces the state with a newer one.
    pub(super) fn publish(&self, registry: Registry, replayed: Replayed) {
        self.validators.lock().retain_known(&registry);
        self.registry.store(Arc::new(registry));
        self.replayed.send_replace(replayed);
    }

    pub(crate) fn replayed(&self) -> Replayed {
        *self.replayed.borrow()
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<Replayed> {
        self.replayed.subscribe()
    }

    /// Waits until everything below `end` of the topic is replayed; whether that was within `wait`.
    pub(super) async fn wait_for(&self, topic: Uuid, end: Offset, wait: Duration) -> bool {
        let mut replayed = self.subscribe();
        let is_there = |replayed: &Replayed| replayed.topic == Some(topic) && replayed.end >= end;
        timeout(wait, replayed.wait_for(is_there)).await.is_ok_and(|found| found.is_ok())
    }

    /// The schema's validator, if it is cached.
    pub(crate) fn known(&self, registry: &Registry, subject: &Subject, id: i32) -> Option<TypedValidator> {
        let key = registry.schema_key(subject, id)?;
        self.validators.lock().get(&key)?.as_ref().ok().cloned()
    }

    /// The schema's validator, compiled on first use.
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

    /// Wakes the replay: topics or their partitions have changed.
    pub(crate) fn note_topics(&self) {
        self.topics_changed.notify_one();
    }

    pub(super) async fn topics_changed(&self) {
        self.topics_changed.notified().await;
    }
}
