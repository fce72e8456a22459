//! What a change of a topic deletes: records, bytes, and what groups have not read of them.
//!
//! Retention deletes whole segments, when their youngest record is old enough. So it is "up to" that much, and it goes in time.

use std::collections::BTreeMap;

use stream_client::{Client, ClientError, OffsetSpec, Topic, wall_millis};

use super::TopicWork;
use super::difference::Existing;
use crate::catalog::change::Loss;
use crate::cluster::{Committed, Sizes, committed, sizes};

/// Counts what is lost. What is the same for all topics is asked for once, and only if there is something to count.
pub(super) struct Losses<'a> {
    client: &'a Client,
    known: Option<(Sizes, Committed)>,
}

/// How long records stay; none is for ever.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Keeping {
    millis: Option<i64>,
    bytes: Option<i64>,
}

/// A partition's log.
#[derive(Clone, Copy, Debug)]
struct Log {
    start: i64,
    end: i64,
    /// The first record that is young enough to stay; the end if there is none.
    young: Option<i64>,
    size_bytes: i64,
}

impl Keeping {
    /// What a configuration says, with some of its values replaced.
    fn of(existing: &Existing, work: &TopicWork) -> Keeping {
        let changed = |key: &str| match work {
            TopicWork::Alter { configs, .. } => configs.iter().find(|change| change.name == key),
            _ => None,
        };
        let value = |key: &str| {
            let setting = existing.configs.get(key);
            match changed(key) {
                Some(change) => change.value.as_deref().or(setting?.default.as_deref()),
                None => Some(setting?.value.as_str()),
            }
        };
        if !value("cleanup.policy").is_some_and(|policy| policy.contains("delete")) {
            return Keeping::default();
        }
        let limit = |key| value(key).and_then(|text| text.parse().ok()).filter(|limit| *limit >= 0);
        Keeping { millis: limit("retention.ms"), bytes: limit("retention.bytes") }
    }

    fn is_shorter_than(self, other: Keeping) -> bool {
        let is_less = |one: Option<i64>, other: Option<i64>| one.unwrap_or(i64::MAX) < other.unwrap_or(i64::MAX);
        is_less(self.millis, other.millis) || is_less(self.bytes, other.bytes)
    }
}

impl Log {
    /// The first record that stays.
    fn floor(self, keeping: Keeping) -> i64 {
        let by_age = self.young.unwrap_or(self.start);
        let too_large = keeping.bytes.map_or(0, |limit| (self.size_bytes - limit).max(0));
        let by_size = self.start + self.part(self.end - self.start, too_large, self.size_bytes);
        by_age.max(by_size).clamp(self.start, self.end)
    }

    /// `whole * part / of`, without overflow.
    fn part(self, whole: i64, part: i64, of: i64) -> i64 {
        if of <= 0 { 0 } else { (i128::from(whole) * i128::from(part) / i128::from(of)) as i64 }
    }
}

impl Losses<'_> {
    pub(super) fn new(client: &Client) -> Losses<'_> {
        Losses { client, known: None }
    }

    /// What the work deletes of a topic; none if that is nothing.
    pub(super) async fn of(
        &mut self,
        topic: &Topic,
        existing: &Existing,
        work: &TopicWork,
    ) -> Result<Option<Loss>, ClientError> {
        let now = Keeping::of(existing, &TopicWork::Delete);
        let keeping = match work {
            TopicWork::Create(_) => return Ok(None),
            TopicWork::Delete => Keeping { millis: None, bytes: Some(0) },
            TopicWork::Alter { .. } => Keeping::of(existing, work),
        };
        if !keeping.is_shorter_than(now) {
            return Ok(None);
        }
        let logs = self.logs(topic, keeping).await?;
        let (_, committed) = self.known().await;
        Ok(count(&logs, keeping, committed.get(&topic.name).map(Vec::as_slice).unwrap_or_default()))
    }

    async fn logs(&mut self, topic: &Topic, keeping: Keeping) -> Result<BTreeMap<i32, Log>, ClientError> {
        let client = self.client;
        let online = topic.partitions.iter().filter(|partition| partition.leader >= 0).map(|partition| partition.index);
        let online: Vec<i32> = online.collect();
        let starts = client.list_offsets_online(&topic.name, &online, OffsetSpec::Earliest).await?.found;
        let ends = client.list_offsets_online(&topic.name, &online, OffsetSpec::Latest).await?.found;
        let young = match keeping.millis {
            Some(millis) => {
                let oldest = OffsetSpec::At(wall_millis().saturating_sub(millis));
                client.list_offsets_online(&topic.name, &online, oldest).await?.found
            }
            None => BTreeMap::new(),
        };
        let (sizes, _) = self.known().await;
        let mut logs = BTreeMap::new();
        for (partition, end) in ends {
            let Some(start) = starts.get(&partition) else { continue };
            let young = young.get(&partition).map(|found| if found.offset < 0 { end.offset } else { found.offset });
            let size_bytes = sizes.get(&(topic.name.clone(), partition)).copied().unwrap_or(0);
            logs.insert(partition, Log { start: start.offset, end: end.offset, young, size_bytes });
        }
        Ok(logs)
    }

    /// Sizes and committed offsets. Not everybody may see them; then less is said.
    async fn known(&mut self) -> &(Sizes, Committed) {
        if self.known.is_none() {
            let sizes = sizes(self.client).await.unwrap_or_default();
            self.known = Some((sizes, committed(self.client).await.unwrap_or_default()));
        }
        self.known.get_or_insert_default()
    }
}

fn count(logs: &BTreeMap<i32, Log>, keeping: Keeping, committed: &[(String, i32, i64)]) -> Option<Loss> {
    let mut loss = Loss::default();
    let mut size = 0;
    for log in logs.values() {
        // All of it goes, whether its size is known or not.
        let floor = if keeping.bytes == Some(0) { log.end } else { log.floor(keeping) };
        loss.records += floor - log.start;
        size += log.part(log.size_bytes, floor - log.start, log.end - log.start);
    }
    let mut unread: BTreeMap<&str, i64> = BTreeMap::new();
    for (group, partition, offset) in committed {
        let Some(log) = logs.get(partition) else { continue };
        let floor = if keeping.bytes == Some(0) { log.end } else { log.floor(keeping) };
        *unread.entry(group).or_default() += (floor - log.start.max(*offset)).max(0);
    }
    loss.bytes = (size > 0).then_some(size);
    loss.unread =
        unread.into_iter().filter(|(_, count)| *count > 0).map(|(group, count)| (group.to_owned(), count)).collect();
    (loss.records > 0).then_some(loss)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(young: Option<i64>, limit: Option<i64>, expected: Option<(i64, i64, i64)>) {
        let log = Log { start: 100, end: 200, young, size_bytes: 1000 };
        let keeping = Keeping { millis: None, bytes: limit };
        let loss = count(&BTreeMap::from([(0, log)]), keeping, &[("billing".to_owned(), 0, 130)]);
        let found =
            loss.map(|loss| (loss.records, loss.bytes.unwrap_or(0), loss.unread.first().map_or(0, |one| one.1)));
        assert_eq!(found, expected, "{young:?} {limit:?}");
    }

    #[test]
    fn what_is_too_old_or_too_much_goes() {
        check(Some(100), None, None);
        check(Some(120), None, Some((20, 200, 0)));
        check(Some(200), None, Some((100, 1000, 70)));
        check(None, Some(1000), None);
        check(None, Some(400), Some((60, 600, 30)));
        check(Some(120), Some(400), Some((60, 600, 30)));
        check(None, Some(0), Some((100, 1000, 70)));
    }

    #[test]
    fn only_what_keeps_less_costs_something() {
        let keeping = |millis, bytes| Keeping { millis, bytes };
        assert!(keeping(Some(1), None).is_shorter_than(keeping(None, None)));
        assert!(keeping(Some(9), Some(1)).is_shorter_than(keeping(Some(1), None)));
        assert!(!keeping(None, None).is_shorter_than(keeping(Some(1), Some(1))));
        assert!(!keeping(Some(1), Some(1)).is_shorter_than(keeping(Some(1), Some(1))));
    }
}
