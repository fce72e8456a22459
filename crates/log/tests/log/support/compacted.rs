//! Compacted logs, and what is in them.

use std::collections::BTreeMap;

use stream_codec::batch::BatchBuilder;
use stream_codec::compression::Compression;
use stream_log::{Compacted, Log, LogConfig, LogReader, ReadBound};
use stream_types::{Offset, WallMillis};

use super::{append, config, read_all};

/// Memory for keys.
pub const KEY_BYTES: usize = 1 << 20;

pub fn compacted(segment_bytes_max: u64) -> LogConfig {
    LogConfig { segment_bytes_max, index_interval_bytes: 200, compact: true, delete: false, ..config() }
}

/// Offset and value of the last record of each key; `None` for a tombstone.
pub type Latest = BTreeMap<String, (i64, Option<String>)>;

pub fn text(bytes: &Option<bytes::Bytes>) -> Option<String> {
    bytes.as_ref().map(|bytes| String::from_utf8_lossy(bytes).into_owned())
}

pub fn latest(reader: &LogReader) -> Latest {
    let mut latest = Latest::new();
    let mut last = -1;
    for batch in read_all(reader, reader.log_start(), 3000, ReadBound::LogEnd) {
        for record in batch.records(1 << 24).expect("opens") {
            let record = record.expect("valid");
            let offset = batch.offset_of(&record).0;
            assert!(offset > last, "offsets go forward");
            last = offset;
            latest.insert(text(&record.key).expect("has a key"), (offset, text(&record.value)));
        }
    }
    latest
}

pub fn record_count(reader: &LogReader) -> i32 {
    let batches = read_all(reader, reader.log_start(), 1 << 20, ReadBound::LogEnd);
    batches.iter().map(|batch| batch.header().record_count).sum()
}

/// Appends `batches` batches of up to five records with keys from a small set, as a seed says.
pub fn fill(log: &mut Log, seed: u64, batches: u64, keys: u64) {
    fill_with(log, seed, batches, keys, &Compression::ALL);
}

pub fn fill_with(log: &mut Log, seed: u64, batches: u64, keys: u64, codecs: &[Compression]) {
    for number in 0..batches {
        let mut random = (seed * 1_000_003 + number).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mut next = |below: u64| {
            random ^= random >> 29;
            random = random.wrapping_mul(0xbf58_476d_1ce4_e5b9);
            (random >> 33) % below
        };
        let mut builder = BatchBuilder::new().compression(codecs[next(codecs.len() as u64) as usize]);
        for index in 0..=next(5) {
            let key = format!("key-{}", next(keys));
            let value = format!("value {number}-{index} {}", "x".repeat(next(60) as usize));
            let value = (next(6) > 0).then_some(value.as_bytes());
            builder.push(1000 + number as i64, Some(key.as_bytes()), value, &[]);
        }
        append(log, builder.build().expect("builds"));
    }
}

pub fn commit(log: &mut Log) {
    log.sync_now().expect("syncs");
    log.reader().set_high_watermark(Offset(i64::MAX));
}

pub fn compact(log: &mut Log, first_dirty: i64, now: i64) -> Option<Compacted> {
    let plan = log.plan_compaction(Offset(first_dirty))?;
    let replacement = plan.run(WallMillis(now), KEY_BYTES, &mut |_| ()).expect("runs");
    log.apply_compaction(replacement).expect("applies")
}

pub fn without_tombstones(latest: &Latest) -> Latest {
    latest.iter().filter(|(_, (_, value))| value.is_some()).map(|(key, last)| (key.clone(), last.clone())).collect()
}
