//! What pages show, and what `/api/v1` answers: one and the same.

use schemars::JsonSchema;
use serde::Serialize;

use super::clients::TurnedAway;

/// How clients reach the broker.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize)]
pub struct Address {
    /// `HOST:PORT`, as the broker tells its clients.
    pub bootstrap: String,
    /// Whether it speaks TLS.
    pub tls: bool,
    /// How clients log in, such as `SCRAM-SHA-512`; none where nobody has to.
    pub mechanism: Option<String>,
    /// Where the schema registry is, if there is one.
    pub registry: Option<String>,
}

/// What the front page says.
#[derive(Clone, PartialEq, Debug, Default, JsonSchema, Serialize)]
pub struct Overview {
    /// The cluster's id.
    pub cluster_id: String,
    /// The broker that answers.
    pub node_id: i32,
    /// Its version.
    pub version: &'static str,
    /// Where clients connect.
    pub address: Address,
    /// Records that producers append (per second, over the last minute).
    pub messages_in: f64,
    /// Their bytes.
    pub bytes_in: f64,
    /// Bytes that consumers read.
    pub bytes_out: f64,
    /// Topics that are not the cluster's own.
    pub topics: usize,
    /// Their partitions.
    pub partitions: usize,
    /// Groups that this broker coordinates.
    pub groups: usize,
    /// Records that they have not read.
    pub lag: u64,
    /// Partitions that are missing from `lag`, because no leader responded.
    pub unknown_partitions: usize,
    /// Brokers, and those of them that are down.
    pub brokers: usize,
    /// Their ids.
    pub brokers_down: Vec<i32>,
    /// Who leads the metadata quorum.
    pub quorum_leader: Option<i32>,
    /// How many vote in it.
    pub voters: usize,
    /// The log directories of this broker.
    pub log_dirs: Vec<LogDir>,
    /// What is wrong, the worst first.
    pub problems: Vec<Problem>,
    /// What the problems are made from.
    #[serde(skip)]
    pub signs: Signs,
}

/// Facts that may be problems.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Signs {
    /// Partitions of the cluster that nobody leads, and those of this broker that cannot be served.
    pub offline: Places,
    /// Partitions of the cluster whose replicas are not all in sync.
    pub under_replicated: Places,
    /// Groups that lost records to retention before they had read them, with how many.
    pub lost: Vec<(String, u64)>,
    /// Topics with records that did not fit their schema since the broker's start, with how many.
    pub misfits: Vec<(String, u64)>,
    /// When all this was so (milliseconds since 1970).
    pub now: i64,
    /// Groups that have not read everything.
    pub behind: Vec<GroupRow>,
    /// Groups that rebalance again and again, with how often in the last five minutes.
    pub restless: Vec<(String, u32)>,
    /// Log directories whose disks have less and less room, with the seconds until records will be refused.
    pub filling: Vec<(String, f64)>,
    /// Certificates that the listeners show.
    pub certificates: Vec<Certificate>,
    /// Who was refused in the last ten minutes, the newest first.
    pub refusals: Vec<TurnedAway>,
}

/// A certificate of this broker.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Certificate {
    /// The listener that shows it.
    pub listener: String,
    /// `HOST:PORT`, where it can be looked at.
    pub address: String,
    /// When it ends (milliseconds since 1970).
    pub ends: i64,
}

/// Partitions: how many, and the first of them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Places {
    /// How many.
    pub count: usize,
    /// The topic of the first.
    pub topic: String,
    /// Its number.
    pub partition: i32,
}

impl Places {
    /// Counts one more.
    pub fn add(&mut self, topic: &str, partition: i32) {
        if self.count == 0 {
            (self.topic, self.partition) = (topic.to_owned(), partition);
        }
        self.count += 1;
    }
}

/// Something that somebody has to look at.
#[derive(Clone, PartialEq, Eq, Debug, JsonSchema, Serialize)]
pub struct Problem {
    /// Whether records cannot be read or written now.
    pub is_outage: bool,
    /// What it is, in one sentence.
    pub what: String,
    /// What to do.
    pub next: String,
    /// A command that does it or shows more.
    pub command: String,
    /// The page that has more.
    pub page: String,
}

/// A directory that holds logs.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize)]
pub struct LogDir {
    /// Its path.
    pub path: String,
    /// Size of its file system.
    pub total_bytes: u64,
    /// What may still be written.
    pub free_bytes: u64,
    /// What its logs take.
    pub used_bytes: u64,
    /// How many partitions it holds.
    pub partitions: usize,
    /// Whether it works.
    pub state: DirState,
}

/// Whether a log directory works.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, JsonSchema, Serialize)]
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
    /// Its name.
    pub name: String,
    /// Whether it is the cluster's own.
    pub is_internal: bool,
    /// How many partitions it has.
    pub partitions: usize,
    /// How many replicas each of them has.
    pub replicas: usize,
    /// Partitions without a leader.
    pub offline: usize,
    /// Partitions whose replicas are not all in sync.
    pub under_replicated: usize,
    /// Offsets from the start to the end, in the partitions that this broker holds.
    pub records: u64,
    /// Bytes of the logs on this broker.
    pub bytes: u64,
    /// Records that this broker takes in (per second, over the last minute).
    pub messages_in: f64,
}

/// One topic.
#[derive(Clone, PartialEq, Debug, Default, JsonSchema, Serialize)]
pub struct Topic {
    /// As in the list.
    #[serde(flatten)]
    pub row: TopicRow,
    /// Its id.
    pub id: String,
    /// In their order.
    pub partition_list: Vec<Partition>,
    /// Every key, those that were set first.
    pub configuration: Vec<Setting>,
    /// Groups that have committed offsets in it.
    pub readers: Vec<Reader>,
    /// Records that did not fit their schema since the broker's start.
    pub misfits: u64,
    /// The last of them, the newest first.
    pub last_misfits: Vec<Misfit>,
}

/// A record that did not fit its schema.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize)]
pub struct Misfit {
    /// Milliseconds since 1970.
    pub at: i64,
    /// Where in the value.
    pub path: String,
    /// What is wrong.
    pub message: String,
    /// Who sent it.
    pub user: String,
    /// What that client calls itself.
    pub client_id: String,
    /// Whether it became a dead letter; it was refused otherwise.
    pub is_moved: bool,
}

/// A partition.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize)]
pub struct Partition {
    /// Its number.
    pub partition: i32,
    /// Who leads it.
    pub leader: Option<i32>,
    /// Who holds it.
    pub replicas: Vec<i32>,
    /// Who of them has everything.
    pub in_sync: Vec<i32>,
    /// What this broker's replica knows; none where it has no open one.
    pub log: Option<Log>,
}

/// A replica's log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, JsonSchema, Serialize)]
pub struct Log {
    /// The first offset.
    pub start: i64,
    /// The offset after the last record that is committed.
    pub end: i64,
    /// Its size.
    pub bytes: u64,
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
    /// Whether somebody set it.
    pub is_set: bool,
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
    /// Records that it has not read.
    pub lag: u64,
    /// Partitions that are missing from `lag`, because no leader responded.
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
    /// Records that it has not read.
    pub lag: u64,
    /// Partitions that are missing from `lag`, because no leader responded.
    pub unknown_partitions: usize,
    /// Records that were deleted before it had read them.
    pub lost: u64,
    /// How old the oldest record is that it has not read; 0 if there is none, none where it is not known.
    pub age_seconds: Option<f64>,
    /// When retention deletes the first of them, at the earliest; none if it does not.
    pub kept_seconds: Option<f64>,
    /// Records that its lag grows by each second, over the last minutes; below zero it catches up. None where it is not known.
    pub growth: Option<f64>,
}

/// One group.
#[derive(Clone, PartialEq, Debug, Default, JsonSchema, Serialize)]
pub struct Group {
    /// As in the list.
    #[serde(flatten)]
    pub row: GroupRow,
    /// How members share partitions.
    pub assignor: String,
    /// Who reads for it now.
    pub members: Vec<Member>,
    /// How far it has come.
    pub positions: Vec<Position>,
    /// Whether who asks may have it go on elsewhere.
    pub may_reset: bool,
    /// Whether who asks may delete it.
    pub may_delete: bool,
}

/// A member of a group.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize)]
pub struct Member {
    /// Its id.
    pub id: String,
    /// What it calls itself.
    pub client_id: String,
    /// Its address.
    pub host: String,
    /// Of a static member.
    pub instance_id: Option<String>,
    /// What it reads: topics with their partitions.
    pub assignment: Vec<(String, Vec<i32>)>,
    /// What it will read once the group is stable; none in a classic group.
    pub target_assignment: Option<Vec<(String, Vec<i32>)>>,
}

/// How far a group has come in a partition.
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

/// The cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize)]
pub struct Cluster {
    /// Its id.
    pub cluster_id: String,
    /// The broker that answers.
    pub node_id: i32,
    /// Every broker.
    pub brokers: Vec<BrokerRow>,
    /// The metadata quorum.
    pub quorum: Quorum,
    /// The log directories of this broker.
    pub log_dirs: Vec<LogDir>,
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
    /// Whether the cluster hears from it.
    pub is_up: bool,
    /// Partitions that it leads.
    pub leads: usize,
    /// Partitions that it holds.
    pub replicas: usize,
}

/// The metadata quorum.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize)]
pub struct Quorum {
    /// Who leads it.
    pub leader: Option<i32>,
    /// The Raft term.
    pub epoch: i32,
    /// The first offset that is not committed.
    pub high_watermark: i64,
    /// Who votes, and who only follows.
    pub members: Vec<QuorumMember>,
}

/// A node of the quorum.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize)]
pub struct QuorumMember {
    /// `node.id`
    pub id: i32,
    /// Whether it votes.
    pub votes: bool,
    /// Entries that it does not have yet; only the leader knows.
    pub lag: Option<u64>,
}
