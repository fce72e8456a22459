//! The ranges of an open segment file that may be sent without verifying their checksums: those that this process appended or
//! verified recently, and that have been in the page cache since.
//!
//! - A read that misses the page cache revokes all trust in the file, because the kernel then reads ahead by an unknown amount.
//! - Trust expires, and ends with the handle, because another process can reload evicted pages unnoticed.

use std::ops::Range;

use parking_lot::Mutex;

/// Sequential readers extend a range, so there are few.
const RANGES_MAX: usize = 64;
/// Trust lasts between one and two generations: at most five minutes, as the broker ticks every ten seconds.
const TICKS_PER_GENERATION: u8 = 15;

/// What is trusted of one open file.
#[derive(Debug, Default)]
pub struct TrustedRanges(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    trusted: Ranges,
    /// The part of `trusted` that was added in this generation.
    young: Ranges,
    ticks: u8,
    /// The file system does not report cache misses.
    hides_misses: bool,
}

impl TrustedRanges {
    /// Whether the whole range is trusted. Call [`super::DiskFile::is_resident`] first: that is what notices an eviction.
    pub fn contains(&self, range: Range<u64>) -> bool {
        self.0.lock().trusted.0.iter().any(|known| known.start <= range.start && range.end <= known.end)
    }

    /// Batches with verified checksums were written here.
    pub fn add_appended(&self, range: Range<u64>) {
        let mut state = self.0.lock();
        if !state.hides_misses {
            state.add(range);
        }
    }

    /// The batches here were read and match their checksums.
    pub fn add_verified(&self, range: Range<u64>) {
        self.0.lock().add(range);
    }

    pub fn tick(&self) {
        let mut state = self.0.lock();
        state.ticks = (state.ticks + 1) % TICKS_PER_GENERATION;
        if state.ticks == 0 {
            state.trusted = std::mem::take(&mut state.young);
        }
    }

    /// Whether a cache miss would be reported, and would revoke anything.
    pub(super) fn watches_for_misses(&self) -> bool {
        let state = self.0.lock();
        !state.hides_misses && !state.trusted.0.is_empty()
    }

    pub(super) fn revoke(&self) {
        let mut state = self.0.lock();
        state.trusted.0.clear();
        state.young.0.clear();
    }

    /// The file system does not report cache misses, so every first read is verified.
    pub(super) fn distrust_appends(&self) {
        let mut state = self.0.lock();
        if !state.hides_misses {
            *state = State { hides_misses: true, ..State::default() };
        }
    }
}

impl State {
    fn add(&mut self, range: Range<u64>) {
        self.young.add(range.clone());
        self.trusted.add(range);
    }
}

/// Ranges that do not touch each other, least recently extended first.
#[derive(Debug, Default)]
struct Ranges(Vec<Range<u64>>);

impl Ranges {
    fn add(&mut self, mut range: Range<u64>) {
        self.0.retain(|known| {
            let is_apart = known.end < range.start || range.end < known.start;
            if !is_apart {
                range = range.start.min(known.start)..range.end.max(known.end);
            }
            is_apart
        });
        if self.0.len() >= RANGES_MAX {
            self.0.remove(0);
        }
        self.0.push(range);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_that_touch_become_one() {
        let ranges = TrustedRanges::default();
        ranges.add_verified(10..20);
        ranges.add_appended(30..40);
        assert_eq!([10..20, 12..15, 15..35, 0..5].map(|range| ranges.contains(range)), [true, true, false, false]);
        ranges.add_verified(20..30);
        assert!(ranges.contains(10..40));
    }

    #[test]
    fn the_number_of_ranges_is_bounded() {
        let mut ranges = Ranges::default();
        (0..1_000).for_each(|number| ranges.add(number * 10..number * 10 + 5));
        assert_eq!((ranges.0.len(), ranges.0.last()), (RANGES_MAX, Some(&(9_990..9_995))));
    }

    #[test]
    fn old_appends_expire_while_the_file_grows() {
        let (ranges, generation) = (TrustedRanges::default(), u64::from(TICKS_PER_GENERATION));
        for position in 0..2 * generation {
            ranges.add_appended(position..position + 1);
            assert!(ranges.contains(0..position + 1));
            ranges.tick();
        }
        assert!(!ranges.contains(generation - 1..generation));
        assert!(ranges.contains(generation..2 * generation));
    }

    #[test]
    fn revoked_trust_does_not_return_with_the_next_generation() {
        let ranges = TrustedRanges::default();
        ranges.add_appended(0..10);
        ranges.revoke();
        (0..TICKS_PER_GENERATION).for_each(|_| ranges.tick());
        assert!(!ranges.contains(0..10));
    }
}
