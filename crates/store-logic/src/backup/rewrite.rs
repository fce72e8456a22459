//! Bounds how long a *dead* record, one that no log has any more, stays in an object that is still needed for others.
//!
//! Small pieces share an object, and one schema could keep it for ever. So once an object is old, a round moves its
//! live pieces to new objects, without the batches below their log's start. It only changes what the new manifest
//! names: the old object is deleted like any other, when no kept manifest names it.
//!
//! The pieces are downloaded and verified, not read from the logs again. They therefore keep their place in the history
//! of compaction, and a partition that this broker cannot read does not keep the dead records of its neighbours.
//!
//! Only a log knows which records compaction has removed, so old pieces of compacted logs are compared with them. From
//! one that differs, the next round reads the log again, by the rules that keep values and their tombstones together.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use stream_codec::batch::BatchHeader;
use stream_types::Offset;

use super::collect::{Object, Round};
use super::cut::{LogCut, State};
use super::keys::{Key, Writer};
use super::manifest::{Entry, Manifest, PartitionId, Piece};
use super::{Backup, Limits, Response, Step};

/// The objects that one round examines. Its manifest waits for their requests.
const OBJECTS_PER_ROUND: usize = 16;

/// What the entries of a round need of one object.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Usage {
    /// The size of their pieces in it.
    bytes: u64,
    /// How many offsets of those pieces are below their log's start.
    dead_offsets: u64,
    /// The object may have more than those pieces.
    may_be_shared: bool,
    /// If a piece is of a compacted log: the number of the current week, so that a comparison holds only within it.
    compared_in: Option<i64>,
}

/// What a process remembers of old objects, so that an idle round makes no request for them.
#[derive(Debug, Default)]
pub(super) struct Examined {
    /// With this usage, rewriting would remove nothing.
    clean: BTreeMap<Key, Usage>,
    /// Their request has failed. They wait for the next sweep, so that they do not hold up the others.
    pub(super) postponed: BTreeSet<Key>,
    /// The first piece of each log that differs from it, until a round has read the log again.
    pub(super) outdated: BTreeMap<PartitionId, Offset>,
}

impl Backup {
    /// Adds the steps for the old objects that may have dead records. The round has all its entries.
    pub(super) fn plan_rewrites(&mut self) {
        let round = self.round.as_ref().expect("a round is under way");
        let mut old = usage_of_old_objects(round, self.writer, self.limits);

        let Examined { clean, postponed, outdated } = &mut self.examined;
        outdated.retain(|id, _| round.entries.get(id).is_some_and(|entry| entry.as_of.is_some()));
        clean.retain(|key, usage| old.get(key) == Some(usage));
        old.retain(|key, usage| {
            let is_skipped = clean.contains_key(key) || postponed.contains(key) || self.missing.contains(key);
            (usage.may_be_shared || usage.dead_offsets > 0 || usage.compared_in.is_some()) && !is_skipped
        });

        self.steps.extend(old.into_iter().take(OBJECTS_PER_ROUND).map(|(key, usage)| Step::Examine(key, usage)));
    }

    /// Decides which request, if any, shows whether the object has dead records.
    pub(super) fn examine(&mut self, key: Key, usage: Usage) {
        // Before any rewriting, which would make such pieces young again.
        if usage.compared_in.is_some() && !self.equals_compacted_logs(key) {
            return;
        }

        if usage.dead_offsets > 0 {
            self.steps.push_front(Step::GetOld(key, usage));
        } else if usage.may_be_shared {
            // No manifest records the size of an object, so only the store knows whether the pieces fill it.
            self.steps.push_front(Step::SizeOld(key, usage));
        } else {
            self.examined.clean.insert(key, usage);
        }
    }

    /// Compares the object's pieces with those logs, and notes the ones that compaction has changed.
    fn equals_compacted_logs(&mut self, key: Key) -> bool {
        let round = self.round.as_ref().expect("a round is under way");
        let mut buffer = self.buffers.take();
        let mut is_equal = true;

        for (entry, log) in compacted_logs(round) {
            for piece in entry.pieces.iter().filter(|piece| piece.blob.key(self.writer) == key) {
                buffer.bytes.clear();
                match log.read(piece.from.max(log.from), piece.blob.size as usize, None, &mut buffer.bytes) {
                    Ok(_) if piece.blob.verify(&buffer.bytes).is_err() => {
                        let from = self.examined.outdated.entry(entry.id).or_insert(piece.from);
                        *from = piece.from.min(*from);
                        is_equal = false;
                    }
                    Ok(_) => {}
                    // The next round tries again after a compaction. A damaged log keeps its pieces.
                    Err(_) => is_equal &= !log.was_compacted(),
                }
            }
        }
        is_equal
    }

    /// Takes the response to [`Step::SizeOld`] or [`Step::GetOld`].
    pub(super) fn note_old_object(&mut self, key: Key, usage: Usage, response: Response) {
        match response {
            Response::Size(Some(size)) if size == usage.bytes => drop(self.examined.clean.insert(key, usage)),
            Response::Size(Some(_)) => self.steps.push_front(Step::GetOld(key, usage)),
            Response::Object(Some(bytes)) => self.steps.push_front(Step::Rewrite(key, usage, bytes)),
            Response::Size(None) | Response::Object(None) => self.note_damaged(key),
            // The backup is worth more than the rewriting, so it waits for no second failure.
            _ => {
                self.examined.postponed.insert(key);
                self.steps.retain(|step| !matches!(step, Step::Examine(..)));
            }
        }
    }

    /// Moves all pieces out of `object`, or none.
    pub(super) fn rewrite(&mut self, key: Key, usage: Usage, object: &Bytes) {
        let round = self.round.as_mut().expect("a round is under way");

        let mut live = Vec::new();
        for entry in round.entries.values() {
            for (index, piece) in entry.pieces.iter().enumerate() {
                if piece.blob.key(self.writer) == key {
                    live.push(
                        live_batches(object, piece, live_from(entry, piece)).map(|batches| (entry.id, index, batches)),
                    );
                }
            }
        }

        // New checksums must not cover damage. The next round uploads such pieces from their logs instead.
        let Some(live) = live.into_iter().collect::<Option<Vec<_>>>() else { return self.note_damaged(key) };

        // The log starts within a batch, or in a gap.
        if live.iter().map(|(.., batches)| batches.bytes.len()).sum::<usize>() == object.len() {
            self.examined.clean.insert(key, usage);
            return;
        }

        for (id, index, LiveBatches { from, bytes }) in live {
            let (blob, full) = round.place(bytes);
            let piece = &mut round.entries.get_mut(&id).expect("the piece is from this entry").pieces[index];
            *piece = Piece { from, blob, ..*piece };

            if let Some(Object { key, bytes, .. }) = full {
                self.steps.push_front(Step::Put(key, bytes));
            }
        }
    }

    /// Whether the backup before the newest should go although nothing has changed. The last two never expire, so an
    /// idle broker would keep whatever only that one has.
    pub(super) fn is_fallback_outdated(&self) -> bool {
        let ([newest, fallback], Some(round)) = (&self.kept[..], &self.round) else { return false };
        let tail = |manifest: &Manifest| manifest.tail.map(|start| (start.chain, start.next));
        let is_same = fallback.blobs().eq(newest.blobs())
            && fallback.partitions == newest.partitions
            && tail(fallback) == tail(newest);

        let Limits { retention_ms, sweep_interval_ms, rewrite_after_ms, .. } = self.limits;
        let wait_ms = retention_ms.max(sweep_interval_ms).min(rewrite_after_ms);
        !is_same && round.cut.time.0.saturating_sub(newest.time.0) >= wait_ms
    }
}

/// Those that this round could read, with their entries.
fn compacted_logs(round: &Round) -> impl Iterator<Item = (&Entry, &LogCut)> {
    round.cut.partitions.iter().filter(|partition| partition.is_compacted).filter_map(|partition| {
        let State::Led(log) = &partition.state else { return None };
        Some((round.entries.get(&partition.id).filter(|entry| entry.as_of.is_none())?, log))
    })
}

/// The objects of a tail are left out: the next checkpoint that can read the partition replaces those.
fn usage_of_old_objects(round: &Round, writer: Writer, limits: Limits) -> BTreeMap<Key, Usage> {
    // In either direction, because ids stay in the future after a clock has run ahead.
    let is_old = |piece: &&Piece| {
        let age_ms = round.cut.time.0.abs_diff(piece.blob.backup.time().0);
        age_ms >= limits.rewrite_after_ms.unsigned_abs() && piece.blob.backup != round.id && !piece.blob.is_in_tail
    };

    let mut usages = BTreeMap::<Key, Usage>::new();
    for entry in round.entries.values() {
        for piece @ Piece { from, blob, .. } in entry.pieces.iter().filter(is_old) {
            let usage = usages.entry(blob.key(writer)).or_default();
            usage.bytes += u64::from(blob.size);
            usage.dead_offsets += live_from(entry, piece).0.abs_diff(from.0);

            // A restore also inherits objects of a tail, in which large pieces have neighbours too.
            usage.may_be_shared |= (blob.size as usize) < limits.pack_bytes || blob.inherited_from.is_some();
        }
    }

    for piece in compacted_logs(round).flat_map(|(entry, _)| &entry.pieces).filter(is_old) {
        let week = round.cut.time.0.checked_div(limits.rewrite_after_ms);
        usages.entry(piece.blob.key(writer)).or_default().compared_in = week;
    }
    usages
}

/// Only the first piece of an entry can lose its beginning, because the pieces have no gaps between them.
fn live_from(entry: &Entry, piece: &Piece) -> Offset {
    if entry.pieces.first() == Some(piece) { entry.log_start.max(piece.from) } else { piece.from }
}

/// What remains of a piece.
struct LiveBatches {
    from: Offset,
    bytes: Bytes,
}

/// `None` if the piece is damaged. Its last batch always remains, because a piece cannot be empty.
fn live_batches(object: &Bytes, piece: &Piece, live_from: Offset) -> Option<LiveBatches> {
    piece.blob.verify(object.get(piece.blob.byte_range())?).ok()?;
    let mut bytes = object.slice(piece.blob.byte_range());
    let mut from = piece.from;

    // A batch at or above the piece's end does not count, so it must not become the only one.
    while let Ok(first) = BatchHeader::parse(&bytes)
        && first.next_offset() <= live_from
        && let Some(Ok(second)) = bytes.get(first.size()..).map(BatchHeader::parse)
        && (first.next_offset()..piece.end).contains(&second.base_offset)
    {
        bytes = bytes.slice(first.size()..);
        from = second.base_offset.min(live_from);
    }
    Some(LiveBatches { from, bytes })
}
