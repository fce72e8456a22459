//! The offsets at which reading ends: `--exit-at-end` and `--until-offset`.
//!
//! A time ends no partition. Producers set the timestamps, so the last record of a log can be the oldest.

use std::collections::BTreeMap;

use stream_client::Consumer;

use super::selection::Selection;
use super::start::Partition;

/// The first offset that is not wanted of each partition. Empty if reading has no end.
#[derive(Default)]
pub(crate) struct Ends(BTreeMap<Partition, i64>);

impl Ends {
    pub(crate) fn new(selection: &Selection, log_ends: &BTreeMap<Partition, i64>) -> Ends {
        let end = selection.end_offset();
        Ends(log_ends.iter().map(|(partition, log_end)| (partition.clone(), end.min(*log_end))).collect())
    }

    /// For [`Consumer::set_ends`].
    pub(crate) fn offsets(&self) -> BTreeMap<Partition, i64> {
        self.0.clone()
    }

    pub(crate) fn of(&self, partition: &Partition) -> i64 {
        self.0.get(partition).copied().unwrap_or(i64::MAX)
    }

    /// How many offsets lie between the consumer's positions and the ends.
    pub(crate) fn remaining(&self, consumer: &Consumer) -> u64 {
        let left = |(partition, position): (Partition, i64)| {
            u64::try_from(self.0.get(&partition)?.saturating_sub(position)).ok()
        };
        consumer.positions().into_iter().filter_map(left).sum()
    }
}
