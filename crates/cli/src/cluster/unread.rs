//! Groups that are about to lose records: retention will soon delete what they have not read.
//!
//! Soon means that three quarters of the way are gone, as for the alert KafkaConsumerGroupAboutToLoseRecords: the oldest unread record is
//! older than three quarters of `retention.ms`, or what is unread takes more than three quarters of `retention.bytes`.

use std::collections::BTreeMap;

use stream_client::{Client, ClientError, ConfigResource, OffsetSpec, Topic};

use super::problems::{Problem, Sizes};

/// What groups have committed, by topic: group, partition and offset.
pub(crate) type Committed = BTreeMap<String, Vec<(String, i32, i64)>>;

/// What is known of a partition's log.
#[derive(Clone, Copy, Debug)]
struct Log {
    start: i64,
    end: i64,
    /// The first record that is younger than three quarters of `retention.ms`; the end if there is none.
    young: Option<i64>,
    size_bytes: i64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Retention {
    millis: Option<i64>,
    bytes: Option<i64>,
}

/// What every group has committed.
pub(crate) async fn committed(client: &Client) -> Result<Committed, ClientError> {
    let mut committed = Committed::new();
    for group in client.list_groups().await? {
        for ((topic, partition), offset) in client.committed_offsets(&group.group_id).await? {
            committed.entry(topic).or_default().push((group.group_id.clone(), partition, offset.offset));
        }
    }
    Ok(committed)
}

/// Every group and topic of which that is true. Partitions that are offline are somebody else's to report.
pub(super) async fn about_to_be_deleted(
    client: &Client,
    topics: &[Topic],
    sizes: &Sizes,
    now: i64,
) -> Result<Vec<Problem>, ClientError> {
    let mut committed = committed(client).await?;
    let mut problems = Vec::new();
    for topic in topics {
        let Some(committed) = committed.remove(&topic.name) else { continue };
        let online = topic.partitions.iter().filter(|partition| partition.leader >= 0).map(|partition| partition.index);
        let online: Vec<i32> = online.collect();
        let ends = client.list_offsets_online(&topic.name, &online, OffsetSpec::Latest).await?.found;
        let is_behind =
            |(_, partition, offset): &&(String, i32, i64)| ends.get(partition).is_some_and(|end| *offset < end.offset);
        let behind: Vec<&(String, i32, i64)> = committed.iter().filter(is_behind).collect();
        if behind.is_empty() {
            continue;
        }
        let retention = retention(client, &topic.name).await?;
        let starts = client.list_offsets_online(&topic.name, &online, OffsetSpec::Earliest).await?.found;
        let young = match retention.millis {
            Some(millis) => {
                client.list_offsets_online(&topic.name, &online, OffsetSpec::At(now - millis / 4 * 3)).await?.found
            }
            None => BTreeMap::new(),
        };
        let log = |partition: i32| {
            let end = ends.get(&partition)?.offset;
            let young = young.get(&partition).map(|found| if found.offset < 0 { end } else { found.offset });
            let size_bytes = sizes.get(&(topic.name.clone(), partition)).copied().unwrap_or(0);
            Some(Log { start: starts.get(&partition)?.offset, end, young, size_bytes })
        };
        let mut unread: BTreeMap<&str, i64> = BTreeMap::new();
        for (group, partition, offset) in behind {
            let Some(log) = log(*partition).filter(|log| log.soon_deletes(*offset, retention)) else { continue };
            // Only transaction markers may be left. Without permission to read, every offset counts as a record.
            let position = log.start.max(*offset);
            let next = client.next_record(&topic.name, *partition, position, false).await.unwrap_or(Some(position));
            if next.is_some_and(|next| log.soon_deletes(next, retention)) {
                *unread.entry(group).or_default() += log.end - position;
            }
        }
        problems.extend(unread.into_iter().map(|(group, count)| problem(group, &topic.name, count)));
    }
    Ok(problems)
}

fn problem(group: &str, topic: &str, count: i64) -> Problem {
    let message = format!(
        "group {group} is about to lose records of topic {topic}: it has not read {count}, and retention will soon delete the oldest; \
         raise retention.ms or retention.bytes of the topic, then let the group catch up"
    );
    Problem::new("group-about-to-lose-records", group.to_owned(), message)
}

impl Log {
    /// Whether retention will soon delete the first record at or after `offset`.
    fn soon_deletes(self, offset: i64, retention: Retention) -> bool {
        let position = offset.max(self.start);
        if position >= self.end {
            return false;
        }
        let is_old = self.young.is_some_and(|young| position < young);
        let unread_bytes = self.size_bytes as f64 * (self.end - position) as f64 / (self.end - self.start) as f64;
        is_old || retention.bytes.is_some_and(|limit| unread_bytes > limit as f64 * 0.75)
    }
}

async fn retention(client: &Client, topic: &str) -> Result<Retention, ClientError> {
    let configs = client.describe_configs(&ConfigResource::topic(topic), false).await?;
    let value =
        |name: &str| configs.iter().find(|config| config.name == name).and_then(|config| config.value.as_deref());
    if !value("cleanup.policy").is_some_and(|policy| policy.contains("delete")) {
        return Ok(Retention::default());
    }
    let limit = |name| value(name).and_then(|text| text.parse().ok()).filter(|limit| *limit >= 0);
    Ok(Retention { millis: limit("retention.ms"), bytes: limit("retention.bytes") })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(offset: i64, young: Option<i64>, retention_bytes: Option<i64>, expected: bool) {
        let log = Log { start: 100, end: 200, young, size_bytes: 1000 };
        let retention = Retention { millis: None, bytes: retention_bytes };
        assert_eq!(log.soon_deletes(offset, retention), expected, "{offset} {young:?} {retention_bytes:?}");
    }

    #[test]
    fn only_what_is_there_and_unread_can_be_lost() {
        check(200, Some(200), Some(1), false);
        check(150, Some(160), None, true);
        check(160, Some(160), None, false);
        check(10, Some(100), None, false);
        check(10, Some(101), None, true);
        check(100, None, Some(1200), true);
        check(150, None, Some(1200), false);
        check(100, None, None, false);
    }
}
