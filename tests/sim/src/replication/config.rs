//! The topics of the scenario, and the settings that a seed chooses.

use stream_log::{LocalRetention, LogConfig};
use stream_metadata::{MetadataImage, PartitionImage};
use stream_replica::FlushPolicy;
use stream_types::{NodeId, PartitionIndex, TopicPartition, Uuid};

use super::tiering::TIERED;
use crate::broker::partition::{OFFSETS_TOPIC, log_config};
use crate::journal;
use crate::random::Random;

pub(super) const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
/// `retention.bytes` of [`Partition::Events`].
pub(super) const RETENTION_BYTES: u64 = 4_000;

/// Its `retention.ms`: only a wrong clock gets that far.
const RETENTION_MILLIS: i64 = 7 * 24 * 3600 * 1000;

/// The settings of one run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Config {
    pub(super) flush_policy: FlushPolicy,
    pub(super) min_insync_replicas: usize,
    pub(super) log_dir_count: usize,
    pub(super) journal_bytes: u64,
    /// Whether faults may destroy every copy of a record. Otherwise no committed record may be lost at all.
    pub(super) has_disasters: bool,
    /// The scenario `transactions`. It has no disasters: they can tear a transaction.
    pub(super) has_transactions: bool,
    /// The partition that the share group consumes, in the scenario `queues`.
    pub(super) queue: Option<Partition>,
    /// The scenario `combined`.
    pub(super) is_combined: bool,
    /// The scenario `guarantees`.
    pub(super) has_guarantees: bool,
    /// The broker whose files and clock are bad, in the scenario `damaged-replica`.
    pub(super) victim: Option<NodeId>,
}

impl Config {
    pub(super) fn choose(random: &mut Random, has_transactions: bool) -> Config {
        Config {
            flush_policy: *random.pick(&[
                FlushPolicy::Auto,
                FlushPolicy::Auto,
                FlushPolicy::Always,
                FlushPolicy::Never,
            ]),
            min_insync_replicas: *random.pick(&[1, 2, 2]),
            log_dir_count: *random.pick(&[1, 2, 2]),
            has_disasters: random.chance(500) && !has_transactions,
            has_transactions,
            is_combined: false,
            has_guarantees: false,
            victim: None,
            queue: None,
            journal_bytes: *random.pick(&journal::SIZES),
        }
    }

    /// With transactions, faults and other producers pause this many times as long: a transaction needs several commits in a row.
    pub(super) fn calm(self) -> u64 {
        if self.has_transactions { 3 } else { 1 }
    }

    pub(super) fn deduplicates(self, partition: Partition) -> bool {
        self.has_guarantees && partition == Partition::Events
    }

    pub(super) fn is_tiered(self, partition: Partition) -> bool {
        self.is_combined && partition == TIERED
    }

    /// The replicas of a tiered partition roll at different offsets.
    pub(super) fn log_config(self, partition: Partition, node: NodeId) -> LogConfig {
        if !self.is_tiered(partition) {
            return partition.log_config();
        }
        let local_retention = Some(LocalRetention { ms: None, bytes: Some(500) });
        LogConfig { segment_bytes_max: 700 + 200 * node.get() as u64, local_retention, ..partition.log_config() }
    }

    /// The partitions that exist.
    pub(super) fn partitions(self) -> &'static [Partition] {
        match (self.has_transactions, self.queue) {
            (false, _) => &Partition::ALL[..Partition::Ledger as usize],
            (true, None) => &Partition::ALL[..Partition::ShareState as usize],
            (true, Some(_)) => &Partition::ALL,
        }
    }
}

/// A partition of the scenario.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Partition {
    /// Keeps every record; written by idempotent producers.
    Orders,
    /// Shortened by retention and DeleteRecords.
    Events,
    /// Compacted, with tombstones that expire quickly.
    State,
    Offsets0,
    Offsets1,
    /// Keeps every record; written by transactional producers. This and the following exist only with transactions.
    Ledger,
    /// Compacted; written by transactional producers.
    Balances,
    Transactions,
    /// This and the following exist only with a share group.
    ShareState,
    DeadLetters,
}

impl Partition {
    pub(super) const ALL: [Partition; 10] = [
        Partition::Orders,
        Partition::Events,
        Partition::State,
        Partition::Offsets0,
        Partition::Offsets1,
        Partition::Ledger,
        Partition::Balances,
        Partition::Transactions,
        Partition::ShareState,
        Partition::DeadLetters,
    ];
    /// By coordinator shard.
    pub(super) const OFFSETS: [Partition; 2] = [Partition::Offsets0, Partition::Offsets1];

    pub(super) fn topic(self) -> &'static str {
        match self {
            Partition::Orders => "orders",
            Partition::Events => "events",
            Partition::State => "state",
            Partition::Offsets0 | Partition::Offsets1 => OFFSETS_TOPIC,
            Partition::Ledger => "ledger",
            Partition::Balances => "balances",
            Partition::Transactions => "__transaction_state",
            Partition::ShareState => "__share_group_state",
            Partition::DeadLetters => "dead_letter",
        }
    }

    pub(super) fn index(self) -> PartitionIndex {
        PartitionIndex(i32::from(self == Partition::Offsets1))
    }

    pub(super) fn id(self) -> TopicPartition {
        TopicPartition::new(self.topic(), self.index())
    }

    pub(super) fn is_compacted(self) -> bool {
        !matches!(
            self,
            Partition::Orders | Partition::Events | Partition::Ledger | Partition::ShareState | Partition::DeadLetters
        )
    }

    pub(super) fn topic_id(self, image: &MetadataImage) -> Uuid {
        image.topic(self.topic()).expect("no topic is deleted").id
    }

    pub(super) fn state(self, image: &MetadataImage) -> &PartitionImage {
        image.topic(self.topic()).and_then(|topic| topic.partition(self.index())).expect("no topic is deleted")
    }

    pub(super) fn log_config(self) -> LogConfig {
        LogConfig {
            segment_bytes_max: match self {
                Partition::State | Partition::Balances => 800,
                Partition::Events => 1_500,
                _ => 3_000,
            },
            delete: !self.is_compacted(),
            compact: self.is_compacted(),
            retention_bytes: (self == Partition::Events).then_some(RETENTION_BYTES),
            retention_ms: (self == Partition::Events).then_some(RETENTION_MILLIS),
            local_retention: None,
            delete_retention_ms: 100,
            ..log_config(&self.id())
        }
    }
}
