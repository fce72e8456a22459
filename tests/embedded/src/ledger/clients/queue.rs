//! Competing workers of a share group. They get every committed record, and none again after its acceptance was confirmed.

use std::time::{Duration, Instant};

use stream_client::{Client, ClientError, Partition, Target};
use stream_types::Uuid;
use stream_wire::share_acknowledge::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch, ShareAcknowledgeRequest,
};
use stream_wire::share_fetch::{FetchPartition, FetchTopic, PartitionData, ShareFetchRequest};
use stream_wire::share_group_heartbeat::ShareGroupHeartbeatRequest;

use super::link::Link;
use crate::ledger::model::Read;
use crate::ledger::resumption::ClientId;
use crate::ledger::{Feature, PARTITIONS, Run, TOPIC};
use crate::requests::{BYTES_MAX, Values, batches, describe, values_of};
use crate::retry;

pub(in crate::ledger) const WORKERS: &str = "workers";
const MEMBER_IDS: [&str; 3] = ["AAAAAAAAAAAAAAAAAAAAAg", "AAAAAAAAAAAAAAAAAAAAAw", "AAAAAAAAAAAAAAAAAAAABA"];
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const BAD_HABITS: [Habit; 4] = [Habit::Releases, Habit::Releases, Habit::Stalls, Habit::Crashes];
/// Long enough for an election or a restart to happen meanwhile.
const STALL: Duration = Duration::from_millis(700);

/// Longer than the leader tries to store the state, so that the worker learns how that has ended.
const ACKNOWLEDGE_TIMEOUT: Duration = Duration::from_secs(5);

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

struct Worker<'a> {
    id: &'static str,
    link: Link<'a>,
    topic_id: Uuid,
}

impl Run {
    pub(super) async fn work(&self, instance: u64) {
        self.successes.register(ClientId::Worker(instance));
        let mut random = self.new_random();
        let mut worker = self.new_worker(instance).await;
        if instance == 0 {
            let client = self.cluster.new_client();
            retry("rule 4: the worker gets its assignment", async || join(&client, worker.id).await).await;
        }
        while self.next_turn(&mut random, 300).await {
            // What a failed request leaves locked is delivered again.
            let habit = if random.chance(300) { *random.pick(&BAD_HABITS) } else { Habit::Accepts };
            if self.poll(&mut worker, *random.pick(&PARTITIONS), habit).await.is_ok() {
                self.successes.record(ClientId::Worker(instance));
            }
            if habit == Habit::Crashes {
                worker.link = Link::new(self);
            }
        }
    }

    pub(in crate::ledger) async fn drain_queue(&self) {
        for partition in PARTITIONS.into_iter().filter(|_| self.plan.has(Feature::Queue)) {
            let mut worker = self.new_worker(0).await;
            retry("the queue delivers every record", async || {
                self.poll(&mut worker, partition, Habit::Accepts).await.map_err(|error| error.to_string())?;
                let values = self.model.borrow_mut().partition(partition).delivered.clone();
                let read = Read { partition, offsets: 0..i64::MAX, values, time: stream_client::wall_millis() };
                let absent = self.model.borrow().check_read(&read)?;
                // A hold waits for the workers too.
                let is_lost = self.plan.has(Feature::Holds) && absent.contains("expired");
                if is_lost { Err("rule 1: lost before its delivery".to_owned()) } else { Ok(()) }
            })
            .await;
        }
    }

    async fn new_worker(&self, instance: u64) -> Worker<'_> {
        let topic_id = retry("the topic exists", async || self.cluster.client.topic(TOPIC).await).await.id;
        Worker { id: MEMBER_IDS[instance as usize], link: Link::new(self), topic_id }
    }

    /// One share session: a fetch, and the acknowledgement that closes it.
    async fn poll(&self, worker: &mut Worker<'_>, partition_index: i32, habit: Habit) -> Result<(), ClientError> {
        let requested = Instant::now();
        worker.link.forget_former_leaders();
        let Partition { leader, leader_epoch, .. } = worker.link.locate((TOPIC, partition_index)).await?;
        let topic_id = worker.topic_id;
        let fetch = ShareFetchRequest {
            group_id: Some(WORKERS.into()),
            member_id: Some(worker.id.into()),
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
        let response = worker.link.send(leader, 1, &fetch).await?;
        ClientError::check("ShareFetch", response.error_code, response.error_message.as_deref())?;
        let Some(data) = response.responses.iter().flat_map(|topic| &topic.partitions).next() else { return Ok(()) };
        worker.link.classify(data.error_code)?;
        ClientError::check("ShareFetch", data.error_code, data.error_message.as_deref())?;
        let repeated = self.accepted_before(data, requested);
        if let Some(offset) = repeated {
            // A ShareFetch has no leader epoch. So a broker that is elected again, and has missed the leaders in between, still serves it
            // as the former leader that it was.
            let own_view = describe(&self.cluster.client_of(leader), TOPIC, partition_index).await;
            assert!(
                own_view.is_ok_and(|it| it.leader == leader && it.leader_epoch < leader_epoch),
                "rule 3: an accepted record of partition {partition_index} is delivered again: offset {offset}"
            );
            self.cluster.note(format!("{leader} delivers offset {offset} again, as a former leader"));
        }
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
        let response = worker.link.connect(leader).await?.call(&acknowledge, 1, ACKNOWLEDGE_TIMEOUT).await?;
        if response.responses.iter().flat_map(|topic| &topic.partitions).any(|partition| partition.error_code == 0) {
            assert_eq!(repeated, None, "rule 3: a former leader confirms an acknowledgement");
            let accepted = acknowledgements.iter().filter(|batch| batch.acknowledge_types == [ACCEPT]);
            for offset in accepted.flat_map(|batch| batch.first_offset..=batch.last_offset) {
                self.model.borrow_mut().partition(partition_index).accepted.entry(offset).or_insert_with(Instant::now);
            }
        }
        Ok(())
    }

    /// A delivered offset whose acceptance was confirmed before the request.
    fn accepted_before(&self, data: &PartitionData, requested: Instant) -> Option<i64> {
        let mut model = self.model.borrow_mut();
        let accepted = &model.partition(data.partition_index).accepted;
        let mut delivered =
            data.acquired_records.iter().flat_map(|it| accepted.range(it.first_offset..=it.last_offset));
        delivered.find(|(_, time)| **time < requested).map(|(offset, _)| *offset)
    }

    /// A released record does not count as delivered, so it has to come again.
    fn receive(&self, data: &PartitionData, releases: bool) -> Vec<AcknowledgementBatch> {
        let mut model = self.model.borrow_mut();
        let mut acknowledgements = Vec::new();
        for acquired in &data.acquired_records {
            let offsets = acquired.first_offset..=acquired.last_offset;
            if acquired.delivery_count > 1 {
                self.reach("redelivered");
            }
            let is_released = releases && acquired.delivery_count == 1;
            let values = batches(&data.records).flat_map(|batch| values_of(&batch));
            let values: Values = values.filter(|(offset, _)| !is_released && offsets.contains(offset)).collect();
            model.observed(data.partition_index, &values);
            model.partition(data.partition_index).delivered.extend(values);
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
async fn join(client: &Client, member_id: &str) -> Result<(), Box<dyn std::error::Error>> {
    let request = ShareGroupHeartbeatRequest {
        group_id: WORKERS.into(),
        member_id: member_id.into(),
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
