//! The broker's side of `hanzo-stream backup`, and the last backup before a stop. Errors are messages for the operator.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::{Value, json};
use stream_metadata::Command;
use stream_metadata::commands::{ClaimStore, SuppliedEvent};
use stream_metadata::config_def::StaticConfig;
use stream_store::backup::{Catalog, read_manifest};
use stream_store::{Store, StoreError, backoff};
use stream_store_logic::backup::CLOCK_MARGIN;
use stream_types::Monotonic;
use tokio::time::{sleep, timeout};

use super::backup::{empty_topics, read_image};
use super::{StoreState, claims};
use crate::security::audit::AuditedChange;

/// How often `backup now` repeats a backup that lacks a partition, whose leader was probably just elected.
const RETRIES_MAX: u32 = 5;
/// A console page refreshes itself every few seconds, and a catalog costs a request for each backup.
const CATALOG_REUSED: Duration = Duration::from_secs(60);

/// When the catalog was read, and how many backups this broker had completed then.
#[derive(Debug, Default)]
pub(super) struct CachedCatalog(Mutex<Option<(Monotonic, u64, Arc<Catalog>)>>);

/// The kept backups, as `backup list` takes them. The newest names the topics that a restore would return empty.
pub async fn list(store: &Store, config: &StaticConfig) -> Result<Value, StoreError> {
    let catalog = Catalog::read(store).await?;
    let moments = catalog.moments().into_iter();
    let mut list: Vec<Value> = moments
        .map(|one| json!({"timestamp": one.time.0, "generation": one.generation, "brokers": one.brokers}))
        .collect();
    let intact = catalog.summaries().iter().filter(|backup| backup.image.is_some());
    if let Some((last, newest)) = list.last_mut().zip(intact.max_by_key(|backup| (backup.writer.generation, backup.id)))
    {
        let read = async {
            let manifest = read_manifest(store, newest.writer, newest.id).await?;
            Ok::<_, StoreError>(empty_topics(&read_image(store, &manifest).await?, config, manifest.tail.is_some()))
        };
        match read.await {
            // `restore --dry-run` names the damage.
            Err(error) if error.is_damage() => {}
            topics => last["empty_topics"] = topics?.into(),
        }
    }
    Ok(list.into())
}

impl StoreState {
    pub(crate) async fn list_backups(&self) -> Result<Value, String> {
        list(self.readable()?, &self.context.static_config).await.map_err(|error| error.to_string())
    }

    /// The catalog since this broker's last backup, and at most [`CATALOG_REUSED`] old.
    pub(crate) async fn recent_catalog(&self) -> Result<Arc<Catalog>, String> {
        let (now, completed, cached) =
            (self.context.clock.monotonic(), self.backups.completed(), self.catalog.0.lock().clone());
        if let Some((.., catalog)) =
            cached.filter(|(at, count, _)| *count == completed && now.since(*at) < CATALOG_REUSED)
        {
            return Ok(catalog);
        }
        let catalog = Arc::new(Catalog::read(self.readable()?).await.map_err(|error| error.to_string())?);
        *self.catalog.0.lock() = Some((now, completed, Arc::clone(&catalog)));
        Ok(catalog)
    }

    pub(crate) async fn back_up_now(&self) -> Result<Value, String> {
        self.check_backups().await?;

        // A restore of several backups distrusts the last margin of the slowest clock, and a commit may have the fastest.
        if self.context.image().brokers().count() > 1 {
            sleep(2 * CLOCK_MARGIN + Duration::from_millis(1)).await;
        }

        let mut failures = 0;
        loop {
            match self.backups.request().await {
                Err(_) if failures < RETRIES_MAX => failures += 1,
                result => return result.map(|time| json!({"timestamp": time.0})),
            }
            sleep(backoff(failures)).await;
        }
    }

    /// Takes a backup before a stop, if this broker takes any. Returns what is left of `wait`, unless another attempt is of no use.
    pub(crate) async fn back_up_last(&self, wait: Duration) -> Option<Duration> {
        let clock = self.context.clock;
        self.backups.age_ms(clock.wall())?;
        let deadline = clock.monotonic().plus(wait);
        let backup = async {
            self.check_backups().await?;
            // An offline partition keeps its earlier backup.
            let _ = self.backups.request().await;
            Ok(())
        };
        match timeout(wait, backup).await.unwrap_or_else(|_| Err(self.timeout_reason())) {
            Ok(()) => Some(deadline.since(clock.monotonic())),
            Err(reason) => {
                tracing::info!("stopping without a last backup: {reason}");
                None
            }
        }
    }

    /// Makes this cluster the writer of its store. It can be repeated after a failure at any step.
    pub(crate) async fn take_over(&self, change: &AuditedChange) -> Result<Value, String> {
        let store = self.writable()?;
        // A broker that has just started may be about to find out that the store has what it has lost.
        if store.check_owner().await.is_ok() {
            self.backups.delay_ended().await;
        }
        let is_changed = match store.renew_claim().await {
            Ok(()) => false,
            Err(StoreError::NotWriter { .. } | StoreError::Superseded { .. } | StoreError::Unclaimed { .. }) => true,
            Err(error) => return Err(error.to_string()),
        };
        if is_changed {
            let no_controller = |code| format!("no controller responds: {code}");
            self.context.metadata.catch_up().await.map_err(no_controller)?;
            let image = self.context.image();
            // Before anything is written: the new generation would let those backups expire.
            if Box::pin(claims::has_other_founding(store, &image)).await.map_err(|error| error.to_string())? {
                return Err(format!(
                    "the object store {} has the backups of another cluster with the same cluster id, and a takeover would let them \
                     expire: get that cluster back with `hanzo-stream restore` on an empty data directory, or give this one another \
                     hanzo.store.url",
                    store.url()
                ));
            }

            let attempt = change.attempt("TakeOverStore", format_args!("store {}", store.url()));
            let generation = store.begin_takeover(claims::owner(&image)).await.map_err(|error| error.to_string())?;

            let what = format!("store {} generation={generation}", store.url());
            let events = vec![SuppliedEvent::new("TakeOverStore", what.clone())];
            let command = Command::ClaimStore(ClaimStore::TakeOver { generation });
            let submitted = change.submit_step(&self.context, command, events).await;
            if submitted.is_err() {
                // The store has changed, even if the controller never records it.
                change.changed("TakeOverStore", what);
            }
            attempt.dismiss();
            submitted.map_err(no_controller)?;

            store.renew_claim().await.map_err(|error| error.to_string())?;
            tracing::info!("this cluster has taken over the object store {}, in generation {generation}", store.url());
        }
        Ok(json!({"url": store.url().to_string(), "changed": is_changed}))
    }

    /// Makes the archive name this cluster's store.
    pub(crate) async fn take_over_archive(&self, change: &AuditedChange) -> Result<Value, String> {
        let store = self.writable()?;
        let archive = claims::named_archive(&self.context, store)
            .ok_or("hanzo.archive.url is not set: the archive is a part of the store")?;
        store.renew_claim().await.map_err(|error| error.to_string())?;
        let is_changed = archive.check_archive_owner().await.is_err();
        if is_changed {
            let attempt = change.attempt("TakeOverArchive", format_args!("archive {}", archive.url()));
            archive.take_over_archive().await.map_err(|error| error.to_string())?;
            attempt.succeeded();
            tracing::info!("this cluster has taken over the archive {}", archive.url());
        }
        Ok(json!({"url": archive.url().to_string(), "changed": is_changed}))
    }

    /// Why work on the store has not ended in time, as far as that is known.
    pub(crate) fn timeout_reason(&self) -> String {
        let problem = self.client.iter().flat_map(Store::problems).next();
        problem.map_or_else(|| "it did not complete in time".to_owned(), |problem| problem.message)
    }

    /// Fails if waiting for a backup is of no use.
    pub(crate) async fn check_backups(&self) -> Result<(), String> {
        let store = self.writable()?;
        if self.context.config.backup_interval.is_none() {
            return Err("backups are off: they need hanzo.backup.continuous=true or remote.log.storage.system.enable=true, and hanzo.backup.interval.ms above 0".to_owned());
        }
        match store.check_owner().await {
            Ok(()) | Err(StoreError::Unavailable { .. } | StoreError::Timeout { .. } | StoreError::NoController) => {
                Ok(())
            }
            Err(error) => Err(error.to_string()),
        }
    }

    fn readable(&self) -> Result<&Store, &'static str> {
        self.client.as_ref().ok_or("hanzo.store.url is not set")
    }

    fn writable(&self) -> Result<&Store, &'static str> {
        if self.context.image().is_clone() {
            Err("this cluster is a clone, and never changes the object store")
        } else {
            self.readable()
        }
    }
}
