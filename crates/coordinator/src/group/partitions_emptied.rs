//! Partitions have lost all their records and begin anew at offset 0: their groups go on there.
//!
//! An old offset would skip the new records below it. No offset at all would do so too, where a consumer begins at the end
//! (`auto.offset.reset=latest`).

use std::collections::BTreeMap;

use stream_codec::Str;
use stream_types::{Now, Offset, PartitionIndex, Uuid};

use super::Groups;
use super::offsets::CommittedOffset;
use crate::{PartitionsEmptied, Step};

impl<Token> Groups<Token> {
    pub(super) fn partitions_emptied(
        &mut self,
        now: Now,
        emptied: &PartitionsEmptied,
        token: Token,
        step: &mut Step<Token>,
    ) {
        let emptied: BTreeMap<(&str, PartitionIndex), Uuid> =
            emptied.partitions.iter().map(|(topic, id, partition)| ((&**topic, *partition), *id)).collect();
        let is_old = |topic: &Str, partition: PartitionIndex, found: &CommittedOffset| {
            let topic_id = emptied.get(&(&**topic, partition));
            found.offset != Offset::ZERO && topic_id.is_some_and(|id| found.topic_id.is_zero() || found.topic_id == *id)
        };
        self.rewind(
            now,
            |topic, partition, found| is_old(topic, partition, found).then_some(Offset::ZERO),
            token,
            step,
        );
    }
}
