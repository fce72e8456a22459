//! What the tasks report about the store: errors, lag and current problems. Metrics and `cluster status` read it from memory.
//!
//! Each cause is logged once, however many partitions and retries it affects. Each missing or damaged object is logged once too.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use parking_lot::Mutex;
use stream_types::{ProblemKind, WallMillis};
use tokio::time::Instant;

use crate::error::StoreError;
use crate::store::Store;

/// A failure that is not repeated for this long is forgotten.
const FAILURE_EXPIRY: Duration = Duration::from_secs(120);
/// A task that still needs the store has retried by then.
const RETRY_OVERDUE: Duration = Duration::from_secs(30);
/// A cause that comes and goes is logged at most once in this time.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// Failing subjects, and causes, that are remembered. Further ones are only counted.
const FAILURES_MAX: usize = 1024;
/// Objects that are logged for one cause. Further ones are only counted.
const OBJECTS_MAX: usize = 32;

/// A user of the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Task {
    /// Writes the archive.
    Archive,
    /// Uploads and deletes segments.
    Tier,
    /// Writes backups.
    Backup,
    /// Reads tiered records.
    Read,
    /// Checks the `cluster` object periodically.
    Check,
    /// Verifies and repairs objects.
    Scrub,
}

impl Task {
    /// Every task.
    pub const ALL: [Task; 6] = [Task::Archive, Task::Tier, Task::Backup, Task::Read, Task::Check, Task::Scrub];
    /// The tasks that can fall behind.
    pub const WRITERS: [Task; 3] = [Task::Archive, Task::Tier, Task::Backup];

    /// The value of the `task` label.
    pub fn name(self) -> &'static str {
        match self {
            Task::Archive => "archive",
            Task::Tier => "tier",
            Task::Backup => "backup",
            Task::Read => "read",
            Task::Check => "check",
            Task::Scrub => "scrub",
        }
    }
}

/// One cause of current failures.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreProblem {
    /// See [`StoreError::kind`].
    pub kind: ProblemKind,
    /// The store's URL, or the task and its subject.
    pub name: String,
    /// One line.
    pub message: String,
    /// The failure.
    pub error: StoreError,
}

/// The kind and the name of a problem.
type Cause = (ProblemKind, String);

#[derive(Debug, Default)]
pub(crate) struct Status(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    errors: [u64; Task::ALL.len()],
    pending_since: [Option<WallMillis>; Task::ALL.len()],
    failures: BTreeMap<(Task, String), Failure>,
    warnings: BTreeMap<Cause, Warning>,
}

#[derive(Debug)]
struct Failure {
    cause: Cause,
    message: String,
    error: StoreError,
    at: Instant,
    /// When the subject began to fail.
    since: Instant,
    /// False after a single transient error, which S3 returns routinely, or a single claim that a new controller does not show yet.
    is_confirmed: bool,
}

#[derive(Debug)]
struct Warning {
    at: Instant,
    is_resolved: bool,
    /// The keys of the objects that were logged.
    objects: BTreeSet<String>,
}

impl Store {
    /// Counts an error, logs its cause once, and shows it until the subject succeeds. `subject` is a partition, or empty.
    pub fn failed(&self, task: Task, subject: &str, error: &StoreError) {
        // The broker reports a missing controller by itself, and the task's lag grows.
        if *error == StoreError::NoController {
            return;
        }
        let warning = self.shared.status.0.lock().fail(task, subject, error, Instant::now());
        if let Some(message) = warning {
            tracing::warn!("{message}");
        }
    }

    /// Ends the failure of a subject, if it has one.
    pub fn succeeded(&self, task: Task, subject: &str) {
        let mut state = self.shared.status.0.lock();
        let resolved = state.succeed(task, subject);
        if task == Task::Check {
            state.hide_abandoned(Instant::now());
        }
        drop(state);

        if let Some((_, name)) = resolved {
            tracing::info!("the object store works again: {name}");
        }
    }

    /// Says since when the oldest unfinished work of a task has been due.
    pub fn set_pending_since(&self, task: Task, oldest: Option<WallMillis>) {
        self.shared.status.0.lock().pending_since[task as usize] = oldest;
    }

    /// How long the oldest unfinished work of a task has been due.
    pub fn lag(&self, task: Task, now: WallMillis) -> Duration {
        let since = self.shared.status.0.lock().pending_since[task as usize].unwrap_or(now);
        Duration::from_millis(u64::try_from(now.0.saturating_sub(since.0)).unwrap_or(0))
    }

    /// Failed attempts of a task since the process started.
    pub fn errors(&self, task: Task) -> u64 {
        self.shared.status.0.lock().errors[task as usize]
    }

    /// How long this process has been unable to use the store at all, if it is.
    pub fn inaccessible_for(&self) -> Option<Duration> {
        let mut state = self.shared.status.0.lock();
        state.expire(Instant::now());

        let of_url = |failure: &&Failure| failure.cause.1 == self.url().to_string();
        let failures = state.failures.values().filter(|it| it.is_confirmed && it.cause.0.is_store_access());
        failures.filter(of_url).map(|failure| failure.since.elapsed()).max()
    }

    /// The causes of current failures.
    pub fn problems(&self) -> Vec<StoreProblem> {
        self.shared.status.0.lock().problems(Instant::now())
    }
}

impl State {
    /// Returns the line to log, if any.
    fn fail(&mut self, task: Task, subject: &str, error: &StoreError, now: Instant) -> Option<String> {
        self.errors[task as usize] += 1;
        self.expire(now);
        let (name, message) = match error.url() {
            Some(url) => (url.to_owned(), error.to_string()),
            None if subject.is_empty() => (task.name().to_owned(), format!("{} failed: {error}", task.name())),
            None => (format!("{}:{subject}", task.name()), format!("{} of {subject} failed: {error}", task.name())),
        };
        let (key, cause) = ((task, subject.to_owned()), (error.kind(), name));
        let is_repeated = self.failures.contains_key(&key);
        if !is_repeated && self.failures.len() >= FAILURES_MAX {
            return None;
        }
        let is_confirmed = is_repeated
            || !matches!(
                error,
                StoreError::Unavailable { .. } | StoreError::NotWriter { .. } | StoreError::Unclaimed { .. }
            );
        let since = self.failures.get(&key).map_or(now, |earlier| earlier.since);
        let failure = Failure {
            cause: cause.clone(),
            message: message.clone(),
            error: error.clone(),
            at: now,
            since,
            is_confirmed,
        };
        if let Some(before) = self.failures.insert(key, failure) {
            self.resolve(&before.cause);
        }
        (is_confirmed && self.warn(cause, error, now)).then_some(message)
    }

    /// Records a warning, unless the cause and the object have been logged. Returns whether it did.
    fn warn(&mut self, cause: Cause, error: &StoreError, now: Instant) -> bool {
        let object = match error {
            StoreError::NotFound { key } | StoreError::Damaged { key, .. } | StoreError::Lost { key, .. } => Some(key),
            _ => None,
        };
        let is_new = match self.warnings.get(&cause) {
            Some(Warning { objects, .. }) => {
                objects.len() < OBJECTS_MAX && object.is_some_and(|key| !objects.contains(key))
            }
            None => self.warnings.len() < FAILURES_MAX,
        };
        if is_new {
            let mut objects = self.warnings.remove(&cause).map(|warning| warning.objects).unwrap_or_default();
            objects.extend(object.cloned());
            self.warnings.insert(cause, Warning { at: now, is_resolved: false, objects });
        }
        is_new
    }

    /// Returns the logged cause that has ended, if any.
    fn succeed(&mut self, task: Task, subject: &str) -> Option<Cause> {
        if self.failures.is_empty() {
            return None;
        }
        let cause = self.failures.remove(&(task, subject.to_owned()))?.cause;
        if task == Task::Check {
            // The outage is over, and a reader that it affected may never retry.
            self.failures.retain(|_, failure| failure.cause != cause);
        }
        self.resolve(&cause).then_some(cause)
    }

    /// The store responds. An outage may have ended between two checks, and a task that it affected may never retry.
    /// If one does and fails, it is shown again at once.
    fn hide_abandoned(&mut self, now: Instant) {
        for failure in self.failures.values_mut() {
            let is_transient = matches!(failure.error, StoreError::Unavailable { .. });
            if is_transient && now.duration_since(failure.at) >= RETRY_OVERDUE {
                failure.is_confirmed = false;
            }
        }
    }

    /// Marks the warning of a cause as resolved if nothing fails for it any more. Returns whether that is new.
    fn resolve(&mut self, cause: &Cause) -> bool {
        let has_ended = self.failures.values().all(|failure| failure.cause != *cause);
        let warning = self.warnings.get_mut(cause).filter(|_| has_ended);
        warning.is_some_and(|warning| !std::mem::replace(&mut warning.is_resolved, true))
    }

    fn expire(&mut self, now: Instant) {
        let is_old = |_: &(Task, String), failure: &mut Failure| now.duration_since(failure.at) >= FAILURE_EXPIRY;
        let expired: Vec<_> = self.failures.extract_if(.., is_old).collect();
        for (_, failure) in expired {
            self.resolve(&failure.cause);
        }
        self.warnings.retain(|_, warning| !warning.is_resolved || now.duration_since(warning.at) < WARNING_INTERVAL);
    }

    fn problems(&mut self, now: Instant) -> Vec<StoreProblem> {
        self.expire(now);
        let confirmed = self.failures.values().filter(|failure| failure.is_confirmed);
        let causes: BTreeMap<&Cause, &Failure> = confirmed.map(|failure| (&failure.cause, failure)).collect();
        let problem = |(cause, failure): (&Cause, &Failure)| StoreProblem {
            kind: cause.0.clone(),
            name: cause.1.clone(),
            message: failure.message.clone(),
            error: failure.error.clone(),
        };
        causes.into_iter().map(problem).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unavailable() -> StoreError {
        StoreError::unavailable("s3://b".to_owned(), "HTTP 503")
    }

    #[test]
    fn an_outage_is_one_warning_and_one_problem() {
        let (mut state, now) = (State::default(), Instant::now());
        let subjects = ["t-0", "t-1", "t-0", "t-1", "t-0"];
        let warned = subjects.map(|subject| state.fail(Task::Tier, subject, &unavailable(), now).is_some());
        assert_eq!(warned, [false, false, true, false, false]);
        assert_eq!((state.problems(now).len(), state.errors[Task::Tier as usize]), (1, 5));
        assert_eq!(state.succeed(Task::Tier, "t-0"), None);
        assert_eq!(state.succeed(Task::Tier, "t-1"), Some((ProblemKind::StoreUnavailable, "s3://b".to_owned())));
        assert_eq!(state.problems(now), []);
    }

    #[test]
    fn a_cause_that_comes_and_goes_is_logged_once_a_minute() {
        let (mut state, start) = (State::default(), Instant::now());
        let missing = StoreError::NotFound { key: "k".to_owned() };
        let mut warnings = 0;
        for second in 0..90 {
            warnings += state.fail(Task::Read, "t-0", &missing, start + Duration::from_secs(second)).iter().count();
            state.succeed(Task::Read, "t-0");
        }
        assert_eq!(warnings, 2);
    }

    #[test]
    fn a_failure_that_is_not_repeated_is_forgotten() {
        let (mut state, now) = (State::default(), Instant::now());
        state.fail(Task::Read, "t-0", &StoreError::NotFound { key: "k".to_owned() }, now);
        assert_eq!(state.problems(now)[0].message, "read of t-0 failed: the object k is missing from the object store");
        assert_eq!(state.problems(now + FAILURE_EXPIRY), []);
    }

    #[test]
    fn the_end_of_an_outage_ends_the_failures_of_readers() {
        let (mut state, now) = (State::default(), Instant::now());
        for task in [Task::Read, Task::Read, Task::Check] {
            state.fail(task, "", &unavailable(), now);
        }
        assert!(state.succeed(Task::Check, "").is_some());
        assert_eq!(state.problems(now), []);
    }

    #[test]
    fn each_bad_object_of_a_partition_is_logged_once() {
        let (mut state, now) = (State::default(), Instant::now());
        let mut logs = |key: usize| state.fail(Task::Read, "t-0", &StoreError::damaged(key, "bad"), now).is_some();
        assert_eq!([0, 0, 1, 0, 1].map(&mut logs), [true, false, true, false, false]);
        assert_eq!((2..100).filter(|key| logs(*key)).count(), OBJECTS_MAX - 2);
    }
}
