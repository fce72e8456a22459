//! Where a key is, and which tombstones are missing. Producers hash keys differently, so every partition is read.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use stream_client::{Client, ClientError, FetchedBatch, OffsetSpec, Topic};
use stream_codec::batch::{RecordHeader, RecordView};

use super::blocker::{ARCHIVE, Blocker, min_compaction_lag, open_transaction};
use super::replicas::{self, Search};
use super::settings::Settings;
use crate::error::{AdminError, Tried, short_reason};
use crate::purge::holds_cluster_state;
use crate::record::records;

const READ_BYTES: usize = 4 << 20;
const READ_ONLY: &str =
    "the topic is a read-only mirror, or is being restored; erase the key where it is written first";

/// What an erasure will do.
#[derive(Debug)]
pub struct ErasePlan {
    /// As it was at the preview.
    pub topic: Topic,
    /// The partitions that have a value or a tombstone of the key.
    pub partitions: BTreeMap<i32, PartitionPlan>,
    /// What is likely to keep the erasure from completing.
    pub expected_blockers: Vec<Blocker>,
    pub(super) settings: Settings,
    /// The forms in which the key is stored. Compaction compares bytes, so each needs a tombstone of its own.
    pub(super) forms: Vec<KeyForm>,
    /// The partitions that cannot get a tombstone, or whose leader could not be read.
    pub(super) unwritable: Vec<Blocker>,
    /// The partitions with a value whose key could not be compared.
    pub(super) undecodable: Vec<Blocker>,
    /// The followers that may have the key in a form that no other replica has shown.
    pub(super) unread: Vec<Blocker>,
    /// The partitions whose oldest segment may still have deleted records. Compaction and searches begin at the log start.
    pub(super) trimmed: Vec<i32>,
}

/// What one partition has of the key.
#[derive(Debug, Default)]
pub struct PartitionPlan {
    /// The records with a value, on the replica that has the most.
    pub values: u64,
    /// By the position of the key's form.
    last_values: BTreeMap<usize, i64>,
    /// Only the leader's committed ones count: any other may still be aborted or truncated.
    last_tombstones: BTreeMap<usize, i64>,
}

#[derive(Debug)]
pub(super) struct KeyForm {
    pub(super) bytes: Bytes,
    /// For its tombstone.
    pub(super) headers: Vec<RecordHeader>,
}

/// Finds the offsets that a log lacks.
struct Gaps {
    next: i64,
    /// From the first missing offset to the last.
    span: Option<Range<i64>>,
}

impl Gaps {
    /// Takes the offsets that the log has, in their order, and then its end.
    fn pass(&mut self, offset: i64) {
        if offset > self.next {
            self.span.get_or_insert(self.next..offset).end = offset;
        }
        self.next = self.next.max(offset + 1);
    }
}

impl PartitionPlan {
    /// How many tombstones have to be written.
    pub fn tombstone_count(&self) -> usize {
        self.forms_without_tombstone().count()
    }

    /// An existing tombstone is not repeated, or each run would restart `min.compaction.lag.ms` and the wait for the archive.
    pub(super) fn forms_without_tombstone(&self) -> impl Iterator<Item = usize> {
        let is_live =
            move |(form, value): &(&usize, &i64)| self.last_tombstones.get(*form).is_none_or(|last| last < *value);
        self.last_values.iter().filter(is_live).map(|(form, _)| *form)
    }

    /// The offset after the existing tombstones.
    pub(super) fn tombstones_end(&self) -> i64 {
        self.last_tombstones.values().max().map_or(0, |last| last + 1)
    }
}

impl ErasePlan {
    /// Searches the topic. `select` says whether a record has the key, and returns the headers without which a consumer could not decode
    /// that key. A record whose key has exactly the bytes of `key` has to pass it.
    ///
    /// # Errors
    /// When the topic is internal or not compacted, or cannot be read.
    pub async fn of(
        client: &Client,
        name: &str,
        key: &[u8],
        mut select: impl AsyncFnMut(&FetchedBatch, RecordView) -> Result<Option<Vec<RecordHeader>>, AdminError>,
    ) -> Result<ErasePlan, AdminError> {
        let tried = || format!("erasing a key from topic '{name}'");
        let topic = client.topic(name).await.tried(tried)?;
        if topic.is_internal || holds_cluster_state(name) {
            return Err(AdminError::refused(
                tried(),
                "it is internal; delete the group, the user or the subject instead",
            ));
        }
        let settings = Settings::of(client, name).await?;
        if let Some(alternatives) = settings.alternatives(name) {
            return Err(AdminError::refused(tried(), alternatives));
        }

        let indexes: Vec<i32> = topic.partitions.iter().map(|partition| partition.index).collect();
        let starts = client.list_offsets_online(name, &indexes, OffsetSpec::Earliest).await.tried(tried)?;
        let ends = client.list_offsets_online(name, &indexes, OffsetSpec::Latest).await.tried(tried)?;
        let offline = |(index, error): (&i32, &ClientError)| {
            Blocker::of_partition(*index, format!("the partition is offline ({})", short_reason(error)))
        };
        let mut plan = ErasePlan {
            topic,
            partitions: BTreeMap::new(),
            expected_blockers: Vec::new(),
            settings,
            forms: vec![KeyForm { bytes: Bytes::copy_from_slice(key), headers: Vec::new() }],
            unwritable: ends.offline.iter().map(offline).collect(),
            undecodable: Vec::new(),
            unread: Vec::new(),
            trimmed: starts.found.iter().filter(|(_, start)| start.offset > 0).map(|(index, _)| *index).collect(),
        };
        for (index, end) in &ends.found {
            let start = starts.found.get(index).map_or(0, |start| start.offset);
            let removed = Box::pin(plan.read_leader(client, *index, start..end.offset, &mut select)).await?;
            if let Some(removed) = removed {
                Box::pin(plan.read_followers(client, *index, removed, &mut select)).await?;
            }
        }

        let search = replicas::search(client, &plan.topic, &plan.keys()).await?;
        plan.add_replicas(&search);
        plan.expect_waits(client).await;
        Ok(plan)
    }

    /// Keeps the erasure from being confirmed, because the key at this offset may be the one to erase.
    pub fn add_undecodable_key(&mut self, partition: i32, offset: i64) {
        let reason = format!("the key at offset {offset} cannot be decoded, and may be this one (check --registry)");
        let blocker = Blocker::of_partition(partition, reason);
        self.expected_blockers.push(blocker.clone());
        self.undecodable.push(blocker);
    }

    /// The records with a value, in all partitions.
    pub fn values(&self) -> u64 {
        self.partitions.values().map(|partition| partition.values).sum()
    }

    pub(super) fn keys(&self) -> Vec<Vec<u8>> {
        self.forms.iter().map(|form| form.bytes.to_vec()).collect()
    }

    /// Aborted records and those of open transactions count as values, because `read_uncommitted` consumers get them.
    /// Returns the range that spans the offsets which compaction has removed from the leader, if there are any.
    async fn read_leader(
        &mut self,
        client: &Client,
        partition: i32,
        offsets: Range<i64>,
        select: &mut impl AsyncFnMut(&FetchedBatch, RecordView) -> Result<Option<Vec<RecordHeader>>, AdminError>,
    ) -> Result<Option<Range<i64>>, AdminError> {
        let name = self.topic.name.clone();
        let mut gaps = Gaps { next: offsets.start, span: None };
        let mut from_offset = offsets.start;
        while from_offset < offsets.end {
            let read = client.read_batches(&name, partition, from_offset..offsets.end, READ_BYTES).await;
            let read = read.tried(|| format!("searching topic '{name}' for the key"))?;
            let mut markers = read.markers.into_iter().peekable();
            for batch in read.batches {
                let (batch, transaction) = (batch.batch, batch.transaction);
                let fetched = FetchedBatch { topic: name.clone(), partition, from_offset, batch, transaction };
                for record in records(&fetched)? {
                    let record = record?;
                    let (offset, has_value) = (fetched.batch.offset_of(&record).get(), record.value.is_some());
                    while let Some(marker) = markers.next_if(|marker| *marker < offset) {
                        gaps.pass(marker);
                    }
                    gaps.pass(offset);

                    let Some(key) = record.key.clone() else { continue };
                    if offset < from_offset {
                        continue;
                    }
                    let Some(headers) = select(&fetched, record).await? else { continue };

                    let form = self.position_of(&key, headers);
                    let found = self.partitions.entry(partition).or_default();
                    if has_value {
                        found.values += 1;
                        found.last_values.insert(form, offset);
                    } else if transaction.is_none() {
                        found.last_tombstones.insert(form, offset);
                    }
                }
            }
            for marker in markers {
                gaps.pass(marker);
            }
            from_offset = read.next_offset;
        }
        gaps.pass(offsets.end);
        Ok(gaps.span)
    }

    /// Learns the forms of the key that only followers have: each replica compacts on its own, so the leader may have removed a
    /// value and its tombstone before a follower has removed either. The search counts the values afterwards.
    async fn read_followers(
        &mut self,
        client: &Client,
        partition: i32,
        offsets: Range<i64>,
        select: &mut impl AsyncFnMut(&FetchedBatch, RecordView) -> Result<Option<Vec<RecordHeader>>, AdminError>,
    ) -> Result<(), AdminError> {
        let name = self.topic.name.clone();
        let Some(state) = self.topic.partitions.iter().find(|state| state.index == partition) else { return Ok(()) };
        let followers: Vec<i32> = state.replicas.iter().filter(|broker| **broker != state.leader).copied().collect();

        for broker in followers {
            let mut from_offset = offsets.start;
            while from_offset < offsets.end {
                let read = client.read_replica(broker, (&name, partition), from_offset..offsets.end, READ_BYTES).await;
                let read = match read {
                    Ok(read) => read,
                    Err(error) => {
                        let reason = format!("its keys could not be read ({})", short_reason(&error));
                        self.unread.push(Blocker { partition, broker: Some(broker), reason });
                        break;
                    }
                };
                for batch in read.batches {
                    let (batch, transaction) = (batch.batch, batch.transaction);
                    let fetched = FetchedBatch { topic: name.clone(), partition, from_offset, batch, transaction };
                    for record in records(&fetched)? {
                        let record = record?;
                        let is_wanted = record.value.is_some() && fetched.batch.offset_of(&record).get() >= from_offset;
                        let Some(key) = record.key.clone().filter(|_| is_wanted) else { continue };
                        if let Some(headers) = select(&fetched, record).await? {
                            self.position_of(&key, headers);
                        }
                    }
                }
                from_offset = read.next_offset;
            }
        }
        Ok(())
    }

    /// Adds the followers that could not be read, unless `blockers` has a reason for them already.
    pub(super) fn add_unread(unread: &[Blocker], blockers: &mut Vec<Blocker>) {
        for follower in unread {
            if !blockers.iter().any(|known| (known.partition, known.broker) == (follower.partition, follower.broker)) {
                blockers.push(follower.clone());
            }
        }
    }

    fn position_of(&mut self, key: &Bytes, headers: Vec<RecordHeader>) -> usize {
        if let Some(position) = self.forms.iter().position(|form| form.bytes == *key) {
            return position;
        }
        // A copy, because the key shares the memory of its whole response.
        self.forms.push(KeyForm { bytes: Bytes::copy_from_slice(key), headers });
        self.forms.len() - 1
    }

    fn add_replicas(&mut self, search: &Search) {
        for (replica, found) in &search.replicas {
            if let Some(obstacle) = &found.obstacle {
                self.expected_blockers.push(Blocker::of_replica(*replica, obstacle, &self.settings));
            }
            if found.values == 0 {
                continue;
            }
            let partition = self.partitions.entry(replica.0).or_default();
            partition.values = partition.values.max(found.values);
            for (form, offset) in &found.last_offsets {
                let last = partition.last_values.entry(*form).or_insert(*offset);
                *last = (*last).max(*offset);
            }
        }

        if search.is_read_only {
            let live = self.partitions.iter().filter(|(_, partition)| partition.tombstone_count() > 0);
            self.unwritable.extend(live.map(|(index, _)| Blocker::of_partition(*index, READ_ONLY)));
        }
        self.expected_blockers.extend(self.unwritable.iter().cloned());
        ErasePlan::add_unread(&self.unread, &mut self.expected_blockers);
    }

    /// For the preview only: the brokers decide.
    async fn expect_waits(&mut self, client: &Client) {
        let with_values = self.partitions.iter().filter(|(_, partition)| partition.values > 0);
        let indexes: Vec<i32> = with_values.map(|(index, _)| *index).collect();
        if indexes.is_empty() {
            return;
        }
        let stable = client.list_offsets_online(&self.topic.name, &indexes, OffsetSpec::LastStable).await;
        let stable = stable.unwrap_or_default().found;

        for (index, partition) in &self.partitions {
            let mut reasons = Vec::new();
            if partition.tombstone_count() > 0 {
                if self.settings.is_archived() {
                    reasons.push(ARCHIVE.to_owned());
                }
                if self.settings.millis("min.compaction.lag.ms") > Some(0) {
                    reasons.push(min_compaction_lag(&self.settings));
                }
            }
            if let Some(stable) = stable.get(index)
                && partition.last_values.values().any(|last| *last >= stable.offset)
            {
                reasons.push(open_transaction(stable.offset));
            }
            self.expected_blockers.extend(reasons.into_iter().map(|reason| Blocker::of_partition(*index, reason)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Gaps;

    #[test]
    fn followers_are_read_from_the_first_to_the_last_offset_that_the_leader_lacks() {
        let span = |offsets: &[i64]| {
            let mut gaps = Gaps { next: 2, span: None };
            for offset in offsets {
                gaps.pass(*offset);
            }
            gaps.span
        };
        assert_eq!(span(&[1, 2, 3, 4]), None);
        assert_eq!(span(&[2, 4, 5, 8, 9]), Some(3..8));
        assert_eq!(span(&[6]), Some(2..6), "the leader has removed everything");
    }
}
