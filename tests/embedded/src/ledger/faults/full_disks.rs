//! Equal disks fill together, so no replica has room to take over. What may use the rest of the space must go on meanwhile.

use stream_sim::random::Random;
use stream_types::ErrorCode;

use crate::host::VOLUME_BYTES;
use crate::ledger::clients::DEAD_LETTERS;
use crate::ledger::resumption::RESUMPTION_MAX;
use crate::ledger::{Feature, Run, sleep_ms};
use crate::requests::{BY_NAME, describe};
use crate::{produce_request, record, retry, within};

/// A topic without priority.
pub(in crate::ledger) const ANALYTICS: &str = "analytics";
pub(in crate::ledger) const RESERVE_BYTES: u64 = 16 << 20;
pub(in crate::ledger) const HEADROOM_BYTES: u64 = 256 << 20;
/// By then, a replica that has stopped fetching has left the ISR.
const ISR_SHRINK_MS: u64 = 3_000;

impl Run {
    /// Groups commit, and an open transaction ends.
    pub(super) async fn fill_to_reserve(&self, random: &mut Random) {
        // Not in every plan, because an open transaction keeps the topic's followers in the ISR.
        let mut transaction = None;
        if self.plan.has(Feature::Transactions) || self.plan.has(Feature::Aggregator) {
            self.keep_all_replicas().await;
            transaction = Some(self.open_transaction(random).await);
        }

        self.fill_disks(RESERVE_BYTES * 3 / 4).await;
        within(RESUMPTION_MAX, "rule 4: a group commits while the disks are full", self.commit_in_new_group()).await;
        if let Some(transaction) = transaction {
            let what = "rule 4: a transaction ends while the disks are full";
            within(RESUMPTION_MAX, what, self.complete_transaction(transaction)).await;
            self.reach("commit on full disks");
        }

        self.free_disks().await;
    }

    /// All of the plan's clients use priority topics, so they go on. The model makes no exception for this fault, so holds must last.
    pub(super) async fn fill_to_headroom(&self, random: &mut Random) {
        self.fill_disks(RESERVE_BYTES + HEADROOM_BYTES / 2).await;
        self.wait_for_each_client("within the headroom").await;

        if self.plan.has(Feature::Validation) {
            let what = "rule 4: a priority topic's dead letter uses the headroom";
            within(RESUMPTION_MAX, what, self.produce_invalid(random)).await;
            self.wait_for_refusal(DEAD_LETTERS).await;
            self.reach("dead letter in the headroom");
        }

        self.free_disks().await;
    }

    async fn fill_disks(&self, free_bytes: u64) {
        self.is_idle.take();
        for &broker in self.cluster.brokers() {
            self.cluster.set_free_bytes(broker, free_bytes);
        }

        self.wait_for_refusal(ANALYTICS).await;
        self.cluster.wait_for_problem(&["full-log-directory"]).await;
        sleep_ms(if self.cluster.brokers().len() > 1 { ISR_SHRINK_MS } else { 500 }).await;
    }

    async fn free_disks(&self) {
        for &broker in self.cluster.brokers() {
            self.cluster.set_free_bytes(broker, VOLUME_BYTES);
        }

        let produced = self.cluster.produce(ANALYTICS, 0, "resumed");
        within(RESUMPTION_MAX, "rule 4: a refused topic resumes when there is room", produced).await;
    }

    async fn wait_for_refusal(&self, topic: &str) {
        let request = produce_request(topic, 0, &record(None, Some("probe")));
        retry(&format!("{topic} is refused for lack of space"), async || {
            let leader = describe(&self.cluster.client, topic, 0).await.map_err(Err)?.leader;
            match self.cluster.try_to_produce(leader, BY_NAME, &request).await {
                Err(error) if error.code() == Some(ErrorCode::KafkaStorageError) => Ok(()),
                other => Err(other),
            }
        })
        .await;
    }
}
