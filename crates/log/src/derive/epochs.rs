//! Derives the leader epochs from `leader-epoch-checkpoint`, the batches and the extent.
//!
//! No checksum covers a batch's epoch, and only the extent's covers the file. One epoch that is too high would hide
//! all later ones, and would win an election. So the file counts where the extent confirms it, and where there is no
//! batch. Elsewhere the batches count, but for a single one that is out of order.

use std::ops::Range;

use stream_codec::batch::BatchHeader;
use stream_types::{LeaderEpoch, Offset};

use crate::error::LogError;
use crate::files::leader_epochs::{EpochStart, Epochs};
use crate::integrity::extent::Extent;
use crate::log::Log;

/// The epochs of the batches that were read, in the order of their offsets.
#[derive(Clone, Debug, Default)]
pub(crate) struct EpochRuns(Vec<Run>);

/// Consecutive batches of one epoch.
#[derive(Clone, Debug)]
struct Run {
    epoch: LeaderEpoch,
    offsets: Range<Offset>,
    /// The base offset of its second batch.
    second: Option<Offset>,
}

impl Run {
    /// Whether its first two batches contradict the file. Damage changes only one.
    fn outweighs(&self, file: &Epochs) -> bool {
        let is_contradicted = |offset| file.epoch_of(offset).is_some_and(|epoch| epoch < self.epoch);
        is_contradicted(self.offsets.start) && self.second.is_some_and(is_contradicted)
    }
}

#[derive(Debug)]
pub(crate) struct DerivedEpochs {
    pub(crate) epochs: Epochs,
    /// Whether the extent confirms the file. If not, the result is right only where the batches were read.
    pub(crate) is_confirmed: bool,
    /// No epoch that began there is missing.
    pub(crate) confirmed: Range<Offset>,
    pub(crate) unconfirmed: Option<UnconfirmedEpoch>,
}

impl DerivedEpochs {
    /// Whether the epochs of these offsets are known without their batches.
    pub(crate) fn confirms(&self, offsets: &Range<Offset>) -> bool {
        self.confirmed.start <= offsets.start && offsets.end <= self.confirmed.end
    }
}

/// An epoch that only the log's last batch has. Only the metadata can tell whether it was ever issued.
#[derive(Clone, Copy, Debug)]
pub(crate) struct UnconfirmedEpoch {
    pub(crate) claimed: EpochStart,
    /// What the batch has otherwise.
    previous: LeaderEpoch,
}

impl EpochRuns {
    pub(crate) fn add(&mut self, header: &BatchHeader) {
        let (epoch, offsets) = (header.partition_leader_epoch, header.base_offset..header.next_offset());
        match self.0.last_mut() {
            Some(run) if run.epoch == epoch => {
                run.second.get_or_insert(offsets.start);
                run.offsets.end = offsets.end;
            }
            // Batches that Apache Kafka converted from older formats have none.
            _ if epoch.get() < 0 => {}
            _ => self.0.push(Run { epoch, offsets, second: None }),
        }
    }

    /// Adds the runs of a later part of the log.
    pub(crate) fn extend(&mut self, later: &EpochRuns) {
        let end = self.0.last().map_or(Offset::ZERO, |last| last.offsets.end);
        self.0.extend(later.0.iter().filter(|run| run.offsets.end > end).cloned());
    }

    /// The base offset of the first batch.
    pub(crate) fn start(&self) -> Option<Offset> {
        self.0.first().map(|first| first.offsets.start)
    }

    /// `stored` is what the file has. `offsets` are from the log's start to its end. `is_repaired` if a hole may have
    /// been filled since the extent was saved.
    pub(crate) fn derive(
        &self,
        stored: &Epochs,
        extent: Option<Extent>,
        offsets: Range<Offset>,
        is_repaired: bool,
    ) -> DerivedEpochs {
        let mut runs = self.plausible(stored, extent);

        // The file is written after the batches, so it may lack the latest epochs.
        let mut file = stored.clone();
        for run in
            runs.iter().filter(|run| stored.entries().last().is_none_or(|it| it.start_offset <= run.offsets.start))
        {
            file.assign(run.epoch, run.offsets.start);
        }

        // The checksum's last bit differs if a hole lacked epochs. It confirms a file that still lacks them, so it
        // counts only as long as the hole is there, and the file is as it was written.
        let difference_of = |epochs| extent.map(|it| it.crc_of_epochs(epochs, offsets.start) ^ it.epochs_crc);
        let difference = difference_of(&file);
        let is_as_lacking = difference_of(stored) == Some(1) && !is_repaired;
        let is_contradicted = runs.iter().any(|run| run.outweighs(&file))
            || extent.is_some_and(|it| it.contradicts_tiered_epochs(stored));
        let is_confirmed = (difference == Some(0) || is_as_lacking) && !is_contradicted;
        let confirming = extent.filter(|_| is_confirmed);
        if let Some(extent) = confirming {
            runs.retain(|run| {
                let is_behind = run.offsets.end > extent.end && run.epoch >= extent.last_epoch;
                is_behind || run.offsets.start < extent.start
            });
            for run in runs.iter_mut().filter(|run| run.offsets.start >= extent.start) {
                run.offsets.start = run.offsets.start.max(extent.end);
            }
        } else if let Some(extent) = extent.filter(|extent| extent.last_epoch != LeaderEpoch::NONE) {
            // Within a hole, only the extent can contradict an epoch that damage has raised.
            file = stored.clone();
            file.retain(|it| it.start_offset >= extent.end || it.epoch <= extent.last_epoch);
        }

        let mut epochs = merge(&file, &runs);
        if let Some(Range { start, end }) = confirming.map(|extent| extent.start.max(offsets.start)..extent.end)
            && start < end
            && let Some(epoch) = file.epoch_of(start).filter(|epoch| epochs.epoch_of(start) < Some(*epoch))
        {
            // A damaged batch below the extent must not lower an epoch that the extent confirms.
            epochs.insert(epoch, start);
        }
        if let Some(Extent { end, last_epoch, .. }) = extent.filter(|extent| extent.end <= offsets.end)
            && epochs.epoch_of(end.plus(-1).max(offsets.start)) < Some(last_epoch)
        {
            // Elections go by the epoch of the last record, whose batch may be lost or deleted.
            epochs.insert(last_epoch, end.plus(-1));
        }

        // A damaged first batch has no epoch before it. Without one, nothing would report that batch.
        if let Some((first_read, first)) = self.0.first().zip(epochs.entries().first().copied()) {
            epochs.insert(first.epoch, first.start_offset.min(first_read.offsets.start));
        }

        let confirmed_end = confirming.filter(|_| difference == Some(0)).map_or(Offset::ZERO, |extent| extent.end);
        let unconfirmed = self.unconfirmed(&epochs, stored, confirmed_end);

        // The extent leaves out the segments that were about to be deleted. Below the log start nothing is needed.
        let confirmed_start = extent.map(|extent| extent.start).filter(|start| *start > offsets.start);
        let confirmed = confirmed_start.unwrap_or(Offset::ZERO)..confirmed_end;
        DerivedEpochs { epochs, is_confirmed, confirmed, unconfirmed }
    }

    /// The runs without those whose header is damaged. A Fetch or the scrub reports such a batch.
    fn plausible(&self, stored: &Epochs, extent: Option<Extent>) -> Vec<Run> {
        let mut plausible: Vec<Run> = Vec::new();
        for (index, run) in self.0.iter().enumerate() {
            let is_attested = stored.epoch_of(run.offsets.start) == Some(run.epoch);
            let is_too_low = plausible.last().is_some_and(|previous| previous.epoch > run.epoch);

            // The file may be damaged too, so it outweighs only a single batch.
            let lower_next = self.0.get(index + 1).filter(|next| next.epoch < run.epoch);
            let is_too_high = lower_next.is_some_and(|next| !is_attested || next.second.is_some());
            if is_too_low || (run.second.is_none() && is_too_high) {
                continue;
            }

            // The extent knows that no later epoch began below its end. Damage changes one batch, not several.
            let is_later = |extent: &Extent| extent.last_epoch != LeaderEpoch::NONE && run.epoch > extent.last_epoch;
            let earliest = extent.filter(|it| is_later(it) && !is_attested).map_or(Offset::ZERO, |it| it.end);
            match run.second {
                _ if run.offsets.start >= earliest => plausible.push(run.clone()),
                Some(second) if second >= earliest => plausible.push(Run { offsets: second..run.offsets.end, ..*run }),
                Some(_) => plausible.push(run.clone()),
                None => {}
            }
        }
        plausible
    }

    fn unconfirmed(&self, epochs: &Epochs, stored: &Epochs, confirmed_end: Offset) -> Option<UnconfirmedEpoch> {
        let last = self.0.last().filter(|last| last.second.is_none() && last.offsets.start >= confirmed_end)?;
        let claimed = EpochStart { epoch: last.epoch, start_offset: last.offsets.start };
        let previous = stored.epoch_of(claimed.start_offset).max(epochs.epoch_of(claimed.start_offset.plus(-1)));
        let is_alone = epochs.entries().last() == Some(&claimed) && stored.latest() < Some(claimed.epoch);
        is_alone.then(|| UnconfirmedEpoch { claimed, previous: previous.unwrap_or(LeaderEpoch(0)) })
    }
}

/// The epochs of the runs, and between them the entries of the file that fit there.
fn merge(file: &Epochs, runs: &[Run]) -> Epochs {
    let (mut epochs, mut read_end) = (Epochs::default(), Offset::ZERO);
    let mut entries = file.entries().iter().peekable();
    for run in runs {
        while let Some(entry) = entries.next_if(|entry| entry.start_offset < run.offsets.start) {
            if entry.start_offset >= read_end && entry.epoch <= run.epoch {
                epochs.assign(entry.epoch, entry.start_offset);
            }
        }
        epochs.assign(run.epoch, run.offsets.start);
        read_end = run.offsets.end;
    }

    for entry in entries.filter(|entry| entry.start_offset >= read_end) {
        epochs.assign(entry.epoch, entry.start_offset);
    }
    epochs
}

impl Log {
    /// Takes back the epoch of the last recovered batch if it is above `issued`, the partition's newest, and nothing
    /// else attests it. Returns that epoch and the batch's offset. The batch is then a suspect, whose header a repair
    /// corrects.
    ///
    /// # Errors
    /// When the disk refuses.
    pub fn reject_unissued_epoch(&mut self, issued: LeaderEpoch) -> Result<Option<EpochStart>, LogError> {
        let Some(UnconfirmedEpoch { claimed, previous }) = self.unconfirmed_epoch.take() else { return Ok(None) };
        let is_last = self.reader.view.read().epochs.entries().last() == Some(&claimed);
        if claimed.epoch <= issued || !is_last {
            // Its segment may be closed, and then the next recovery would not read it.
            self.dirty.epochs = true;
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
