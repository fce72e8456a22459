//! What a share group has confirmed survives a change of the leader.

use stream_client::{Client, ClientError, ConfigResource, ResourceType, Target};
use stream_embedded::{Cluster, Scratch, eventually, never, on_virtual_host, retry};
use stream_wire::share_acknowledge::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch, ShareAcknowledgeRequest,
};
use stream_wire::share_fetch::{FetchPartition, FetchTopic, ShareFetchRequest};
use stream_wire::share_group_heartbeat::ShareGroupHeartbeatRequest;

use crate::acks::{NO_TIMEOUTS, with_orders};
use crate::backup::CONTINUOUS;
use crate::repair::one_node;

pub(crate) const GROUP: &str = "workers";
const MEMBER: &str = "AAAAAAAAAAAAAAAAAAAAAg";
pub(crate) const ACCEPT: i8 = 1;
pub(crate) const RELEASE: i8 = 2;
const REJECT: i8 = 3;

/// A member of the group, for `orders-0`.
pub(crate) struct Worker(Client);

impl Worker {
    pub(crate) async fn join(cluster: &Cluster, config: &str) -> Worker {
        let group = ConfigResource { resource_type: ResourceType::Group, name: GROUP.to_owned() };
        cluster.alter_config(&group, &format!("share.auto.offset.reset=earliest {config}")).await;
        let request = ShareGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: MEMBER.into(),
            subscribed_topic_names: Some(vec!["orders".into()]),
            ..Default::default()
        };
        let client = cluster.new_client();
        eventually("the worker gets its assignment", async || {
            let Ok(coordinator) = client.find_coordinator(GROUP).await else { return false };
            let assignment = client.call(Target::Node(coordinator), &request).await.ok().and_then(|it| it.assignment);
            assignment.is_some_and(|assignment| !assignment.topic_partitions.is_empty())
        })
        .await;
        Worker(client)
    }

    pub(crate) async fn leave(self) {
        let request = ShareGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: MEMBER.into(),
            member_epoch: -1,
            ..Default::default()
        };
        let coordinator = self.0.find_coordinator(GROUP).await.expect("the group has one");
        assert_eq!(self.0.call(Target::Node(coordinator), &request).await.map(|it| it.error_code).ok(), Some(0));
    }

    /// Opens a share session, until that acquires something; its offsets.
    pub(crate) async fn acquire(&self, leader: i32) -> Vec<i64> {
        let topic_id = self.0.known_topic("orders").await.expect("the topic exists").id;
        let request = ShareFetchRequest {
            group_id: Some(GROUP.into()),
            member_id: Some(MEMBER.into()),
            max_wait_ms: 100,
            min_bytes: 1,
            max_bytes: 1 << 20,
            max_records: 50,
            batch_size: 50,
            topics: vec![FetchTopic { topic_id, partitions: vec![FetchPartition::default()] }],
            ..Default::default()
        };
        retry("records are acquired", async || {
            let response = self.0.call(Target::Node(leader), &request).await.map_err(|error| error.to_string())?;
            let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
            let acquired = partitions.flat_map(|partition| &partition.acquired_records);
            let offsets: Vec<i64> = acquired.flat_map(|range| range.first_offset..=range.last_offset).collect();
            if offsets.is_empty() { Err(format!("{response:?}")) } else { Ok(offsets) }
        })
        .await
    }

    /// The second request of that session.
    pub(crate) async fn acknowledge(&self, leader: i32, offset: i64, kind: i8) -> Result<(), ClientError> {
        let batch = AcknowledgementBatch { first_offset: offset, last_offset: offset, acknowledge_types: vec![kind] };
        let partitions = vec![AcknowledgePartition { partition_index: 0, acknowledgement_batches: vec![batch] }];
        let request = ShareAcknowledgeRequest {
            group_id: Some(GROUP.into()),
            member_id: Some(MEMBER.into()),
            share_session_epoch: 1,
            topics: vec![AcknowledgeTopic { topic_id: self.0.known_topic("orders").await?.id, partitions }],
            ..Default::default()
        };
        let response = self.0.call(Target::Node(leader), &request).await?;
        ClientError::check("ShareAcknowledge", response.error_code, None)?;
        ClientError::check("ShareAcknowledge", response.responses[0].partitions[0].error_code, None)
    }
}

#[test]
fn an_acknowledgement_is_confirmed_only_when_its_state_is_replicated() {
    on_virtual_host(async || {
        let cluster = with_orders(NO_TIMEOUTS, &[1], "").await;
        let worker = Worker::join(&cluster, "").await;
        assert_eq!(worker.acquire(1).await, [0]);
        cluster.freeze(2);
        let mut accepted = Box::pin(worker.acknowledge(1, 0, ACCEPT));
        never("a confirmation", &mut accepted).await;
        cluster.thaw(2);
        accepted.await.expect("it is accepted");
    });
}

#[test]
fn a_new_leader_delivers_what_was_acquired_and_not_acknowledged() {
    on_virtual_host(async || {
        let cluster = with_orders("", &[1, 2], "").await;
        cluster.produce("orders", 0, "second").await;
        cluster.produce("orders", 0, "third").await;
        let worker = Worker::join(&cluster, "").await;
        assert_eq!(worker.acquire(1).await, [0, 1, 2]);
        worker.acknowledge(1, 1, ACCEPT).await.expect("it is accepted");
        cluster.kill(&[1]).await;
        assert_eq!(worker.acquire(2).await, [0, 2], "the others come again");
    });
}

#[test]
fn a_new_leader_writes_the_dead_letter_that_the_old_one_could_not() {
    on_virtual_host(async || {
        let cluster = with_orders("", &[1, 2], "").await;
        cluster.create_topic("dlq", &[&[3]], "errors.deadletterqueue.group.enable=true").await;
        let config = "errors.deadletterqueue.topic.name=dlq errors.deadletterqueue.copy.record.enable=true";
        let worker = Worker::join(&cluster, config).await;
        assert_eq!(worker.acquire(1).await, [0]);
        cluster.stop(&[3]).await;
        worker.acknowledge(1, 0, REJECT).await.expect("it is rejected");
        cluster.kill(&[1]).await;
        cluster.start(&[1, 3]).await;
        cluster.produce("orders", 0, "second").await;
        assert_eq!(worker.acquire(2).await, [1]);
        eventually("the dead letter is written", async || cluster.read("dlq", 0).await.values().eq(["first"])).await;
    });
}

#[test]
fn locks_survive_the_removal_of_a_follower() {
    on_virtual_host(async || {
        let cluster = with_orders("", &[1, 2, 3], "").await;
        let worker = Worker::join(&cluster, "").await;
        assert_eq!(worker.acquire(1).await, [0]);
        for replicas in [&[1, 2][..], &[1, 3]] {
            cluster.reassign("orders", 0, replicas).await;
            cluster.wait_for_partition("orders", 0, |partition| partition.replicas == replicas).await;
        }
        worker.acknowledge(1, 0, ACCEPT).await.expect("it still holds the record");
    });
}

#[test]
fn a_backoff_survives_an_election_and_a_controlled_shutdown() {
    on_virtual_host(async || {
        let cluster = with_orders("", &[1, 2], "").await;
        let worker = Worker::join(&cluster, "hanzo.share.retry.backoff.ms=300000").await;
        assert_eq!(worker.acquire(1).await, [0]);
        worker.acknowledge(1, 0, RELEASE).await.expect("it is released");
        cluster.elect("orders", 0, 2).await;
        cluster.produce("orders", 0, "second").await;
        assert_eq!(worker.acquire(2).await, [1], "the released record still waits");
        worker.acknowledge(2, 1, ACCEPT).await.expect("it is accepted");
        cluster.stop(&[2]).await;
        cluster.produce("orders", 0, "third").await;
        assert_eq!(worker.acquire(1).await, [2], "the released record still waits");
    });
}

#[test]
fn records_after_two_losses_are_delivered_although_the_share_coordinator_missed_the_first() {
    on_virtual_host(async || {
        let settings =
            "share.coordinator.state.topic.num.partitions=1 share.coordinator.state.topic.replication.factor=1";
        let cluster = with_orders(settings, &[1, 2], "unclean.leader.election.enable=true min.insync.replicas=1").await;
        let worker = Worker::join(&cluster, "").await;
        cluster.reassign("__share_group_state", 0, &[3]).await;
        cluster.wait_for_partition("__share_group_state", 0, |partition| partition.replicas == [3]).await;
        cluster.stop(&[2]).await;
        cluster.produce("orders", 0, "lost").await;
        assert_eq!(worker.acquire(1).await, [0, 1]);
        worker.acknowledge(1, 1, ACCEPT).await.expect("it is accepted");
        cluster.stop(&[3]).await;

        // Offset 1 is lost and assigned again. The second loss is behind it.
        cluster.kill(&[1]).await;
        cluster.start(&[2]).await;
        assert_eq!(cluster.produce("orders", 0, "new").await, 1);
        cluster.start(&[1]).await;
        cluster.wait_for_partition("orders", 0, |partition| partition.isr.len() == 2).await;
        cluster.stop(&[1]).await;
        cluster.produce("orders", 0, "lost too").await;
        cluster.kill(&[2]).await;
        cluster.start(&[1]).await;
        assert_eq!(cluster.produce("orders", 0, "newer").await, 2);
        cluster.start(&[2, 3]).await;
        cluster.elect("orders", 0, 1).await;
        assert_eq!(worker.acquire(1).await, [0, 1, 2], "every new record is delivered");
    });
}

#[test]
fn accepted_records_stay_finished_when_an_idle_partition_returns_from_its_backup() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = one_node(&format!("{CONTINUOUS} {}", scratch.store("store"))).await;
        cluster.create_topic("orders", &[&[1]], "").await;
        cluster.produce("orders", 0, "first").await;
        cluster.produce("orders", 0, "second").await;

        // The queue is used in a leader epoch that has no records, so the backup does not know that epoch.
        cluster.lose_power(1).await;
        cluster.start(&[1]).await;
        let worker = Worker::join(&cluster, "").await;
        assert_eq!(worker.acquire(1).await, [0, 1]);
        worker.acknowledge(1, 0, ACCEPT).await.expect("it is accepted");

        cluster.back_up(&[1]).await;
        cluster.stop(&[1]).await;
        cluster.remove_partition(1, "orders-0");
        cluster.start(&[1]).await;
        assert_eq!(worker.acquire(1).await, [1]);
    });
}
