//! Groups that are about to lose records: retention will soon delete what they have not read.
//!
//! Soon means that the oldest unread record is older than three quarters of `retention.ms`, or that the unread records take more than
//! three quarters of `retention.bytes`. `cluster status` finds the [`Unread`] records with Kafka's requests, and the console in the
//! brokers' reports; the rule and its message are here for both.
//!
//! A group in `hanzo.retention.groups` is at risk only if its unread records also come near the hold's byte limit.

use std::collections::BTreeMap;

use stream_catalog::retention_groups::HoldSettings;
use stream_client::{Client, ClientError, ConfigResource, FoundOffsets, OffsetSpec, Topic};
use stream_types::lag::GroupOffsets;
use stream_types::{ErrorCode, ProblemKind};

use super::log_dirs::Sizes;
use super::problem::Problem;
use crate::error::short_reason;
use crate::retention::{ConfigLevel, Retention};

/// The part of a retention limit from which unread records are reported.
const REPORTED_PART: f64 = 0.75;

/// What groups have committed, by topic: group, partition and offset.
pub type Committed = BTreeMap<String, Vec<(String, i32, i64)>>;

/// The records of one partition that a group has not read. There is at least one: transaction markers do not count.
#[derive(Clone, Debug)]
pub struct Unread {
    /// The group.
    pub group: String,
    /// The topic.
    pub topic: String,
    /// Where they are in the log.
    pub offsets: GroupOffsets,
    /// The size of the whole log.
    pub log_bytes: u64,
    /// `retention.bytes`, where it has an effect.
    pub retention_bytes: Option<i64>,
    /// Whether the first of them is older than [`Unread::old_after_ms`].
    pub is_old: bool,
}

impl Unread {
    /// The age from which a record is about to be deleted under this `retention.ms`.
    pub fn old_after_ms(retention_ms: i64) -> i64 {
        (retention_ms as f64 * REPORTED_PART) as i64
    }

    /// As if all records had the same size.
    fn bytes(&self) -> f64 {
        self.log_bytes as f64 * self.offsets.lag() as f64 / (self.offsets.end - self.offsets.log_start) as f64
    }

    fn is_about_to_be_lost(&self) -> bool {
        let (lag, bytes) = (self.offsets.lag(), self.bytes());
        lag > 0 && (self.is_old || self.retention_bytes.is_some_and(|limit| bytes > limit as f64 * REPORTED_PART))
    }
}

/// How many unread records are at risk, by topic and group.
#[derive(Clone, Debug, Default)]
pub struct AtRisk(BTreeMap<(String, String), u64>);

impl AtRisk {
    /// Counts these records if retention will soon delete the oldest.
    pub fn add(&mut self, unread: Unread) {
        if unread.is_about_to_be_lost() {
            *self.0.entry((unread.topic, unread.group)).or_default() += unread.offsets.lag();
        }
    }

    /// One for each topic and group.
    pub(super) fn problems(self) -> Vec<Problem> {
        let problem = |((topic, group), count): ((String, String), u64)| {
            let message = format!(
                "group {group} is about to lose records of topic {topic}: it has not read {count}, and retention will soon delete the oldest; \
             raise retention.ms or retention.bytes of the topic, then let the group catch up"
            );
            Problem::new(ProblemKind::GroupAboutToLoseRecords, group, message)
        };
        self.0.into_iter().map(problem).collect()
    }
}

/// What every group has committed.
///
/// # Errors
/// When groups or their offsets cannot be listed.
pub async fn committed(client: &Client) -> Result<Committed, ClientError> {
    let mut committed = Committed::new();
    for group in client.list_groups().await? {
        for ((topic, partition), offset) in client.group_positions(&group.group_id, group.is_share()).await? {
            committed.entry(topic).or_default().push((group.group_id.clone(), partition, offset.offset));
        }
    }
    Ok(committed)
}

/// What is at risk in these topics, and which partitions could not be checked and why. Offline partitions are reported elsewhere.
///
/// # Errors
/// When groups, offsets or configurations cannot be listed.
pub async fn find_at_risk(
    client: &Client,
    topics: &[Topic],
    sizes: &Sizes,
    now: i64,
) -> Result<(AtRisk, Option<String>), ClientError> {
    let (mut committed, mut found) = (committed(client).await?, AtRisk::default());
    let mut unchecked = BTreeMap::new();
    for topic in topics {
        let Some(behind) = committed.remove(&topic.name) else { continue };
        match check_topic(client, topic, behind, sizes, now, &mut found, &mut unchecked).await {
            // It was deleted, or created again, after it was listed. Its old records are no longer at risk.
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {}
            checked => checked?,
        }
    }
    Ok((found, describe_unchecked(&unchecked)))
}

/// Adds the topic's records to `found`, and its partitions with their reasons to `unchecked`. `behind` is as in [`Committed`].
async fn check_topic(
    client: &Client,
    topic: &Topic,
    mut behind: Vec<(String, i32, i64)>,
    sizes: &Sizes,
    now: i64,
    found: &mut AtRisk,
    unchecked: &mut BTreeMap<String, String>,
) -> Result<(), ClientError> {
    let online = topic.partitions.iter().filter(|partition| partition.leader >= 0).map(|partition| partition.index);
    let online: Vec<i32> = online.collect();
    let ends = client.list_offsets_online(&topic.name, &online, OffsetSpec::Latest).await?.found;
    behind.retain(|(_, partition, offset)| ends.get(partition).is_some_and(|end| *offset < end.offset));
    if behind.is_empty() {
        return Ok(());
    }
    let configs = client.describe_configs(&ConfigResource::topic(&topic.name), false).await?;
    let retention = Retention::after(&configs, ConfigLevel::Topic, &[]);
    let hold = HoldSettings::of(|key| configs.iter().find(|entry| entry.name == key)?.value.as_deref());
    let starts = client.list_offsets_online(&topic.name, &online, OffsetSpec::Earliest).await?;
    let first_young = match retention.millis.map(|millis| OffsetSpec::At(now - Unread::old_after_ms(millis))) {
        Some(time) => client.list_offsets_online(&topic.name, &online, time).await?,
        None => FoundOffsets::default(),
    };
    for (group, partition, committed) in behind {
        // A lookup by time in tiered records fails while the object store is down.
        if let Some(error) = starts.offline.get(&partition).or_else(|| first_young.offline.get(&partition)) {
            unchecked.insert(format!("{}-{partition}", topic.name), short_reason(error));
        }
        let (Some(start), Some(end)) = (starts.found.get(&partition), ends.get(&partition)) else { continue };
        let offsets = GroupOffsets { committed, log_start: start.offset, end: end.offset };
        let is_old =
            |offset| first_young.found.get(&partition).is_some_and(|young| !(0..=offset).contains(&young.offset));
        let size = sizes.get(&(topic.name.clone(), partition)).and_then(|size| u64::try_from(*size).ok());
        let position = offsets.left().start;
        let unread = Unread {
            group,
            topic: topic.name.clone(),
            offsets,
            log_bytes: size.unwrap_or(0),
            retention_bytes: retention.bytes,
            is_old: is_old(position),
        };
        // Only markers and aborted records may be left. Without permission to read, every offset counts as a record.
        if unread.is_about_to_be_lost()
            && !hold.as_ref().is_some_and(|hold| hold.protects(&unread.group, unread.bytes() as u64))
            && let Some(next) = client.next_unaborted(&topic.name, partition, position).await.unwrap_or(Some(position))
        {
            found.add(Unread { is_old: is_old(next), ..unread });
        }
    }
    Ok(())
}

/// One line for all partitions, from the reason for each.
fn describe_unchecked(reasons: &BTreeMap<String, String>) -> Option<String> {
    let (partition, reason) = reasons.first_key_value()?;
    let more = if reasons.len() > 1 { format!(" and {} more", reasons.len() - 1) } else { String::new() };
    Some(format!("whether groups are about to lose records of partition {partition}{more}: {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unread(committed: i64, is_old: bool, retention_bytes: Option<i64>) -> Unread {
        let offsets = GroupOffsets { committed, log_start: 100, end: 200 };
        Unread { group: "g".into(), topic: "t".into(), offsets, log_bytes: 1000, retention_bytes, is_old }
    }

    #[test]
    fn only_what_is_there_and_unread_can_be_lost() {
        assert!(!unread(200, true, Some(1)).is_about_to_be_lost());
        assert!(unread(150, true, None).is_about_to_be_lost());
        assert!(!unread(10, false, None).is_about_to_be_lost());
        assert!(unread(100, false, Some(1200)).is_about_to_be_lost());
        assert!(!unread(150, false, Some(1200)).is_about_to_be_lost());
        assert!(!unread(10, false, Some(1400)).is_about_to_be_lost());
    }

    #[test]
    fn a_group_has_one_problem_for_a_topic() {
        let mut at_risk = AtRisk::default();
        [unread(150, true, None), unread(10, true, None), unread(190, false, None)]
            .into_iter()
            .for_each(|one| at_risk.add(one));
        let found = at_risk.problems();
        assert!(matches!(&found[..], [problem] if problem.message.contains("it has not read 150,")), "{found:?}");
    }
}
