//! Counts the rare branches that a run reaches. A count shows that the generator still gets there, and never decides a rule.

use std::collections::BTreeMap;

use super::Run;
use crate::Cluster;

/// How often each was reached.
pub type Outcomes = BTreeMap<&'static str, u64>;

/// What clients, the model and the operator see.
const SEEN: &[&str] = &[
    "aborted",
    "commit on full disks",
    "compacted",
    "compared abort",
    "compared at the log end",
    "compared follower",
    "compared leader",
    "dead letter in the headroom",
    "dead-lettered",
    "deduplicated",
    "destroyed",
    "erased",
    "evicted producer",
    "expired",
    "failed fsync",
    "failed open",
    "false start",
    "fenced member",
    "fenced producer",
    "given-up batch",
    "given-up transaction",
    "hole in a chain",
    "incremental fetch",
    "interrupted commit",
    "interrupted recovery",
    "interrupted stop",
    "large batch",
    "lost manifest",
    "lost partition",
    "offline replica",
    "partial repair",
    "passed standby",
    "purged",
    "redelivered",
    "rejected producer",
    "removed any segment",
    "removed tombstone",
    "retried batch",
    "reused sequence",
    "sequence gap",
    "set aside",
    "stalled marker",
    "start with a failed disk",
    "tiered",
    "timed-out transaction",
    "uneven backups",
    "unstable offset",
];

/// Branches of the broker, with a part of their log line.
const LOGGED: &[(&str, &str)] = &[
    ("repair", "the damaged log is "),
    ("torn tail", "recovery after a crash truncated"),
    ("move between log directories", "has moved to log directory"),
    ("leader that steps aside", "lags or has a storage"),
    ("resumed recovery", "before segment checkpoints"),
    ("leader without fetches", "no follower has fetched"),
    ("leader with failing reads", "reads keep failing"),
    ("journal replay", "replayed the journal"),
    ("refill from the backup", "restored from its backup"),
    ("rebuilt file", "and was rebuilt"),
    ("clock jump", "the wall clock has jumped"),
];

/// A full run fails if its seeds miss one.
pub fn expected_outcomes() -> impl Iterator<Item = &'static str> {
    SEEN.iter().copied().chain(LOGGED.iter().map(|(outcome, _)| *outcome))
}

impl Run {
    pub(super) fn reach(&self, outcome: &'static str) {
        *self.reached.borrow_mut().entry(outcome).or_default() += 1;
    }

    /// Once for each cluster, at its end.
    pub(super) fn count_branches(&self, cluster: &Cluster) {
        for (outcome, text) in LOGGED {
            cluster.logged(text).iter().for_each(|_| self.reach(outcome));
        }
    }
}
