//! The rounds of a continuous backup between its checkpoints, and its heartbeat.
//!
//! A round usually costs one request. It relies on the periodic check of the claim, because its object is safe in a
//! store of any owner: only a manifest makes a chain part of a restore, and that renews the claim. A restore also seals
//! the chain, which stops it at once.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use stream_remote::backup::{BackupId, Coverage, Heartbeat, Key, Tail, TailUpload, UPLOADS_MAX, Writer};
use stream_types::WallMillis;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, sleep_until};

use super::{BackupStatus, Covered, Host, Scope};
use crate::{Created, Store, StoreError, Task, backoff};

const SUBJECT: &str = "the newest records";
const HEARTBEAT_SUBJECT: &str = "the heartbeat";

/// The chain of one process, in one generation.
pub(super) struct Chain<'a, H> {
    pub(super) store: &'a Store,
    pub(super) status: &'a BackupStatus,
    pub(super) host: &'a Arc<H>,
    pub(super) writer: Writer,
    pub(super) id: BackupId,
    pub(super) tail: Arc<Mutex<Tail>>,
    /// The first object that is not known to be stored, and the time up to which the chain is complete.
    pub(super) progress: Mutex<(u32, Option<WallMillis>)>,
    /// The next round is to show in its place that the broker runs.
    pub(super) has_heartbeat_failed: AtomicBool,
}

impl<H: Host> Chain<'_, H> {
    /// Ends when the chain cannot be continued. `None` with the runtime.
    pub(super) async fn run(&self, interval: Duration) -> Option<()> {
        loop {
            // Before the cut, so that the reported age is never too low.
            let began = Instant::now();
            let time = self.host.now();

            let host = Arc::clone(self.host);
            let tail = Arc::clone(&self.tail);
            let is_object_due = self.has_heartbeat_failed.swap(false, Ordering::Relaxed);
            let cut = move || {
                // The cut is taken under the lock, so it cannot fall between a checkpoint's cut and its place in the
                // chain.
                let mut tail = tail.lock();
                if is_object_due {
                    tail.request_object();
                }
                let cut = host.cut(Scope::Tail)?;
                let others = cut.uncovered().into();
                tail.begin(cut);
                Ok(Covered { until: began, others })
            };

            let mut period = interval;
            match spawn_blocking(cut).await.ok()? {
                Ok(covered) => {
                    if !Box::pin(self.upload_round()).await? {
                        return Some(());
                    }

                    // Only now are all objects stored, so only now may the round count as covered.
                    let end = move |tail: &mut Tail| (next_round_after(tail, interval), tail.take_damage(), tail.end());
                    let (next_after, damage, coverage) = self.with_tail(end).await?;
                    period = next_after;
                    self.host.report_damage(damage);

                    match coverage {
                        Coverage::Complete => {
                            self.progress.lock().1 = Some(time);
                            self.status.note_covered(covered, false);
                        }
                        Coverage::Incomplete { is_checkpoint_due: true } => self.status.begin_soon(),
                        Coverage::Incomplete { .. } => {}
                    }
                }
                Err(reason) => self.store.failed(Task::Backup, SUBJECT, &StoreError::Other(reason)),
            }

            sleep_until(began + period).await;
        }
    }

    /// Stores the objects of the round. `false` if the chain has ended, and `None` with the runtime.
    async fn upload_round(&self) -> Option<bool> {
        // Release 0.7.0 takes every hole in a chain for damage.
        let in_flight_max = if self.host.may_leave_holes() { UPLOADS_MAX as usize } else { 1 };

        // The read that has not returned one of the round's earlier objects.
        let final_read = Mutex::new(None);
        let earlier = stream::unfold((), |()| async {
            match self.with_tail(Tail::next_object).await {
                Some(Some(upload)) if !upload.is_last => Some((upload, ())),
                read => {
                    *final_read.lock() = read;
                    None
                }
            }
        });

        // The results come in order, so one slow upload holds up the window, and no hole lies far behind the end.
        let mut results = earlier.map(|upload| self.create(upload)).buffered(in_flight_max).boxed();
        while let Some(stored) = results.next().await {
            let Some(key) = stored else { return Some(false) };
            self.note_stored(key);
        }

        // The last object vouches for all others.
        let last = final_read.lock().take()?;
        if let Some(last) = last {
            let Some(key) = self.create(last).await else { return Some(false) };
            self.note_stored(key);
        }
        Some(true)
    }

    fn note_stored(&self, key: Key) {
        let next = &mut self.progress.lock().0;
        assert_eq!(
            key,
            Key::Data(self.writer, self.id, *next),
            "the heartbeat vouches only for a prefix without holes"
        );
        *next += 1;
    }

    /// Runs until it is dropped.
    pub(super) async fn beat(&self, period: Duration) -> Option<()> {
        let period_ms = u64::try_from(period.as_millis()).unwrap_or(u64::MAX);
        for count in 0.. {
            let began = Instant::now();
            let write = || async {
                let written = self.write_heartbeat(count, period_ms).await;
                if matches!(written, Err(StoreError::OwnerMissing { .. })) {
                    self.status.note_lost();
                }
                written
            };
            self.store.retry(Task::Backup, HEARTBEAT_SUBJECT, write).await;

            if count % 2 == 1 {
                self.status.check_newest(self.store).await;
            }
            sleep_until(began + period).await;
        }
        None
    }

    async fn write_heartbeat(&self, count: u64, period_ms: u64) -> Result<(), StoreError> {
        self.store.check_owner_recently().await?;

        let (next, complete_at) = *self.progress.lock();
        let heartbeat = Heartbeat { chain: self.id, next, complete_at, count, period_ms };
        let written = self.put_if_current(Key::Heartbeat(self.writer), heartbeat.encode()).await;
        if written.is_err() {
            self.has_heartbeat_failed.store(true, Ordering::Relaxed);
        }
        written
    }

    async fn put_if_current(&self, key: Key, bytes: Bytes) -> Result<(), StoreError> {
        if self.host.writer() == self.writer { self.store.put(&key.to_string(), bytes).await } else { Ok(()) }
    }

    async fn with_tail<T: Send + 'static>(&self, work: impl FnOnce(&mut Tail) -> T + Send + 'static) -> Option<T> {
        let tail = Arc::clone(&self.tail);
        spawn_blocking(move || work(&mut tail.lock())).await.ok()
    }

    /// Waits for the end of an outage. `None` if the chain has ended.
    async fn create(&self, TailUpload { key, bytes, .. }: TailUpload) -> Option<Key> {
        let attempt = || async {
            self.store.check_owner_recently().await?;
            if self.host.writer() != self.writer {
                return Ok(None);
            }

            // A create never replaces an object, so it cannot overwrite the seal of a restore.
            self.store.create(&key.to_string(), bytes.clone()).await.map(Some)
        };

        match Box::pin(self.store.retry(Task::Backup, SUBJECT, attempt)).await {
            Some(Created::Stored) => {
                let mut state = self.status.0.lock();
                state.uploaded_bytes += bytes.len() as u64;
                state.tail_bytes += bytes.len() as u64;
                Some(key)
            }
            Some(Created::Exists(_)) => {
                // A restore, or a twin of this process. The renewal fails and says which, unless this cluster still
                // owns the store.
                self.store.retry(Task::Backup, SUBJECT, || self.store.renew_claim()).await;
                sleep(backoff(1)).await;
                None
            }
            None => None,
        }
    }
}

/// The time from the beginning of the current round to that of the next.
fn next_round_after(tail: &Tail, interval: Duration) -> Duration {
    if tail.has_failed() {
        interval.min(backoff(1))
    } else if tail.has_backlog() {
        // Such a round has uploaded records, so the store sets the pace.
        Duration::ZERO
    } else {
        interval
    }
}
