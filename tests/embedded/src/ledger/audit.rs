//! The checks at the end of a round, when the faults and the clients have ended.

use std::collections::BTreeSet;

use stream_client::{AclFilter, ConfigResource};

use super::operator::{COUNTER_KEY, acl};
use super::{Feature, GROUP, PARTITIONS, Run, TOPIC};
use crate::requests::Values;
use crate::{Cluster, retry};

impl Run {
    pub(super) async fn audit(&self) {
        self.cluster.note("audit");
        self.drain_queue().await;
        self.cluster.wait_until_healthy().await;
        self.audit_dead_letters().await;
        for partition in PARTITIONS {
            for replica in self.cluster.wait_for_partition(TOPIC, partition, |_| true).await.replicas {
                self.cluster.elect(TOPIC, partition, replica).await;
                let checked = self.audit_partition(&self.cluster, partition).await;
                checked.unwrap_or_else(|broken| panic!("on broker {replica}: {broken}"));
            }
        }
        self.audit_metadata(&self.cluster).await;
        if let Some(standby) = &self.standby {
            retry("the standby has every record", async || self.audit_records(standby).await).await;
            self.audit_metadata(standby).await;
        }
        self.note_tiering().await;
        self.cluster.wait_until_healthy().await;
        if !self.cluster.logged("the damaged log is ").is_empty() {
            self.reach("repaired");
        }
    }

    /// Compares what the leaders serve with the model.
    pub(super) async fn audit_records(&self, cluster: &Cluster) -> Result<(), String> {
        for partition in PARTITIONS {
            self.audit_partition(cluster, partition).await?;
        }
        Ok(())
    }

    /// Commits, configuration and ACLs have their last values. A standby, or a broker that lags, gets them a little later.
    pub(super) async fn audit_metadata(&self, cluster: &Cluster) {
        let (commits, config_counter, acl_counter) = {
            let model = self.model.borrow();
            (model.commits.clone(), model.config_counter, model.acl_counter)
        };
        retry("rule 3: the group has its last commits", async || {
            let stored = cluster.client.committed_offsets(GROUP).await.unwrap_or_default();
            let has = |(partition, offset): (_, &i64)| stored.get(partition).is_some_and(|it| it.offset == *offset);
            commits.iter().all(has).then_some(()).ok_or_else(|| format!("{stored:?}, and not {commits:?}"))
        })
        .await;
        if let Some(value) = config_counter {
            retry("rule 3: the configuration has its last value", async || {
                let config = cluster.client.describe_configs(&ConfigResource::topic(TOPIC), false).await;
                let entry = config.unwrap_or_default().into_iter().find(|entry| entry.name == COUNTER_KEY);
                let stored = entry.and_then(|entry| entry.value);
                (stored == Some(value.to_string())).then_some(()).ok_or(stored)
            })
            .await;
        }
        if self.plan.has(Feature::Acls) && acl_counter > 0 {
            retry("rule 3: only the last ACL exists", async || {
                let acls = cluster.client.describe_acls(&AclFilter::ALL).await.unwrap_or_default();
                if acls == [acl(acl_counter)] { Ok(()) } else { Err(acls) }
            })
            .await;
        }
    }

    /// Why records are absent from `values`, or which rule they break.
    pub(super) fn check(&self, partition: i32, values: &Values) -> Result<BTreeSet<&'static str>, String> {
        self.note_unknown_ids(partition);
        self.model.borrow().check(partition, values)
    }

    /// The model keeps what the brokers have reported, because their repeats outlive a cluster that a restore replaces.
    pub(super) fn note_unknown_ids(&self, partition: i32) {
        let logged = |text| [&self.cluster].into_iter().chain(&self.standby).flat_map(move |it| it.logged(text));
        let number_after = |line: &str, text: &str| line.split_once(text)?.1.split(' ').next()?.parse().ok();
        let mut model = self.model.borrow_mut();
        let model = model.partition(partition);

        let tiered = format!("the event ids of {TOPIC}-{partition} below offset ");
        let offsets = logged(&tiered).filter_map(|line| number_after(&line, &tiered));
        model.unknown_ids_below = offsets.fold(model.unknown_ids_below, i64::max);

        let field = format!("partition={TOPIC}-{partition}");
        let missing = logged("cannot load some event ids").filter(|line| line.ends_with(&field));
        let offsets = |line: String| Some(number_after(&line, "at offsets ")?..=number_after(&line, " to ")?);
        model.unloaded_ids.extend(missing.filter_map(offsets));
    }

    async fn audit_partition(&self, cluster: &Cluster, partition: i32) -> Result<(), String> {
        let values = cluster.read(TOPIC, partition).await;
        let reasons = self.check(partition, &values)?;
        self.reached.borrow_mut().extend(reasons);
        Ok(())
    }
}
