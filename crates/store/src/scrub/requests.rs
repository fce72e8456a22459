//! The checks that do not wait for a pass.
//!
//! Local retention asks for the offsets that it is about to delete, and their batches are read once. A *suspect* is an offset at which a check or a reader has failed. It
//! is checked again until it is intact or has expired, and its last error is the partition's problem meanwhile.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::iter;
use parking_lot::Mutex;
use stream_store_logic::tier::PartitionKey;
use stream_types::Offset;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::segments::Sample;
use super::{Progress, Scrubber};
use crate::{StoreError, Task, backoff};

/// Retention deletes on the evidence of a check for this long.
const CONFIRMATION_VALID: Duration = Duration::from_secs(60);
/// Problems are reported again this often, because the store's status forgets them after two minutes.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);
/// Further suspects are dropped, and a later pass finds them again.
const SUSPECTS_MAX: usize = 256;
/// Partitions that are checked for retention at a time.
const CONCURRENT_MAX: usize = 16;
/// A repair that fails may have read a whole segment, so the next attempt waits this many times as long as it took.
const REPAIR_BACKOFF_FACTOR: u32 = 50;
/// Damage is checked again at least this often, unless that takes long.
const DAMAGE_BACKOFF_MAX: Duration = Duration::from_secs(60);

/// What the rest of the broker asks of the scrub, and knows of it. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Scrub(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    has_request: Notify,
    has_suspect: Notify,
    has_progress: AtomicBool,
    tier: Progress,
    backup: Progress,
}

#[derive(Debug, Default)]
struct State {
    /// The offsets that retention waits for.
    requested: BTreeMap<PartitionKey, Range<Offset>>,
    /// The offsets whose objects were found, and when.
    confirmed: BTreeMap<PartitionKey, (Range<Offset>, Instant)>,
    /// The offsets whose batches were all found intact.
    verified: BTreeMap<PartitionKey, Range<Offset>>,
    suspects: BTreeMap<(PartitionKey, Offset), Suspect>,
}

#[derive(Debug)]
struct Suspect {
    due: Instant,
    failures: u32,
    /// The partition's name and the last error.
    problem: Option<(String, StoreError)>,
}

impl Scrub {
    /// The offset up to which the store has recently had the objects of `offsets`. Requests a check of the rest, and does not wait.
    pub fn confirmed_end(&self, key: PartitionKey, offsets: Range<Offset>) -> Offset {
        let mut state = self.0.state.lock();
        if offsets.is_empty() {
            state.verified.remove(&key);
            return offsets.start;
        }
        let confirmed = state.confirmed.get(&key);
        let confirmed =
            confirmed.filter(|(range, at)| range.contains(&offsets.start) && at.elapsed() < CONFIRMATION_VALID);
        let end = confirmed.map_or(offsets.start, |(range, _)| range.end);
        if end < offsets.end {
            // From the start, because the next confirmation replaces this one.
            state.requested.insert(key, offsets);
            self.0.has_request.notify_one();
        }
        end
    }

    /// Whether more offsets were confirmed since the last call, so that retention should run again.
    pub fn take_progress(&self) -> bool {
        self.0.has_progress.swap(false, Ordering::Relaxed)
    }

    /// The passes over tiered segments.
    pub fn tier(&self) -> &Progress {
        &self.0.tier
    }

    /// The passes over the backup.
    pub fn backup(&self) -> &Progress {
        &self.0.backup
    }

    /// Has the segment with this offset checked and repaired soon.
    pub(crate) fn suspect(&self, key: PartitionKey, offset: Offset) {
        let suspects = &mut self.0.state.lock().suspects;
        if suspects.len() < SUSPECTS_MAX && !suspects.contains_key(&(key, offset)) {
            suspects.insert((key, offset), Suspect { due: Instant::now(), failures: 0, problem: None });
            self.0.has_suspect.notify_one();
        }
    }

    fn confirm(&self, key: PartitionKey, offsets: Range<Offset>, at: Instant) {
        // Retention would run again at once, and request the same check.
        assert!(!offsets.is_empty(), "only confirmed offsets count as progress");
        let earlier = self.0.state.lock().confirmed.insert(key, (offsets.clone(), at));
        let is_known = earlier.is_some_and(|(known, at)| known == offsets && at.elapsed() < CONFIRMATION_VALID);
        self.0.has_progress.fetch_or(!is_known, Ordering::Relaxed);
    }
}

impl Scrubber {
    /// Never ends. The loops are separate, so that a long repair does not delay the retention of other partitions.
    pub(super) async fn serve_requests(&self) {
        let shared = &self.scrub.0;
        let retention = async {
            loop {
                shared.has_request.notified().await;
                let requested = std::mem::take(&mut shared.state.lock().requested);
                iter(requested).for_each_concurrent(CONCURRENT_MAX, |(key, offsets)| self.confirm(key, offsets)).await;
            }
        };
        let suspects = async {
            loop {
                let next = shared.state.lock().suspects.iter().map(|(at, suspect)| (suspect.due, *at)).min();
                match next {
                    Some((due, (key, offset))) if due <= Instant::now() => self.check_suspect(key, offset).await,
                    Some((due, _)) => drop(timeout_at(due, shared.has_suspect.notified()).await),
                    None => shared.has_suspect.notified().await,
                }
            }
        };
        let reports = async {
            loop {
                tokio::time::sleep(REPORT_INTERVAL).await;
                self.backups.report_damage(&self.store);
                let mut state = shared.state.lock();
                state.confirmed.retain(|_, (_, at)| at.elapsed() < CONFIRMATION_VALID);
                for (name, error) in state.suspects.values().filter_map(|suspect| suspect.problem.as_ref()) {
                    self.store.failed(Task::Scrub, name, error);
                }
            }
        };
        tokio::join!(Box::pin(retention), Box::pin(suspects), reports);
    }

    /// Confirms the offsets up to the first segment that is not intact, which becomes a suspect.
    async fn confirm(&self, key: PartitionKey, mut offsets: Range<Offset>) {
        // Retention repeats its request while a check runs. What it has deleted since must not be downloaded again.
        if let Some(source) = self.host.source(key) {
            offsets.start = offsets.start.max(source.log.local_start());
        }
        if offsets.is_empty() {
            return;
        }

        let began = Instant::now();
        let (mut end, mut has_read) = (offsets.start, false);
        let manifest = match self.current_manifest(key).await {
            Ok(Some((source, manifest))) => {
                // Total retention has deleted the records below, in both tiers.
                end = end.max(source.range.start);
                manifest
            }
            Ok(None) => return,
            Err(_) => return self.scrub.suspect(key, offsets.start),
        };
        // The rest waits for the next request, so that the first segments are still confirmed when retention runs.
        while end < offsets.end
            && (!has_read || began.elapsed() < CONFIRMATION_VALID / 4)
            && let Some(segment) = manifest.segment_from(end).filter(|segment| segment.id.base <= end)
        {
            // The repair of a suspect needs the local copy.
            let is_suspect =
                self.scrub.0.state.lock().suspects.range((key, segment.id.base)..(key, segment.end)).next().is_some();
            if is_suspect {
                break;
            }
            let verified = self.scrub.0.state.lock().verified.get(&key).cloned().filter(|range| range.contains(&end));
            let is_known = verified.is_some();
            if let Err(failure) =
                self.verify(key, segment, if is_known { Sample::None } else { Sample::From(end) }).await
            {
                self.scrub.suspect(key, failure.offset);
                break;
            }
            end = segment.end;
            has_read |= !is_known;
            let verified_end = verified.map_or(end, |range| range.end.max(end));
            self.scrub.0.state.lock().verified.insert(key, offsets.start..verified_end);
        }
        if end > offsets.start {
            self.scrub.confirm(key, offsets.start..end, Instant::now());
        }
    }

    async fn check_suspect(&self, key: PartitionKey, offset: Offset) {
        let began = Instant::now();
        let name = self.host.source(key).map(|source| source.name);
        let checked = Box::pin(self.repair_at(key, offset)).await;
        let state = &mut *self.scrub.0.state.lock();
        let Some(mut suspect) = state.suspects.remove(&(key, offset)) else { return };
        if let (Err(error), Some(name)) = (checked, name) {
            self.store.failed(Task::Scrub, &name, &error);
            suspect.failures = suspect.failures.saturating_add(1);
            let mut wait = backoff(suspect.failures);
            if error.is_damage() {
                wait = (wait * suspect.failures).min(DAMAGE_BACKOFF_MAX).max(began.elapsed() * REPAIR_BACKOFF_FACTOR);
            }
            suspect.due = Instant::now() + wait;
            suspect.problem = Some((name, error));
            state.suspects.insert((key, offset), suspect);
            assert!(state.suspects.len() <= SUSPECTS_MAX, "a suspect that is retried keeps its own slot");
            return;
        }
        // Retention may have waited for it.
        self.scrub.0.has_progress.store(true, Ordering::Relaxed);
        let mut others = state.suspects.range((key, Offset(i64::MIN))..=(key, Offset(i64::MAX)));
        match (suspect.problem, others.find_map(|(_, other)| other.problem.as_ref())) {
            (Some(_), Some((name, error))) => self.store.failed(Task::Scrub, name, error),
            (Some((name, _)), None) => self.store.succeeded(Task::Scrub, &name),
            (None, _) => {}
        }
    }

    async fn repair_at(&self, key: PartitionKey, offset: Offset) -> Result<(), StoreError> {
        let Some((_, manifest)) = self.current_manifest(key).await? else { return Ok(()) };
        match manifest.segment_from(offset).filter(|segment| segment.id.base <= offset) {
            Some(segment) => self.verify_and_repair(key, segment, Sample::At(offset)).await,
            None => Ok(()),
        }
    }
}
