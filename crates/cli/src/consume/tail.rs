//! `--tail`: the last records of several partitions together, in the order of their times.

use std::collections::BTreeMap;

use stream_admin::record::{offsets, records};
use stream_client::{Client, Consumer, FetchedBatch, OffsetSpec, StartAt};
use stream_codec::batch::RecordView;

use super::filter::{Filter, Selected};
use super::start::{Partition, before};
use crate::error::{CliError, Tried};

/// A record's place: its time, and where several have the same, its partition and offset.
type Place = (i64, Partition, i64);

/// The last `count` records below `ends` that pass the filter, the oldest first. `convert` gets each as it is stored,
/// and as the filter has decoded it.
///
/// Some of the last offsets may have no record, or none that is wanted: then it looks further back, four times as far each time.
pub(crate) async fn last<T>(
    client: &Client,
    consumer: &mut Consumer,
    ends: &BTreeMap<Partition, i64>,
    count: u64,
    filter: &mut Filter<'_>,
    convert: impl Fn(&FetchedBatch, &RecordView, &Selected) -> T,
) -> Result<Vec<T>, CliError> {
    let partitions: Vec<Partition> = ends.keys().cloned().collect();
    let count = usize::try_from(count).unwrap_or(usize::MAX);
    let mut back = count as i64;
    loop {
        let earliest = offsets(client, &partitions, OffsetSpec::Earliest).await?;
        let is_all =
            ends.iter().all(|(partition, end)| earliest.get(partition).is_none_or(|first| end - first <= back));

        let found = read(consumer, &before(ends, back, &earliest), ends, count, filter, &convert).await?;
        if found.len() >= count || is_all {
            return Ok(found.into_values().collect());
        }
        back = back.saturating_mul(4);
    }
}

/// Reads from `starts` to `ends` and keeps the last records.
async fn read<T>(
    consumer: &mut Consumer,
    starts: &[(String, i32, StartAt)],
    ends: &BTreeMap<Partition, i64>,
    count: usize,
    filter: &mut Filter<'_>,
    convert: &impl Fn(&FetchedBatch, &RecordView, &Selected) -> T,
) -> Result<BTreeMap<Place, T>, CliError> {
    let tried = || "reading the last records".to_owned();
    let mut found = BTreeMap::new();
    filter.restart();
    consumer.set_ends(ends.clone());
    consumer.assign(starts).await.tried(tried)?;

    while let Some(fetched) = consumer.next_before_end().await.tried(tried)? {
        let partition = (fetched.topic.clone(), fetched.partition);
        let end = ends.get(&partition).copied().unwrap_or(i64::MAX);
        for record in records(&fetched)? {
            let record = record?;
            let offset = fetched.batch.offset_of(&record).0;
            if !(fetched.from_offset..end).contains(&offset) {
                continue;
            }
            let Some(selected) = filter.select(&fetched, record.clone()).await? else { continue };
            let place = (fetched.batch.timestamp_of(&record), partition.clone(), offset);
            found.insert(place, convert(&fetched, &record, &selected));
            if found.len() > count {
                found.pop_first();
            }
        }
    }
    Ok(found)
}
