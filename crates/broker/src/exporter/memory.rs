//! The memory budget and what uses it, and the limit of the container.

use stream_config::Machine;
use stream_log::{ProducerStats, Usage};

use super::families::{Families, Kind};
use crate::broker::Broker;

/// The label of each usage, and whether requests are rejected at its limit.
const USAGES: [(&str, Usage, bool); 8] = [
    ("producers", Usage::Producers, true),
    ("rejected_batches", Usage::RejectedBatches, false),
    ("fetch_sessions", Usage::FetchSessions, false),
    ("read_buffers", Usage::ReadBuffers, false),
    ("log_indexes", Usage::LogIndexes, false),
    ("groups", Usage::Groups, true),
    ("transactions", Usage::Transactions, true),
    ("share_state", Usage::ShareState, true),
];

/// All sizes are bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct MemoryMetrics {
    container_limit: u64,
    metadata: usize,
    metadata_max: u64,
    bytes_max: usize,
    /// Of the requests that have no response yet.
    pub(crate) requests: usize,
    /// Of unsent responses, and of reservations.
    responses: usize,
    tail_caches: usize,
    /// The size and the rejections of each of [`USAGES`].
    usages: [(usize, u64); USAGES.len()],
    producers: ProducerStats,
}

impl MemoryMetrics {
    pub(super) fn take(broker: &Broker) -> MemoryMetrics {
        let budget = broker.memory.budget();
        MemoryMetrics {
            container_limit: Machine::read_memory_bytes(),
            metadata: broker.image().size_bytes(),
            metadata_max: broker.config.cluster.metadata_bytes_max,
            bytes_max: budget.bytes_max(),
            requests: broker.memory.requests(),
            responses: broker.memory.others(),
            tail_caches: budget.cached(),
            usages: USAGES.map(|(_, usage, _)| (budget.charged(usage), budget.rejections(usage))),
            producers: budget.producer_stats(),
        }
    }

    pub(super) fn write(&self, families: &mut Families) {
        let help = "The memory limit of the container, or else the machine's memory.";
        families.gauge("hanzo_container_memory_limit_bytes", help, self.container_limit as f64);
        let help = "About how much memory the metadata takes on each node.";
        families.gauge("hanzo_metadata_bytes", help, self.metadata as f64);
        let help = "This node's limit of that, hanzo.metadata.max.bytes.";
        families.gauge("hanzo_metadata_limit_bytes", help, self.metadata_max as f64);
        let help = "Bytes of requests that have been read and have no response yet.";
        families.gauge("hanzo_request_memory_bytes", help, self.requests as f64);
        let help = "The shared memory budget, hanzo.memory.bytes.";
        families.gauge("hanzo_memory_limit_bytes", help, self.bytes_max as f64);

        let help = "Use of the memory budget, by purpose. The answers include decompression and compaction.";
        let mut family = families.family("hanzo_memory_used_bytes", Kind::Gauge, help);
        family.integer(&[("purpose", "requests")], self.requests as u64);
        family.integer(&[("purpose", "answers")], self.responses as u64);
        family.integer(&[("purpose", "tail_caches")], self.tail_caches as u64);
        for ((purpose, ..), (bytes, _)) in USAGES.iter().zip(self.usages) {
            family.integer(&[("purpose", purpose)], bytes as u64);
        }

        let help =
            "Requests that were rejected because the state that they would add had reached its share of the memory.";
        let mut family = families.family("hanzo_memory_rejections_total", Kind::Counter, help);
        for ((purpose, _, rejects), (_, rejections)) in USAGES.iter().zip(self.usages) {
            if *rejects {
                family.integer(&[("purpose", purpose)], rejections);
            }
        }

        self.write_producers(families);
    }

    fn write_producers(&self, families: &mut Families) {
        let help = "Idempotent producers that this broker remembers, counted once for each replica that they wrote to.";
        families.gauge("hanzo_producer_state_entries", help, self.producers.entries as f64);
        let help = "The limit of their memory, hanzo.producer.state.max.bytes.";
        families.gauge("hanzo_producer_state_limit_bytes", help, self.producers.bytes_max as f64);

        let help =
            "Entries forgotten before they expired: idle ones, and those that a follower or a start had no room for.";
        let mut family = families.family("hanzo_producer_state_evictions_total", Kind::Counter, help);
        family.integer(&[("reason", "idle")], self.producers.idle_evictions);
        family.integer(&[("reason", "no_room")], self.producers.early_evictions);
    }
}
