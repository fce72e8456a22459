//! A worker of a share group. It gets every committed record, and none again after its acceptance was confirmed.

use std::time::Duration;

use stream_client::{Client, ClientError, Target};
use stream_sim::random::{Random, Stream};
use stream_wire::share_acknowledge::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch, ShareAcknowledgeRequest,
};
use stream_wire::share_fetch::{FetchPartition, FetchTopic, PartitionData, ShareFetchRequest};
use stream_wire::share_group_heartbeat::ShareGroupHeartbeatRequest;

use super::{Feature, PARTITIONS, Run, TOPIC};
use crate::requests::{BYTES_MAX, batches, describe, values_of};
use crate::retry;

pub(super) const WORKERS: &str = "workers";
const MEMBER: &str = "AAAAAAAAAAAAAAAAAAAAAg";
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const BAD_HABITS: [Habit; 4] = [Habit::Releases, Habit::Releases, Habit::Stalls, Habit::Crashes];
/// Long enough for an election or a restart to happen meanwhile.
const STALL: Duration = Duration::from_millis(700);

/// What the worker does with a first delivery. It accepts every other one, so that no record reaches the delivery limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Habit {
    Accepts,
    Releases,
    /// It accepts late.
    Stalls,
    /// It closes its connections without an acknowledgement.
    Crashes,
}

impl Run {
    pub(super) async fn work(&self) {
        if !self.plan.has(Feature::Queue) {
            return;
        }
        let mut random = Random::new(self.seed(), Stream::Machines);
        let mut client = self.cluster.new_client();
        retry("rule 4: the worker gets its assignment", async || join(&client).await).await;
        while self.next_turn(&mut random, 60).await {
            // What a failed request leaves locked is delivered again.
            let habit = if random.chance(300) { *random.pick(&BAD_HABITS) } else { Habit::Accepts };
            let _ = self.poll(&client, *random.pick(&PARTITIONS), habit).await;
            if habit == Habit::Crashes {
                client = self.cluster.new_client();
            }
        }
    }

    pub(super) async fn drain_queue(&self) {
        let client = self.cluster.new_client();
        for partition in PARTITIONS.into_iter().filter(|_| self.plan.has(Feature::Queue)) {
            retry("the queue delivers every record", async || {
                self.poll(&client, partition, Habit::Accepts).await.map_err(|error| error.to_string())?;
                let delivered = self.model.borrow_mut().partition(partition).delivered.clone();
                let absent = self.check(partition, &delivered)?;
                // Retention waits for the workers too.
                if absent.contains("expired") { Err("rule 1: lost before its delivery".to_owned()) } else { Ok(()) }
            })
            .await;
        }
    }

    /// One share session: a fetch, and the acknowledgement that closes it.
    async fn poll(&self, client: &Client, partition_index: i32, habit: Habit) -> Result<(), ClientError> {
        let leader = Target::Node(describe(client, TOPIC, partition_index).await?.leader);
        let topic_id = client.known_topic(TOPIC).await?.id;
        let fetch = ShareFetchRequest {
            group_id: Some(WORKERS.into()),
            member_id: Some(MEMBER.into()),
            max_wait_ms: 20,
            min_bytes: 1,
            max_bytes: BYTES_MAX,
            max_records: 50,
            batch_size: 50,
            topics: vec![FetchTopic {
                topic_id,
                partitions: vec![FetchPartition { partition_index, ..Default::default() }],
            }],
            ..Default::default()
        };
        let response = client.call(leader, &fetch).await?;
        ClientError::check("ShareFetch", response.error_code, response.error_message.as_deref())?;
        let Some(data) = response.responses.iter().flat_map(|topic| &topic.partitions).next() else { return Ok(()) };
        ClientError::check("ShareFetch", data.error_code, data.error_message.as_deref())?;
        let acknowledgements = self.receive(data, matches!(habit, Habit::Releases | Habit::Crashes));
        match habit {
            Habit::Crashes if data.acquired_records.iter().all(|acquired| acquired.delivery_count == 1) => {
                return Ok(());
            }
            Habit::Stalls if !acknowledgements.is_empty() => tokio::time::sleep(STALL).await,
            _ => {}
        }
        let partitions =
            vec![AcknowledgePartition { partition_index, acknowledgement_batches: acknowledgements.clone() }];
        let acknowledge = ShareAcknowledgeRequest {
            group_id: fetch.group_id,
            member_id: fetch.member_id,
            share_session_epoch: -1,
            topics: vec![AcknowledgeTopic { topic_id, partitions }],
            ..Default::default()
        };
        let response = client.call(leader, &acknowledge).await?;
        if response.responses.iter().flat_map(|topic| &topic.partitions).any(|partition| partition.error_code == 0) {
            let accepted = acknowledgements.iter().filter(|batch| batch.acknowledge_types == [ACCEPT]);
            self.model
                .borrow_mut()
                .partition(partition_index)
                .accepted
                .extend(accepted.flat_map(|batch| batch.first_offset..=batch.last_offset));
        }
        Ok(())
    }

    /// A released record does not count as delivered, so it has to come again.
    fn receive(&self, data: &PartitionData, releases: bool) -> Vec<AcknowledgementBatch> {
        let mut model = self.model.borrow_mut();
        let model = model.partition(data.partition_index);
        let mut acknowledgements = Vec::new();
        for acquired in &data.acquired_records {
            let offsets = acquired.first_offset..=acquired.last_offset;
            let repeated = model.accepted.range(offsets.clone()).next();
            assert_eq!(
                repeated, None,
                "rule 3: an accepted record of partition {} is delivered again",
                data.partition_index
            );
            if acquired.delivery_count > 1 {
                self.reach("redelivered");
            }
            let is_released = releases && acquired.delivery_count == 1;
            let values = batches(&data.records).flat_map(|batch| values_of(&batch));
            model.delivered.extend(values.filter(|(offset, _)| !is_released && offsets.contains(offset)));
            acknowledgements.push(AcknowledgementBatch {
                first_offset: acquired.first_offset,
                last_offset: acquired.last_offset,
                acknowledge_types: vec![if is_released { RELEASE } else { ACCEPT }],
            });
        }
        acknowledgements
    }
}

/// The coordinator assigns a partition once it has initialized its state. The worker then leaves: leaders do not ask for membership, and a
/// promotion would wait for its session to expire.
async fn join(client: &Client) -> Result<(), Box<dyn std::error::Error>> {
    let request = ShareGroupHeartbeatRequest {
        group_id: WORKERS.into(),
        member_id: MEMBER.into(),
        subscribed_topic_names: Some(vec![TOPIC.into()]),
        ..Default::default()
    };
    let coordinator = Target::Node(client.find_coordinator(WORKERS).await?);
    let response = client.call(coordinator, &request).await?;
    if response.assignment.as_ref().is_none_or(|assignment| assignment.topic_partitions.is_empty()) {
        return Err(format!("{response:?}").into());
    }
    let response = client.call(coordinator, &ShareGroupHeartbeatRequest { member_epoch: -1, ..request }).await?;
    Ok(ClientError::check("ShareGroupHeartbeat", response.error_code, None)?)
}
