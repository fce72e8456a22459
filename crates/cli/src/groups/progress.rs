//! How far a group has come in each partition.

use std::collections::{BTreeMap, BTreeSet};

use stream_admin::problems::{StuckMember, StuckPartition};
use stream_client::{Client, ClientError, CommittedOffset, DescribedGroup, FoundOffsets, GroupMember, OffsetSpec};
use stream_types::lag::{GroupOffsets, Standstill, TotalLag};
use stream_types::{ErrorCode, InFlight};

use crate::error::short_reason;

/// A partition that the group has committed or is reading.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct PartitionRow {
    pub(crate) topic: String,
    pub(crate) partition: i32,
    pub(crate) committed: Option<i64>,
    /// The first offset that is left.
    pub(crate) start: Option<i64>,
    pub(crate) end: Option<i64>,
    /// Lost records as the coordinator counts them: without offsets that had no record.
    pub(crate) reported_lost: Option<u64>,
    /// As the brokers count it: without trailing repeats, or a share group's finished records after its start offset.
    pub(crate) reported_lag: Option<u64>,
    /// Its place in the group's list of members.
    pub(crate) member: Option<usize>,
    /// Why start and end are not known, if the partition is offline.
    pub(crate) offline: Option<String>,
    /// Of the committed offset, if a record is unread and the coordinator says.
    pub(crate) standstill: Option<Standstill>,
    /// Whether that record has waited so long for a commit that earlier commits predict nothing.
    pub(crate) have_commits_ceased: bool,
    pub(crate) stuck: Option<StuckPartition>,
}

impl PartitionRow {
    /// The next record that the group will read.
    pub(crate) fn position(&self) -> Option<i64> {
        Some(self.offsets()?.left().start)
    }

    /// Records that are there and not committed as read.
    pub(crate) fn lag(&self) -> Option<u64> {
        self.reported_lag.or(Some(self.offsets()?.lag()))
    }

    /// Records that were deleted before they were committed as read.
    pub(crate) fn lost(&self) -> Option<u64> {
        self.reported_lost.or(Some(self.offsets()?.lost()))
    }

    fn offsets(&self) -> Option<GroupOffsets> {
        Some(GroupOffsets { committed: self.committed?, log_start: self.start?, end: self.end? })
    }
}

pub(crate) fn total_lag(rows: &[PartitionRow]) -> TotalLag {
    TotalLag {
        known: rows.iter().filter_map(PartitionRow::lag).fold(0, u64::saturating_add),
        unknown_partitions: rows.iter().filter(|row| row.offline.is_some()).count(),
    }
}

/// [`partitions`] of a group of any type, at its current offsets.
pub(crate) async fn read_partitions(client: &Client, group: &DescribedGroup) -> Result<Vec<PartitionRow>, ClientError> {
    if !group.is_share() {
        return partitions(client, group, &client.committed_offsets(&group.group_id).await?).await;
    }
    let offsets = client.share_offsets(&group.group_id).await?;
    let starts = offsets.iter().filter_map(|(partition, offset)| Some((partition.clone(), offset.as_committed()?)));
    let mut rows = partitions(client, group, &starts.collect()).await?;
    for row in &mut rows {
        row.reported_lag = offsets.get(&(row.topic.clone(), row.partition)).and_then(|offset| offset.lag);
    }
    Ok(rows)
}

/// Every partition that the group has committed, or that one of its members reads.
pub(crate) async fn partitions(
    client: &Client,
    group: &DescribedGroup,
    committed: &BTreeMap<(String, i32), CommittedOffset>,
) -> Result<Vec<PartitionRow>, ClientError> {
    let mut members: BTreeMap<&(String, i32), usize> = BTreeMap::new();
    for (place, member) in group.members.iter().enumerate() {
        members.extend(member.assignment.iter().map(|partition| (partition, place)));
    }
    let all: BTreeSet<&(String, i32)> = committed.keys().chain(members.keys().copied()).collect();
    let mut by_topic: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for (topic, partition) in &all {
        by_topic.entry(topic).or_default().push(*partition);
    }
    let mut rows = Vec::new();
    for (topic, partitions) in by_topic {
        let starts = offsets(client, topic, &partitions, OffsetSpec::Earliest).await?;
        let online: Vec<i32> = starts.found.keys().copied().collect();
        let ends = offsets(client, topic, &online, OffsetSpec::Latest).await?;
        for partition in partitions {
            let key = (topic.to_owned(), partition);
            let offset = |offsets: &FoundOffsets| offsets.found.get(&partition).map(|found| found.offset);
            rows.push(PartitionRow {
                committed: committed.get(&key).map(|committed| committed.offset),
                start: offset(&starts),
                end: offset(&ends),
                member: members.get(&key).copied(),
                offline: starts.offline.get(&partition).or(ends.offline.get(&partition)).map(short_reason),
                topic: key.0,
                partition,
                ..PartitionRow::default()
            });
        }
    }
    Ok(rows)
}

/// Replaces counts of deleted offsets by counts of deleted records. Apache Kafka cannot tell them apart.
pub(crate) async fn confirm_losses(client: &Client, group: &DescribedGroup, rows: &mut [PartitionRow]) {
    if rows.iter().all(|row| row.lost() <= Some(0)) {
        return;
    }
    let reported = client.lost_records(&group.group_id, group.coordinator).await.unwrap_or_default();
    let reported: BTreeMap<_, _> =
        reported.into_iter().map(|(topic, partition, lost)| ((topic, partition), lost)).collect();
    for row in rows {
        row.reported_lost = reported.get(&(row.topic.clone(), row.partition)).and_then(|lost| (*lost).try_into().ok());
    }
}

/// Adds what only the brokers know: how long the offsets have stood still, and that repeats at the end of a
/// deduplicated partition are no lag.
pub(crate) async fn confirm_lag(client: &Client, group: &DescribedGroup, rows: &mut [PartitionRow]) {
    if rows.iter().all(|row| row.lag() <= Some(0)) {
        return;
    }
    for backlog in client.group_backlogs(&group.group_id, group.coordinator).await.unwrap_or_default() {
        let row = rows.iter_mut().find(|row| (&row.topic, row.partition) == (&backlog.topic, backlog.partition));
        let Some(row) = row else { continue };
        if backlog.lag == 0 && !group.is_share() {
            row.reported_lag = Some(0);
        }

        let Some(standstill) = backlog.standstill else { continue };
        row.standstill = Some(standstill);
        let waited_seconds = backlog.waited_seconds.or(backlog.age_seconds);
        row.have_commits_ceased = backlog.stuck.is_some() || standstill.have_commits_ceased(waited_seconds);
        if let Some(record) = backlog.stuck {
            row.stuck = Some(StuckPartition::new(&row.topic, row.partition, standstill, record));
        }
    }
}

/// Names the member that each stuck partition waits for.
pub(crate) fn name_stuck_members(group: &DescribedGroup, in_flight: &[InFlight], rows: &mut [PartitionRow]) {
    for stuck in rows.iter_mut().filter_map(|row| row.stuck.as_mut()) {
        if group.is_share() {
            stuck.set_holder(in_flight.iter(), group.members.iter().map(stuck_member));
        } else {
            let partition = (stuck.topic.clone(), stuck.partition);
            let assigned = group.members.iter().filter(|member| member.assignment.contains(&partition));
            stuck.set_member(assigned.map(stuck_member));
        }
    }
}

fn stuck_member(member: &GroupMember) -> StuckMember {
    StuckMember {
        id: member.member_id.clone(),
        client_id: member.client_id.clone(),
        host: member.host.trim_start_matches('/').to_owned(),
    }
}

async fn offsets(
    client: &Client,
    topic: &str,
    partitions: &[i32],
    spec: OffsetSpec,
) -> Result<FoundOffsets, ClientError> {
    match client.list_offsets_online(topic, partitions, spec).await {
        // Offsets outlive the topic they were committed for.
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => Ok(FoundOffsets::default()),
        found => found,
    }
}
