//! Performs the actions of the state machines.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use stream_disk::throttle::in_background;
use stream_log::LogReader;
use stream_store_logic::tier::{Action, CopyError, Outcome, PartitionKey, SegmentCopy, SegmentId};
use tokio::sync::Semaphore;

use super::throttle::{Throttle, upload_rate};
use super::{CommitError, TierHost, TierStatus};
use crate::link::Lane;
use crate::{PART_BYTES, Store, StoreError, backoff};

/// Segments that a broker reads at a time. Each fills one part in memory; the link decides how many are in flight.
const COPIES_MAX: usize = 4;
/// Other requests that tiering has under way at a time.
const REQUESTS_MAX: usize = 16;
/// Read from the log at once.
const CHUNK_BYTES: usize = 1024 * 1024;

/// What all tiering tasks of a broker share.
#[derive(Debug)]
pub(super) struct Context<H> {
    pub(super) host: H,
    pub(super) store: Store,
    pub(super) status: TierStatus,
    pub(super) interval: Duration,
    copies: Semaphore,
    requests: Semaphore,
    throttle: Throttle,
}

impl<H: TierHost> Context<H> {
    pub(super) fn new(host: H, store: Store, status: TierStatus, interval: Duration) -> Context<H> {
        let store = store.in_lane(Lane::Tier);
        let copies = Semaphore::new(COPIES_MAX);
        let requests = Semaphore::new(REQUESTS_MAX);
        Context { host, store, status, interval, copies, requests, throttle: Throttle::new() }
    }

    /// The pause before the next round.
    pub(super) fn pause(&self, failed_rounds: u32) -> Duration {
        if failed_rounds == 0 { self.interval } else { backoff(failed_rounds) }
    }

    /// Performs an action of a partition's uploader.
    pub(super) async fn perform(
        &self,
        key: PartitionKey,
        log: Arc<LogReader>,
        action: Action,
    ) -> Result<Outcome, StoreError> {
        match action {
            Action::Copy(id) => self.copy(key, log, id).await,
            Action::Commit(range) => Ok(match self.host.commit(key, range).await {
                Ok(()) => Outcome::Done,
                Err(error) => {
                    tracing::debug!("{}: {error}", key.directory());
                    if matches!(error, CommitError::Refused(_)) { Outcome::Refused } else { Outcome::Failed }
                }
            }),
            other => self.request(other).await,
        }
    }

    /// Performs an action that is one request to the store.
    pub(super) async fn request(&self, action: Action) -> Result<Outcome, StoreError> {
        // Before the permit, so that any number of partitions share one renewal.
        match &action {
            Action::Put(key, _) => self.store.check_write(key).await?,
            // A sweep follows each commit. With backups, the claim of the next one covers that commit before anything
            // is deleted.
            Action::List(_) if self.host.backups().is_none() => self.store.renew_claim().await?,
            _ => {}
        }

        // The owner is checked after the wait for a permit, during which another cluster may have taken the store.
        let _permit = self.requests.acquire().await;
        self.store.check_owner().await?;

        match action {
            Action::Get(key) => self.store.get(&key).await.map(Outcome::Object),
            Action::Put(key, object) => self.store.put(&key, object).await.map(|()| Outcome::Done),
            Action::List(directory) => {
                Ok(Outcome::Keys(self.store.list(&directory).await?.into_iter().map(|object| object.key).collect()))
            }
            Action::Delete(key) => {
                self.store.delete(&key).await?;
                self.status.0.deleted_objects.fetch_add(1, Ordering::Relaxed);
                Ok(Outcome::Done)
            }
            Action::Copy(_) | Action::Commit(_) => unreachable!("only an uploader copies and commits"),
        }
    }

    async fn copy(&self, key: PartitionKey, log: Arc<LogReader>, id: SegmentId) -> Result<Outcome, StoreError> {
        let _permit = self.copies.acquire().await;
        self.store.check_owner().await?;

        let mut upload = self.store.upload(&key.log(&id));
        let mut copy = SegmentCopy::new(log, id);
        let mut part = self.store.buffers().take();
        while !copy.is_complete() {
            let filled = part.bytes.len();
            let read = move || {
                in_background(|| copy.read_into(&mut part.bytes, CHUNK_BYTES.min(PART_BYTES - filled)))?;
                Ok((copy, part))
            };
            (copy, part) = match blocking(read).await {
                Ok(read) => read,
                Err(error) => return copy_failed(error),
            };

            let rate = || upload_rate(self.host.copy_bytes_per_second(), self.status.backlog_bytes());
            self.throttle.acquire(part.bytes.len() - filled, rate).await;

            // A part that shared its buffer with the next one would keep both in memory.
            if part.bytes.len() >= PART_BYTES {
                let rest = part.bytes.split_off(part.bytes.len() / PART_BYTES * PART_BYTES);
                upload.write(part.freeze()).await?;
                part = self.store.buffers().take();
                part.bytes.extend(rest);
            }
        }
        upload.write(part.freeze()).await?;

        // Before the upload is finished: if the log has changed, the upload is dropped and no object appears.
        let now = self.host.now().wall;
        let copied = match blocking(move || copy.finish(now)).await {
            Ok(copied) => copied,
            Err(error) => return copy_failed(error),
        };

        // An upload can outlast a takeover.
        self.store.check_owner().await?;
        upload.finish().await?;
        self.status.0.uploaded_bytes.fetch_add(copied.segment.size, Ordering::Relaxed);
        Ok(Outcome::Copied(copied))
    }
}

/// DeleteRecords during an upload is no error: the next round starts at the new log start.
fn copy_failed(error: CopyError) -> Result<Outcome, StoreError> {
    match error {
        CopyError::LogChanged => Ok(Outcome::Failed),
        other => Err(StoreError::Other(other.to_string())),
    }
}

/// Runs work that reads the disk.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await.map_err(tokio::task::JoinError::try_into_panic) {
        Ok(result) => result,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The runtime is shutting down.
        Err(Err(_)) => std::future::pending().await,
    }
}
