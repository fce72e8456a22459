//! Partitions that this broker is to lead and whose log is not open: why, and when it is tried again.
//!
//! - To clients such a partition is offline, like one in a failed log directory of Apache Kafka: it has no leader, and requests for it get
//!   KAFKA_STORAGE_ERROR. Nothing is written to the metadata log, and the state ends when the log opens.
//! - It is tried again by itself: after a second at first, then less and less often.
//! - What many have in common, too little space or too few descriptors, is logged once until every log is open again.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rustix::process::{Resource, getrlimit};
use stream_log::LogError;
use stream_partition::OpenPlan;
use stream_types::{ErrorCode, Monotonic};
use tokio::sync::oneshot;

use super::log_dirs::LogDirs;
use super::partition::Partition;
use super::unreadable::UnreadableLogs;
use super::worker::WorkerEvent;

/// Before the second attempt; each pause after it is twice as long as the one before.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// Space and descriptors may be free again at any moment, and a retry costs little.
const PAUSE_FOR_ROOM_MAX: Duration = Duration::from_secs(8);
/// Any other error needs an operator, and each retry may read a whole log.
const PAUSE_MAX: Duration = Duration::from_secs(256);
/// Once the backoff exceeds this, missing files count as lost, and other replicas may have their records.
const LOST_AFTER: Duration = Duration::from_secs(4);
/// `EMFILE` and `ENFILE`.
const OPEN_FILES_OF_PROCESS: i32 = 24;
const OPEN_FILES_OF_SYSTEM: i32 = 23;

/// Why a partition's log is not open.
#[derive(Debug)]
pub(super) struct Unopened {
    /// For people, in one line.
    reason: Arc<str>,
    /// `None` during an attempt, and if a retry cannot help.
    retry: Option<Retry>,
    pause: Duration,
    misses_log_dir: bool,
}

#[derive(Debug)]
struct Retry {
    plan: Box<OpenPlan>,
    due: Monotonic,
}

/// The partitions of this broker that are not open, all together.
#[derive(Debug, Default)]
pub(crate) struct UnopenedLogs {
    count: AtomicUsize,
    /// A log, open or not, was found damaged since the last check.
    has_damaged: AtomicBool,
    /// The shortages that were logged since every log was last open.
    logged: Mutex<Vec<Lack>>,
    /// The logs, open or not, with a file that cannot be read.
    pub(crate) unreadable: UnreadableLogs,
}

/// What many logs lack together.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Lack {
    Space,
    Descriptors,
}

impl UnopenedLogs {
    /// Their number. It is usually 0, which saves a scan of all partitions.
    pub(crate) fn count(&self) -> usize {
        self.count.load(Ordering::Acquire)
    }

    /// Makes the next check for damaged logs scan all of them.
    pub(crate) fn note_damaged(&self) {
        self.has_damaged.store(true, Ordering::Release);
    }

    /// Whether a log was found damaged since the last call.
    pub(crate) fn take_damaged(&self) -> bool {
        self.has_damaged.swap(false, Ordering::AcqRel)
    }

    /// Logs a shortage that many partitions share once, and a partition's own error each time.
    fn log(&self, partition: &Partition, lack: Option<Lack>, reason: &str) {
        let Some(lack) = lack else {
            tracing::error!(partition = %partition.id, "cannot open the log, its partition is offline: {reason}");
            return;
        };
        let mut logged = self.logged.lock();
        if !logged.contains(&lack) {
            logged.push(lack);
            tracing::error!(
                partition = %partition.id,
                "cannot open the log, its partition is offline (further partitions are not logged) until a retry succeeds: {reason}"
            );
        }
    }

    fn one_less(&self) {
        let before = self.count.fetch_sub(1, Ordering::AcqRel);
        assert!(before > 0, "a partition is counted once");
        if before == 1 && !std::mem::take(&mut *self.logged.lock()).is_empty() {
            tracing::info!("every log is open again");
        }
    }
}

impl Partition {
    /// Why the log is not open, if it should be.
    pub(crate) fn unopened(&self) -> Option<Arc<str>> {
        self.unopened.lock().as_ref().map(|unopened| Arc::clone(&unopened.reason))
    }

    /// The error code for a request that needs the log while it is not open.
    pub(crate) fn not_open(&self) -> ErrorCode {
        if self.unopened.lock().is_some() { ErrorCode::KafkaStorageError } else { ErrorCode::NotLeaderOrFollower }
    }

    /// Leaves the partition offline without retries, because its log directory is missing.
    pub(crate) fn miss_log_dir(&self, reason: Arc<str>) {
        self.set_unopened(Unopened { reason, retry: None, pause: PAUSE_MIN, misses_log_dir: true });
    }

    /// Whether the partition is offline because its log directory is missing.
    pub(crate) fn misses_log_dir(&self) -> bool {
        self.unopened.lock().as_ref().is_some_and(|unopened| unopened.misses_log_dir)
    }

    /// Opening the log by `plan` failed at `now`.
    pub(super) fn report_open_error(&self, error: &LogError, plan: Box<OpenPlan>, now: Monotonic) {
        let lack = lack(error);
        let reason = match limit(error) {
            Some(limit) => format!("{error}; {limit}"),
            None => error.to_string(),
        };
        let before = self.unopened.lock().as_ref().map(|unopened| (unopened.pause, Arc::clone(&unopened.reason)));
        let pause_max = if lack.is_some() { PAUSE_FOR_ROOM_MAX } else { PAUSE_MAX };
        let pause = before.as_ref().map_or(PAUSE_MIN, |(pause, _)| (*pause * 2).min(pause_max));
        // A failed directory is reported elsewhere, and so is one that belongs to another topic.
        let is_reported = matches!(error, LogError::Offline { .. } | LogError::TopicIdMismatch { .. });
        if !is_reported && before.is_none_or(|(_, known)| *known != *reason) {
            self.worker.unopened.log(self, lack, &reason);
        }
        let is_short = matches!(error, LogError::EndsBelowRecoveryPoint { .. });
        self.recovery(|state| state.lacks_tail |= is_short && state.phase().delays_leadership());
        if (is_short && pause > LOST_AFTER) || error.is_damage() {
            self.note_damaged(&error.to_string());
        }
        if let LogError::Disk(cause) = error
            && cause.source.kind() == std::io::ErrorKind::PermissionDenied
        {
            self.worker.unopened.unreadable.add(self, cause);
        }
        let retry = Some(Retry { plan, due: now.plus(pause) });
        self.set_unopened(Unopened { reason: reason.into(), retry, pause, misses_log_dir: false });
    }

    fn set_unopened(&self, unopened: Unopened) {
        if self.unopened.lock().replace(unopened).is_none() {
            self.worker.unopened.count.fetch_add(1, Ordering::AcqRel);
        }
    }

    /// The log is open, or its topic is deleted; the plan that was left.
    pub(super) fn clear_unopened(&self) -> Option<Box<OpenPlan>> {
        let unopened = self.unopened.lock().take()?;
        self.worker.unopened.one_less();
        Some(unopened.retry?.plan)
    }

    /// Changes what the log will be opened with.
    pub(super) fn change_plan(&self, change: impl FnOnce(&mut OpenPlan)) {
        if let Some(retry) = self.unopened.lock().as_mut().and_then(|unopened| unopened.retry.as_mut()) {
            change(&mut retry.plan);
        }
    }

    /// Opens a damaged log with holes in place of its damage; `false` if that is not what keeps it from opening.
    ///
    /// # Errors
    /// When the disk refuses.
    pub(crate) fn isolate_and_open(self: &Arc<Self>, log_dirs: &LogDirs) -> Result<bool, LogError> {
        let retry = self.unopened.lock().as_mut().and_then(|unopened| unopened.retry.take());
        // It is being opened.
        let Some(Retry { mut plan, due }) = retry else { return Ok(true) };
        let set_aside = match log_dirs.isolate_unopened(self, &mut plan) {
            Ok(Some(set_aside)) => set_aside,
            unchanged => {
                if let Some(unopened) = self.unopened.lock().as_mut() {
                    unopened.retry = Some(Retry { plan, due });
                }
                return unchanged.map(|_| false);
            }
        };
        set_aside.iter().for_each(|set_aside| tracing::error!(partition = %self.id, "{set_aside}"));
        let (reply, _) = oneshot::channel();
        let _ = self.worker.send(WorkerEvent::Open { partition: Arc::clone(self), plan, reply });
        Ok(true)
    }

    /// Opens an empty log in place of one that cannot be opened because it is damaged, and sets its segments aside.
    ///
    /// # Errors
    /// When the disk refuses.
    pub(crate) fn discard_and_open(self: &Arc<Self>, log_dirs: &LogDirs) -> Result<(), LogError> {
        let retry = self.unopened.lock().as_mut().and_then(|unopened| unopened.retry.take());
        // It is being opened.
        let Some(Retry { mut plan, due }) = retry else { return Ok(()) };
        match log_dirs.discard_unopened(self, &mut plan) {
            Ok(set_aside) => {
                set_aside.iter().for_each(|set_aside| tracing::error!(partition = %self.id, "{set_aside}"))
            }
            Err(error) => {
                if let Some(unopened) = self.unopened.lock().as_mut() {
                    unopened.retry = Some(Retry { plan, due });
                }
                return Err(error);
            }
        }
        self.clear_damage_report();
        let (reply, _) = oneshot::channel();
        let _ = self.worker.send(WorkerEvent::Open { partition: Arc::clone(self), plan, reply });
        Ok(())
    }

    /// Tries once more to open the log, if that is due; whether it was.
    pub(crate) fn open_again(self: &Arc<Self>, now: Monotonic) -> bool {
        let due = self.unopened.lock().as_mut().and_then(|unopened| unopened.retry.take_if(|retry| retry.due <= now));
        let Some(Retry { plan, .. }) = due else { return false };
        let (reply, _) = oneshot::channel();
        // A stopping worker opens nothing any more.
        let _ = self.worker.send(WorkerEvent::Open { partition: Arc::clone(self), plan, reply });
        true
    }
}

fn lack(error: &LogError) -> Option<Lack> {
    let LogError::Disk(disk) = error else { return None };
    match disk.source.raw_os_error() {
        Some(OPEN_FILES_OF_PROCESS | OPEN_FILES_OF_SYSTEM) => Some(Lack::Descriptors),
        _ => disk.is_no_space().then_some(Lack::Space),
    }
}

/// The limit that was reached, and where it is set.
fn limit(error: &LogError) -> Option<String> {
    let LogError::Disk(disk) = error else { return None };
    match disk.source.raw_os_error()? {
        OPEN_FILES_OF_PROCESS => {
            let limit = getrlimit(Resource::Nofile).current?;
            Some(format!("this process may have {limit} files open (ulimit -n, LimitNOFILE= of systemd)"))
        }
        OPEN_FILES_OF_SYSTEM => Some("this machine has no more files to open (sysctl fs.file-max)".to_owned()),
        _ => None,
    }
}
