//! `.txnindex` files, in Kafka's format.
//!
//! A file has 34 bytes for each abort marker of its segment: version i16 = 0, producer id i64, first and last offset i64, last stable
//! offset i64. A segment without aborts has no file.
//!
//! The file is written when its segment or the log is closed, and synced with the other indexes. So an abort costs no write and no sync
//! of its own. After a crash, recovery takes the entries of an incomplete file from the segment checkpoint and the batches.

use std::io;
use std::path::Path;
use std::sync::Arc;

use stream_disk::{Disk, DiskFile};
use stream_types::{Offset, ProducerId};

use super::{AbortedIndex, AbortedTransaction, IndexEntry};
use crate::error::{Context, DiskError};
use crate::files::name;

pub(crate) const ENTRY_BYTES: usize = 34;
/// Largest file that is read: a segment of 2 GiB with nothing but aborted transactions has less (bytes).
const FILE_BYTES_MAX: usize = 512 * 1024 * 1024;

/// The entries of the segments with these base offsets.
pub(crate) fn load_indexes(disk: &dyn Disk, dir: &Path, segments: &[Offset]) -> Result<AbortedIndex, DiskError> {
    let mut entries = Vec::new();
    for base_offset in segments {
        entries.extend(read_index(disk, &name::path(dir, *base_offset, name::TXN_INDEX))?);
    }
    Ok(AbortedIndex::new(entries))
}

/// The entries of one file, which need not exist.
pub(crate) fn read_index(disk: &dyn Disk, path: &Path) -> Result<Vec<IndexEntry>, DiskError> {
    let bytes = match disk.read(path, FILE_BYTES_MAX) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        result => result.read_context(path)?,
    };
    Ok(decode(&bytes).collect())
}

/// Writes a segment's file, or removes it if there are no entries. The file that is returned and the directory have to be synced.
pub(crate) fn save_index(
    disk: &dyn Disk,
    path: &Path,
    entries: &[IndexEntry],
) -> Result<Option<Arc<dyn DiskFile>>, DiskError> {
    if entries.is_empty() {
        return match disk.file_len(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            _ => crate::delete::remove_auxiliary(disk, path).map(|()| None),
        };
    }
    let file = disk.create(path).context("create", path)?;
    file.write_at(&encode(entries), 0).context("write", path)?;
    Ok(Some(file))
}

/// Creates the temporary file of this index's replacement. A start that finds it derives the aborts again.
pub(crate) fn mark_unfinished(disk: &dyn Disk, path: &Path) -> Result<(), DiskError> {
    let temporary = path.with_added_extension("tmp");
    disk.create(&temporary).map(drop).context("create", &temporary)
}

pub(crate) fn encode(entries: &[IndexEntry]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(entries.len() * ENTRY_BYTES);
    for IndexEntry { transaction, last_stable } in entries {
        bytes.extend_from_slice(&[0, 0]);
        for field in [transaction.producer_id.0, transaction.first_offset.0, transaction.last_offset.0, last_stable.0] {
            bytes.extend_from_slice(&field.to_be_bytes());
        }
    }
    bytes
}

pub(crate) fn decode(bytes: &[u8]) -> impl Iterator<Item = IndexEntry> {
    bytes.as_chunks::<ENTRY_BYTES>().0.iter().filter_map(|entry| parse(entry))
}

fn parse(entry: &[u8]) -> Option<IndexEntry> {
    let long = |at: usize| entry.get(at..at + 8)?.try_into().ok().map(i64::from_be_bytes);
    let transaction = AbortedTransaction {
        producer_id: ProducerId(long(2)?),
        first_offset: Offset(long(10)?),
        last_offset: Offset(long(18)?),
    };
    Some(IndexEntry { transaction, last_stable: Offset(long(26)?) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_is_kafkas() {
        let mut bytes = vec![0, 0];
        for field in [1000i64, 6, 9, 10] {
            bytes.extend_from_slice(&field.to_be_bytes());
        }
        let transaction =
            AbortedTransaction { producer_id: ProducerId(1000), first_offset: Offset(6), last_offset: Offset(9) };
        let entry = IndexEntry { transaction, last_stable: Offset(10) };
        assert_eq!(parse(&bytes), Some(entry));
        assert_eq!(encode(&[entry]), bytes);
    }
}
