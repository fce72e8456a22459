//! The clients of a run. They speak Kafka's protocol as real clients do, and tell the model what they were told.

mod aggregator;
mod commits;
mod consumers;
mod fetch_session;
mod flood;
mod limited_producer;
mod link;
mod member;
mod producers;
mod queue;
mod transactional;
mod transactions;

use futures_util::future::join_all;

use self::aggregator::MEMBERS;
pub(super) use self::aggregator::TOTALS;
pub(super) use self::consumers::{read_log, read_log_with_responses};
pub(super) use self::flood::{FLOOD_SETTINGS, FLOODED};
pub use self::link::RetryLimit;
pub(super) use self::link::Route;
pub(super) use self::member::SESSION_TIMEOUT_MS;
pub(super) use self::producers::DEAD_LETTERS;
pub(super) use self::queue::WORKERS;
use super::{Feature, PARTITIONS, Run};

impl Run {
    /// The clients that write to the topic, until the round is over.
    pub(super) async fn write(&self) {
        tokio::join!(
            join_all(PARTITIONS.map(|partition| self.produce(partition))),
            join_all(PARTITIONS.map(|partition| self.produce_with_limit(partition))),
            Box::pin(self.produce_unconfirmed()),
            Box::pin(self.flood()),
            join_all(self.instances(Feature::Transactions).map(|instance| self.produce_transactions(instance))),
        );
    }

    /// Those that read it.
    pub(super) async fn read(&self) {
        tokio::join!(
            Box::pin(self.sample()),
            Box::pin(self.follow()),
            Box::pin(self.commit_offsets()),
            Box::pin(self.process())
        );
    }

    /// Those that read it as members of groups.
    pub(super) async fn process(&self) {
        let group = if self.plan.has(Feature::Aggregator) { Feature::Aggregator } else { Feature::Group };
        tokio::join!(
            join_all(self.instances(group).map(|instance| self.run_member(instance))),
            join_all(self.instances(Feature::Queue).map(|instance| self.work(instance))),
        );
    }

    /// Two or three, if the plan has this kind of client.
    fn instances(&self, client: Feature) -> std::ops::Range<u64> {
        0..if self.plan.has(client) { self.new_random().between(2, 3) } else { 0 }
    }
}
