//! Transactions across brokers: a partition's leader verifies with the coordinator before it appends, and the coordinator has the
//! leaders append markers. Both are local calls where one broker has both roles.

mod append_markers;
mod hanging;
mod incidents;
mod last_transactions;
mod rejected_batch;
mod send_markers;
mod verify;

use std::sync::Arc;

use stream_log::MemoryBudget;
use stream_types::TopicPartition;

use crate::context::Context;
use crate::coordinators::shards::{GroupCoordinator, TransactionCoordinator};
use incidents::Incidents;

pub(crate) use last_transactions::LastTransactionsRequest;
pub(crate) use rejected_batch::RejectedBatch;
pub(crate) use verify::Verification;

/// This broker's part in transactions, as a coordinator and as a leader.
#[derive(Debug)]
pub(crate) struct Transactions {
    context: Arc<Context>,
    pub(crate) coordinator: TransactionCoordinator,
    /// It appends the markers of `__consumer_offsets`.
    groups: Arc<GroupCoordinator>,
    pub(crate) incidents: Incidents,
}

impl Transactions {
    /// Starts the coordinator's owners, and sends their markers from now on.
    pub(crate) fn start(
        context: Arc<Context>,
        budget: &Arc<MemoryBudget>,
        groups: Arc<GroupCoordinator>,
        owner_count: usize,
    ) -> Arc<Transactions> {
        let coordinator = TransactionCoordinator::start(context.clock, budget, &context.config, owner_count);
        let transactions = Arc::new(Transactions { context, coordinator, groups, incidents: Incidents::default() });
        send_markers::start(&transactions);
        transactions
    }
}

/// The partitions by topic, in their order.
pub(crate) fn by_topic(partitions: &[TopicPartition]) -> impl Iterator<Item = (stream_codec::Str, Vec<i32>)> {
    let topics = partitions.chunk_by(|one, next| one.topic == next.topic);
    topics.map(|same| ((&same[0].topic).into(), same.iter().map(|one| one.partition.get()).collect()))
}
