//! The leader epochs of the batches that recovery walks, compared with `leader-epoch-checkpoint`.
//!
//! No checksum covers a batch's epoch, and behind the extent none covers the file. One epoch that is too high would hide all later ones,
//! and would win an election. So a single batch, or the file alone, is not believed against the other batches.

use stream_codec::batch::BatchHeader;
use stream_types::{LeaderEpoch, Offset};

use crate::epoch::{EpochStart, Epochs};
use crate::error::LogError;
use crate::log::Log;
use crate::repair::Hole;
use crate::verify::check_epoch;

/// Consecutive batches of one epoch.
#[derive(Debug)]
struct Run {
    start: EpochStart,
    batches: u64,
}

#[derive(Debug, Default)]
pub(super) struct WalkedEpochs {
    runs: Vec<Run>,
    /// Batches for whose offsets the file has another epoch.
    contradictions: u64,
}

/// An epoch that only the log's last batch has. Only the metadata can tell whether it was ever issued.
#[derive(Clone, Copy, Debug)]
pub(crate) struct UnconfirmedEpoch {
    claimed: EpochStart,
    /// What the batch has otherwise.
    previous: LeaderEpoch,
}

impl WalkedEpochs {
    /// `stored` is what the file has.
    pub(super) fn add(&mut self, header: &BatchHeader, stored: &Epochs) {
        let (epoch, start_offset) = (header.partition_leader_epoch, header.base_offset);
        if epoch.get() < 0 {
            return;
        }
        // The file is written after the batches, so it may lack the latest epochs.
        let is_newer = stored.entries().last().is_some_and(|it| it.epoch < epoch && it.start_offset <= start_offset);
        let is_contradicted = !is_newer && check_epoch(header, stored.epoch_of(header.last_offset())).is_err();
        self.contradictions += u64::from(is_contradicted);
        match self.runs.last_mut().filter(|run| run.start.epoch == epoch) {
            Some(run) => run.batches += 1,
            None => self.runs.push(Run { start: EpochStart { epoch, start_offset }, batches: 1 }),
        }
    }

    /// Completes the file's epochs. The extent covers those that begin below `verified_end`. Without an extent, as after
    /// a full disk, the file is believed, and no batch is verified.
    pub(super) fn merge_into(
        self,
        epochs: &mut Epochs,
        verified_end: Option<Offset>,
        holes: &[Hole],
    ) -> Option<UnconfirmedEpoch> {
        // Compaction leaves epochs without batches, so an entry is doubted only if a batch contradicts the file.
        if let Some(verified_end) = verified_end
            && self.contradictions > 0
        {
            epochs.retain(|entry| {
                let is_attested = self.contradictions == 1 && self.runs.iter().any(|it| it.start.epoch == entry.epoch);
                let is_in_hole = holes.iter().any(|hole| hole.offsets.contains(&entry.start_offset));
                entry.start_offset < verified_end || is_attested || is_in_hole
            });
        }
        let mut unconfirmed = None;
        for (index, Run { start, batches }) in self.runs.iter().enumerate() {
            let next = self.runs.get(index + 1);
            let is_single = *batches == 1;
            // A Fetch reports that batch.
            if is_single && next.is_some_and(|next| next.start.epoch < start.epoch) {
                continue;
            }
            let previous = epochs.epoch_of(start.start_offset).unwrap_or(LeaderEpoch(0));
            let is_new = epochs.assign(start.epoch, start.start_offset);
            let is_verified = verified_end.is_some_and(|end| start.start_offset < end);
            let is_alone = is_single && next.is_none() && !is_verified;
            unconfirmed = (is_new && is_alone).then_some(UnconfirmedEpoch { claimed: *start, previous });
        }
        unconfirmed
    }
}

impl Log {
    /// Takes back the epoch of the last recovered batch if it is above `issued`, the partition's newest, and nothing else attests it.
    /// Returns that epoch and the batch's offset. The batch is then a suspect, whose header a repair corrects.
    ///
    /// # Errors
    /// When the disk refuses.
    pub fn reject_unissued_epoch(&mut self, issued: LeaderEpoch) -> Result<Option<EpochStart>, LogError> {
        let Some(UnconfirmedEpoch { claimed, previous }) = self.unconfirmed_epoch.take() else { return Ok(None) };
        let is_last = self.reader.view.read().epochs.entries().last() == Some(&claimed);
        if claimed.epoch <= issued || !is_last {
            return Ok(None);
        }
        self.reader.suspect(claimed.start_offset);
        self.change_epochs(|epochs| {
            epochs.truncate_end(claimed.start_offset);
            epochs.assign(previous, claimed.start_offset);
        })?;
        Ok(Some(claimed))
    }
}
