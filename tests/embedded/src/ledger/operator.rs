//! What an operator does, without regard to the faults.

use stream_client::{Acl, AclFilter, ConfigResource, NewReplicas};
use stream_security::acl::{Operation, PatternType, Permission, ResourceType};
use stream_sim::random::{Random, Stream};
use stream_types::ErrorCode;

use super::{Feature, PARTITIONS, Run, TOPIC};
use crate::requests::unless;
use crate::{eventually, retry};

/// A key without effect here, which the operator counts up.
pub(super) const COUNTER_KEY: &str = "max.message.bytes";
const PARTITIONS_MAX: i32 = 4;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Action {
    Elect,
    /// Also moves the coordinators, with their topics' leaders.
    ElectCoordinator,
    /// Drains a partition from one broker, or gives it all three again.
    Reassign,
    AddPartition,
    AlterConfig,
    DeleteRecords,
}

impl Action {
    pub(super) const ALL: [Action; 6] = [
        Action::Elect,
        Action::ElectCoordinator,
        Action::Reassign,
        Action::AddPartition,
        Action::AlterConfig,
        Action::DeleteRecords,
    ];
}

impl Run {
    /// The cluster may refuse an action during a fault. The operator insists only where the model has to know the result.
    pub(super) async fn operate(&self) {
        let mut random = Random::new(self.seed(), Stream::Operator);
        let cluster = &self.cluster;
        let client = cluster.new_client();
        let mut partition_count = PARTITIONS.len() as i32;
        while self.next_turn(&mut random, 1500).await {
            if self.plan.has(Feature::Acls) && random.chance(300) {
                self.replace_acl().await;
            }
            if self.plan.actions.is_empty() {
                continue;
            }
            let action = *random.pick(&self.plan.actions);
            let partition = *random.pick(&PARTITIONS);
            let broker = *random.pick(cluster.brokers());
            cluster.note(format_args!("{action:?} with partition {partition} and broker {broker}"));
            match action {
                Action::Elect => drop(cluster.try_to_elect(TOPIC, partition, broker).await),
                Action::ElectCoordinator => {
                    let topic =
                        random.pick(&["__consumer_offsets", "__transaction_state", "__share_group_state", "_schemas"]);
                    let _ = cluster.try_to_elect(topic, 0, broker).await;
                }
                Action::Reassign => {
                    let drains = cluster.brokers().len() > 1 && random.chance(600);
                    let replicas =
                        cluster.brokers().iter().copied().filter(|node| !drains || *node != broker).collect();
                    let _ = client
                        .reassign(&[NewReplicas { topic: TOPIC.to_owned(), partition, replicas: Some(replicas) }], true)
                        .await;
                }
                Action::AddPartition => {
                    partition_count = PARTITIONS_MAX.min(partition_count + 1);
                    let add = async || {
                        unless(
                            ErrorCode::InvalidPartitions,
                            client.create_partitions(TOPIC, partition_count, &[]).await,
                        )
                    };
                    retry("rule 4: a partition is added", add).await;
                }
                Action::AlterConfig => {
                    let value = self.model.borrow().config_counter.unwrap_or(1_000_000) + 1;
                    self.model.borrow_mut().config_counter = Some(value);
                    cluster.alter_config(&ConfigResource::topic(TOPIC), &format!("{COUNTER_KEY}={value}")).await;
                }
                Action::DeleteRecords => {
                    // First: a request that fails can still take effect.
                    let before = self.model.borrow_mut().partition(partition).purge_a_quarter();
                    let _ = client.delete_records(TOPIC, partition, before).await;
                }
            }
        }
        eventually("rule 4: reassignments end", async || {
            client.reassignments().await.is_ok_and(|moving| moving.is_empty())
        })
        .await;
    }

    /// Grants the next user's access, and revokes the last one's.
    async fn replace_acl(&self) {
        let last = self.model.borrow().acl_counter;
        self.model.borrow_mut().acl_counter += 1;
        let client = &self.cluster.client;
        retry("rule 4: an ACL is created", async || client.create_acls(&[acl(last + 1)]).await).await;
        let revoked = [AclFilter { principal: Some(acl(last).principal), ..AclFilter::ALL }];
        retry("rule 4: an ACL is deleted", async || client.delete_acls(&revoked).await).await;
    }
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
