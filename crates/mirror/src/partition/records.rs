//! A Fetch response becomes an append.

use std::time::Duration;

use bytes::Bytes;
use stream_codec::batch::{Batch, BatchError, BatchIter};
use stream_metadata::commands::mirror::LeaderEvent;
use stream_partition::MirrorAppend;
use stream_types::mirror::COPY_WINDOW_MILLIS_MIN;
use stream_types::{Monotonic, Now, Offset, WallMillis, planted};

use super::{LastCopied, PartitionMirror, Phase, Request};
use crate::api::TRUNCATED;
use crate::batch::{BatchSummary, abort_markers, has_all_records, placeholder, schema_ids};

/// How long a compacted source has to return nothing below its high watermark before those offsets count as removed.
const EMPTY_TAIL_WAIT: Duration = Duration::from_secs(10);

/// How often a record is searched for schema ids.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(60);

/// A successful Fetch of one partition.
#[derive(Clone, Debug)]
pub struct Fetched {
    pub log_start: Offset,
    pub high_watermark: Offset,
    /// The offset after the last tombstone or marker that this leader has removed. Zero if the source does not tell.
    pub tombstone_horizon: Offset,
    /// The last batch may be cut off.
    pub records: Bytes,
    /// No earlier partition of the response has records, so no size limit has withheld any here.
    pub is_first: bool,
    /// This log's last batch, if the request [compares](Request::compares).
    pub own_last: Option<BatchSummary>,
}

impl PartitionMirror {
    pub(super) fn on_records(&mut self, now: Now, request: Request, fetched: &Fetched) -> Option<MirrorAppend> {
        if fetched.high_watermark < self.position() || fetched.log_start > self.position() {
            self.phase = Phase::Bounds;
            return None;
        }
        self.short_since = None;
        self.note_committed();
        let log_start = self.log.log_start();
        if self.may_copy_again && log_start == request.log_end && log_start > fetched.log_start.max(self.source_start) {
            // As after a restore of this cluster without its records. Nothing is given up: the log is empty.
            self.event = Some(self.ask_to_copy_again(fetched));
            return None;
        }
        if self.schema_sample.as_ref().is_none_or(|(at, _)| now.monotonic.since(*at) >= SAMPLE_INTERVAL)
            && let Some(ids) = schema_ids(&fetched.records)
        {
            self.schema_sample = Some((now.monotonic, ids));
        }
        let batches =
            self.batches_to_append(now, request, fetched).map_err(|event| self.event = Some(event)).ok()??;
        if !self.overlaps_source() {
            (self.copy_began, self.copy_epoch) = (Some(request.sent_at), request.source_epoch);
            self.copy_end = fetched.high_watermark;
            self.copy_horizon = fetched.tombstone_horizon;
        }
        (self.phase, self.error) = (Phase::Copy, None);
        self.source_start = self.source_start.max(fetched.log_start);
        if log_start == request.log_end {
            self.empty_below = fetched.log_start;
        }
        self.note_source_end(now.wall, request.sent_at, fetched.high_watermark);
        let last = *batches.last()?.header();
        self.last_copied = (last.record_count > 0).then(|| LastCopied {
            end: last.next_offset(),
            source_epoch: last.partition_leader_epoch,
            timestamp: WallMillis(last.max_timestamp),
        });
        self.commit_first = request.log_end;

        // A batch whose records were all repeats is empty, and has no timestamp.
        let newest = batches.iter().map(Batch::header).rfind(|header| header.record_count > 0).unwrap_or(&last);
        // The source appended them after this log was last complete, whatever their producer's clock says.
        let appended_at = self.observed.complete.map_or(0, |(at, _)| at.0).max(newest.max_timestamp);
        let age_ms = Some(now.wall.0.saturating_sub(appended_at).max(0));
        Some(MirrorAppend { age_ms, ..self.append(request.log_end, batches) })
    }

    /// `None` if the response does not tell whether the logs agree.
    fn batches_to_append(
        &mut self,
        now: Now,
        request: Request,
        fetched: &Fetched,
    ) -> Result<Option<Vec<Batch>>, LeaderEvent> {
        let (log_end, position) = (request.log_end, self.position());
        let mut batches = self.parse(fetched)?;
        let empty_end = self.empty_tail(now.monotonic, request, fetched);
        if request.compares() && empty_end.is_none() {
            let Some(first) = batches.first() else { return Ok(None) };
            if BatchSummary::differ(fetched.own_last, BatchSummary::of(first.header(), log_end)) {
                return Err(diverged(log_end));
            }
            batches
                .retain(|batch| !(planted::is("a-mirror-misses-a-marker") && batch.header().attributes.is_control()));
        }
        batches.retain(|batch| batch.header().next_offset() > log_end);
        match batches.first_mut() {
            Some(first) if first.header().base_offset >= log_end => {}
            Some(first) if first.header().record_count == 0 => *first = placeholder(first.header().next_offset()),
            Some(_) => return Err(diverged(log_end)),
            // A restarted leader's high watermark can be its log start, in the middle of a batch.
            None if position > log_end && fetched.high_watermark == position && self.listed_end != position => {
                self.phase = Phase::Bounds;
                return Ok(None);
            }
            // Only at the source's end: its first batch may begin before its log start.
            None => {
                let end = empty_end.or((fetched.high_watermark == position).then_some(position));
                batches.extend(end.filter(|end| *end > log_end).map(placeholder));
            }
        }
        if let Some(gap_end) = last_gap_end(log_end, &batches)
            && self.may_have_missed_tombstones(now.wall, gap_end, fetched)
        {
            return Err(self.ask_to_copy_again(fetched));
        }
        if position > log_end { self.after_missed_range(now.wall, batches).map(Some) } else { Ok(Some(batches)) }
    }

    /// The event waits until the source has said whether it has deleted or lost the records below its log start.
    fn ask_to_copy_again(&mut self, fetched: &Fetched) -> LeaderEvent {
        self.source_start = self.source_start.max(fetched.log_start);
        self.outdated(self.log.log_end())
    }

    /// The whole batches below the high watermark. One that cannot be read fails the topic when it is the next to copy.
    fn parse(&self, fetched: &Fetched) -> Result<Vec<Batch>, LeaderEvent> {
        let (mut batches, offset) = (Vec::new(), self.position());
        for batch in BatchIter::new(fetched.records.clone()) {
            match batch {
                Ok(batch) if batch.header().base_offset < fetched.high_watermark => batches.push(batch),
                Err(BatchError::UnsupportedMagic { magic: magic @ (0 | 1) }) if batches.is_empty() => {
                    return Err(LeaderEvent::Failed(format!(
                        "offset {offset} has message format {magic}, which cannot be copied; 'mirror start --from TIME' starts an \
                         empty partition later"
                    )));
                }
                Err(error) if batches.is_empty() => {
                    return Err(LeaderEvent::Failed(format!(
                        "the source's batch at offset {offset} is corrupt: {error}"
                    )));
                }
                _ => break,
            }
        }
        Ok(batches)
    }

    /// Kafka's cleaner can remove the last batches of a log. Returns up to where the source has shown that it has none.
    fn empty_tail(&mut self, now: Monotonic, request: Request, fetched: &Fetched) -> Option<Offset> {
        let is_below_end = request.compares() || self.position() < fetched.high_watermark;
        if !is_below_end || !fetched.records.is_empty() || self.tombstone_retention_ms.is_none() {
            self.empty_since = None;
            return None;
        }
        if !fetched.is_first {
            return None;
        }
        self.empty_since.get_or_insert((now, fetched.high_watermark));
        self.empty_since.take_if(|(since, _)| now.since(*since) >= EMPTY_TAIL_WAIT).map(|(_, end)| end)
    }

    /// The source keeps a tombstone or a marker for `delete.retention.ms` after the records that it applies to.
    fn may_have_missed_tombstones(&self, now: WallMillis, gap_end: Offset, fetched: &Fetched) -> bool {
        let Some(retention_ms) = self.tombstone_retention_ms.filter(|_| self.overlaps_source()) else { return false };
        let is_below_horizon = self.log.log_end() < fetched.tombstone_horizon;

        match self.copy_began {
            // Replicas compact independently: this leader may have removed the tombstone of a value that the last one served.
            Some(_) if self.source_epoch > self.copy_epoch => true,
            // A tombstone that was written during the copy may delete a value that is here already.
            Some(began) if gap_end > self.copy_end => now.0 - began.0 > retention_ms,
            // So may an older one that the source has removed since the copy began. The values of the tombstones below
            // its horizon of that time were gone before the first record was copied.
            Some(began) if is_below_horizon && fetched.tombstone_horizon > self.copy_horizon => {
                now.0 - began.0 > retention_ms
            }
            // Every compacted log has older gaps. Without more time for those, a large one could never be copied.
            Some(began) => now.0 - began.0 > retention_ms.max(self.stored.copy_window_ms).max(COPY_WINDOW_MILLIS_MIN),
            // The time of the last complete copy can mislead: a former leader that is cut off reports no new records.
            None if is_below_horizon => true,
            None => self.observed.complete.is_none_or(|(at, _)| now.0 - at.0 > retention_ms),
        }
    }

    /// The markers of open transactions may be among the missed offsets, and would never come. Their records are below the source's
    /// log start, so they are aborted in the gap. A transaction that goes on is opened again by its next batch.
    fn after_missed_range(&self, now: WallMillis, batches: Vec<Batch>) -> Result<Vec<Batch>, LeaderEvent> {
        let log_end = self.log.log_end();
        let is_contiguous = |first: &Batch| first.header().base_offset == log_end && first.header().record_count > 0;
        let Some(first) = batches.first().filter(|first| !is_contiguous(first)) else { return Ok(batches) };
        let mut markers = abort_markers(&self.log, now);
        if log_end.plus(markers.len() as i64) > first.header().base_offset.min(self.source_start) {
            return Err(self.outdated(log_end));
        }
        markers.extend(batches);
        Ok(markers)
    }
}

/// An upper bound of the offsets from `next` on that compaction has removed, if there are any.
fn last_gap_end(mut next: Offset, batches: &[Batch]) -> Option<Offset> {
    let mut gap_end = None;
    for header in batches.iter().map(Batch::header) {
        if !has_all_records(header) {
            gap_end = Some(header.next_offset());
        } else if next < header.base_offset {
            gap_end = Some(header.base_offset);
        }
        next = header.next_offset();
    }
    gap_end
}

fn diverged(log_end: Offset) -> LeaderEvent {
    LeaderEvent::Failed(format!("{TRUNCATED}, and has another record at offset {} than this cluster", log_end.plus(-1)))
}
