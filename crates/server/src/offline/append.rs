//! A record for a coordinator's log, while no coordinator runs.

use std::error::Error;

use stream_codec::batch::BatchBuilder;
use stream_log::Log;
use stream_types::{Now, WallMillis};

/// Appends in the log's latest leader epoch.
pub(super) fn append_record(log: &mut Log, key: &[u8], value: &[u8], now: WallMillis) -> Result<(), Box<dyn Error>> {
    append(log, key, Some(value), now)
}

/// The same, or a tombstone.
pub(super) fn append(log: &mut Log, key: &[u8], value: Option<&[u8]>, now: WallMillis) -> Result<(), Box<dyn Error>> {
    let reader = log.reader();
    let epoch = reader.latest_epoch().unwrap_or_default();
    let mut batch = BatchBuilder::new().base_offset(reader.log_end()).leader_epoch(epoch);
    batch.push(now.0, Some(key), value, &[]);
    log.append_as_follower(Now { wall: now, ..Now::default() }, &batch.build()?)?;
    Ok(())
}
