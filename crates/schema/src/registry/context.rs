//! The schemas of one context, indexed so that neither a tombstone nor a produced record needs a scan.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{Stored, Subject};

/// Ids of one context; there is one without a name.
#[derive(Clone, Debug, Default)]
pub(super) struct Context {
    schemas: BTreeMap<i32, Arc<Stored>>,
    /// One entry for each of `schemas`.
    guids: BTreeSet<([u8; 16], i32)>,
    /// For each id, how many versions of each subject have it, soft-deleted ones included. No count is zero and no map empty.
    uses: BTreeMap<i32, Arc<BTreeMap<Subject, usize>>>,
    /// The highest id that was ever given.
    pub(super) id_max: i32,
}

impl Context {
    pub(super) fn schema(&self, id: i32) -> Option<&Arc<Stored>> {
        self.schemas.get(&id)
    }

    pub(super) fn schemas(&self) -> impl Iterator<Item = (i32, &Stored)> {
        self.schemas.iter().map(|(id, stored)| (*id, &**stored))
    }

    /// Highest first.
    pub(super) fn ids_with_guid(&self, guid: [u8; 16]) -> impl Iterator<Item = i32> {
        self.guids.range((guid, i32::MIN)..=(guid, i32::MAX)).rev().map(|(_, id)| *id)
    }

    pub(super) fn is_used_by(&self, id: i32, subject: &Subject) -> bool {
        self.uses.get(&id).is_some_and(|uses| uses.contains_key(subject))
    }

    /// Adds a version's schema. Should two records give one id to different schemas, the newer one counts.
    pub(super) fn insert(&mut self, id: i32, subject: &Subject, stored: Stored) {
        self.id_max = self.id_max.max(id);
        *Arc::make_mut(self.uses.entry(id).or_default()).entry(subject.clone()).or_default() += 1;
        self.remove(id);
        self.guids.insert((stored.guid.bytes(), id));
        self.schemas.insert(id, Arc::new(stored));
    }

    /// One version of the subject no longer has the id. Returns whether that was the last use of the id.
    pub(super) fn release(&mut self, id: i32, subject: &Subject) -> bool {
        let Some(uses) = self.uses.get_mut(&id).map(Arc::make_mut) else { return true };
        match uses.get_mut(subject) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(uses.remove(subject)),
        }
        uses.is_empty() && self.uses.remove(&id).is_some()
    }

    pub(super) fn remove(&mut self, id: i32) {
        if let Some(stored) = self.schemas.remove(&id) {
            self.guids.remove(&(stored.guid.bytes(), id));
        }
    }
}
