//! Where reading ends: `--exit-at-end`, `--until` and `--until-offset`.

use std::collections::BTreeMap;

use stream_client::Consumer;

use super::selection::Selection;
use super::start::{Partition, Start};
use crate::error::CliError;

/// Producers set the timestamps, so they need not rise. A partition is past `--until` only after this many records in a row that are
/// more than [`DISORDER_MS`] later.
const LATER_RECORDS_MAX: u32 = 1000;
const DISORDER_MS: i64 = 60_000;

/// Empty without those options.
#[derive(Default)]
pub(crate) struct Ends(BTreeMap<Partition, End>);

/// The end of one partition.
pub(crate) struct End {
    /// The first offset that is not wanted.
    offset: i64,
    /// The last timestamp that is wanted.
    until: i64,
    later_records: u32,
    /// Whether later records may end the partition before `offset`.
    may_stop_early: bool,
    has_stopped_early: bool,
}

impl Ends {
    pub(crate) fn new(selection: &Selection, log_ends: &BTreeMap<Partition, i64>) -> Result<Ends, CliError> {
        // In this order, so that equal durations, as in `--at 1h --until 1h`, are no error.
        let at = selection.first_timestamp()?;
        let until = selection.last_timestamp()?.unwrap_or(i64::MAX);
        if at.is_some_and(|at| at > until) {
            return Err(CliError::usage("--until is earlier than --at: swap them"));
        }

        let last_offset = selection.until_offset.unwrap_or(i64::MAX);
        if matches!(selection.offset, Some(Start::Offset(first)) if first > last_offset) {
            return Err(CliError::usage("--until-offset is lower than --offset: swap them"));
        }

        let mut ends = Ends::default();
        for (partition, &log_end) in log_ends {
            let offset = log_end.min(last_offset.saturating_add(1));
            let end = End { offset, until, later_records: 0, may_stop_early: true, has_stopped_early: false };
            ends.0.insert(partition.clone(), end);
        }
        Ok(ends)
    }

    /// For [`Consumer::set_ends`].
    pub(crate) fn offsets(&self) -> BTreeMap<Partition, i64> {
        self.0.iter().map(|(partition, end)| (partition.clone(), end.offset)).collect()
    }

    pub(crate) fn of(&mut self, partition: &Partition) -> Option<&mut End> {
        self.0.get_mut(partition)
    }

    /// Has every partition read to its last offset, however late its records are.
    pub(crate) fn never_stop_early(&mut self) {
        for end in self.0.values_mut() {
            end.may_stop_early = false;
        }
    }

    /// The partitions whose unread rest may have more records before `--until`.
    pub(crate) fn stopped_early(&self) -> Vec<i32> {
        self.0.iter().filter(|(_, end)| end.has_stopped_early).map(|((_, index), _)| *index).collect()
    }

    /// Whether the partition is wanted beyond `log_end`, which is where it was read to.
    pub(crate) fn wants_more(&self, partition: &Partition, log_end: i64, selection: &Selection) -> bool {
        let is_read_to_end = self.0.get(partition).is_none_or(|end| end.offset == log_end);
        is_read_to_end && selection.until_offset.is_none_or(|last| last >= log_end)
    }

    /// How many offsets lie between the consumer's positions and the ends.
    pub(crate) fn remaining(&self, consumer: &Consumer) -> u64 {
        let left = |(partition, position): (Partition, i64)| {
            u64::try_from(self.0.get(&partition)?.offset.saturating_sub(position)).ok()
        };
        consumer.positions().into_iter().filter_map(left).sum()
    }

    /// Stops fetching the partitions that `--until` has ended before their last offsets.
    pub(crate) fn unassign_stopped(&self, consumer: &mut Consumer) {
        for (partition, _) in self.0.iter().filter(|(_, end)| end.has_stopped_early) {
            consumer.unassign(partition);
        }
    }
}

impl End {
    /// Takes note of the partition's next record. Returns whether it is within the range.
    pub(crate) fn admit(&mut self, offset: i64, timestamp: i64) -> bool {
        if offset >= self.offset {
            return false;
        }

        let is_later = timestamp > self.until.saturating_add(DISORDER_MS);
        self.later_records = if is_later && self.may_stop_early { self.later_records + 1 } else { 0 };
        if self.later_records == LATER_RECORDS_MAX {
            self.has_stopped_early = offset + 1 < self.offset;
            self.offset = offset;
        }
        timestamp <= self.until
    }
}
