//! Names of a partition's files: 20 digits of the base offset and a suffix.

use std::path::{Path, PathBuf};

use stream_disk::DirEntry;
use stream_types::Offset;

pub(crate) const LOG: &str = ".log";
pub(crate) const INDEX: &str = ".index";
pub(crate) const TIME_INDEX: &str = ".timeindex";
pub(crate) const TXN_INDEX: &str = ".txnindex";
/// What a replacement of that file leaves if it does not finish.
pub(crate) const UNFINISHED_TXN_INDEX: &str = ".txnindex.tmp";
pub(crate) const SNAPSHOT: &str = ".snapshot";
/// Marks where the log ended when it was restored from a backup.
pub(crate) const RESTORED: &str = ".restored";
/// Every suffix that belongs to a segment; a snapshot belongs to the state before it.
pub(crate) const SEGMENT_SUFFIXES: [&str; 4] = [LOG, INDEX, TIME_INDEX, TXN_INDEX];
/// See `set_aside/committed.rs`.
pub(crate) const COMMITTED: &str = ".committed";
/// Written by a compaction that has not finished.
pub(crate) const CLEANED: &str = ".cleaned";
/// Written and synced by a compaction, and to take its segments' place.
pub(crate) const SWAP: &str = ".swap";
/// To be removed, with every segment before it. Not Kafka's `.deleted`, which says nothing of other segments.
pub(crate) const EXPIRED: &str = ".expired";
/// Written by a repair that has not finished.
pub(crate) const REPAIRED: &str = ".repaired";
/// What Kafka has left to be removed.
pub(crate) const DELETED: &str = ".deleted";
/// See `segment_checkpoint/`. Apache Kafka and earlier releases remove a file of such a name when they open the log.
pub(crate) const SEGMENT_CHECKPOINT: &str = "00000000000000000000.hanzo-checkpoint.deleted";
pub(crate) const STAGED_SEGMENT_CHECKPOINT: &str = "00000000000000000000.hanzo-checkpoint.tmp.deleted";
pub(crate) const EPOCH_CHECKPOINT: &str = "leader-epoch-checkpoint";
pub(crate) const PARTITION_METADATA: &str = "partition.metadata";
/// How often the log has moved to another log directory; there once it has.
pub(crate) const MOVES: &str = "hanzo-moves";
/// The offset after the last tombstone that compaction has removed.
pub(crate) const TOMBSTONE_HORIZON: &str = "hanzo-tombstone-horizon";
/// Gaps between segments up to this offset are left by compaction, though no checkpoint says so.
pub(crate) const COMPACTED_END: &str = "hanzo-compacted-end";
/// The base offset of the last batch that was copied behind a gap; see `gaps.rs`.
pub(crate) const LAST_GAP: &str = "hanzo-last-gap";
/// The offsets that damage has taken; see `repair/holes.rs`.
pub(crate) const HOLES: &str = "hanzo-holes";
/// The log starts before its first segment; see `tiered/start_file.rs`.
pub(crate) const REMOTE_START: &str = "hanzo-remote-start";
/// No log gets that far; and so no sum of offsets overflows.
pub(crate) const OFFSET_MAX: Offset = Offset(i64::MAX / 2);

pub(crate) fn path(dir: &Path, offset: Offset, suffix: &str) -> PathBuf {
    dir.join(file(offset, suffix))
}

pub(crate) fn file(offset: Offset, suffix: &str) -> String {
    format!("{:020}{suffix}", offset.0)
}

/// The offset and the suffix of a name that begins with 20 digits.
pub(crate) fn parse(name: &str) -> Option<(Offset, &str)> {
    let (digits, suffix) = name.split_at_checked(20)?;
    if !digits.bytes().all(|byte| byte.is_ascii_digit()) || !suffix.starts_with('.') {
        return None;
    }
    let offset: i64 = digits.parse().ok().filter(|offset| *offset <= OFFSET_MAX.0)?;
    Some((Offset(offset), suffix))
}

/// The base offsets of the segments in a directory, ascending.
pub(crate) fn segments(entries: &[DirEntry]) -> Vec<Offset> {
    let parsed = entries.iter().filter_map(|entry| parse(&entry.name));
    let mut segments: Vec<Offset> = parsed.filter(|(_, suffix)| *suffix == LOG).map(|(base, _)| base).collect();
    segments.sort();
    segments
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_kafkas() {
        let path = path(Path::new("t-0"), Offset(1234), LOG);
        assert_eq!(path, Path::new("t-0/00000000000000001234.log"));
        assert_eq!(parse("00000000000000001234.log"), Some((Offset(1234), ".log")));
        assert_eq!(parse("00000000000000001234.log.swap"), Some((Offset(1234), ".log.swap")));
        assert_eq!(parse("leader-epoch-checkpoint"), None);
        assert_eq!(parse("99999999999999999999.log"), None);
        assert_eq!(parse("09223372036854775807.log"), None);
        assert_eq!(parse("0000000000000000123x.log"), None);
    }
}
