//! Open transactions that hold back the last stable offset of partitions that this broker leads.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use stream_admin::text::abort_by_offset;
use stream_client::Finding;
use stream_metadata::MetadataImage;
use stream_types::limits::OPEN_TRANSACTION_REPORT_MILLIS;
use stream_types::{Offset, ProblemKind, ProducerId, TopicPartition};

use crate::broker::Broker;

/// Transactions that one broker reports to `cluster status`: the oldest.
const FINDINGS_MAX: usize = 10;

/// The oldest open transaction of a partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Blocker {
    pub(crate) partition: TopicPartition,
    pub(crate) producer_id: ProducerId,
    pub(crate) start_offset: Offset,
    /// By this broker's clock, not by the timestamps of its records (milliseconds).
    pub(crate) age_ms: i64,
}

/// One for each partition that has an open transaction, the oldest first.
pub(crate) fn blockers(broker: &Broker, image: &MetadataImage) -> Vec<Blocker> {
    let now = broker.clock.wall();
    let mut blockers = Vec::new();
    for partition in broker.partitions.all() {
        let id = &partition.id;
        let leader = image.topic(&id.topic).and_then(|topic| topic.partition(id.partition)?.leader);
        if leader == Some(broker.node_id())
            && !partition.is_mirror()
            && let Some(open) = partition.reader().and_then(|reader| reader.oldest_open_transaction())
        {
            blockers.push(Blocker {
                partition: id.clone(),
                producer_id: open.producer_id,
                start_offset: open.first_offset,
                age_ms: now.0.saturating_sub(open.started.0).max(0),
            });
        }
    }
    blockers.sort_by_key(|blocker| Reverse(blocker.age_ms));
    blockers
}

/// One for each producer: a note, or a problem once every coordinator would have aborted the transaction. Then the recent incidents.
pub(super) fn findings(broker: &Broker, image: &MetadataImage) -> Vec<Finding> {
    let late_from = i64::from(broker.config.transactions.coordinator.timeout_max_ms) + OPEN_TRANSACTION_REPORT_MILLIS;
    let mut findings: BTreeMap<ProducerId, Finding> = BTreeMap::new();
    for blocker in blockers(broker, image).iter().filter(|blocker| blocker.age_ms >= OPEN_TRANSACTION_REPORT_MILLIS) {
        if findings.len() < FINDINGS_MAX || findings.contains_key(&blocker.producer_id) {
            let finding = findings.entry(blocker.producer_id).or_insert_with(|| blocker.finding(late_from));
            finding.partitions.push(blocker.partition.to_string());
        }
    }
    findings.into_values().chain(broker.transactions.incidents.findings(broker.clock.monotonic())).collect()
}

impl Blocker {
    fn finding(&self, late_from: i64) -> Finding {
        let Blocker { partition, producer_id, start_offset, age_ms } = self;
        let is_late = *age_ms >= late_from;
        // A leader cannot tell whether a coordinator has it.
        let abort = abort_by_offset(&partition.topic, partition.partition.get(), start_offset.get(), true);
        let message = format!(
            "a transaction of producer {producer_id} has been open for {} s{}, and read_committed consumers of {partition} wait at \
             offset {start_offset}; to abort it: hanzo-stream {abort}",
            age_ms / 1000,
            if is_late { ", beyond transaction.max.timeout.ms" } else { "" },
        );
        match is_late {
            true => Finding::new(ProblemKind::LateTransaction, producer_id.to_string(), message),
            false => Finding::new(ProblemKind::OpenTransaction, producer_id.to_string(), message),
        }
    }
}
