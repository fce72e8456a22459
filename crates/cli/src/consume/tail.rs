//! `--tail`: the last records of several partitions together, in the order of their times.

use std::collections::BTreeMap;
use std::time::Duration;

use stream_admin::record::offsets;
use stream_client::{Client, Consumer, OffsetSpec, StartAt};

use super::record_format::write_record;
use super::start::{Partition, before_end};
use super::{Printer, records};
use crate::error::{CliError, Tried};

/// A record's place: its time, and where several have the same, its partition and offset.
type Place = (i64, Partition, i64);

/// Prints the last `count` records that are wanted; returns where each partition goes on.
///
/// Some of the last offsets may have no record, or none that is wanted: then it looks further back, four times as far each time.
pub(super) async fn print(
    client: &Client,
    consumer: &mut Consumer,
    partitions: &[Partition],
    count: u64,
    printer: &mut Printer<'_>,
) -> Result<Vec<(String, i32, StartAt)>, CliError> {
    let ends = offsets(client, partitions, printer.arguments.end()).await?;
    let earliest = offsets(client, partitions, OffsetSpec::Earliest).await?;
    let count = usize::try_from(count).unwrap_or(usize::MAX);
    let mut back = count as i64;
    let lines = loop {
        let starts = before_end(client, partitions, back, printer.arguments.end()).await?;
        let is_all = starts.iter().all(|(topic, index, start)| {
            let first = earliest.get(&(topic.clone(), *index)).copied().unwrap_or(0);
            !matches!(start, StartAt::Offset(offset) if *offset > first)
        });
        let lines = last(consumer, &starts, &ends, count, printer).await?;
        if lines.len() >= count || is_all {
            break lines;
        }
        back = back.saturating_mul(4);
    };
    for line in lines.into_values() {
        printer.add_line(&line).await?;
    }
    printer.write().await?;
    Ok(ends.into_iter().map(|((topic, index), end)| (topic, index, StartAt::Offset(end))).collect())
}

/// Reads from `starts` to `ends` and keeps the last lines.
async fn last(
    consumer: &mut Consumer,
    starts: &[(String, i32, StartAt)],
    ends: &BTreeMap<Partition, i64>,
    count: usize,
    printer: &mut Printer<'_>,
) -> Result<BTreeMap<Place, Vec<u8>>, CliError> {
    let tried = || "reading the last records".to_owned();
    let mut lines = BTreeMap::new();
    printer.filter.restart();
    consumer.assign(starts).await.tried(tried)?;
    while consumer.positions().iter().any(|(partition, at)| ends.get(partition).is_some_and(|end| at < end)) {
        // Behind the last batch there may be nothing that is handed over.
        let Ok(fetched) = tokio::time::timeout(Duration::from_millis(100), consumer.next()).await else { continue };
        let fetched = fetched.tried(tried)?;
        let partition = (fetched.topic.clone(), fetched.partition);
        let end = ends.get(&partition).copied().unwrap_or(i64::MAX);
        for record in records(&fetched)? {
            let record = record?;
            let offset = fetched.batch.offset_of(&record).0;
            if !(fetched.from_offset..end).contains(&offset) {
                continue;
            }
            let Some(record) = printer.filter.apply(&fetched, record).await? else { continue };
            let mut line = Vec::new();
            write_record(&mut line, &fetched, &record, &printer.arguments.style());
            lines.insert((fetched.batch.timestamp_of(&record), partition.clone(), offset), line);
            if lines.len() > count {
                lines.pop_first();
            }
        }
    }
    Ok(lines)
}
