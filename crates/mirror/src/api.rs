//! What `hanzo-stream mirror` and the mirror coordinator exchange as JSON. The command line prints some of it with `--output json`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use stream_types::ProblemKind;
use stream_types::mirror::{FailureCause, MirrorState};

use crate::peer::Role;

/// Part of the stored reason of every topic that has failed because the logs have diverged.
pub const TRUNCATED: &str = FailureCause::Truncated.phrase();

/// Part of the stored reason of every topic that has failed because its source has another history now.
pub const RESTORED: &str = FailureCause::Restored.phrase();

/// The obstacle of a topic that its source could stop, and has not.
pub const NOT_DEMOTED: &str = "the source has not confirmed its demotion: run 'hanzo-stream mirror demote' there, or stop its \
    producers for good and promote with --quiet-time";

/// Why a request has failed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Refusal {
    pub message: String,
    /// The cause may pass by itself.
    pub is_retriable: bool,
}

impl Refusal {
    /// One that the command line retries until its timeout.
    pub fn retriable(message: impl Into<String>) -> Refusal {
        Refusal { message: message.into(), is_retriable: true }
    }
}

impl From<String> for Refusal {
    fn from(message: String) -> Refusal {
        Refusal { message, is_retriable: false }
    }
}

/// A request that needs Alter on the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ChangeRequest {
    /// `None` for `--all`.
    pub topics: Option<Vec<String>>,
    pub is_dry_run: bool,
    pub change: Change,
    /// For a promotion: how long the source's ends have to stand still, instead of the default.
    #[serde(default)]
    pub quiet_ms: Option<u32>,
}

impl ChangeRequest {
    /// A change of these topics, or of all.
    pub fn new(topics: Option<Vec<String>>, change: Change) -> ChangeRequest {
        ChangeRequest { topics, is_dry_run: false, change, quiet_ms: None }
    }
}

/// What to do with the topics.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Change {
    Start(StartOptions),
    Promote {
        timeout_ms: u32,
    },
    RenewPromotion {
        timeout_ms: u32,
    },
    CancelPromotion,
    Force,
    Demote,
    UndoDemote,
    /// Leaves these out of the copy and the review, or takes them in again.
    Skip {
        items: Vec<String>,
        undo: bool,
    },
    /// Copies these groups again, which were deleted here.
    ResumeGroups(Vec<String>),
}

/// The flags of `mirror start`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct StartOptions {
    pub except: Vec<String>,
    pub from_timestamp: Option<i64>,
    pub rejoin: bool,
    #[serde(default)]
    pub skip: Vec<String>,
    /// Sets the named topics aside if they have failed.
    #[serde(default)]
    pub copy_again: bool,
}

/// The response to a [`ChangeRequest`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Changed {
    /// The topics that have changed, or would.
    pub topics: Vec<String>,
    /// The others, each with the reason.
    pub refused: BTreeMap<String, String>,
    pub warnings: Vec<String>,
    /// For `start`.
    pub plan: Plan,
}

/// What `start` copies, and what it does not.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Plan {
    pub source_cluster_id: String,
    /// The addresses in the source file.
    #[serde(default)]
    pub source_bootstrap: String,
    pub topics: Vec<PlannedTopic>,
    pub groups: Vec<String>,
    pub acls: usize,
    pub quotas: usize,
    pub not_copied: Vec<String>,
    /// What a rejoin removes here, because the new primary has removed it.
    #[serde(default)]
    pub removed: Vec<String>,
    #[serde(default)]
    pub differences: Vec<Finding>,
}

/// One topic of a [`Plan`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct PlannedTopic {
    pub name: String,
    pub partitions: usize,
    /// The offsets to copy, which include markers and compacted records.
    pub records: i64,
    /// One replica's size in the source, if that tells.
    pub bytes: Option<i64>,
    /// This cluster's own offsets that a rejoin sets aside.
    pub set_aside_records: i64,
    /// Whether that includes whole partitions, most of whose records the source may have too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_replaced_partitions: bool,
    /// The keys that are set here.
    pub configs: BTreeMap<String, String>,
    /// Why the topic here is set aside as a whole, and copied from its beginning.
    #[serde(default)]
    pub replaced: Option<String>,
    /// For a rejoin, one for each partition here.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub divergences: Vec<Divergence>,
}

/// Where a rejoining partition's log parts from the source's.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Divergence {
    /// The topic's id here, which is in the names of its set-aside copies.
    pub topic_id: String,
    pub partition: i32,
    /// The leader, whose log was compared.
    pub broker: Option<i32>,
    /// The source lacks exactly what was committed here from this offset on. `None` if that is not proved.
    pub offset: Option<i64>,
    /// Whether the log had offsets that the source may lack when it was compared.
    pub has_records: bool,
}

/// The state of all mirrors. Times are milliseconds since 1970.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Status {
    pub source_cluster_id: String,
    /// Whether later topics are mirrored too.
    pub all: bool,
    /// When the coordinator got the request.
    pub timestamp: i64,
    /// When its last comparison with the source began.
    pub checked_timestamp: Option<i64>,
    /// The records and group offsets that the source had at this time are here.
    pub synced_timestamp: Option<i64>,
    pub topics: Vec<TopicStatus>,
    pub groups: Vec<GroupStatus>,
    pub problems: Vec<Finding>,
    pub notes: Vec<Finding>,
    /// What clients would find different after a switch. The kind is what `mirror skip` takes.
    #[serde(default)]
    pub differences: Vec<Finding>,
    #[serde(default)]
    pub skipped: Vec<String>,
    #[serde(default)]
    pub role: Role,
    #[serde(default)]
    pub epoch: i64,
    /// Every mirror partition has the records that the source had at this time.
    #[serde(default)]
    pub complete_timestamp: Option<i64>,
    /// With `all`, the source's topics that the mirror's user may not describe, and that are not excluded. `None` if it cannot count them.
    #[serde(default)]
    pub hidden_topics: Option<usize>,
}

impl Status {
    /// The topics that are copied.
    pub fn copying(&self) -> impl Iterator<Item = &TopicStatus> {
        self.topics.iter().filter(|topic| topic.is_copying())
    }

    /// Their total lag, if it is known.
    pub fn lag_records(&self) -> Option<i64> {
        self.copying().map(|topic| topic.lag_records).sum()
    }
}

/// One topic of a [`Status`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct TopicStatus {
    pub name: String,
    pub state: String,
    /// Why it has failed.
    pub reason: Option<String>,
    /// `None` if it is unknown, or nothing is copied.
    pub lag_records: Option<i64>,
    pub lag_ms: Option<i64>,
    /// What a promotion would wait for.
    pub obstacles: Vec<String>,
    /// It would also wait for the demotion in the source. Until a promotion begins, that is no obstacle.
    #[serde(default)]
    pub awaits_demotion: bool,
    /// If it has failed: how many offsets only one of the clusters has. `None` unless the logs were seen to agree where they overlap.
    #[serde(default)]
    pub only_here: Option<i64>,
    #[serde(default)]
    pub only_in_source: Option<i64>,
    /// A planned promotion first verifies the keys of such a topic.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_compacted: bool,
    pub partitions: Vec<PartitionStatus>,
}

impl TopicStatus {
    /// Whether the mirror still owns it, also if the copying has failed.
    pub fn is_mirror(&self) -> bool {
        ![MirrorState::Promoted, MirrorState::Demoted].iter().any(|state| state.name() == self.state)
    }

    /// Whether it is Mirroring or Promoting.
    pub fn is_copying(&self) -> bool {
        [MirrorState::Mirroring, MirrorState::Promoting].iter().any(|state| state.name() == self.state)
    }
}

/// One of its partitions.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct PartitionStatus {
    pub partition: i32,
    /// The end of the copied records.
    pub copied_offset: Option<i64>,
    /// The source's last known end, and when it was seen.
    pub source_offset: Option<i64>,
    pub source_timestamp: Option<i64>,
    pub promotion_offset: Option<i64>,
    /// Offsets that the source deleted before they were copied.
    pub missed_records: i64,
}

/// A group of the source that has offsets of mirror topics.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GroupStatus {
    pub group: String,
    /// False once it has had a member or a commit here.
    pub copied: bool,
    pub members_in_source: bool,
    pub offsets_equal: bool,
    /// By how many offsets the source is ahead.
    pub behind: i64,
    /// The offsets that it has yet to read in the source, and that `--from` has left out.
    #[serde(default)]
    pub skipped_records: i64,
    /// The tasks that a share group has finished behind its start offsets. They run again here.
    #[serde(default)]
    pub repeated_records: i64,
}

/// A problem or a note, as in `cluster status`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Finding {
    pub kind: String,
    pub name: String,
    pub message: String,
}

impl Finding {
    /// `name` is that of its topic or group, if it has one.
    pub fn new(kind: &str, name: &str, message: impl Into<String>) -> Finding {
        Finding { kind: kind.to_owned(), name: name.to_owned(), message: message.into() }
    }

    /// A problem or a note. The kind of a difference is an item of the review instead.
    pub fn of(kind: &ProblemKind, name: &str, message: impl Into<String>) -> Finding {
        Finding::new(kind.name(), name, message)
    }

    /// Whether it has this kind.
    pub fn is(&self, kind: &ProblemKind) -> bool {
        self.kind == kind.name()
    }
}

/// A request of `mirror verify`, which needs Read on its topics.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum VerifyRequest {
    /// The [`SourceRanges`] of these topics, or of all mirror topics.
    Ranges(Vec<String>),
    /// A [`SourceRead`] from `start` on.
    Read { topic: String, partition: i32, start: i64, end: i64 },
}

/// What the source has of some mirror topics.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SourceRanges {
    pub ranges: Vec<SourceRange>,
    /// The other topics, each with the reason.
    pub unreadable: BTreeMap<String, String>,
}

/// The offsets of a source partition that its mirror should have.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SourceRange {
    pub topic: String,
    pub partition: i32,
    pub start: i64,
    pub end: i64,
    pub is_compacted: bool,
    /// Whether the mirror still follows the source.
    pub is_copying: bool,
    /// Where the copied records of a promoted topic end.
    pub copied_end: Option<i64>,
    /// The source has lost the records from this offset up to its start, and has not deleted them.
    #[serde(default)]
    pub lost_from: Option<i64>,
}

/// Describes the batches that follow it, after a line feed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SourceRead {
    pub next_offset: i64,
    /// For each batch, whether it is committed; `None` above the last stable offset.
    pub committed: Vec<Option<bool>>,
}
