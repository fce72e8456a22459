//! The models behind the pages, which are also the responses of `/api/v1`. Those with `Deserialize` travel between brokers too.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stream_admin::problems::{StuckPartition, Symptoms};

use super::parts::missing::Missing;

/// How clients reach the broker.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize)]
pub struct Address {
    /// `HOST:PORT`, as the broker tells its clients.
    pub bootstrap: String,
    /// The same listener of a few other brokers, so that a client can start while this one is down.
    pub other_brokers: Vec<String>,
    /// Whether it speaks TLS.
    pub tls: bool,
    /// How clients log in, such as `SCRAM-SHA-512`; none if the listener needs no login.
    pub mechanism: Option<String>,
    /// Whether clients must present a TLS certificate (mTLS).
    pub client_certificate: bool,
    /// Where the schema registry is, if there is one.
    pub registry: Option<String>,
}

/// The health and totals of the cluster.
#[derive(Clone, PartialEq, Debug, Default, JsonSchema, Serialize)]
pub struct Overview {
    /// The cluster's id.
    pub cluster_id: String,
    /// The broker that responds.
    pub node_id: i32,
    /// Its version.
    pub version: &'static str,
    /// Where clients connect.
    pub address: Address,
    /// Records that producers append (per second, over the last minute). Internal topics do not count.
    pub messages_in: f64,
    /// Their bytes.
    pub bytes_in: f64,
    /// Bytes that consumers read.
    pub bytes_out: f64,
    /// Topics, without internal ones.
    pub topics: usize,
    /// Their partitions.
    pub partitions: usize,
    /// Consumer groups.
    pub groups: usize,
    /// Their total lag.
    pub lag: u64,
    /// Partitions that are missing from `lag`, because no leader responded.
    pub unknown_partitions: usize,
    /// Registered brokers.
    pub brokers: usize,
    /// Those that are fenced or unreachable.
    pub brokers_down: Vec<i32>,
    /// The leader of the metadata quorum.
    pub quorum_leader: Option<i32>,
    /// Its voters.
    pub voters: usize,
    /// The log directories of all brokers.
    pub log_dirs: Vec<LogDir>,
    /// Whether the user's ACLs may hide topics, groups or problems.
    pub is_limited: bool,
    /// All of them, the most severe first.
    pub problems: Vec<Problem>,
    /// What is worth knowing, and does not make the cluster unhealthy.
    pub notes: Vec<String>,
    /// What this result lacks; empty if it is complete.
    pub missing: Vec<Missing>,
    /// The causes that `cluster status` finds too; `problems` is made from these and `symptoms`.
    #[serde(skip)]
    pub causes: Vec<stream_admin::problems::Problem>,
    /// What the warnings are made from.
    #[serde(skip)]
    pub symptoms: Symptoms,
}

/// Something that needs an operator.
#[derive(Clone, PartialEq, Debug, JsonSchema, Serialize)]
pub struct Problem {
    /// As in `cluster status`, such as `broker-down`.
    pub kind: String,
    /// Whether records cannot be read or written now.
    pub is_outage: bool,
    /// A forecast, or trouble of clients. The cluster stays healthy, and `cluster status` lists it as a note.
    pub is_warning: bool,
    /// What is wrong.
    pub what: String,
    /// What to do.
    pub next: String,
    /// The section of the manual, such as `docs/storage.md#disk-full`.
    pub manual: String,
    /// A command that does it or shows more.
    pub command: String,
    /// The page that has more.
    pub page: String,
    /// Of `group-stuck`: the partition that has stood still for the longest time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stuck: Option<Box<StuckPartition>>,
}

/// A directory that holds logs.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize, Deserialize)]
pub struct LogDir {
    /// Its broker.
    pub broker: i32,
    /// Its path.
    pub path: String,
    /// Size of its file system.
    pub total_bytes: u64,
    /// Free space.
    pub free_bytes: u64,
    /// The size of its logs.
    pub used_bytes: u64,
    /// How many partitions it holds.
    pub partitions: usize,
    /// Whether it works.
    pub state: DirState,
}

/// Whether a log directory works.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DirState {
    /// It does.
    #[default]
    Online,
    /// Producers are refused.
    Full,
    /// It failed, or was not there at the start.
    Offline,
}

/// A row of the list of topics.
#[derive(Clone, PartialEq, Debug, Default, JsonSchema, Serialize)]
pub struct TopicRow {
    /// Its state, if it is a mirror or demoted.
    pub read_only: Option<String>,
    /// Its name.
    pub name: String,
    /// Whether it is an internal topic.
    pub is_internal: bool,
    /// How many partitions it has.
    pub partitions: usize,
    /// Its replication factor.
    pub replicas: usize,
    /// Partitions without a leader.
    pub offline: usize,
    /// Under-replicated partitions.
    pub under_replicated: usize,
    /// Partitions that reject acks=all, because their ISR is smaller than `min.insync.replicas`.
    pub under_min_isr: usize,
    /// Partitions that are missing from `records` and `bytes`, because no leader responded.
    pub unknown_partitions: usize,
    /// Offsets from the log start to the high watermark, summed over its partitions.
    pub records: u64,
    /// The size of the logs on the leaders' disks.
    pub bytes: u64,
    /// The size of the segments in the object store.
    pub remote_bytes: u64,
    /// Records produced (per second, over the last minute).
    pub messages_in: f64,
    /// Groups that subscribe to it or have committed offsets in it, as far as the user may describe them.
    pub groups: usize,
    /// The largest lag of one of them in this topic.
    pub lag: u64,
    /// Whether a partition is missing from a group's lag, because no leader responded.
    pub is_lag_partial: bool,
    /// None without DescribeConfigs on the topic.
    pub retention: Option<super::Retention>,
}

/// One topic.
#[derive(Clone, PartialEq, Debug, Default, JsonSchema, Serialize)]
pub struct Topic {
    /// As in the list.
    #[serde(flatten)]
    pub row: TopicRow,
    /// Its id.
    pub id: String,
    /// The subject of its keys, if that has a schema.
    pub key_subject: Option<String>,
    /// The subject of its values, likewise.
    pub value_subject: Option<String>,
    /// In their order.
    pub partition_list: Vec<Partition>,
    /// Every key, those that were set first.
    pub configuration: Vec<Setting>,
    /// Whether `hanzo.deletion.protection` prevents deleting and purging it.
    pub is_deletion_protected: bool,
    /// None if it is not archived.
    pub archive: Option<super::TopicArchive>,
    /// The keys of its configuration form; none without DescribeConfigs.
    #[serde(skip)]
    pub keys: Vec<super::TopicKey>,
    /// None if it does not deduplicate.
    pub dedup: Option<super::TopicDedup>,
    /// The groups that its retention waits for.
    pub retention_holds: Vec<stream_admin::holds::GroupHold>,
    /// None for an ordinary topic.
    pub mirror: Option<super::TopicMirror>,
    /// Groups that subscribe to it or have committed offsets in it.
    pub readers: Vec<Reader>,
    /// Records that failed schema validation since the brokers started.
    #[serde(rename = "misfits")]
    pub invalid_records: u64,
    /// The last of them, the newest first.
    #[serde(rename = "last_misfits")]
    pub last_invalid_records: Vec<InvalidRecord>,
    /// What this result lacks; empty if it is complete.
    pub missing: Vec<Missing>,
}

/// A record that failed schema validation.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize, Deserialize)]
pub struct InvalidRecord {
    /// Milliseconds since 1970.
    pub at: i64,
    /// Where in the value.
    pub path: String,
    /// What is wrong.
    pub message: String,
    /// The producer's principal.
    pub user: String,
    /// Its client id.
    pub client_id: String,
    /// Whether it became a dead letter; otherwise it was rejected.
    pub is_moved: bool,
}

/// A partition.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize)]
pub struct Partition {
    /// Its number.
    pub partition: i32,
    /// Its leader; none if it is offline.
    pub leader: Option<i32>,
    /// The brokers with a replica.
    pub replicas: Vec<i32>,
    /// The in-sync replicas.
    pub in_sync: Vec<i32>,
    /// Whether it rejects acks=all.
    pub is_under_min_isr: bool,
    /// The leader's log; none if no leader responded.
    pub log: Option<Log>,
}

/// A replica's log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, JsonSchema, Serialize, Deserialize)]
pub struct Log {
    /// The first offset.
    pub start: i64,
    /// The offset after the last record that is committed.
    pub end: i64,
    /// Its size on the replica's disk.
    pub bytes: u64,
    /// Absent if it has no segments in the object store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tiered: Option<TieredLog>,
}

/// The part of a log that is in the object store.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, JsonSchema, Serialize, Deserialize)]
pub struct TieredLog {
    /// The first offset on the replica's disk.
    pub local_start: i64,
    /// The size of the segments in the object store.
    pub remote_bytes: u64,
    /// The size of both tiers, each segment once.
    pub total_bytes: u64,
}

impl Log {
    /// What `retention.bytes` limits.
    pub fn retained_bytes(&self) -> u64 {
        self.tiered.map_or(self.bytes, |tiered| tiered.total_bytes)
    }
}

/// A key of a configuration.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize)]
pub struct Setting {
    /// The key.
    pub name: String,
    /// Its value; none where there is none, or where it is a secret.
    pub value: Option<String>,
    /// Where it was set, in words.
    pub source: &'static str,
    /// Whether it overrides the default.
    pub is_set: bool,
    /// Whether its value is a secret.
    pub is_sensitive: bool,
    /// What it does.
    pub doc: &'static str,
}

/// A group that reads a topic.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize)]
pub struct Reader {
    /// The group.
    pub group: String,
    /// Partitions in which it has committed offsets.
    pub partitions: usize,
    /// Its lag.
    pub lag: u64,
    /// Partitions that are missing from `lag`, because no leader responded or the group has not committed in the topic yet.
    pub unknown_partitions: usize,
}

/// A row of the list of groups.
#[derive(Clone, PartialEq, Debug, Default, JsonSchema, Serialize)]
pub struct GroupRow {
    /// The group.
    pub group: String,
    /// `classic` or `consumer`.
    pub group_type: String,
    /// `Stable`, `Empty` and so on.
    pub state: String,
    /// Topics in which it has committed offsets.
    pub topics: usize,
    /// Its lag.
    pub lag: u64,
    /// Whether it has no committed offset, so that a `lag` of 0 says nothing.
    pub is_lag_unknown: bool,
    /// Partitions that are missing from `lag`, because no leader responded.
    pub unknown_partitions: usize,
    /// Records that were deleted before it had read them.
    pub lost: u64,
    /// How old the oldest record is that it has not read; 0 if there is none, none where it is not known.
    pub age_seconds: Option<f64>,
    /// When retention deletes the first of them, at the earliest; none if it does not.
    pub kept_seconds: Option<f64>,
    /// Records that its lag grows by each second, over the last minutes; below zero it catches up. None where it is not known.
    /// It is not below zero while there is a `standstill_seconds`.
    pub growth: Option<f64>,
    /// The longest standstill of the partitions in which a record has waited for 20 seconds without a commit.
    pub standstill_seconds: Option<f64>,
    /// Whether it may be longer, because the coordinator has moved.
    pub is_standstill_lower_bound: bool,
    /// Partitions in which it is stuck.
    pub stuck_partitions: usize,
    /// The one of them that the overview names.
    #[serde(skip)]
    pub longest_stuck: Option<Box<StuckPartition>>,
}

/// The delivered and unfinished records of a share group in one partition.
#[derive(Clone, PartialEq, Eq, Debug, JsonSchema, Serialize)]
pub struct InFlightRow {
    /// The topic.
    pub topic: String,
    /// Its partition.
    pub partition: i32,
    /// Records that members hold.
    pub locked: u64,
    /// Records in their retry backoff.
    pub waiting: u64,
    /// Records whose dead letters are not written yet.
    pub archiving: u64,
    /// The lowest locked offset.
    pub oldest_locked_offset: Option<i64>,
    /// Its holder: a member id, or the address of an HTTP worker.
    pub holder: Option<String>,
    /// Why its dead letters cannot be written.
    pub dead_letter_error: Option<String>,
}

/// One group.
#[derive(Clone, PartialEq, Debug, Default, JsonSchema, Serialize)]
pub struct Group {
    /// As in the list.
    #[serde(flatten)]
    pub row: GroupRow,
    /// Partitions without a committed offset, in the topics that it has offsets in or is assigned. The lag leaves them out.
    pub uncommitted_partitions: usize,
    /// The partition assignor.
    pub assignor: String,
    /// Why a streams group does not work.
    pub statuses: Vec<String>,
    /// Its members.
    pub members: Vec<Member>,
    /// Its offsets.
    pub positions: Vec<Position>,
    /// A share group's partitions that have locked or waiting records.
    pub in_flight: Vec<InFlightRow>,
    /// What became of a share group's records, by topic.
    pub queues: Vec<stream_admin::queues::QueueActivity>,
    /// The keys that are set on it, if the user may describe them.
    pub settings: std::collections::BTreeMap<String, String>,
    /// Its last rebalances under the current coordinator, newest first.
    pub last_rebalances: Vec<Rebalance>,
    /// The topics whose retention waits for it.
    pub retention_holds: Vec<stream_admin::holds::GroupHold>,
    /// Whether the user may reset its offsets.
    pub may_reset: bool,
    /// Whether the user may delete it.
    pub may_delete: bool,
    /// What this result lacks; empty if it is complete.
    pub missing: Vec<Missing>,
}

/// A rebalance of a group.
#[derive(Clone, PartialEq, Eq, Debug, JsonSchema, Serialize, Deserialize)]
pub struct Rebalance {
    /// When it began, in milliseconds since 1970.
    pub timestamp: i64,
    /// Why, with the reason that the client gave.
    pub cause: String,
}

/// A member of a group.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize, Deserialize)]
pub struct Member {
    /// Its id.
    pub id: String,
    /// Its client id.
    pub client_id: String,
    /// Its address.
    pub host: String,
    /// Of a static member.
    pub instance_id: Option<String>,
    /// Its assignment: topics with their partitions.
    pub assignment: Vec<(String, Vec<i32>)>,
    /// What it will read once the group is stable; none in a classic group.
    pub target_assignment: Option<Vec<(String, Vec<i32>)>>,
    /// Only in a streams group.
    #[serde(default)]
    pub tasks: Option<StreamsTasks>,
}

/// What a member of a streams group runs. Tasks are written as `SUBTOPOLOGY_PARTITION`.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize, Deserialize)]
pub struct StreamsTasks {
    /// Shared by the threads of one instance of the application.
    pub process_id: String,
    /// The tasks that it processes.
    pub active: Vec<String>,
    /// The tasks of whose state it keeps a copy.
    pub standby: Vec<String>,
}

/// A group's offset and lag in one partition.
#[derive(Clone, PartialEq, Debug, Default, JsonSchema, Serialize)]
pub struct Position {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The first offset that it has not committed as read; none where a member has committed nothing yet.
    pub committed: Option<i64>,
    /// The offset after the last record; none if no leader responded.
    pub end: Option<i64>,
    /// Records that are left to read; none if no leader responded.
    pub lag: Option<u64>,
    /// Records that were deleted before it had read them; none where it is not known.
    pub lost: Option<u64>,
    /// How old the oldest record is that it has not read; 0 if there is none, none where it is not known.
    pub age_seconds: Option<f64>,
    /// When retention deletes it, at the earliest; none if it does not.
    pub kept_seconds: Option<f64>,
    /// How long the committed offset has had its value; none without an unread record, or where it is not known.
    pub standstill_seconds: Option<f64>,
    /// Whether it may be longer, because the coordinator has moved.
    pub is_standstill_lower_bound: bool,
    /// Whether a record has waited so long for a commit that earlier commits predict nothing.
    #[serde(skip)]
    pub have_commits_ceased: bool,
    /// Only if the group is stuck here.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stuck: Option<Box<StuckPartition>>,
    /// A transaction that has been open for a while, and that the group cannot pass with `read_committed`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub open_transaction: Option<OpenTransaction>,
}

/// The oldest open transaction of a partition.
#[derive(Clone, PartialEq, Debug, JsonSchema, Serialize)]
pub struct OpenTransaction {
    /// Its producer id.
    pub producer_id: i64,
    /// Its first offset.
    pub start_offset: i64,
    /// How long it has been open.
    pub age_seconds: f64,
}

/// An open transaction.
#[derive(Clone, PartialEq, Debug, Default, JsonSchema, Serialize, Deserialize)]
pub struct Transaction {
    /// None if only a partition leader reports it: it is hanging, its coordinator is unavailable, or the user may not describe it.
    pub transactional_id: Option<String>,
    /// Its state at the coordinator, such as `Ongoing`.
    pub state: Option<String>,
    /// The broker that coordinates it.
    pub coordinator: Option<i32>,
    /// Its producer id.
    pub producer_id: i64,
    /// How long it has been open.
    pub age_seconds: f64,
    /// After this time the coordinator aborts it.
    pub timeout_ms: Option<i32>,
    /// Topics and partitions.
    pub partitions: Vec<(String, i32)>,
    /// Its first offset, if a partition leader reports it.
    pub start_offset: Option<i64>,
    /// No coordinator has it, although all have responded and the user may describe every transactional id.
    #[serde(default)]
    pub may_be_hanging: bool,
}

/// The cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize)]
pub struct Cluster {
    /// Its id.
    pub cluster_id: String,
    /// The broker that responds.
    pub node_id: i32,
    /// Every broker.
    pub brokers: Vec<BrokerRow>,
    /// The metadata quorum.
    pub quorum: Quorum,
    /// The log directories of all brokers.
    pub log_dirs: Vec<LogDir>,
    /// What this result lacks; empty if it is complete.
    pub missing: Vec<Missing>,
}

/// A broker.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize)]
pub struct BrokerRow {
    /// `node.id`
    pub id: i32,
    /// Where clients reach it: names of listeners with their addresses.
    pub listeners: Vec<(String, String)>,
    /// `broker.rack`
    pub rack: Option<String>,
    /// Whether it is unfenced and reachable.
    pub is_up: bool,
    /// Whether the controller has fenced it.
    pub is_fenced: bool,
    /// Partitions that it leads.
    pub leads: usize,
    /// Partitions that it holds.
    pub replicas: usize,
}

/// The metadata quorum.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize)]
pub struct Quorum {
    /// The active controller.
    pub leader: Option<i32>,
    /// The Raft term.
    pub epoch: i32,
    /// The first offset that is not committed.
    pub high_watermark: i64,
    /// Voters and observers.
    pub members: Vec<QuorumMember>,
}

/// A node of the quorum.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize)]
pub struct QuorumMember {
    /// `node.id`
    pub id: i32,
    /// Whether it is a voter.
    pub votes: bool,
    /// Entries that it lacks; none without a leader.
    pub lag: Option<u64>,
}
