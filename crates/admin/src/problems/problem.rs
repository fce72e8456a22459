//! One problem, and the kinds that code branches on.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::PartitionFacts;

/// Values of [`Problem::kind`]. Brokers report further ones.
pub mod kind {
    pub const OFFLINE_PARTITION: &str = "offline-partition";
    pub const BROKER_DOWN: &str = "broker-down";
    pub const BROKER_UNREACHABLE: &str = "broker-not-reached";
    pub const FULL_LOG_DIRECTORY: &str = "full-log-directory";
    pub const FAILED_LOG_DIRECTORY: &str = "failed-log-directory";
    /// A broker that reports this has had itself fenced for it.
    pub const HUNG_LOG_DIRECTORY: &str = "hung-log-directory";
    pub const FILLING_LOG_DIRECTORY: &str = "filling-log-directory";
    pub const NEARLY_FULL_LOG_DIRECTORY: &str = "nearly-full-log-directory";
    pub const RETENTION_EXCEEDS_DISK: &str = "retention-exceeds-disk";
    pub const SEGMENTS_DO_NOT_ROLL: &str = "segments-do-not-roll";
    pub const RECORDS_REFUSED: &str = "records-refused";
    /// A note, but `cluster status --wait` waits until it is gone.
    pub const JOINING_NODE: &str = "joining-node";
    pub const GROUP_LOST_RECORDS: &str = "group-lost-records";
    pub const GROUP_ABOUT_TO_LOSE_RECORDS: &str = "group-about-to-lose-records";
    pub const GROUP_FALLING_BEHIND: &str = "group-falling-behind";
    pub const GROUP_REBALANCING: &str = "group-rebalancing";
    pub const INVALID_RECORDS: &str = "invalid-records";
    pub const EXPIRED_CERTIFICATE: &str = "expired-certificate";
    pub const EXPIRING_CERTIFICATE: &str = "expiring-certificate";
    pub const CONNECTION_REJECTED: &str = "connection-rejected";
    pub const AUTHENTICATION_FAILED: &str = "authentication-failed";
    pub const MISSING_GROUPS_CLAIM: &str = "missing-groups-claim";
    pub const AUTHORIZATION_DENIED: &str = "authorization-denied";
}

/// Something that needs an operator.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Problem {
    /// For scripts, such as `broker-down`.
    pub kind: String,
    /// The broker, first partition, directory, group, topic or address.
    pub name: String,
    /// One line, in lower case.
    pub message: String,
    /// The partitions that it affects.
    pub partitions: BTreeSet<String>,
    /// Further lines, such as one for each unhealthy state of these partitions.
    pub effects: Vec<String>,
    /// Whether records cannot be read or written now.
    pub is_outage: bool,
    /// A forecast, or trouble of clients: it is a note in `cluster status`, and does not change the exit status.
    pub is_warning: bool,
    pub(super) explains: Explains,
}

/// Which missing replicas a problem accounts for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Explains {
    #[default]
    Nothing,
    /// All of this broker.
    Broker(i32),
    /// Those of this broker that the metadata lists as offline.
    OfflineReplicas(i32),
}

impl Explains {
    pub(super) fn replica_of(self, partition: &PartitionFacts) -> Option<i32> {
        match self {
            Explains::Nothing => None,
            Explains::Broker(id) => Some(id),
            Explains::OfflineReplicas(id) => partition.offline.contains(&id).then_some(id),
        }
    }
}

impl Problem {
    /// One that makes the cluster unhealthy.
    pub fn new(kind: &str, name: String, message: String) -> Problem {
        Problem { kind: kind.to_owned(), name, message, ..Problem::default() }
    }

    pub(super) fn warning(kind: &str, name: &str, message: String) -> Problem {
        Problem { is_warning: true, ..Problem::new(kind, name.to_owned(), message) }
    }

    /// As `cluster status` prints it.
    pub fn as_json(&self) -> Value {
        json!({"kind": self.kind, "name": self.name, "message": self.message, "partitions": self.partitions})
    }
}
