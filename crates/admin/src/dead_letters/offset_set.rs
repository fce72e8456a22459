//! Offsets that lie close together, in a form that fits into the metadata of a committed offset.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

const BLOCK: i64 = u64::BITS as i64;

/// A bitmap for each block of 64 offsets.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(super) struct OffsetSet(BTreeMap<i64, u64>);

impl OffsetSet {
    pub(super) fn contains(&self, offset: i64) -> bool {
        self.0.get(&offset.div_euclid(BLOCK)).is_some_and(|bits| bits & bit(offset) != 0)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.iter().next().is_none()
    }

    /// The offset after the highest one; 0 without any.
    pub(super) fn end(&self) -> i64 {
        self.iter().max().map_or(0, |last| last.saturating_add(1))
    }

    /// In ascending order.
    pub(super) fn iter(&self) -> impl Iterator<Item = i64> {
        self.0.iter().flat_map(|(&block, &bits)| {
            let indexes = (0..BLOCK).filter(move |index| bits & bit(*index) != 0);
            indexes.map(move |index| block.saturating_mul(BLOCK).saturating_add(index))
        })
    }
}

impl Extend<i64> for OffsetSet {
    fn extend<I: IntoIterator<Item = i64>>(&mut self, offsets: I) {
        for offset in offsets {
            *self.0.entry(offset.div_euclid(BLOCK)).or_default() |= bit(offset);
        }
    }
}

impl FromIterator<i64> for OffsetSet {
    fn from_iter<I: IntoIterator<Item = i64>>(offsets: I) -> OffsetSet {
        let mut set = OffsetSet::default();
        set.extend(offsets);
        set
    }
}

fn bit(offset: i64) -> u64 {
    1 << offset.rem_euclid(BLOCK)
}
