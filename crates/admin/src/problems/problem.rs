//! One problem.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use stream_types::{ProblemKind, Severity};

use super::PartitionFacts;

/// Something that needs an operator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Problem {
    pub kind: ProblemKind,
    /// The broker, first partition, directory, group, topic or address.
    pub name: String,
    /// One line, in lower case.
    pub message: String,
    /// The partitions that it affects.
    pub partitions: BTreeSet<String>,
    /// Further lines, such as one for each unhealthy state of these partitions.
    pub effects: Vec<String>,
    /// Lines with commands to run. The console has links and commands of its own.
    pub advice: Vec<String>,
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
    /// With the severity of its kind.
    pub fn new(kind: ProblemKind, name: impl Into<String>, message: String) -> Problem {
        Problem {
            is_outage: kind.severity() == Severity::Outage,
            is_warning: kind.severity() == Severity::Warning,
            kind,
            name: name.into(),
            message,
            partitions: BTreeSet::new(),
            effects: Vec::new(),
            advice: Vec::new(),
            explains: Explains::Nothing,
        }
    }

    /// As `cluster status` prints it.
    pub fn as_json(&self) -> Value {
        let mut object = json!({
            "kind": self.kind.name(),
            "name": self.name,
            "message": self.message,
            "partitions": self.partitions,
            "next_step": self.kind.next_step(),
            "manual": self.kind.manual(),
        });
        if !self.advice.is_empty() {
            object["advice"] = json!(self.advice);
        }
        object
    }
}
