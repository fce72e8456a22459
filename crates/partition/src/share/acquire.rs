//! Acquiring records. The caller reads the log from [`SharePartition::next_offset`], and passes the batches that it has found.

use std::ops::Range;

use stream_codec::batch::BatchHeader;
use stream_log::AbortedTransaction;
use stream_types::share::DeliveryState;
use stream_types::{Monotonic, Offset};

use super::unfinished::{Span, State};
use super::{Owner, SharePartition, UNFINISHED_MAX, count, intersection};

/// A batch of the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogBatch {
    /// Compaction may have removed some of their records.
    pub offsets: Range<Offset>,
    /// False for a marker, an empty batch and an aborted one.
    pub is_deliverable: bool,
}

/// A member's request for records.
#[derive(Clone, Debug)]
pub struct Demand {
    /// The member.
    pub owner: Owner,
    /// The last batch may exceed it, unless `is_strict`.
    pub records_max: u64,
    /// The record limit mode of KIP-1206.
    pub is_strict: bool,
    /// Whether the response has no records of other partitions yet.
    pub is_first: bool,
}

/// Offsets that were acquired.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Acquired {
    /// The offsets.
    pub offsets: Range<Offset>,
    /// Including this delivery.
    pub delivery_count: i16,
}

/// The result of [`SharePartition::acquire`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Acquisition {
    /// Ascending.
    pub ranges: Vec<Acquired>,
    /// The offsets in them.
    pub count: u64,
    /// These records have failed repeatedly: the response must have no others.
    pub is_isolated: bool,
}

impl LogBatch {
    /// `aborted` is empty for `read_uncommitted`.
    pub fn of(header: &BatchHeader, aborted: &[AbortedTransaction]) -> LogBatch {
        let is_aborted = aborted.iter().any(|transaction| transaction.contains(header));
        LogBatch {
            offsets: header.base_offset..header.next_offset(),
            is_deliverable: header.record_count > 0 && !header.attributes.is_control() && !is_aborted,
        }
    }
}

impl Acquisition {
    /// The first acquired range that overlaps `offsets`.
    pub fn find(&self, offsets: &Range<Offset>) -> Option<&Acquired> {
        let index = self.ranges.partition_point(|range| range.offsets.end <= offsets.start);
        self.ranges.get(index).filter(|range| range.offsets.start < offsets.end)
    }

    fn push(&mut self, offsets: Range<Offset>, delivery_count: i16) {
        self.count += count(&offsets);
        match self.ranges.last_mut() {
            Some(last) if last.offsets.end == offsets.start && last.delivery_count == delivery_count => {
                last.offsets.end = offsets.end;
            }
            _ => self.ranges.push(Acquired { offsets, delivery_count }),
        }
    }
}

impl SharePartition {
    /// The lowest offset that can be acquired, if the log has it. `None` at the lock limit, and while state cannot be stored.
    pub fn next_offset(&self) -> Option<Offset> {
        if self.changes.is_backlogged() {
            return None;
        }
        if self.counts().available > 0 {
            return self.unfinished.iter().find(|span| span.state == State::Available).map(|span| span.offsets.start);
        }
        (self.room() > 0).then_some(self.end)
    }

    /// How many records that were never delivered may be acquired.
    fn room(&self) -> u64 {
        if self.changes.is_refused { 0 } else { self.config.locks_max.saturating_sub(self.counts().total()) }
    }

    /// Finishes the records that the log has deleted. Those that are locked or archiving end as usual. Returns the offsets that
    /// were unfinished.
    pub fn advance_log_start(&mut self, log_start: Offset) -> Vec<Range<Offset>> {
        let deleted = Offset::ZERO..log_start;
        let known = self.unfinished.overlapping(deleted.clone()).filter(|span| span.is_unclaimed());
        let known = known.map(|span| intersection(&span.offsets, &deleted));
        let unfinished = known.chain((self.end < log_start).then_some(self.end..log_start)).collect();
        self.skip(deleted);
        unfinished
    }

    /// Locks available records of `batches`, which are all that the log has from `from` up to their end. Finishes the offsets that
    /// have nothing to deliver. `from` is an earlier result of [`SharePartition::next_offset`].
    pub fn acquire(&mut self, now: Monotonic, demand: &Demand, from: Offset, batches: &[LogBatch]) -> Acquisition {
        assert!(from <= self.end);
        let (mut acquisition, mut demand, mut next) = (Acquisition::default(), demand.clone(), from);
        let mut room = self.room();
        let mut hard_room = UNFINISHED_MAX.saturating_sub(self.counts().total());
        for LogBatch { offsets, is_deliverable } in batches {
            self.skip(next..if *is_deliverable { offsets.start } else { offsets.end });
            let offsets = next.max(offsets.start)..offsets.end;
            next = next.max(offsets.end);
            if !is_deliverable {
                continue;
            }
            if acquisition.count >= demand.records_max || !self.select_again(&offsets, &mut demand, &mut acquisition) {
                break;
            }
            let allowed = match demand.is_strict {
                _ if room == 0 || acquisition.is_isolated => 0,
                true => room.min(demand.records_max - acquisition.count),
                false => hard_room,
            };
            let new = prefix(&(self.end..offsets.end), allowed);
            if !new.is_empty() {
                (room, hard_room) = (room.saturating_sub(count(&new)), hard_room.saturating_sub(count(&new)));
                self.end = new.end;
                acquisition.push(new, 1);
            }
            if self.end < offsets.end {
                break;
            }
        }
        let state = State::Acquired { owner: demand.owner, until: now.plus(self.config.lock_duration) };
        for Acquired { offsets, delivery_count } in acquisition.ranges.iter().cloned() {
            self.unfinished.take(offsets.clone(), |span| span.state == State::Available);
            self.unfinished.insert(Span {
                offsets,
                state: state.clone(),
                delivery_count,
                delivery_size: acquisition.count,
            });
        }
        acquisition
    }

    /// Takes back an acquisition that did not reach its member. It counts as no delivery.
    pub fn cancel(&mut self, owner: &str, offsets: Range<Offset>) {
        for span in self.unfinished.take(offsets, |span| span.is_held_by(owner)) {
            self.unfinished.insert(Span { state: State::Available, delivery_count: span.delivery_count - 1, ..span });
        }
    }

    /// Adds the available records of one batch that are below the end. Returns false if the acquisition is complete.
    fn select_again(&self, batch: &Range<Offset>, demand: &mut Demand, acquisition: &mut Acquisition) -> bool {
        for span in self.unfinished.overlapping(batch.clone()).filter(|span| span.state == State::Available) {
            let (limit, delivery_count) = (self.isolation_limit(span), span.delivery_count.saturating_add(1));
            match (limit, acquisition.ranges.first()) {
                (Some(_), None) if !demand.is_first => return false,
                (Some(limit), None) => {
                    (demand.records_max, demand.is_strict) = (demand.records_max.min(limit), true);
                    acquisition.is_isolated = true;
                }
                (_, Some(first))
                    if (limit.is_some() || acquisition.is_isolated) && first.delivery_count != delivery_count =>
                {
                    return false;
                }
                _ => {}
            }
            let allowed = if demand.is_strict { demand.records_max - acquisition.count } else { u64::MAX };
            if allowed == 0 {
                return false;
            }
            acquisition.push(prefix(&intersection(&span.offsets, batch), allowed), delivery_count);
        }
        true
    }

    /// Records that have used half of their deliveries are delivered in halves, and for the last time alone. A record that crashes
    /// its consumer then takes no neighbour with it.
    fn isolation_limit(&self, span: &Span) -> Option<u64> {
        let limit = self.config.delivery_count_limit;
        let size = if span.delivery_count >= limit - 1 { 1 } else { (span.delivery_size / 2).max(1) };
        (span.delivery_count >= ((limit + 1) / 2).max(2)).then_some(size)
    }

    /// Finishes offsets that have no record to deliver.
    fn skip(&mut self, offsets: Range<Offset>) {
        if offsets.is_empty() {
            return;
        }
        assert!(offsets.start <= self.end);
        for span in self.unfinished.take(offsets.clone(), Span::is_unclaimed) {
            self.changes.push(&span, DeliveryState::Archived);
        }
        if offsets.end > self.end {
            self.changes.push(&Span::undelivered(self.end..offsets.end), DeliveryState::Archived);
            self.end = offsets.end;
        }
    }
}

fn prefix(offsets: &Range<Offset>, count_max: u64) -> Range<Offset> {
    offsets.start..offsets.start.plus(count(offsets).min(count_max) as i64)
}
