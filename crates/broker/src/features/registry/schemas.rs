//! The registry's state on this broker: its own replay of `_schemas`, and the compiled schemas.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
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

/// A compiled schema takes several times its text, so the cached texts may be only `hanzo.memory.bytes` divided by this.
const VALIDATORS_MEMORY_PART: u64 = 32;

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
    /// The registry's memory. Measuring it takes too long for a connection's thread.
    registry_bytes: AtomicU64,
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
        let text_bytes = usize::try_from(context.config.memory_bytes / VALIDATORS_MEMORY_PART).unwrap_or(usize::MAX);
        let validators = SyncMutex::new(ValidatorCache::within(text_bytes));

        let (registry, registry_bytes, replayed, changing, topics_changed, catch_up) = Default::default();
        Schemas { context, registry, registry_bytes, replayed, changing, topics_changed, validators, catch_up }
    }

    /// Everything that is registered, as far as it is replayed here.
    pub(crate) fn registry(&self) -> Arc<Registry> {
        self.registry.load_full()
    }

    /// Replaces the state with a newer one.
    pub(super) fn publish(&self, registry: Registry, replayed: Replayed) {
        self.validators.lock().retain_known(&registry);
        self.registry_bytes.store(registry.memory_bytes() as u64, Ordering::Relaxed);
        self.registry.store(Arc::new(registry));
        self.replayed.send_replace(replayed);
    }

    /// Every broker keeps the whole registry in memory, so its API fills only an eighth of the budget. The error is for the client.
    pub(super) fn check_room_for_change(&self) -> Result<(), String> {
        self.check_room(self.context.config.memory_bytes / 8)
    }

    /// Clients may write to `_schemas` too, to move a registry in. They get twice as much, because a copy is of no use unless it is whole.
    pub(crate) fn check_room_for_produce(&self) -> Result<(), String> {
        self.check_room(self.context.config.memory_bytes / 4)
    }

    fn check_room(&self, bytes_max: u64) -> Result<(), String> {
        if self.registry_bytes.load(Ordering::Relaxed) < bytes_max {
            return Ok(());
        }
        Err(format!(
            "the registry has its maximum of {} of schemas: delete unused ones permanently, or raise hanzo.memory.bytes",
            stream_admin::figure::size(bytes_max)
        ))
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
