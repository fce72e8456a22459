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
use stream_store_logic::backup::{BackupId, ChainWindow, Coverage, Heartbeat, Key, Tail, TailUpload, Writer};
use stream_types::WallMillis;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, sleep_until};

use super::{BackupStatus, Covered, Host, Scope};
use crate::link::{Lane, Slot};
use crate::{Created, Store, StoreError, Task, backoff};

const SUBJECT: &str = "the newest records";
const HEARTBEAT_SUBJECT: &str = "the heartbeat";
/// Where requests are slow, an object has what one of them uploads in this time (seconds).
const OBJECT_SECONDS: f64 = 0.5;
/// The tail is behind while its rounds take longer.
const ROUND_TIME_MAX: Duration = Duration::from_secs(5);
/// Requests cost money.
const OBJECT_BYTES_MIN: usize = 2 << 20;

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
                Err(reason) => {
                    self.store.root.link.up.set_tail_behind(false);
                    self.store.failed(Task::Backup, SUBJECT, &StoreError::Other(reason));
                }
            }

            sleep_until(began + period).await;
        }
    }

    /// Stores the objects of the round. `false` if the chain has ended, and `None` with the runtime.
    async fn upload_round(&self) -> Option<bool> {
        let began = Instant::now();
        let (window, object_bytes) = self.size_round().await?;

        // The read that has not returned one of the round's earlier objects.
        let final_read = Mutex::new(None);
        let earlier = stream::unfold((), |()| async {
            // Before the read, so that the slots bound the memory.
            let slot = self.store.upload_slot(Lane::Tail, object_bytes).await;
            match self.with_tail(Tail::next_object).await {
                Some(Some(upload)) if !upload.is_last => Some(((upload, slot), ())),
                read => {
                    *final_read.lock() = read.map(|last| (last, slot));
                    None
                }
            }
        });

        // The results come in order, so one slow upload holds up the window, and no hole lies far behind the end.
        let mut results = earlier.map(|(upload, slot)| self.create(upload, slot, began)).buffered(window).boxed();
        while let Some(stored) = results.next().await {
            let Some(key) = stored else { return Some(false) };
            self.note_stored(key);
        }

        // The last object vouches for all others.
        let (last, slot) = final_read.lock().take()?;
        if let Some(last) = last {
            let Some(key) = self.create(last, slot, began).await else { return Some(false) };
            self.note_stored(key);
        }
        self.store.root.link.up.set_tail_behind(began.elapsed() > ROUND_TIME_MAX);
        Some(true)
    }

    /// Decides how many consecutive objects of the round may be in flight, and their size.
    async fn size_round(&self) -> Option<(usize, usize)> {
        let root = &self.store.root;
        let request_speed = if root.is_directory() { None } else { root.link.up.request_bytes_per_second() };

        let size = move |tail: &mut Tail| {
            // In a narrow window, smaller objects would only lower the throughput.
            if let Some(speed) = request_speed
                && tail.window() == ChainWindow::WIDE
            {
                tail.set_object_bytes(((speed * OBJECT_SECONDS) as usize).max(OBJECT_BYTES_MIN));
            }
            (tail.window(), tail.object_bytes())
        };
        let (window, object_bytes) = self.with_tail(size).await?;

        Some((window.objects() as usize, object_bytes))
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
        for count in 0..=u64::MAX {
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
    async fn create(
        &self,
        TailUpload { key, bytes, .. }: TailUpload,
        _slot: Slot,
        round_began: Instant,
    ) -> Option<Key> {
        let attempt = || async {
            self.store.check_owner_recently().await?;
            if self.host.writer() != self.writer {
                return Ok(None);
            }

            // A create never replaces an object, so it cannot overwrite the seal of a restore.
            self.store.create(&key.to_string(), bytes.clone()).await.map(Some)
        };

        // A tail that does not get on must not hold the other tasks back.
        let attempt = || async { attempt().await.inspect_err(|_| self.store.root.link.up.set_tail_behind(false)) };

        match Box::pin(self.store.retry(Task::Backup, SUBJECT, attempt)).await {
            Some(Created::Stored) => {
                // Before the slot is free, or another task would get it.
                if round_began.elapsed() > ROUND_TIME_MAX {
                    self.store.root.link.up.set_tail_behind(true);
                }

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
