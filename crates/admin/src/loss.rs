//! What a change deletes: records, bytes, and how many of the records each group has not read.
//!
//! Offsets may have no record, so every count is an upper bound. What cannot be counted is named, never taken for zero.
//! A record beyond a new retention counts as lost even if its segment stays for a while: the schedule says when it goes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use stream_client::{
    Client, ClientError, OffsetSpec, Operation, RetentionForecast, RetentionQuery, Topic, wall_millis,
};
use tokio::time::timeout;

use crate::error::short_reason;
use crate::hold_change::HoldChange;
use crate::impact::{DeletedRange, Deletion, TRAFFIC_WINDOW_MS};
use crate::loss_schedule::{LaterLoss, LossSchedule};
use crate::problems::{Committed, Sizes, add_sizes, committed};
use crate::retention::Retention;
use crate::text::{bytes, escaped};

/// How long sizes, forecasts and committed offsets are waited for: a broker that has just died is still listed.
const DETAILS_WAIT_MAX: Duration = Duration::from_secs(5);

/// Records that a change deletes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Loss {
    /// How many, at most.
    pub records: i64,
    /// About how many bytes they take; none if the cluster does not report sizes.
    pub bytes: Option<i64>,
    /// Groups, and how many of these records each has not read.
    pub unread: Vec<(String, i64)>,
    /// When they go.
    pub schedule: LossSchedule,
}

/// A loss, as far as it could be counted.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LossEstimate {
    /// Of the partitions that responded.
    pub loss: Loss,
    /// The other partitions, by the reason why they did not.
    pub uncounted: BTreeMap<String, Vec<i32>>,
    /// Whether `retention.bytes` applies to partitions of unknown size; all of their records are counted then.
    pub lacks_sizes: bool,
    /// Whether the committed offsets of groups could not be read.
    pub lacks_groups: bool,
    /// Whether the groups that retention waits for could not be read; what they keep is counted as lost then.
    pub lacks_holds: bool,
    /// Whether ACLs may hide groups from the user.
    pub may_hide_groups: bool,
    /// Groups with committed offsets in the topic.
    pub groups: BTreeSet<String>,
    /// The offsets behind the counts, which a confirmation compares.
    pub deletion: Deletion,
    /// Whether the only cause is that tiering is turned off. Scripts do not confirm that: `remote.log.delete.on.disable` has.
    pub is_only_tiering: bool,
}

/// Counts losses. What is the same for all topics is requested once.
#[derive(Debug)]
pub struct LossCounter<'a> {
    client: &'a Client,
    /// By broker; empty if it does not report them.
    sizes: BTreeMap<i32, Sizes>,
    committed: Option<Result<Committed, ()>>,
    sees_all_groups: Option<bool>,
    /// By partition, the first offset that a purge keeps.
    purge_ends: Option<BTreeMap<i32, i64>>,
}

/// A partition's log.
#[derive(Clone, Copy, Debug, Default)]
struct Log {
    start: i64,
    end: i64,
    /// The first record that is new enough to stay; the end if there is none.
    young: Option<i64>,
    size_bytes: Option<i64>,
    /// Named groups, or a purge, keep the records from this offset on.
    held_from: Option<i64>,
    /// The first offset on the leader's disk, if tiering is turned off.
    local_start: Option<i64>,
    /// None if the leader was not asked, or did not tell.
    forecast: Option<RetentionForecast>,
}

impl Loss {
    /// `up to 1,200 records (41 MB), all at the next retention check; group billing has not read 12 of them`
    pub fn text(&self) -> String {
        let size = self.bytes.map(|size| format!(" ({})", bytes(size))).unwrap_or_default();
        let plural = if self.records == 1 { "" } else { "s" };
        let mut text = format!("up to {} record{plural}{size}", grouped(self.records));
        text.push_str(&self.schedule.text(wall_millis()));
        for (group, records) in &self.unread {
            text.push_str(&format!("; group {} has not read {} of them", escaped(group), grouped(*records)));
        }
        text
    }
}

impl LossEstimate {
    /// Whether records are, or may be, lost: at once, or only when their segments expire.
    pub fn is_loss(&self) -> bool {
        self.loss.records > 0 || !self.uncounted.is_empty()
    }

    /// Why the count may be wrong, a clause each.
    pub fn caveats(&self) -> Vec<String> {
        let uncounted = self.uncounted.iter().map(|(reason, partitions)| {
            let (plural, list) = (if partitions.len() == 1 { "" } else { "s" }, crate::text::list(partitions));
            format!("the records of partition{plural} {list} could not be counted: {reason}")
        });
        let sizes = self.lacks_sizes.then(|| "partition sizes are unknown, so every record is counted".to_owned());
        let holds = (self.lacks_holds && self.is_loss()).then(|| {
            "the groups that retention waits for could not be checked, so what they keep is counted too".to_owned()
        });
        uncounted.chain(sizes).chain(holds).chain(self.groups_caveat().map(str::to_owned)).collect()
    }

    /// Why groups that have not read the lost records may be missing.
    fn groups_caveat(&self) -> Option<&'static str> {
        if !self.is_loss() {
            None
        } else if self.lacks_groups {
            Some(
                "whether groups have read these records could not be checked: a coordinator refused, or did not respond in time",
            )
        } else if self.may_hide_groups {
            Some("groups that you may not describe were not checked; listing all needs Describe on the cluster")
        } else {
            None
        }
    }
}

impl LossCounter<'_> {
    /// A counter that has requested nothing yet.
    pub fn new(client: &Client) -> LossCounter<'_> {
        LossCounter { client, sizes: BTreeMap::new(), committed: None, sees_all_groups: None, purge_ends: None }
    }

    /// What a purge deletes: the records below the `ends` of [`crate::purge::plan_purge`], or all.
    ///
    /// # Errors
    /// What is wrong with the topic as a whole; offline partitions are in the estimate.
    pub async fn of_purge(
        mut self,
        topic: &Topic,
        ends: Option<&BTreeMap<i32, i64>>,
    ) -> Result<LossEstimate, ClientError> {
        self.purge_ends = ends.cloned();
        self.of(topic, Retention::default(), Retention::NOTHING).await
    }

    /// What these partitions lose when their retention changes. [`Retention::NOTHING`] stands for deleting all records.
    ///
    /// # Errors
    /// What is wrong with the topic as a whole; offline partitions are in the estimate.
    pub async fn of(
        &mut self,
        topic: &Topic,
        before: Retention,
        after: Retention,
    ) -> Result<LossEstimate, ClientError> {
        self.under_hold(topic, before, after, &HoldChange::default()).await
    }

    /// What these partitions lose when their retention changes, without the records that named groups keep.
    ///
    /// # Errors
    /// As [`LossCounter::of`].
    pub async fn under_hold(
        &mut self,
        topic: &Topic,
        before: Retention,
        after: Retention,
        hold: &HoldChange,
    ) -> Result<LossEstimate, ClientError> {
        let mut estimate = LossEstimate::default();
        let is_stricter = after == Retention::NOTHING || after.keeps_less_than(before);
        let drops_tier = after != Retention::NOTHING && after.drops_tier_of(before);
        if !is_stricter && !drops_tier {
            return Ok(estimate);
        }

        // Tiering may be turned off because the store is down. Lookups by time fail then, so that change alone makes none.
        let after = if is_stricter { after } else { Retention::default() };
        // Compaction can delete any record that has a newer one with the same key.
        let (after, holders) = match after.compacts && !before.compacts {
            true => (Retention::NOTHING, Some(Vec::new())),
            false => (after, hold.visible_groups(self.client, &topic.name).await),
        };
        estimate.lacks_holds = is_stricter && holders.is_none();
        let holders = holders.unwrap_or_default();
        let mut logs = self.logs(topic, after, &mut estimate).await?;
        let is_unsized = |log: &Log| log.size_bytes.is_none() && log.end > log.start;
        estimate.lacks_sizes = after.bytes.is_some_and(|limit| limit > 0) && logs.values().any(is_unsized);
        let client = self.client;
        let committed = self.committed().await;
        estimate.lacks_groups = committed.is_none();
        let committed = committed.and_then(|all| all.get(&topic.name)).map(Vec::as_slice).unwrap_or_default();
        estimate.groups = committed.iter().map(|(group, ..)| group.clone()).collect();
        for (index, log) in
            logs.iter_mut().filter(|(_, log)| !estimate.lacks_groups && hold.after.covers(log.size_bytes))
        {
            log.held_from =
                holders.iter().map(|group| log.read_by(group, *index, committed)).chain(log.held_from).min();
        }
        estimate.loss = count(&logs, after, committed);
        if drops_tier {
            estimate.is_only_tiering = !is_stricter || !(estimate.is_loss() || estimate.lacks_sizes);
            add_local_starts(client, &topic.name, &mut logs, &mut estimate).await;
            estimate.loss = count(&logs, after, committed);
        }
        if is_stricter && after != Retention::NOTHING && !estimate.is_only_tiering {
            Box::pin(add_forecasts(client, topic, &mut logs, after)).await;
            estimate.loss = Loss { schedule: schedule(&logs, after), ..count(&logs, after, committed) };
        }

        let held = logs.values().filter(|log| log.held_from.is_some()).count();
        let is_unread =
            |(_, index, offset): &&(String, i32, i64)| logs.get(index).is_some_and(|log| *offset < log.floor(after));
        let indexes = topic.partitions.iter().map(|partition| partition.index);
        estimate.deletion = Deletion {
            topic_id: topic.id.to_string(),
            counted_at: wall_millis(),
            policy: format!("{:?} {:?} {holders:?} {held}", after.millis, after.bytes),
            age_min_ms: after.millis.filter(|_| after.bytes.is_none()).unwrap_or(0),
            partitions: indexes.map(|index| (index, logs.get(&index).map(|log| log.deleted(after)))).collect(),
            unread_from: (!estimate.lacks_groups).then(|| committed.iter().filter(is_unread).cloned().collect()),
            ..Deletion::default()
        };
        if is_stricter && estimate.loss.records > 0 {
            self.add_traffic(&topic.name, &logs, &mut estimate.deletion).await;
        }
        estimate.may_hide_groups = estimate.is_loss() && !self.sees_all_groups().await;
        Ok(estimate)
    }

    /// ListGroups leaves out without a word what the user may not describe.
    pub(crate) async fn sees_all_groups(&mut self) -> bool {
        if self.sees_all_groups.is_none() {
            let may_describe =
                Box::pin(timeout(DETAILS_WAIT_MAX, self.client.may_on_cluster(Operation::Describe))).await;
            self.sees_all_groups = Some(matches!(may_describe, Ok(Some(true))));
        }
        self.sees_all_groups == Some(true)
    }

    /// A partition that does not respond counts as idle, which only makes a confirmation stricter.
    async fn add_traffic(&self, topic: &str, logs: &BTreeMap<i32, Log>, deletion: &mut Deletion) {
        let indexes: Vec<i32> = logs.keys().copied().collect();
        let since = OffsetSpec::At(deletion.counted_at - TRAFFIC_WINDOW_MS);
        let Ok(offsets) = self.client.list_offsets_online(topic, &indexes, since).await else { return };
        for (index, first) in offsets.found.iter().filter(|(_, first)| first.offset >= 0) {
            deletion.recent_records += logs.get(index).map_or(0, |log| (log.end - first.offset).max(0));
            deletion.recent_ms = deletion.recent_ms.max(deletion.counted_at.saturating_sub(first.timestamp));
        }
    }

    /// The groups that have a position in the topic; `None` if their offsets cannot be read.
    pub(crate) async fn groups_of(&mut self, topic: &str) -> Option<Vec<String>> {
        let committed = self.committed().await?.get(topic);
        Some(committed.into_iter().flatten().map(|(group, ..)| group.clone()).collect())
    }

    async fn logs(
        &mut self,
        topic: &Topic,
        retention: Retention,
        estimate: &mut LossEstimate,
    ) -> Result<BTreeMap<i32, Log>, ClientError> {
        let mut online: Vec<i32> = topic.partitions.iter().map(|partition| partition.index).collect();
        let oldest = retention.millis.map(|millis| OffsetSpec::At(wall_millis().saturating_sub(millis)));
        let mut found = [BTreeMap::new(), BTreeMap::new(), BTreeMap::new()];
        for (found, spec) in found.iter_mut().zip([OffsetSpec::Earliest, OffsetSpec::Latest].into_iter().chain(oldest))
        {
            let offsets = self.client.list_offsets_online(&topic.name, &online, spec).await?;
            online.retain(|partition| offsets.found.contains_key(partition));
            for (partition, error) in &offsets.offline {
                estimate.uncounted.entry(short_reason(error)).or_default().push(*partition);
            }
            *found = offsets.found;
        }
        let [starts, ends, young] = found;
        let mut logs = BTreeMap::new();
        for index in online {
            let (Some(start), Some(end)) = (starts.get(&index), ends.get(&index)) else { continue };
            let young = young.get(&index).map(|found| if found.offset < 0 { end.offset } else { found.offset });
            let size_bytes = self.size(topic, index).await;
            let held_from = self.purge_ends.as_ref().map(|ends| ends.get(&index).copied().unwrap_or(0));
            logs.insert(
                index,
                Log { start: start.offset, end: end.offset, young, size_bytes, held_from, ..Log::default() },
            );
        }
        Ok(logs)
    }

    /// As the leader reports it, which needs Describe on the cluster.
    async fn size(&mut self, topic: &Topic, partition: i32) -> Option<i64> {
        let leader = topic.partition(partition).map(|found| found.leader).filter(|leader| *leader >= 0)?;
        if !self.sizes.contains_key(&leader) {
            let dirs = timeout(DETAILS_WAIT_MAX, self.client.describe_log_dirs(leader)).await;
            let sizes = self.sizes.entry(leader).or_default();
            if let Ok(Ok(dirs)) = dirs {
                add_sizes(&dirs, sizes);
            }
        }
        self.sizes.get(&leader)?.get(&(topic.name.clone(), partition)).copied()
    }

    async fn committed(&mut self) -> Option<&Committed> {
        if self.committed.is_none() {
            let found = timeout(DETAILS_WAIT_MAX, committed(self.client)).await;
            self.committed = Some(found.ok().and_then(Result::ok).ok_or(()));
        }
        self.committed.as_ref()?.as_ref().ok()
    }
}

impl Log {
    /// The first record that stays.
    fn floor(self, retention: Retention) -> i64 {
        let by_age = self.young.unwrap_or(self.start);
        let by_size = match (retention.bytes, self.size_bytes) {
            (None, _) => self.start,
            (Some(0), _) | (Some(_), None) => self.end,
            (Some(limit), Some(size)) => self.start + share(self.end - self.start, (size - limit).max(0), size),
        };
        let by_limits = by_age.max(by_size).min(self.held_from.unwrap_or(self.end)).max(self.start);
        // No hold keeps the records that are only in the store.
        // The share by size assumes records of equal size, so the leader may know of more.
        by_limits.max(self.local_start.unwrap_or(self.start)).max(self.floor_now())
    }

    /// The first record that stays at the next retention check, as far as the leader has told.
    fn floor_now(self) -> i64 {
        self.forecast.map_or(self.start, |forecast| forecast.deleted_to.min(self.end).max(self.start))
    }

    fn deleted(self, retention: Retention) -> DeletedRange {
        let expired_to = self.young.unwrap_or(self.start);
        DeletedRange { start: self.start, kept_from: self.floor(retention), expired_to, log_end: self.end }
    }

    /// A group without a valid offset has read nothing.
    fn read_by(self, group: &str, partition: i32, committed: &[(String, i32, i64)]) -> i64 {
        let found = committed.iter().find(|(name, index, _)| name == group && *index == partition);
        found.map(|(.., offset)| *offset).filter(|offset| *offset <= self.end).unwrap_or(self.start)
    }
}

/// Asks the leaders where their disks begin. A partition that does not respond is named as uncounted.
async fn add_local_starts(client: &Client, topic: &str, logs: &mut BTreeMap<i32, Log>, estimate: &mut LossEstimate) {
    let indexes: Vec<i32> = logs.keys().copied().collect();
    let offsets = match client.list_offsets_online(topic, &indexes, OffsetSpec::EarliestLocal).await {
        Ok(offsets) => offsets,
        Err(error) => return estimate.uncounted.entry(short_reason(&error)).or_default().extend(indexes),
    };

    for (partition, error) in &offsets.offline {
        estimate.uncounted.entry(short_reason(error)).or_default().push(*partition);
    }
    for (index, log) in logs {
        log.local_start = offsets.found.get(index).map(|found| found.offset.min(log.end));
    }
}

/// Asks the leaders when the records beyond the limits go.
async fn add_forecasts(client: &Client, topic: &Topic, logs: &mut BTreeMap<i32, Log>, retention: Retention) {
    let mut by_leader: BTreeMap<i32, Vec<RetentionQuery>> = BTreeMap::new();
    for partition in &topic.partitions {
        let Some(log) = logs.get(&partition.index) else { continue };
        let is_too_large = retention.bytes.is_some() && log.size_bytes > retention.bytes;
        if log.floor(retention) > log.start || is_too_large {
            by_leader.entry(partition.leader).or_default().push(RetentionQuery {
                topic: topic.name.clone(),
                partition: partition.index,
                retention_ms: retention.millis,
                retention_bytes: retention.bytes,
                is_tiered: retention.is_tiered,
                held_from: log.held_from,
                expired_to: log.floor(retention),
            });
        }
    }

    for (leader, queries) in by_leader {
        // A partition without a forecast makes the schedule unknown.
        let Ok(Ok(forecasts)) = timeout(DETAILS_WAIT_MAX, client.forecast_retention(leader, &queries)).await else {
            continue;
        };
        for (query, forecast) in queries.iter().zip(forecasts) {
            logs.entry(query.partition).and_modify(|log| log.forecast = forecast);
        }
    }
}

fn schedule(logs: &BTreeMap<i32, Log>, retention: Retention) -> LossSchedule {
    let mut later = LaterLoss::default();
    let mut has_rest = false;
    for log in logs.values().filter(|log| log.floor(retention) > log.start) {
        let Some(forecast) = log.forecast else { return LossSchedule::Unknown };
        later.records_now += log.floor_now() - log.start;
        if log.floor_now() < log.floor(retention) {
            has_rest = true;
            later.add_rest(forecast);
        }
    }
    if has_rest { LossSchedule::Later(later) } else { LossSchedule::Now }
}

/// `whole * part / of`, without overflow.
fn share(whole: i64, part: i64, of: i64) -> i64 {
    if of <= 0 { 0 } else { (i128::from(whole) * i128::from(part) / i128::from(of)) as i64 }
}

fn count(logs: &BTreeMap<i32, Log>, retention: Retention, committed: &[(String, i32, i64)]) -> Loss {
    let mut loss = Loss::default();
    let mut size = Some(0);
    for log in logs.values() {
        let records = log.floor(retention) - log.start;
        loss.records += records;
        size = size.zip(log.size_bytes).map(|(sum, bytes)| sum + share(bytes, records, log.end - log.start));
    }
    let mut unread: BTreeMap<&str, i64> = BTreeMap::new();
    for (group, partition, offset) in committed {
        let Some(log) = logs.get(partition) else { continue };
        *unread.entry(group).or_default() += (log.floor(retention) - log.start.max(*offset)).max(0);
    }
    loss.bytes = size.filter(|size| *size > 0);
    loss.unread =
        unread.into_iter().filter(|(_, count)| *count > 0).map(|(group, count)| (group.to_owned(), count)).collect();
    loss
}

/// A number with commas between thousands.
fn grouped(number: i64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (place, digit) in digits.chars().enumerate() {
        if place > 0 && (digits.len() - place).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Records, bytes, and records that a group at offset 130 has not read.
    fn lost(young: Option<i64>, limit: Option<i64>, size_bytes: Option<i64>) -> (i64, i64, i64) {
        let log = Log { start: 100, end: 200, young, size_bytes, ..Log::default() };
        let retention = Retention { bytes: limit, ..Retention::default() };
        let loss = count(&BTreeMap::from([(0, log)]), retention, &[("billing".to_owned(), 0, 130)]);
        (loss.records, loss.bytes.unwrap_or(0), loss.unread.first().map_or(0, |one| one.1))
    }

    #[test]
    fn what_is_too_old_or_too_much_goes() {
        let size = Some(1000);
        assert_eq!(lost(Some(100), None, size), (0, 0, 0));
        assert_eq!(lost(Some(120), None, size), (20, 200, 0));
        assert_eq!(lost(Some(200), None, size), (100, 1000, 70));
        assert_eq!(lost(None, Some(1000), size), (0, 0, 0));
        assert_eq!(lost(None, Some(400), size), (60, 600, 30));
        assert_eq!(lost(Some(120), Some(400), size), (60, 600, 30));
        assert_eq!(lost(None, Some(0), size), (100, 1000, 70));
    }

    #[test]
    fn groups_that_could_not_be_checked_are_a_caveat_of_a_loss() {
        let mut estimate = LossEstimate { lacks_groups: true, ..LossEstimate::default() };
        assert!(estimate.caveats().is_empty());

        estimate.loss.records = 2;
        assert!(estimate.caveats()[0].starts_with("whether groups have read these records could not be checked"));
    }

    #[test]
    fn holds_that_could_not_be_checked_are_a_caveat_of_a_loss() {
        let mut estimate = LossEstimate { lacks_holds: true, ..LossEstimate::default() };
        assert!(estimate.caveats().is_empty());

        estimate.loss.records = 2;
        assert!(estimate.caveats()[0].starts_with("the groups that retention waits for could not be checked"));
    }

    #[test]
    fn an_unknown_size_is_not_taken_for_zero() {
        assert_eq!(lost(None, Some(400), None), (100, 0, 70));
        assert_eq!(lost(Some(120), None, None), (20, 0, 0));
    }
}
