//! Planning and committing an offset reset, for `groups reset-offsets` and the console.

mod expiry;
mod plan;

use std::collections::{BTreeMap, BTreeSet};

use stream_client::{Client, ClientError, CommittedOffset, FoundOffset, OffsetSpec};
use stream_types::ErrorCode;

use crate::error::short_reason;
pub use plan::{Destination, Planned};
use plan::{PartitionOffsets, plan};

/// What to do about a partition whose leader does not respond.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IfOffline {
    /// Wait for it until the timeout, then fail.
    Fail,
    /// Leave it out, and name it in the plan, which then cannot be committed.
    Report,
}

/// Which offsets of a group to reset, and to where.
#[derive(Clone, Debug)]
pub struct OffsetReset<'a> {
    /// The group's id.
    pub group: &'a str,
    /// Whether they are the start offsets of a share group.
    pub is_share: bool,
    /// Topics and partitions.
    pub partitions: BTreeSet<(String, i32)>,
    /// Where their offsets go.
    pub destination: Destination,
    /// The offset of each partition, for [`Destination::Wanted`].
    pub wanted: BTreeMap<(String, i32), i64>,
}

/// The new offsets.
#[derive(Clone, Debug, Default)]
pub struct ResetPlan {
    /// By topic and partition.
    pub planned: Vec<Planned>,
    /// Partitions that were left out, by topic and reason.
    pub offline: BTreeMap<(String, String), Vec<i32>>,
    /// How many partitions have no committed offset to shift.
    pub unshifted: usize,
    /// That retention may overtake the group.
    pub expiry_warning: Option<String>,
}

/// Whether the group exists.
///
/// # Errors
/// NON_EMPTY_GROUP if it has members: they would overwrite the new offsets.
pub async fn check_inactive(client: &Client, group: &str) -> Result<bool, ClientError> {
    let described = match client.describe_any_group(group).await {
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => return Ok(false),
        described => described?,
    };
    if !described.members.is_empty() {
        let plural = if described.members.len() == 1 { "" } else { "s" };
        let message = format!("it has {} member{plural} and is {}", described.members.len(), described.state);
        ClientError::check(format!("group '{group}'"), ErrorCode::NonEmptyGroup.code(), Some(&message))?;
    }
    // Older brokers report a missing group as dead.
    Ok(described.state != "Dead")
}

impl OffsetReset<'_> {
    /// Asks the leaders for the offsets that the destination needs.
    ///
    /// # Errors
    /// When a topic or a partition does not exist, or as `if_offline` says.
    pub async fn plan(
        &self,
        client: &Client,
        committed: &BTreeMap<(String, i32), CommittedOffset>,
        if_offline: IfOffline,
    ) -> Result<ResetPlan, ClientError> {
        let mut by_topic: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
        for (topic, partition) in &self.partitions {
            by_topic.entry(topic).or_default().push(*partition);
        }
        let at_time = if let Destination::Time(time) = self.destination { Some(OffsetSpec::At(time)) } else { None };
        let (mut result, mut known) = (ResetPlan::default(), Vec::new());
        for (topic, mut indexes) in by_topic {
            if self.destination == Destination::Current {
                known.extend(take_offline(client, topic, &mut indexes, committed).await?);
            }
            let mut found = [BTreeMap::new(), BTreeMap::new(), BTreeMap::new()];
            let specs = [OffsetSpec::Earliest, OffsetSpec::Latest].into_iter().chain(at_time);
            for (found, spec) in found.iter_mut().zip(specs) {
                *found = result.look_up(client, topic, &indexes, spec, if_offline).await?;
                indexes.retain(|index| found.contains_key(index));
            }
            let [earliest, latest, at_time] = found;
            for index in indexes {
                let (Some(earliest), Some(latest)) = (earliest.get(&index), latest.get(&index)) else { continue };
                let key = (topic.to_owned(), index);
                known.push(PartitionOffsets {
                    topic: topic.to_owned(),
                    partition: index,
                    committed: committed.get(&key).map(|committed| committed.offset),
                    earliest: earliest.offset,
                    latest: latest.offset,
                    wanted: self.wanted.get(&key).copied(),
                    at_time: at_time.get(&index).map(|found| found.offset).filter(|offset| *offset >= 0),
                });
            }
        }
        known.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        result.planned = plan(&known, self.destination);
        result.unshifted = known.len() - result.planned.len();
        result.expiry_warning = Box::pin(self.expiry_warning(client, &known)).await;
        Ok(result)
    }

    /// Commits a plan without offline partitions.
    ///
    /// # Errors
    /// Kafka's error for the first partition that has one.
    pub async fn commit(&self, client: &Client, plan: &ResetPlan) -> Result<(), ClientError> {
        assert!(plan.offline.is_empty(), "a partial plan is only shown");
        let offsets = plan.planned.iter().map(|planned| ((planned.topic.clone(), planned.partition), planned.offset));
        client.set_group_positions(self.group, self.is_share, &offsets.collect()).await
    }
}

/// Takes the offline partitions that have a committed offset out of `indexes`. They can keep that offset without a leader.
async fn take_offline(
    client: &Client,
    topic: &str,
    indexes: &mut Vec<i32>,
    committed: &BTreeMap<(String, i32), CommittedOffset>,
) -> Result<Vec<PartitionOffsets>, ClientError> {
    let offline = client.list_offsets_online(topic, indexes, OffsetSpec::Latest).await?.offline;
    let mut known = Vec::new();
    for partition in offline.into_keys() {
        let Some(offset) = committed.get(&(topic.to_owned(), partition)).map(|it| it.offset) else { continue };
        indexes.retain(|index| *index != partition);
        let (topic, committed) = (topic.to_owned(), Some(offset));
        known.push(PartitionOffsets {
            topic,
            partition,
            committed,
            earliest: 0,
            latest: offset,
            wanted: None,
            at_time: None,
        });
    }
    Ok(known)
}

impl ResetPlan {
    /// How many of a topic's offsets the group will not read.
    pub fn skipped(&self, topic: &str) -> i64 {
        let own = self.planned.iter().filter(|planned| planned.topic == topic);
        own.map(|planned| planned.skipped().max(0)).sum()
    }

    async fn look_up(
        &mut self,
        client: &Client,
        topic: &str,
        partitions: &[i32],
        spec: OffsetSpec,
        if_offline: IfOffline,
    ) -> Result<BTreeMap<i32, FoundOffset>, ClientError> {
        if if_offline == IfOffline::Fail {
            return client
                .list_offsets(topic, &partitions.iter().map(|index| (*index, spec)).collect::<Vec<_>>())
                .await;
        }
        let offsets = client.list_offsets_online(topic, partitions, spec).await?;
        for (partition, error) in &offsets.offline {
            self.offline.entry((topic.to_owned(), short_reason(error))).or_default().push(*partition);
        }
        Ok(offsets.found)
    }
}
