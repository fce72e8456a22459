//! The entries of one log's producers, and their memory.
//!
//! A short-lived producer writes one batch to a partition, so such an entry is stored in a third of the space. The map is
//! a B-tree, which gives memory back as it shrinks and never doubles.

use std::collections::BTreeMap;

use stream_types::{Offset, ProducerEpoch, ProducerId, WallMillis};

use super::budget::Account;
use super::{BatchRecord, Entry};

/// A key and its slot, in a tree whose nodes are half full, as rising producer ids leave them (bytes).
const SLOT_BYTES: usize = 2 * (size_of::<ProducerId>() + size_of::<Slot>());
/// What a full entry takes besides, with the allocator's header (bytes).
const FULL_ENTRY_BYTES: usize = size_of::<Entry>() + 16;

// The manual has these sizes.
const _: () = assert!(SLOT_BYTES <= 96 && FULL_ENTRY_BYTES <= 192);

/// How an [`Entry`] is stored.
#[derive(Clone, Debug)]
enum Slot {
    /// One batch, and no transaction or marker.
    OneBatch {
        epoch: ProducerEpoch,
        batch: BatchRecord,
        last_timestamp: WallMillis,
    },
    Full(Box<Entry>),
}

/// When and where a producer without an open transaction wrote last.
#[derive(Clone, Copy, Debug)]
pub(super) struct LastWrite {
    pub(super) time: WallMillis,
    pub(super) offset: Offset,
}

impl Slot {
    fn of(entry: Entry) -> Slot {
        if let [batch] = *entry.batches() {
            let slot = Slot::OneBatch { epoch: entry.epoch, batch, last_timestamp: entry.last_timestamp };
            if slot.entry() == entry {
                return slot;
            }
        }
        Slot::Full(Box::new(entry))
    }

    fn entry(&self) -> Entry {
        match *self {
            Slot::OneBatch { epoch, batch, last_timestamp } => {
                let mut entry = Entry { epoch, last_timestamp, ..Entry::default() };
                entry.push(batch);
                entry
            }
            Slot::Full(ref entry) => **entry,
        }
    }

    fn last_write(&self) -> Option<LastWrite> {
        match self {
            Slot::OneBatch { batch, last_timestamp, .. } => {
                Some(LastWrite { time: *last_timestamp, offset: batch.last_offset() })
            }
            Slot::Full(entry) if entry.transaction.is_some() => None,
            Slot::Full(entry) => Some(LastWrite { time: entry.last_timestamp, offset: entry.last_offset() }),
        }
    }

    fn bytes(&self) -> usize {
        match self {
            Slot::OneBatch { .. } => SLOT_BYTES,
            Slot::Full(_) => SLOT_BYTES + FULL_ENTRY_BYTES,
        }
    }
}

/// Entries by producer id.
#[derive(Debug)]
pub(super) struct Table {
    slots: BTreeMap<ProducerId, Slot>,
    bytes: usize,
    /// No [`LastWrite`] is earlier.
    idle_since: WallMillis,
    /// Of a log that shares a budget. Every change of size is reported to it.
    account: Option<Account>,
}

impl Default for Table {
    fn default() -> Table {
        Table { slots: BTreeMap::new(), bytes: 0, idle_since: WallMillis(i64::MAX), account: None }
    }
}

impl Clone for Table {
    /// A copy is short-lived, and is not counted.
    fn clone(&self) -> Table {
        Table { slots: self.slots.clone(), account: None, ..*self }
    }
}

impl Table {
    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn contains(&self, id: ProducerId) -> bool {
        self.slots.contains_key(&id)
    }

    pub(super) fn get(&self, id: ProducerId) -> Option<Entry> {
        self.slots.get(&id).map(Slot::entry)
    }

    /// In the order of their ids.
    pub(super) fn iter(&self) -> impl Iterator<Item = (ProducerId, Entry)> {
        self.slots.iter().map(|(id, slot)| (*id, slot.entry()))
    }

    /// Of the producers that may be forgotten.
    pub(super) fn last_writes(&self) -> impl Iterator<Item = LastWrite> {
        self.slots.values().filter_map(Slot::last_write)
    }

    /// A lower bound of the last writes.
    pub(super) fn idle_since(&self) -> WallMillis {
        self.idle_since
    }

    /// Makes that bound exact.
    pub(super) fn refresh_idle_since(&mut self) {
        self.idle_since = self.last_writes().map(|last| last.time).min().unwrap_or(WallMillis(i64::MAX));
    }

    /// Changes a producer's entry, which is created if there is none.
    pub(super) fn update<R>(&mut self, id: ProducerId, change: impl FnOnce(&mut Entry) -> R) -> R {
        // The path of every batch of a long-lived producer. It allocates nothing, and touches no shared counter.
        if let Some(Slot::Full(entry)) = self.slots.get_mut(&id) {
            let result = change(entry);
            self.idle_since = self.idle_since.min(entry.last_timestamp);
            return result;
        }

        let mut entry = self.get(id).unwrap_or_default();
        let result = change(&mut entry);
        self.set(id, Some(entry));
        result
    }

    /// Replaces or removes a producer's entry, and returns the previous one.
    pub(super) fn set(&mut self, id: ProducerId, entry: Option<Entry>) -> Option<Entry> {
        let previous = match entry {
            Some(entry) => {
                let slot = Slot::of(entry);
                self.bytes += slot.bytes();
                self.idle_since = self.idle_since.min(entry.last_timestamp);
                self.slots.insert(id, slot)
            }
            None => self.slots.remove(&id),
        };

        self.bytes -= previous.as_ref().map_or(0, Slot::bytes);
        self.report_size();
        previous.as_ref().map(Slot::entry)
    }

    /// Removes the producers that `is_chosen` selects, and gives each to `on_removal`. It is not asked about those with an
    /// open transaction.
    pub(super) fn remove_if(
        &mut self,
        is_chosen: impl Fn(ProducerId, LastWrite) -> bool,
        mut on_removal: impl FnMut(&Entry),
    ) {
        self.idle_since = WallMillis(i64::MAX);
        self.slots.retain(|id, slot| {
            let Some(last) = slot.last_write() else { return true };
            if !is_chosen(*id, last) {
                self.idle_since = self.idle_since.min(last.time);
                return true;
            }

            self.bytes -= slot.bytes();
            on_removal(&slot.entry());
            false
        });
        self.report_size();
    }

    /// Takes over the entries of `other`, and keeps its own account.
    pub(super) fn replace(&mut self, other: Table) {
        *self = Table { account: self.account.take(), ..other };
        self.report_size();
    }

    pub(super) fn account(&self) -> Option<&Account> {
        self.account.as_ref()
    }

    pub(super) fn account_mut(&mut self) -> Option<&mut Account> {
        self.account.as_mut()
    }

    pub(super) fn set_account(&mut self, account: Account) {
        self.account = Some(account);
        self.report_size();
    }

    fn report_size(&mut self) {
        if let Some(account) = &mut self.account {
            account.resize(self.slots.len(), self.bytes);
        }
    }
}
