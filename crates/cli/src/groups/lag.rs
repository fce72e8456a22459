//! The lag of many groups, with a few requests to each broker. What cannot be read makes a lag unknown, and is never an error.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use stream_client::{Client, ClientError, GroupPosition, ListedGroup, OffsetSpec, Topic};

use super::progress::{PartitionRow, total_lag};
use crate::error::short_reason;

/// Bounds the size of a response.
const GROUPS_PER_REQUEST: usize = 100;

/// A group and its progress.
pub(crate) struct GroupLag {
    pub(crate) group: ListedGroup,
    /// The partitions in which it has an offset, or why they are unknown.
    pub(crate) partitions: Result<Vec<PartitionRow>, String>,
}

impl GroupLag {
    /// `None` if it is unknown, or if the group has no offsets that this user may see.
    pub(super) fn total(&self) -> Option<u64> {
        total_lag(self.partitions.as_ref().ok().filter(|rows| !rows.is_empty())?).value()
    }

    pub(super) fn text(&self) -> String {
        match &self.partitions {
            Err(_) => "unknown".to_owned(),
            Ok(rows) if rows.is_empty() => "-".to_owned(),
            Ok(rows) => total_lag(rows).text(|lag| lag.to_string()),
        }
    }

    /// Why the total is unknown or too low.
    pub(super) fn error(&self) -> Option<String> {
        let offline =
            |row: &PartitionRow| Some(format!("partition {}-{}: {}", row.topic, row.partition, row.offline.as_ref()?));
        match &self.partitions {
            Err(reason) => Some(reason.clone()),
            Ok(rows) => rows.iter().find_map(offline),
        }
    }
}

/// In the order of `groups`.
pub(crate) async fn of_groups(client: &Client, groups: Vec<ListedGroup>) -> Vec<GroupLag> {
    let positions = positions(client, &groups).await;
    let topics = positions.values().flatten().flatten().map(|position| position.topic.as_str()).collect();
    let ranges = log_ranges(client, &topics).await;
    let partitions = |group: &ListedGroup| {
        let positions = positions.get(&group.group_id).ok_or("its coordinator did not report it")?.as_ref()?;
        let ranges = ranges.as_ref()?;
        Ok(positions.iter().filter_map(|position| row(position, ranges)).collect())
    };
    groups.into_iter().map(|group| GroupLag { partitions: partitions(&group), group }).collect()
}

/// One line about all groups whose lag is incomplete.
pub(crate) fn warning(groups: &[GroupLag]) -> Option<String> {
    let mut errors = groups.iter().filter_map(|lag| Some((&lag.group.group_id, lag.error()?)));
    let (group, reason) = errors.next()?;
    let more = match errors.count() {
        0 => String::new(),
        count => format!(" (and {count} more)"),
    };
    Some(format!("incomplete lag for group '{group}'{more}: {reason}"))
}

async fn positions(client: &Client, groups: &[ListedGroup]) -> BTreeMap<String, Result<Vec<GroupPosition>, String>> {
    let mut batches = BTreeMap::<_, Vec<&str>>::new();
    for group in groups {
        batches.entry((group.is_share(), group.coordinator)).or_default().push(&group.group_id);
    }
    let chunks = batches.iter().flat_map(|(key, ids)| ids.chunks(GROUPS_PER_REQUEST).map(|ids| (*key, ids)));
    // Share groups may wait for a leader that is down, so they get connections of their own.
    let for_shares = &client.within(client.config().timeout);
    let requests = chunks.map(|((is_share, coordinator), ids)| async move {
        let response = match is_share {
            true => in_time(client, for_shares.share_positions(coordinator, ids)).await,
            false => in_time(client, client.committed_positions(coordinator, ids)).await,
        };
        (ids, response)
    });
    let mut found = BTreeMap::new();
    for (ids, response) in join_all(requests).await {
        match response {
            Ok(groups) => {
                found.extend(groups.into_iter().map(|(id, it)| (id, it.map_err(|error| short_reason(&error)))))
            }
            Err(reason) => found.extend(ids.iter().map(|id| (id.to_string(), Err(reason.clone())))),
        }
    }
    found
}

/// The start and end offset of each partition, or why they are unknown.
type LogRanges = BTreeMap<(String, i32), Result<(i64, i64), String>>;

async fn log_ranges(client: &Client, names: &BTreeSet<&str>) -> Result<LogRanges, String> {
    let mut topics = in_time(client, client.all_topics()).await?;
    topics.retain(|topic| names.contains(topic.name.as_str()));
    let leaders: BTreeSet<i32> = topics.iter().flat_map(|topic| &topic.partitions).map(|it| it.leader).collect();
    let requests = leaders.into_iter().map(|leader| log_ranges_of(client, leader, topics.clone()));
    Ok(join_all(requests).await.into_iter().flatten().collect())
}

async fn log_ranges_of(client: &Client, leader: i32, mut topics: Vec<Topic>) -> LogRanges {
    topics.iter_mut().for_each(|topic| topic.partitions.retain(|partition| partition.leader == leader));
    let offsets = |spec| client.offsets_of(&topics, spec);
    let found =
        in_time(client, async { Ok((offsets(OffsetSpec::Earliest).await?, offsets(OffsetSpec::Latest).await?)) }).await;
    let range = |key: &(String, i32)| {
        let (starts, ends) = found.as_ref()?;
        starts.get(key).copied().zip(ends.get(key).copied()).ok_or_else(|| "its leader is not available".to_owned())
    };
    let keys = topics.iter().flat_map(|topic| topic.partitions.iter().map(|it| (topic.name.clone(), it.index)));
    keys.map(|key| (key.clone(), range(&key))).collect()
}

/// `None` without an offset, and for an offset that has outlived its topic.
fn row(position: &GroupPosition, ranges: &LogRanges) -> Option<PartitionRow> {
    let (topic, partition) = (position.topic.clone(), position.partition);
    let range = ranges.get(&(topic.clone(), partition))?;
    let range = match ClientError::check(&topic, position.error_code, None) {
        Ok(()) if position.offset < 0 => return None,
        Ok(()) => range.clone(),
        Err(error) => Err(short_reason(&error)),
    };
    let (start, end) = range.as_ref().ok().copied().unzip();
    let committed = Some(position.offset).filter(|offset| *offset >= 0);
    Some(PartitionRow {
        topic,
        partition,
        committed,
        start,
        end,
        reported_lag: position.lag,
        offline: range.err(),
        ..PartitionRow::default()
    })
}

/// A broker that hangs may take half of the command's timeout.
async fn in_time<T>(client: &Client, request: impl Future<Output = Result<T, ClientError>>) -> Result<T, String> {
    match tokio::time::timeout(client.config().timeout / 2, request).await {
        Ok(response) => response.map_err(|error| short_reason(&error)),
        Err(_) => Err("the broker did not respond in time".to_owned()),
    }
}
