//! The identity of a cluster's history. A standby follows its source only while that has what it last saw.
//!
//! Each controller term begins with a random id, and counts its records. Metadata that went back to a snapshot begins a new term before
//! it takes any other record, so it never reaches a position that it has lost. A restore drops all terms.

use std::collections::VecDeque;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use stream_codec::stored::metadata::ControllerTermRecord;
use stream_types::Uuid;

use super::MetadataImage;
use crate::record::MetadataRecord;

/// A standby that was absent for more elections takes its source for restored, and stops.
const ENDED_TERMS_MAX: usize = 1_000;

/// A moment in a cluster's history.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HistoryPosition {
    /// Random.
    pub term_id: Uuid,
    /// The number of metadata records in that term so far.
    pub offset: i64,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct History {
    /// Where each earlier term ended, oldest first.
    ended: Arc<VecDeque<HistoryPosition>>,
    current: Option<HistoryPosition>,
}

impl History {
    /// Takes note of any record that was replayed.
    pub(super) fn replay(&mut self, record: &MetadataRecord) {
        let MetadataRecord::ControllerTerm(ControllerTermRecord { term_id, offset }) = *record else {
            self.current.iter_mut().for_each(|current| current.offset += 1);
            return;
        };
        let ended = Arc::make_mut(&mut self.ended);
        ended.extend(self.current.replace(HistoryPosition { term_id, offset }));
        ended.drain(..ended.len().saturating_sub(ENDED_TERMS_MAX));
    }

    /// They end a snapshot, so that its other records are not counted.
    pub(super) fn records(&self) -> impl Iterator<Item = MetadataRecord> {
        self.terms().map(|term| ControllerTermRecord { term_id: term.term_id, offset: term.offset }.into())
    }

    fn terms(&self) -> impl Iterator<Item = &HistoryPosition> {
        self.ended.iter().chain(&self.current)
    }
}

impl MetadataImage {
    /// That of this image.
    pub fn history_position(&self) -> Option<HistoryPosition> {
        self.history.current
    }

    /// Whether this image is the one at `position`, or has come from it.
    pub fn has_history(&self, position: HistoryPosition) -> bool {
        self.history.terms().any(|term| term.term_id == position.term_id && term.offset >= position.offset)
    }
}

#[cfg(test)]
mod tests {
    use stream_codec::stored::metadata::NoOpRecord;
    use stream_types::WallMillis;

    use super::*;
    use crate::restore::skip_ahead;

    fn after(image: &MetadataImage, term: Option<u16>, record_count: usize) -> MetadataImage {
        let term = term.map(|term| {
            let mut id = [0; 16];
            id[..2].copy_from_slice(&term.to_be_bytes());
            ControllerTermRecord { term_id: Uuid(id), offset: 0 }.into()
        });
        let mut image = image.clone();
        image.replay_all(&Vec::from_iter(term)).unwrap();
        image.replay_all(&vec![NoOpRecord {}.into(); record_count]).unwrap();
        image
    }

    #[test]
    fn only_a_continuation_has_a_position() {
        let snapshot = after(&MetadataImage::empty("c"), Some(1), 3);
        let later = after(&snapshot, None, 1);
        let seen = later.history_position().unwrap();
        let continued = after(&later, Some(2), 5);
        assert!(later.has_history(seen) && continued.has_history(seen));
        assert!(!after(&snapshot, Some(3), 100).has_history(seen), "it went back within the term");
        assert!(!skip_ahead(&continued, WallMillis(1), 0).unwrap().has_history(seen), "it was restored");

        let mut copy = MetadataImage::empty("c");
        copy.replay_all(&continued.to_records()).unwrap();
        assert_eq!(copy, continued);
    }

    #[test]
    fn the_oldest_terms_are_forgotten() {
        let first = after(&MetadataImage::empty("c"), Some(0), 0);
        let seen = first.history_position().unwrap();
        let full = (1..=ENDED_TERMS_MAX as u16).fold(first, |image, term| after(&image, Some(term), 1));
        assert!(full.has_history(seen) && !after(&full, Some(u16::MAX), 0).has_history(seen));
    }
}
