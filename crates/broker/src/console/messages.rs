//! Reads a topic's records for a page or a download, from the partition leaders and with the user's permissions.
//!
//! Each request scans one piece within the budget of `scan`, and returns a cursor for the next. The cursor also carries what earlier
//! pieces could not read, so the last piece of a search never claims to be complete when it is not.

mod audit;
mod bounds;
mod filter;
mod lane;
mod lines;
mod prefetch;
mod scan;
mod select;
mod source;
mod window;

use std::collections::BTreeMap;

use stream_console::{Cursor, Fault, MessageQuery, Messages, Missing};

use super::Pages;
use super::decoder::Decoder;
use filter::Filter;
use lane::Lane;
use select::{Selected, Selector};
use source::Source;

pub(super) use audit::audit;

/// Partitions of one page: its cursor has a position for each, and has to fit into a URL. Downloads have no such limit.
const PAGE_PARTITIONS_MAX: i32 = 1000;

/// None if the topic does not exist.
pub(super) fn find(pages: &Pages, name: &str, query: &MessageQuery) -> Option<Messages> {
    let broker = &pages.broker;
    let image = broker.image();
    let topic = image.topic(name)?;
    let now = broker.clock.wall().0;
    let before = query.cursor.clone().unwrap_or(Cursor { began: now, ..Cursor::default() });
    let mut result = Messages {
        topic: name.to_owned(),
        partitions: topic.partitions.keys().map(|index| index.get()).collect(),
        after: Cursor { began: now, ..query.after.clone().unwrap_or_default() },
        ..Messages::default()
    };
    if let Some(partition) = query.partition.filter(|partition| !result.partitions.contains(partition)) {
        let reason = format!("there is no partition {partition}; the topic has {}", result.partitions.len());
        result.faults.push(Fault { field: "partition", reason });
    }
    let decoder = Decoder::new(&broker.schemas, &image, name);
    let filter = match Filter::parse(query, before.began, decoder.has_binary_schema()) {
        Ok(filter) if result.faults.is_empty() && query.limit > 0 => filter,
        rejected => {
            result.faults.extend(rejected.err().unwrap_or_default());
            return Some(result);
        }
    };
    let mut source = Source::new(pages.client(), name, broker.clock);
    let (mut partitions, mut too_many) = (Vec::new(), Vec::new());
    let is_given_up = |index: &i32| before.missing.contains(index) && !before.positions.contains_key(index);
    for (index, partition) in &topic.partitions {
        let index = index.get();
        if query.partition.is_some_and(|chosen| chosen != index) || is_given_up(&index) {
            continue;
        }
        if query.file.is_none() && query.partition.is_none() && index >= PAGE_PARTITIONS_MAX {
            too_many.push(index);
        } else if partition.leader.is_none() {
            source.fail(index, "no leader".to_owned());
        } else {
            partitions.push(index);
        }
    }
    let times = filter.criteria.times;
    let mut lanes = bounds::lanes(&mut source, &partitions, query, times, image.is_tiered(name), &mut result);
    let mut selector = Selector { topic: name, query, filter, decoder };
    let offsets: i64 = lanes.iter().map(Lane::left).sum();
    let selected = scan::run(&mut lanes, &mut source, &mut selector);
    add_records(&mut result, selected, query, &before);
    add_gaps(&mut result, source.into_failures(), &selector.filter, &lanes, query);
    add_progress(&mut result, &lanes, offsets, &before);
    if before.is_cut_at_time || lanes.iter().any(|lane| lane.is_cut_at_time) {
        note_cut_at_time(&mut result);
    }
    if !too_many.is_empty() {
        let reason = format!("a page reads {PAGE_PARTITIONS_MAX} partitions; choose one, or download the topic");
        result.missing.push(Missing::partitions(name, &too_many, &reason));
        result.missing_partitions.extend(too_many);
    }
    result.hint = selector.filter.criteria.hint().filter(|_| result.found == 0);
    Some(result)
}

fn add_records(result: &mut Messages, selected: Vec<Selected>, query: &MessageQuery, before: &Cursor) {
    if let (Some(format), None) = (query.file, &query.cursor) {
        result.file.extend(lines::beginning(format, query).bytes());
    }
    result.found = before.found.saturating_add(selected.len() as u64);
    for record in selected {
        match record {
            Selected::Message(message) => result.records.push(*message),
            Selected::Line(line) => result.file.extend_from_slice(&line),
        }
    }
}

/// Reports the partitions and values that this piece or an earlier one could not read.
fn add_gaps(
    result: &mut Messages,
    mut failures: BTreeMap<i32, String>,
    filter: &Filter,
    lanes: &[Lane],
    query: &MessageQuery,
) {
    if let Some(cursor) = &query.cursor {
        // The others have been read to their end.
        failures.retain(|partition, _| cursor.positions.contains_key(partition));
        let earlier = cursor.missing.iter().filter(|partition| result.partitions.binary_search(partition).is_ok());
        for partition in earlier {
            failures.entry(*partition).or_insert_with(|| "reading failed earlier in this search".to_owned());
        }
        result.skipped = cursor.skipped;
    }
    let mut by_reason: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for (partition, reason) in &failures {
        by_reason.entry(reason).or_default().push(*partition);
    }
    let missing = by_reason.iter().map(|(reason, partitions)| Missing::partitions(&result.topic, partitions, reason));
    result.missing = missing.collect();
    result.missing_partitions = failures.keys().copied().collect();
    // The next piece meets the others again.
    let passed =
        lanes.iter().map(|lane| filter.skipped.iter_in(lane.partition).filter(|at| !lane.has_left(*at)).count());
    result.skipped = result.skipped.saturating_add(passed.sum::<usize>() as u64);
    if result.skipped > 0 {
        let reason = filter.skipped.reason.as_deref().unwrap_or("it is too large or cannot be decoded");
        let count = result.skipped;
        result.notes.push(format!("Values that the filter could not be applied to: {count}. For example, {reason}."));
    }
}

fn note_cut_at_time(result: &mut Messages) {
    let note = "This search may have missed records that were produced more than a minute after their timestamp. \
                A download has them, and so does a search to the end of the log (scan_to_end=true).";
    result.stopped_at_time = true;
    result.notes.push(note.to_owned());
    if let Some(cursor) = &mut result.cursor {
        cursor.is_cut_at_time = true;
    }
}

/// `offsets` were left before this piece.
fn add_progress(result: &mut Messages, lanes: &[Lane], offsets: i64, before: &Cursor) {
    let left: i64 = lanes.iter().map(Lane::left).sum();
    let abandoned: i64 = lanes.iter().map(|lane| lane.abandoned).sum();
    result.left = u64::try_from(left).unwrap_or(0);
    result.looked = before.looked.saturating_add(u64::try_from(offsets - left - abandoned).unwrap_or(0));
    if left > 0 {
        result.back_to =
            lanes.iter().filter(|lane| lane.left() > 0).max_by_key(|lane| lane.rank()).and_then(Lane::time);
        result.cursor = Some(Cursor {
            began: before.began,
            looked: result.looked,
            found: result.found,
            skipped: result.skipped,
            positions: lanes.iter().filter_map(|lane| Some((lane.partition, lane.position()?))).collect(),
            missing: result.missing_partitions.iter().copied().collect(),
            is_cut_at_time: false,
        });
    }
}
