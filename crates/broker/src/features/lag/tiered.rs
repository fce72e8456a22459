//! Backlogs that begin below the local start.

use std::time::Duration;

use stream_log::Kept;
use stream_metadata::MetadataImage;
use stream_store::read::RemoteBacklog;
use stream_types::Offset;

use super::Lag;
use super::unread::Unread;

/// How long one measurement waits for the store: a lookup takes up to three requests in a row. A slower one serves a
/// later measurement, but only if the group has not moved.
const WAIT_MAX: Duration = Duration::from_millis(750);

/// Where the oldest unread record is.
#[derive(Clone, Copy, Debug)]
pub(super) enum Oldest {
    /// In the local log, if there is one.
    Local,
    /// In the store.
    Remote { offset: Offset, timestamp: Option<i64>, kept: Kept },
    /// The store has not responded.
    Unknown,
}

/// One result for each backlog. Where the store has only markers left, the backlog's start moves past them. `elapsed` is
/// what the measurement has taken so far.
pub(super) fn oldest(lag: &Lag, image: &MetadataImage, elapsed: Duration, mut unread: Vec<&mut Unread>) -> Vec<Oldest> {
    let mut oldest = vec![Oldest::Local; unread.len()];
    let Some(reader) = lag.store.remote_reads.reader() else { return oldest };
    let (mut indexes, mut positions) = (Vec::new(), Vec::new());
    for (index, Unread { reader: log, partition, left, .. }) in unread.iter().map(|unread| &**unread).enumerate() {
        let local_start = log.local_start();
        if left.is_empty() || left.start.max(log.log_start()) >= local_start {
            continue;
        }
        oldest[index] = Oldest::Unknown;
        let partition = lag.context.partitions.get(log.topic_id(), *partition);
        if let Some((_, source)) = partition.and_then(|partition| lag.store.remote_reads.source(image, &partition)) {
            indexes.push(index);
            positions.push((source, left.start));
        }
    }
    if positions.is_empty() {
        return oldest;
    }
    let backlogs = reader.backlogs(&positions, WAIT_MAX.saturating_sub(elapsed));
    for ((index, (source, start)), backlog) in indexes.into_iter().zip(&positions).zip(backlogs) {
        match backlog {
            Some(RemoteBacklog::Record { base_offset, timestamp, retention_timestamp, bytes_after }) => {
                let bytes_after = bytes_after.saturating_add(source.log.bytes_from(source.range.end));
                let kept = Kept { timestamp: Some(retention_timestamp), grace_timestamp: None, bytes_after };
                oldest[index] = Oldest::Remote { offset: base_offset.max(*start), timestamp, kept };
            }
            Some(RemoteBacklog::EmptyUntil(end)) if end >= source.log.local_start() => {
                (unread[index].left.start, oldest[index]) = (end, Oldest::Local);
            }
            Some(RemoteBacklog::EmptyUntil(_)) | None => {}
        }
    }
    oldest
}
