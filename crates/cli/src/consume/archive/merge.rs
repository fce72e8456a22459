//! Merges one partition's log and archive by offset. Where both have an offset, the log wins.
//!
//! The archive fills every hole of the log: the offsets below its start, those that compaction has removed, and those
//! beyond its end after a restore. Only below the log start can an offset without a record be a gap.

use std::ops::Range;

use stream_admin::log_reader::{BatchRecord, LogReader};

use super::objects::Objects;
use crate::consume::gaps::{Gap, Gaps};
use crate::consume::start::Partition;
use crate::error::CliError;

pub(super) struct Merge<'a> {
    partition: Partition,
    log: LogReader<'a>,
    objects: Objects<'a>,
    unread: Range<i64>,
    /// The start of the range of times, until a record has reached it.
    awaited_time: Option<i64>,
    has_archived_record: bool,
    gaps: Gaps,
}

impl<'a> Merge<'a> {
    pub(super) fn new(
        partition: Partition,
        log: LogReader<'a>,
        objects: Objects<'a>,
        offsets: Range<i64>,
        since: Option<i64>,
    ) -> Merge<'a> {
        Merge {
            partition,
            log,
            objects,
            unread: offsets,
            awaited_time: since,
            has_archived_record: false,
            gaps: Gaps::default(),
        }
    }

    pub(super) async fn next(&mut self) -> Result<Option<BatchRecord>, CliError> {
        while !self.unread.is_empty() {
            let in_log = self.log.peek(self.unread.start, self.unread.end).await?;
            let hole = self.unread.start..in_log.unwrap_or(self.unread.end);
            if !hole.is_empty() {
                let archived = self.objects.next(hole.clone()).await?;
                self.skip_to(archived.as_ref().map_or(hole.end, BatchRecord::offset));
                if let Some(record) = archived {
                    self.has_archived_record = true;
                    return Ok(Some(self.pass(record)));
                }
            }

            let Some(entry) = self.log.next(self.unread.start, self.unread.end).await? else { break };
            self.unread.start = entry.offset + 1;
            if let Some(record) = entry.committed {
                return Ok(Some(self.pass(record)));
            }
        }
        Ok(None)
    }

    pub(super) fn move_gaps_to(&mut self, all: &mut Gaps) {
        let Gaps { missing, single_offsets } = std::mem::take(&mut self.gaps);
        all.missing.extend(missing);
        all.single_offsets += single_offsets;
    }

    /// Passes offsets that have no record.
    fn skip_to(&mut self, end: i64) {
        let offsets = self.unread.start..end.min(self.log.log_start());
        self.unread.start = end;
        if offsets.is_empty() || self.objects.covers(offsets.start) {
            return;
        }

        if self.has_archived_record && offsets.end - offsets.start == 1 {
            self.gaps.single_offsets += 1;
        } else {
            self.gaps.missing.push(Gap { partition: self.partition.clone(), offsets });
        }
    }

    fn pass(&mut self, record: BatchRecord) -> BatchRecord {
        self.unread.start = record.offset() + 1;
        if self.awaited_time.is_some_and(|since| record.timestamp() < since) {
            // The range has not begun, so what is missing so far was before it.
            self.gaps = Gaps::default();
        } else {
            self.awaited_time = None;
        }
        record
    }
}
