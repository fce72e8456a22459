//! What an operator does, without regard to the faults.

use stream_client::{Acl, AclFilter, Client, ConfigResource, NewReplicas};
use stream_security::acl::{Operation, PatternType, Permission, ResourceType};
use stream_sim::random::Random;
use stream_types::ErrorCode;

use super::clients::TOTALS;
use super::{Feature, PARTITIONS, Run, TOPIC};
use crate::cluster::LOG_DIR;
use crate::requests::unless;
use crate::{eventually, retry};

/// A key without effect here, which the operator counts up.
pub(super) const COUNTER_KEY: &str = "max.message.bytes";
pub(super) const INTERNAL_TOPICS: [&str; 4] =
    ["__consumer_offsets", "__transaction_state", "__share_group_state", "_schemas"];
/// Begins the names of the topics and groups that the operator creates and deletes.
pub(super) const TEMPORARY: &str = "temporary-";
/// This topic's `retention.bytes` is the size of so many batches with this value.
pub(super) const RING: &str = "ring";
pub(super) const RING_BATCHES: i64 = 8;
pub(super) const RING_VALUE: &str = "the same size each time";
const PARTITIONS_MAX: i32 = 4;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Action {
    Elect,
    /// Also moves the coordinators, with their topics' leaders.
    ElectCoordinator,
    /// Drains a partition from one broker, or gives it all three again. An unreplicated one moves.
    Reassign,
    AddPartition,
    AlterConfig,
    DeleteRecords,
    /// To the other log directory.
    MoveReplica,
    /// Creates the next temporary one, and deletes the last.
    ReplaceTopic,
    ReplaceGroup,
    /// Produces to a topic with `retention.bytes`.
    FillRing,
}

impl Action {
    pub(super) const ALL: [Action; 10] = [
        Action::Elect,
        Action::ElectCoordinator,
        Action::Reassign,
        Action::AddPartition,
        Action::AlterConfig,
        Action::DeleteRecords,
        Action::MoveReplica,
        Action::ReplaceTopic,
        Action::ReplaceGroup,
        Action::FillRing,
    ];
}

impl Run {
    /// The cluster may refuse an action during a fault. The operator insists only where the model has to know the result.
    pub(super) async fn operate(&self) {
        let mut random = self.new_random();
        let client = self.cluster.new_client();
        while self.next_turn(&mut random, self.plan.settings.operator_pause_ms_max).await {
            // A lull is one for the metadata too.
            if self.is_idle.get() == [true; 2] {
                continue;
            }
            if self.plan.settings.has_acls && random.chance(200) {
                self.replace_acl().await;
            }
            if !self.plan.actions.is_empty() {
                Box::pin(self.act(&client, *random.pick(&self.plan.actions), &mut random)).await;
            }
        }
        eventually("rule 4: reassignments end", async || {
            client.reassignments().await.is_ok_and(|moving| moving.is_empty())
        })
        .await;
    }

    async fn act(&self, client: &Client, action: Action, random: &mut Random) {
        let cluster = &self.cluster;
        let partition = *random.pick(&PARTITIONS);
        let broker = *random.pick(cluster.brokers());
        cluster.note(format_args!("{action:?} with partition {partition} and broker {broker}"));
        match action {
            Action::Elect => drop(cluster.try_to_elect(TOPIC, partition, broker).await),
            Action::ElectCoordinator => {
                drop(cluster.try_to_elect(random.pick::<&str>(&INTERNAL_TOPICS), 0, broker).await)
            }
            Action::Reassign if self.keeps_replicas.get() => {}
            Action::Reassign => {
                let drains = cluster.brokers().len() > 1 && random.chance(600);
                let replicas = match self.plan.has(Feature::Unreplicated) {
                    true => vec![broker],
                    false => cluster.brokers().iter().copied().filter(|node| !drains || *node != broker).collect(),
                };
                let _ = client
                    .reassign(&[NewReplicas { topic: TOPIC.to_owned(), partition, replicas: Some(replicas) }], true)
                    .await;
            }
            Action::AddPartition => {
                let count = PARTITIONS_MAX - partition;
                let add =
                    async || unless(ErrorCode::InvalidPartitions, client.create_partitions(TOPIC, count, &[]).await);
                retry("rule 4: a partition is added", add).await;
            }
            Action::AlterConfig => {
                let value = self.model.borrow().config_counter.unwrap_or(1_000_000) + 1;
                self.model.borrow_mut().config_counter = Some(value);
                cluster.alter_config(&ConfigResource::topic(TOPIC), &format!("{COUNTER_KEY}={value}")).await;
            }
            Action::DeleteRecords => self.delete_records(client, partition, self.ends()[partition as usize] / 4).await,
            Action::MoveReplica if self.keeps_log_dirs.get() => {}
            Action::MoveReplica => {
                let dir = format!("{LOG_DIR}/{}", random.pick(&["a", "b"]));
                let _ = client.alter_replica_log_dir(broker, (TOPIC, partition), &dir).await;
            }
            // A standby keeps its copy of what was deleted.
            Action::ReplaceTopic | Action::ReplaceGroup if self.standby.is_some() => {}
            Action::ReplaceTopic => self.replace_topic(client).await,
            Action::ReplaceGroup => self.replace_group(client).await,
            Action::FillRing => {
                for _ in 0..random.between(3, 7) {
                    cluster.produce(RING, 0, RING_VALUE).await;
                }
            }
        }
    }

    pub(super) async fn delete_records(&self, client: &Client, partition: i32, before: i64) {
        // First: a request that fails can still take effect.
        let is_new = self.model.borrow_mut().partition(partition).purge_below(before);
        if client.delete_records(TOPIC, partition, before).await.is_ok() && is_new {
            self.model.borrow_mut().deleted(partition, before);
        }
    }

    async fn replace_topic(&self, client: &Client) {
        let last = self.model.borrow().topic_counter;
        self.model.borrow_mut().topic_counter += 1;
        self.cluster.create_topic(&temporary(last + 1), &[self.cluster.brokers()], "").await;
        let delete = async || unless(ErrorCode::UnknownTopicOrPartition, client.delete_topic(&temporary(last)).await);
        retry("rule 4: a topic is deleted", delete).await;
    }

    async fn replace_group(&self, client: &Client) {
        let last = self.model.borrow().group_counter;
        self.model.borrow_mut().group_counter += 1;
        let offsets = [((TOTALS.to_owned(), 0), 0)].into();
        retry("rule 4: offsets are committed", async || {
            client.set_committed_offsets(&temporary(last + 1), &offsets).await
        })
        .await;
        let delete = async || unless(ErrorCode::GroupIdNotFound, client.delete_group(&temporary(last)).await);
        retry("rule 4: a group is deleted", delete).await;
    }

    /// Grants the next user's access, and revokes the last one's.
    pub(super) async fn replace_acl(&self) {
        let last = self.model.borrow().acl_counter;
        self.model.borrow_mut().acl_counter += 1;
        let client = &self.cluster.client;
        retry("rule 4: an ACL is created", async || client.create_acls(&[acl(last + 1)]).await).await;
        let revoked = [AclFilter { principal: Some(acl(last).principal), ..AclFilter::ALL }];
        retry("rule 4: an ACL is deleted", async || client.delete_acls(&revoked).await).await;
    }
}

pub(super) fn temporary(number: u64) -> String {
    format!("{TEMPORARY}{number}")
}

pub(super) fn acl(user: u64) -> Acl {
    Acl {
        resource_type: ResourceType::Topic,
        name: TOPIC.to_owned(),
        pattern_type: PatternType::Literal,
        principal: format!("User:reader-{user}"),
        host: "*".to_owned(),
        operation: Operation::Read,
        permission: Permission::Allow,
    }
}
