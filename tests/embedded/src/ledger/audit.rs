//! The checks at the end of a round, when the faults and the clients have ended.

use std::collections::{BTreeMap, BTreeSet};

use stream_client::{AclFilter, ClientError, ConfigResource, OffsetSpec, Target};
use stream_wire::metadata::MetadataRequest;

use super::clients::{read_log, read_log_with_responses};
use super::model::{Fate, Model, Read};
use super::operator::{Action, COUNTER_KEY, INTERNAL_TOPICS, RING, RING_BATCHES, TEMPORARY, acl, temporary};
use super::{GROUP, PARTITIONS, Run, TOPIC, log_name, setup};
use crate::cluster::pairs;
use crate::{Cluster, retry};

impl Run {
    pub(super) async fn audit(&self) {
        self.cluster.note("audit");
        self.cluster.wait_until_healthy().await;
        for partition in PARTITIONS {
            for replica in self.cluster.wait_for_partition(TOPIC, partition, |_| true).await.replicas {
                self.cluster.elect(TOPIC, partition, replica).await;
                self.wait_until_brokers_agree(partition).await;

                let (read, responses) = read_log_with_responses(&self.cluster, (TOPIC, partition)).await;
                self.check_log(&self.cluster, &read).unwrap_or_else(|broken| panic!("on broker {replica}: {broken}"));
                self.audit_state(partition, &responses, read.offsets.end).await;
                self.audit_lookup_by_time(&read).await;
            }
        }
        self.audit_reads();
        self.drain_queue().await;
        self.audit_dead_letters().await;
        self.audit_totals().await;
        self.audit_ring().await;
        self.audit_metadata(&self.cluster).await;
        if let Some(standby) = &self.standby {
            retry("the standby has every record", async || {
                Box::pin(self.restart_held_mirror(standby)).await;
                self.audit_records(standby).await
            })
            .await;
            self.audit_metadata(standby).await;
        }
        self.note_tiering().await;
        self.cluster.wait_until_healthy().await;
        retry("rule 2: the replicas agree", async || self.compare_replicas()).await;
    }

    /// A former leader names itself and serves consumers until it learns of the election. The audit would then read its
    /// log instead of the elected replica's.
    async fn wait_until_brokers_agree(&self, partition: i32) {
        let request = MetadataRequest { topics: None, ..Default::default() };
        retry("rule 4: every broker knows the leader", async || {
            let mut epochs = BTreeSet::new();
            for broker in self.cluster.brokers() {
                let response = self.cluster.client.call(Target::Node(*broker), &request).await;
                let topics = response.map_err(|error| error.to_string())?.topics;
                let topic = topics.iter().find(|it| it.name.as_deref() == Some(TOPIC));
                let known = topic.and_then(|it| it.partitions.iter().find(|it| it.partition_index == partition));
                epochs.insert(known.map(|it| it.leader_epoch));
            }
            if epochs.len() == 1 { Ok(()) } else { Err(format!("leader epochs {epochs:?}")) }
        })
        .await;
    }

    /// What consumers have read during the faults.
    pub(super) fn audit_reads(&self) {
        let reads = std::mem::take(&mut self.model.borrow_mut().reads);
        for read in reads {
            let checked = self.model.borrow().check_read(&read);
            checked.unwrap_or_else(|broken| panic!("in a consumer's read at {}: {broken}", read.time));
        }
    }

    /// Compares what the leaders serve with the model.
    pub(super) async fn audit_records(&self, cluster: &Cluster) -> Result<(), String> {
        for partition in PARTITIONS {
            self.check_log(cluster, &read_log(cluster, (TOPIC, partition)).await)?;
        }
        Ok(())
    }

    /// Commits, configuration and ACLs have their last values. A standby, or a broker that lags, gets them a little later.
    pub(super) async fn audit_metadata(&self, cluster: &Cluster) {
        let Model { commits, config_counter, acl_counter, topic_counter, group_counter, .. } =
            self.model.borrow().clone();
        let client = &cluster.client;
        for ((group, partition), offset) in commits {
            retry(&format!("rule 3: {group} has its last commit of partition {partition}, {offset}"), async || {
                let stored = client.committed_offsets(group).await.unwrap_or_default();
                let stored = stored.get(&(TOPIC.to_owned(), partition)).map(|it| it.offset);
                // A member's commit can take effect although its retry is fenced.
                (stored == Some(offset) || (group != GROUP && stored > Some(offset))).then_some(()).ok_or(stored)
            })
            .await;
        }
        if let Some(value) = config_counter {
            has_config(cluster, &ConfigResource::topic(TOPIC), &format!("{COUNTER_KEY}={value}")).await;
        }
        has_config(cluster, &setup::workers(), setup::QUEUE_CONFIG).await;
        has_config(cluster, &setup::all_brokers(), setup::BROKER_CONFIG).await;
        if acl_counter > 0 {
            retry("rule 3: only the last ACL exists", async || {
                let acls = client.describe_acls(&AclFilter::ALL).await.unwrap_or_default();
                if acls == [acl(acl_counter)] { Ok(()) } else { Err(acls) }
            })
            .await;
        }
        only_the_last("topic", topic_counter, async || {
            Ok(client.all_topics().await?.into_iter().map(|it| it.name).collect())
        })
        .await;
        only_the_last("group", group_counter, async || {
            Ok(client.list_groups().await?.into_iter().map(|it| it.group_id).collect())
        })
        .await;
    }

    fn check_log(&self, cluster: &Cluster, read: &Read) -> Result<(), String> {
        let is_standby = !std::ptr::eq(cluster, &self.cluster);
        // A standby may still have records that a rejoin is about to set aside.
        if !is_standby {
            self.model.borrow_mut().observed(read.partition, &read.values);
        }
        let reasons = self.model.borrow().check_log(read, is_standby)?;
        reasons.into_iter().for_each(|reason| self.reach(reason));
        Ok(())
    }

    /// Retention by size never leaves less than its limit. The leader may have counted one batch that was not committed.
    async fn audit_ring(&self) {
        if self.plan.actions.contains(&Action::FillRing) {
            let Read { offsets, values, .. } = read_log(&self.cluster, (RING, 0)).await;
            assert!(
                offsets.start == 0 || values.len() as i64 >= RING_BATCHES - 1,
                "rule 1: lost: retention.bytes has left only {offsets:?}"
            );
        }
    }

    /// A consumer that seeks to a record's timestamp does not skip that record.
    async fn audit_lookup_by_time(&self, read: &Read) {
        let partition = read.partition;
        let mut records = self.model.borrow_mut().partition(partition).records.clone();
        records.retain(|offset, it| {
            read.values.contains_key(offset) && it.fate == Fate::Committed && !it.is_compactable()
        });
        for (offset, record) in records.iter().rev().step_by(1 + records.len() / 6) {
            let wanted = [(partition, OffsetSpec::At(record.timestamp))];
            let found = retry("rule 4: an offset is found by time", async || {
                self.cluster.client.list_offsets(TOPIC, &wanted).await
            })
            .await;
            let found = found[&partition].offset;
            assert!(
                (0..=*offset).contains(&found) || *offset < self.model.borrow().removable_below(partition),
                "rule 1: a lookup by time gives {found} for {record:?} at offset {offset} of partition {partition}"
            );
        }
    }

    /// Where two disks have a batch at one offset, the same leader has written it. This also covers what no client can read.
    fn compare_replicas(&self) -> Result<(), String> {
        let internal = INTERNAL_TOPICS.map(|topic| format!("{topic}-0"));
        for log in PARTITIONS.map(log_name).into_iter().chain(internal) {
            let mut epochs = BTreeMap::new();
            for broker in self.cluster.brokers() {
                let segments = self.cluster.segments(*broker, &log);
                for (_, header) in segments.iter().flat_map(|segment| self.cluster.headers(*broker, segment)) {
                    let (other, epoch) =
                        *epochs.entry(header.base_offset).or_insert((broker, header.partition_leader_epoch));
                    if epoch != header.partition_leader_epoch {
                        return Err(format!(
                            "{log} differs on brokers {other} and {broker} at offset {}",
                            header.base_offset
                        ));
                    }
                }
            }
        }
        Ok(())
    }
}

/// `config` is `key=value`, separated by white space.
async fn has_config(cluster: &Cluster, resource: &ConfigResource, config: &str) {
    retry(&format!("rule 3: {resource:?} has its last configuration"), async || {
        let stored = cluster.client.describe_configs(resource, false).await.unwrap_or_default();
        let mut missing = pairs(config);
        missing.retain(|(key, value)| !stored.iter().any(|it| it.name == *key && it.value.as_ref() == Some(value)));
        if missing.is_empty() { Ok(()) } else { Err(missing) }
    })
    .await;
}

/// The operator has deleted every temporary topic or group before number `last`.
async fn only_the_last(kind: &str, last: u64, list: impl AsyncFn() -> Result<Vec<String>, ClientError>) {
    if last == 0 {
        return;
    }
    retry(&format!("rule 1: only the last temporary {kind} exists, {last}"), async || {
        let mut names = list().await.unwrap_or_default();
        names.retain(|name| name.starts_with(TEMPORARY));
        if names == [temporary(last)] { Ok(()) } else { Err(names) }
    })
    .await;
}
