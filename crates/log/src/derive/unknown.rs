//! What a log does not know, and who waits for it.

use std::fmt;
use std::ops::Range;
use std::time::Duration;

use stream_types::{Monotonic, Offset};

use crate::append::Undo;
use crate::log::Log;
use crate::read::reader::{LogReader, View};

/// How long the producers wait that may have written in offsets whose sequences are unknown. A repair from a replica
/// or from the store usually takes less, and a longer wait would turn a lost segment into an outage of writes.
pub const PRODUCER_HOLD: Duration = Duration::from_secs(10);

/// The offsets for which a log lacks state, until their bytes arrive, expire or are given up.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Unknown {
    /// Each from the first record of a transaction whose marker may be in a hole, to the end of that hole.
    /// `read_committed` stops there.
    pub outcomes: Vec<Range<Offset>>,
    /// The log does not know which producers wrote there.
    pub sequences: Option<Range<Offset>>,
    /// The log does not know which leader epochs began there.
    pub epochs: Vec<Range<Offset>>,
}

/// What a derivation has left unknown. Ranges stay in it when the log start passes them.
#[derive(Clone, Debug, Default)]
pub(crate) struct UnknownState {
    pub(crate) outcomes: Vec<Range<Offset>>,
    pub(crate) sequences: Option<Range<Offset>>,
    /// The tier's state may have leader epochs, or beginnings of aborted transactions, that the log has lost.
    pub(crate) wants_tiered_state: bool,
    /// The live state comes from a snapshot, but an upload or a hole needs the state before that one.
    pub(crate) lacks_earlier_state: bool,
}

/// How far the wait of the producers has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ProducerHold {
    /// The sequences are known, or the wait is over.
    Released,
    /// It begins with the next append as a leader. A broker's start may take longer than the whole wait.
    Due,
    Until(Monotonic),
}

impl UnknownState {
    /// The log has the tier's state, or no longer needs it.
    pub(crate) fn stop_awaiting_tier(&mut self) {
        self.wants_tiered_state = false;
        self.lacks_earlier_state = false;
    }
}

impl View {
    pub(crate) fn unknown_sequences(&self) -> Option<Range<Offset>> {
        let unknown = self.unknown.sequences.as_ref()?;
        (unknown.end > self.log_start).then(|| unknown.start.max(self.log_start)..unknown.end)
    }

    /// An object in the tier lists the aborts of its own records.
    pub(crate) fn unknown_outcomes(&self) -> impl Iterator<Item = &Range<Offset>> {
        self.unknown.outcomes.iter().filter(|unknown| unknown.end > self.local_start())
    }

    pub(crate) fn lacks_tiered_epochs(&self) -> bool {
        self.unknown.wants_tiered_state && self.lacks_tiered_state() && self.epochs.epoch_of(self.log_start).is_none()
    }

    fn lacks_tiered_state(&self) -> bool {
        self.lacks_tiered_producers() || (self.unknown.wants_tiered_state && self.log_start < self.start_with_holes())
    }

    fn lacks_tiered_producers(&self) -> bool {
        let start = self.start_with_holes();
        let lacks_sequences = self.unknown_sequences().is_some_and(|it| it.start < start);
        self.log_start < start && (self.unknown.lacks_earlier_state || lacks_sequences)
    }
}

impl LogReader {
    /// What the log does not know, from its start on.
    pub fn unknown(&self) -> Unknown {
        let view = self.view.read();
        let undeleted = |offsets: &Range<Offset>| offsets.start.max(view.log_start)..offsets.end;

        let tiered = view.log_start..view.start_with_holes();
        let lacks_tiered_epochs = view.lacks_tiered_epochs();
        let holes = view.holes().filter(|hole| hole.lacks_epochs).map(|hole| undeleted(&hole.offsets));
        let lacks_earlier_state = view.lacks_tiered_state() && view.unknown.lacks_earlier_state;
        Unknown {
            outcomes: view.unknown_outcomes().map(undeleted).collect(),
            sequences: view.unknown_sequences().or_else(|| lacks_earlier_state.then(|| tiered.clone())),
            epochs: lacks_tiered_epochs.then_some(tiered).into_iter().chain(holes).collect(),
        }
    }

    /// The content of a snapshot of the live state, without the batches that `undo` takes back. `None` while sequences
    /// are unknown: every later start, of any release, would take it for complete.
    pub(crate) fn snapshot(&self, undo: &Undo) -> Option<Vec<u8>> {
        let unreplicated = {
            let view = self.view.read();
            view.unknown_sequences().is_none().then(|| view.transactions.unreplicated())?
        };
        if undo.is_empty() {
            return Some(self.producers.lock().to_snapshot(&unreplicated));
        }

        let mut producers = self.producers.lock().clone();
        for (id, entry) in undo.iter().rev() {
            producers.restore(*id, *entry);
        }
        Some(producers.to_snapshot(&unreplicated))
    }

    /// Whether [`Log::restore_tiered_state`] would end some of that.
    pub fn lacks_tiered_state(&self) -> bool {
        self.view.read().lacks_tiered_state()
    }

    /// Whether that includes the producers, and so the transactions that began in the tier and may end in a hole.
    pub fn lacks_tiered_producers(&self) -> bool {
        self.view.read().lacks_tiered_producers()
    }

    /// For a log whose tier has no usable state. It still lacks that if its sequences are unknown.
    pub fn stop_awaiting_tiered_epochs(&self) {
        self.view.write().unknown.wants_tiered_state = false;
    }
}

impl Log {
    /// The offsets whose sequences are unknown, while the producers that may have written there have to wait.
    pub(crate) fn held_offsets(&mut self, now: Monotonic) -> Option<Range<Offset>> {
        let until = match self.producer_hold {
            ProducerHold::Released => return None,
            // Nothing is appended there anyway, for a reason that says more.
            ProducerHold::Due if self.reader.view.read().lost_tail().is_some() => return None,
            ProducerHold::Due => now.plus(PRODUCER_HOLD),
            ProducerHold::Until(until) => until,
        };

        let held = if now < until { self.reader.view.read().unknown_sequences() } else { None };
        self.producer_hold = if held.is_some() { ProducerHold::Until(until) } else { ProducerHold::Released };
        held
    }
}

impl fmt::Display for Unknown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kinds = [
            ("the outcomes of transactions", &self.outcomes[..]),
            ("the producers' sequences", self.sequences.as_slice()),
            ("the leader epochs", &self.epochs[..]),
        ];
        let mut parts = Vec::new();
        for (what, ranges) in kinds.into_iter().filter(|(_, ranges)| !ranges.is_empty()) {
            let ranges: Vec<String> = ranges.iter().map(|it| format!("{} to {}", it.start, it.end.plus(-1))).collect();
            parts.push(format!("{what} at offsets {}", ranges.join(" and ")));
        }
        f.write_str(&parts.join(", "))
    }
}
