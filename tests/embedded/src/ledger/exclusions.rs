//! What no plan combines.

use std::ops::Range;

use self::Part::{Has, Meets, SoleReplica};
use super::Fault::{self, *};
use super::Feature::{self, *};

/// One part of a combination.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Part {
    Has(Feature),
    Meets(Fault),
    /// One broker, or an unreplicated topic.
    SoleReplica,
    ThreeBrokers,
}

/// The broker refuses these, or the manual says that they do not work together.
pub(super) const REFUSED: &[&[Part]] = &[
    &[Has(Compaction), Has(Tiering)],
    &[Has(Compaction), Has(Deduplication)],
    &[Has(UncleanElection), SoleReplica],
    // `--at` refuses a time that a clock has shown twice.
    &[Has(RestoreToTime), Meets(WrongClock)],
];

/// Combinations that are known to break a rule, and how. This is the only such list, and a fix removes its row.
pub const EXCLUDED: &[(&[Part], &str)] = &[];

const FIRST_EXCLUDED_SEED: u64 = 9_000_000_000;
const SEEDS_PER_ROW: u64 = 1_000;

/// The seeds whose plans have this row of [`EXCLUDED`], for working on its fix.
pub fn excluded_seeds(row: usize) -> Range<u64> {
    let first = FIRST_EXCLUDED_SEED + row as u64 * SEEDS_PER_ROW;
    first..first + SEEDS_PER_ROW
}

/// Nothing for any other seed.
pub(super) fn forced_parts(seed: u64) -> &'static [Part] {
    (0..EXCLUDED.len()).find(|row| excluded_seeds(*row).contains(&seed)).map_or(&[], |row| EXCLUDED[row].0)
}
