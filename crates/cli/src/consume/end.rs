//! Where reading ends: `--until` and `--until-offset`.

use std::collections::BTreeMap;

use stream_client::{Consumer, wall_millis};

use super::ConsumeArguments;
use super::start::{Partition, Start};
use crate::error::CliError;
use crate::time::parse_moment;

/// Producers set the timestamps, so they need not rise. A partition is past `--until` only after this many records in a row that are
/// more than [`DISORDER_MS`] later.
const LATER_RECORDS_MAX: u32 = 1000;
const DISORDER_MS: i64 = 60_000;

/// Empty without those options.
#[derive(Default)]
pub(super) struct Ends(BTreeMap<Partition, End>);

/// The end of one partition.
pub(super) struct End {
    /// The first offset that is not printed.
    offset: i64,
    /// The last timestamp that is printed.
    until: i64,
    later_records: u32,
}

impl Ends {
    pub(super) fn new(arguments: &ConsumeArguments, log_ends: &BTreeMap<Partition, i64>) -> Result<Ends, CliError> {
        let until = last_timestamp(arguments)?;
        let last_offset = arguments.until_offset.unwrap_or(i64::MAX);
        if matches!(arguments.offset, Some(Start::Offset(first)) if first > last_offset) {
            return Err(CliError::usage("--until-offset is lower than --offset: swap them"));
        }

        let mut ends = Ends::default();
        for (partition, &log_end) in log_ends {
            let offset = log_end.min(last_offset.saturating_add(1));
            ends.0.insert(partition.clone(), End { offset, until, later_records: 0 });
        }
        Ok(ends)
    }

    pub(super) fn of(&mut self, partition: &Partition) -> Option<&mut End> {
        self.0.get_mut(partition)
    }

    /// Stops fetching the partitions that have reached their ends.
    pub(super) fn unassign_finished(&self, consumer: &mut Consumer) {
        for (partition, position) in consumer.positions() {
            if self.0.get(&partition).is_none_or(|end| position >= end.offset) {
                consumer.unassign(&partition);
            }
        }
    }
}

impl End {
    /// Takes note of the partition's next record. Returns whether it is within the range.
    pub(super) fn admit(&mut self, offset: i64, timestamp: i64) -> bool {
        if offset >= self.offset {
            return false;
        }

        let is_later = timestamp > self.until.saturating_add(DISORDER_MS);
        self.later_records = if is_later { self.later_records + 1 } else { 0 };
        if self.later_records == LATER_RECORDS_MAX {
            self.offset = offset;
        }
        timestamp <= self.until
    }
}

fn last_timestamp(arguments: &ConsumeArguments) -> Result<i64, CliError> {
    let Some(text) = &arguments.until else { return Ok(i64::MAX) };
    let now = wall_millis();
    let until = parse_moment(text, now).map_err(|reason| CliError::usage(format!("--until: {reason}")))?;

    if arguments.at.as_deref().is_some_and(|at| parse_moment(at, now).is_ok_and(|at| at > until)) {
        return Err(CliError::usage("--until is earlier than --at: swap them"));
    }
    Ok(until)
}
