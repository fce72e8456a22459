//! When offsets were appended to this replica. A record's timestamp does not tell: its producer chooses that.
//!
//! Only a few marks are kept, in memory. They thin out with age, and the first append after a pause is kept longest.

use stream_types::{Offset, WallMillis};

use crate::read::reader::LogReader;

const MARKS_MAX: usize = 16;
/// Appends within this time share a mark (ms).
const RESOLUTION_MS: u64 = 500;

/// The offsets from each mark up to the next were appended at its time or later. Sorted by offset.
#[derive(Debug, Default)]
pub(crate) struct Arrivals(Vec<(Offset, WallMillis)>);

impl Arrivals {
    /// Notes an append that begins at `first`.
    pub(crate) fn note(&mut self, first: Offset, now: WallMillis) {
        let marks = &mut self.0;
        // A truncation gives offsets out again.
        while marks.last().is_some_and(|(offset, _)| *offset >= first) {
            marks.pop();
        }
        if marks.last().is_some_and(|(_, time)| now.0.abs_diff(time.0) < RESOLUTION_MS) {
            return;
        }

        if marks.len() == MARKS_MAX {
            // Without its mark an offset seems as old as the mark before. That error counts in relation to its age.
            let error = |index: &usize| {
                let (earlier, time) = (marks[index - 1].1, marks[*index].1);
                time.0.abs_diff(earlier.0) as f64 / now.0.abs_diff(time.0).max(1) as f64
            };
            if let Some(index) = (1..MARKS_MAX).min_by(|one, other| error(one).total_cmp(&error(other))) {
                marks.remove(index);
            }
        }
        marks.push((first, now));
    }

    fn not_before(&self, offset: Offset) -> Option<WallMillis> {
        self.0.iter().rfind(|(first, _)| *first <= offset).map(|(_, time)| *time)
    }
}

impl LogReader {
    /// The earliest time at which `offset` may have been appended here; `None` if that was before the log was opened.
    pub fn arrived_not_before(&self, offset: Offset) -> Option<WallMillis> {
        self.view.read().arrivals.not_before(offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_append_after_a_pause_keeps_its_time_and_none_gets_a_later_one() {
        // An append each second for an hour, a pause of an hour, and half an hour more.
        let time = |offset: i64| WallMillis(1000 * if offset < 3600 { offset } else { offset + 3600 });
        let mut arrivals = Arrivals::default();
        for offset in 10..5400 {
            arrivals.note(Offset(offset), time(offset));
        }

        assert_eq!(arrivals.0.len(), MARKS_MAX);
        assert_eq!(arrivals.not_before(Offset(9)), None);
        assert_eq!(arrivals.not_before(Offset(3600)), Some(time(3600)));
        for offset in 10..5400 {
            assert!(arrivals.not_before(Offset(offset)).is_some_and(|found| found.0 <= time(offset).0), "{offset}");
        }
    }

    #[test]
    fn an_offset_that_is_written_again_arrives_again() {
        let mut arrivals = Arrivals::default();
        for (offset, millis) in [(0, 0), (5, 10_000), (3, 20_000)] {
            arrivals.note(Offset(offset), WallMillis(millis));
        }
        assert_eq!(arrivals.not_before(Offset(5)), Some(WallMillis(20_000)));
    }
}
