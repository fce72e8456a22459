//! Rule 6: what a replica derives from its log agrees with the batches that consumers were served.
//!
//! Clients meet wrong state only by chance: an idle producer never sends the batch that would be refused, and no
//! consumer reads from most followers. So the ledger asks for it, with DescribeProducers, Fetch and
//! OffsetForLeaderEpoch.
//!
//! Under load, a replica may be ahead of the [`History`], but not behind its own high watermark. In the audit it leads
//! an idle partition that was just read to its end, so the two must be equal.

mod aborts;
mod epochs;
mod history;
mod producers;

use stream_client::{ActiveProducer, Client, ClientError, Target};
use stream_types::ErrorCode;
use stream_wire::fetch::{FetchRequest, PartitionData};
use stream_wire::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};

use self::epochs::EpochEnd;
pub(super) use self::history::History;
use super::{PARTITIONS, Run, TOPIC};
use crate::requests::{describe, fetch};
use crate::{fetch_request, retry};

/// Each is one Fetch from each replica, twice for each fault.
const SAMPLED_TRANSACTIONS: usize = 3;
const SAMPLE_BYTES: i32 = 4_000;
/// With it, a follower serves a consumer even without `replica.selector.class`.
pub(super) const DEBUGGING_REPLICA_ID: i32 = -2;

/// The responses of one replica.
#[derive(Debug)]
struct ReplicaState {
    producers: Vec<ActiveProducer>,
    /// Only a leader responds to OffsetForLeaderEpoch. The last is for its current epoch, and so has its log end.
    epoch_ends: Vec<EpochEnd>,
    /// The replica had every batch from its log start to its high watermark, both before and after it responded.
    log_start: i64,
    high_watermark: i64,
}

impl Run {
    /// Adds the batches of a consumer's response to the history.
    pub(super) fn record_batches(&self, data: &PartitionData) {
        let destroyed_below = self.model.borrow_mut().partition(data.partition_index).destroyed_below;
        self.histories.borrow_mut()[data.partition_index as usize].record(data, destroyed_below);
    }

    /// Compares every in-sync replica, under load. It skips one that does not respond, because waiting would keep the
    /// next fault from meeting a recovery.
    pub(super) async fn compare_state(&self) {
        // A replica cannot know what a damaged batch says until its repair ends.
        if self.may_be_repairing.get() && !self.cluster.problems().await.is_empty() {
            return;
        }
        self.may_be_repairing.set(false);

        let client = self.cluster.new_client();
        for partition in PARTITIONS {
            let Ok(metadata) = describe(&client, TOPIC, partition).await else { continue };
            for broker in metadata.isr {
                let leader_epoch = (broker == metadata.leader).then_some(metadata.leader_epoch);
                let Ok(state) = self.request_state(&client, broker, partition, leader_epoch).await else { continue };
                self.assert_state(broker, partition, &state, None);
                self.sample_aborts(&client, broker, partition).await;
                self.reach(if leader_epoch.is_some() { "compared leader" } else { "compared follower" });
            }
        }
        self.compare_flooded(&client).await;
    }

    /// Compares the leader, which has just served its whole log up to `end` in these responses.
    pub(super) async fn audit_state(&self, partition: i32, responses: &[PartitionData], end: i64) {
        for data in responses {
            self.record_batches(data);
        }

        let client = self.cluster.new_client();
        let (leader, state) = retry("rule 4: the leader describes its state", async || {
            let metadata = describe(&client, TOPIC, partition).await?;
            let state = self.request_state(&client, metadata.leader, partition, Some(metadata.leader_epoch)).await?;
            Ok::<_, ClientError>((metadata.leader, state))
        })
        .await;

        self.assert_state(leader, partition, &state, Some(end));
        self.assert_aborts(leader, partition, responses);
    }

    async fn request_state(
        &self,
        client: &Client,
        broker: i32,
        partition: i32,
        leader_epoch: Option<i32>,
    ) -> Result<ReplicaState, ClientError> {
        let before = self.request_offsets(client, broker, partition).await?;
        let producers = client.describe_producers(TOPIC, partition, Some(broker)).await?;

        let mut epoch_ends = Vec::new();
        if let Some(current) = leader_epoch {
            let mut wanted = self.histories.borrow()[partition as usize].epochs_to_request(current);
            wanted.push(current);
            epoch_ends = request_epoch_ends(client, broker, partition, current, &wanted).await?;
        }

        // A reassignment may have removed the replica and begun a new one meanwhile.
        let after = self.request_offsets(client, broker, partition).await?;
        Ok(ReplicaState {
            producers,
            epoch_ends,
            log_start: before.log_start_offset.max(after.log_start_offset),
            high_watermark: before.high_watermark.min(after.high_watermark),
        })
    }

    /// A Fetch at the end, for the offsets in its response.
    async fn request_offsets(
        &self,
        client: &Client,
        broker: i32,
        partition: i32,
    ) -> Result<PartitionData, ClientError> {
        let end = self.histories.borrow()[partition as usize].end().max(self.ends()[partition as usize]);
        let request = |offset| FetchRequest { max_bytes: 1, ..replica_fetch(partition, offset) };
        let mut data = fetch(client, broker, &request(end)).await?;

        // Retention may have deleted a last marker that no consumer has read, and that the history therefore lacks.
        if data.error_code == ErrorCode::OffsetOutOfRange.code() && end < data.log_start_offset {
            data = fetch(client, broker, &request(data.log_start_offset)).await?;
        }
        ClientError::check("Fetch", data.error_code, None).map(|()| data)
    }

    /// `read_end` is given if the history has every batch of the replica's log below it.
    fn assert_state(&self, broker: i32, partition: i32, state: &ReplicaState, read_end: Option<i64>) {
        let mut model = self.model.borrow_mut();
        let model = model.partition(partition);
        let history = &self.histories.borrow()[partition as usize];

        // A coordinator may still have written a marker after the read.
        let log_end = state.epoch_ends.last().map(|current| current.end_offset);
        let is_at_end = read_end.is_some() && read_end == log_end;
        if is_at_end {
            self.reach("compared at the log end");
        }

        let compared = producers::compare(history, model, state, is_at_end);
        if let Err(difference) = compared.and_then(|()| epochs::compare(history, model, state)) {
            panic!("rule 6: partition {partition} on broker {broker}: {difference}, in {state:?}");
        }
    }

    /// Reads from the middle of a few aborted transactions, where only the replica's index tells a consumer to skip the
    /// records.
    async fn sample_aborts(&self, client: &Client, broker: i32, partition: i32) {
        let offsets = self.histories.borrow()[partition as usize].aborted_offsets();
        let mut responses = Vec::new();
        for offset in offsets.iter().rev().step_by(1 + offsets.len() / SAMPLED_TRANSACTIONS) {
            let request = replica_fetch(partition, *offset);
            let request = FetchRequest { isolation_level: 1, max_bytes: SAMPLE_BYTES, ..request };
            responses.extend(fetch(client, broker, &request).await);
        }
        self.assert_aborts(broker, partition, &responses);
    }

    fn assert_aborts(&self, broker: i32, partition: i32, responses: &[PartitionData]) {
        let history = &self.histories.borrow()[partition as usize];
        let transactions = history.transactions();
        for data in responses {
            match aborts::compare(history, &transactions, data) {
                Ok(0) => {}
                Ok(_) => self.reach("compared abort"),
                Err(difference) => panic!("rule 6: partition {partition} on broker {broker}: {difference}"),
            }
        }
    }
}

fn replica_fetch(partition: i32, offset: i64) -> FetchRequest {
    FetchRequest { replica_id: DEBUGGING_REPLICA_ID, ..fetch_request(TOPIC, partition, offset) }
}

async fn request_epoch_ends(
    client: &Client,
    leader: i32,
    partition: i32,
    current_leader_epoch: i32,
    wanted: &[i32],
) -> Result<Vec<EpochEnd>, ClientError> {
    let entry = |&leader_epoch| OffsetForLeaderPartition { partition, current_leader_epoch, leader_epoch };
    let topic = OffsetForLeaderTopic { topic: TOPIC.into(), partitions: wanted.iter().map(entry).collect() };
    let request = OffsetForLeaderEpochRequest { topics: vec![topic], ..Default::default() };
    let response = client.call(Target::Node(leader), &request).await?;

    let mut ends = Vec::new();
    for (&requested, found) in wanted.iter().zip(&response.topics[0].partitions) {
        ClientError::check("OffsetForLeaderEpoch", found.error_code, None)?;
        ends.push(EpochEnd { requested, epoch: found.leader_epoch, end_offset: found.end_offset });
    }
    assert_eq!(ends.len(), wanted.len(), "each epoch has a response");
    Ok(ends)
}
