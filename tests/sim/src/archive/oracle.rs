//! What the archive promises, checked on the objects in the store:
//!
//! - An object holds only records that `read_committed` sees, and no record is in two objects.
//! - Every such record below the committed progress is in the store, unless it was compacted before the archive began.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use stream_store_logic::archive::Contents;
use stream_store_logic::claim::CLAIMS;
use stream_types::Offset;

use super::log::CommittedLog;
use crate::violation::{Checked, Violation, promise};

#[derive(Debug, Default)]
pub(super) struct Oracle {
    pub(super) keys: BTreeSet<String>,
    archived: BTreeSet<Offset>,
}

impl Oracle {
    pub(super) fn check_objects(&mut self, log: &CommittedLog, objects: &BTreeMap<String, Bytes>) -> Checked {
        if objects.len() == self.keys.len() {
            return Ok(());
        }
        for (key, object) in
            objects.iter().filter(|(key, _)| !key.starts_with(CLAIMS) && self.keys.insert((*key).clone()))
        {
            let contents = Contents::read(&super::partition(), key, object);
            for offset in contents.map_err(|error| Violation(error.to_string()))?.offsets() {
                promise!(log.visible.contains(&offset), "{key} has offset {offset}, which read_committed does not see");
                promise!(self.archived.insert(offset), "{key} has offset {offset}, and so has another object");
            }
        }
        Ok(())
    }

    pub(super) fn check_progress(&self, log: &CommittedLog, progress: Offset) -> Checked {
        for offset in log.visible.range(log.archive_start..).take_while(|offset| **offset < progress) {
            promise!(
                self.archived.contains(offset),
                "{progress} is committed, but offset {offset} is not in the store"
            );
        }
        Ok(())
    }
}
