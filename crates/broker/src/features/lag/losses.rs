//! Counts the records that groups lose. A live group's offset is below the log start only until its next commit, which no scrape may see.
//!
//! Each pass over all offsets is compared with the one before. There are two kinds of evidence:
//! - An offset is below the log start in two passes. One is not enough: a group may commit, and purge what it has read, during a pass.
//! - An offset has moved past deleted records that a consumer asked for in vain (`missed`).

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use parking_lot::MutexGuard;
use stream_metadata::MetadataImage;
use stream_types::{Offset, PartitionIndex, Uuid};

use super::{GroupLag, Lag, Measurement};
use crate::coordinators::shards::Committed;

const TRACKED_MAX: usize = 25_000;
/// Offsets without lag are tracked only up to this total, which leaves room for those at risk.
const TRACKED_WITHOUT_LAG_MAX: usize = 5_000;

/// By a hash of group, topic id and partition.
pub(super) type TrackedOffsets = HashMap<u64, Tracked>;

/// A committed offset at the last pass.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tracked {
    committed: i64,
    has_loss: bool,
    /// Lost records after it that are already counted.
    counted: u64,
    is_in_current_pass: bool,
}

/// One measurement of all offsets of this coordinator.
#[derive(Debug)]
pub(crate) struct LagPass<'a> {
    pub(crate) measurement: Measurement<'a>,
    /// `None` while another pass counts. Offsets that were compared out of order would count twice.
    tracked: Option<MutexGuard<'a, TrackedOffsets>>,
}

impl Lag {
    /// Call this before the first page is copied, and give the pass every page.
    pub(crate) fn begin_pass(&self) -> LagPass<'_> {
        let mut tracked = self.tracked.try_lock();
        if let Some(tracked) = &mut tracked {
            tracked.retain(|_, offset| std::mem::take(&mut offset.is_in_current_pass));
        }
        LagPass { measurement: self.begin(Vec::new()), tracked }
    }
}

impl LagPass<'_> {
    /// As [`Measurement::measure`].
    pub(crate) fn measure(&mut self, page: Vec<Committed>) -> Vec<GroupLag> {
        // Share groups have their own pages, and their leaders count what they lose.
        let is_share = page.first().is_some_and(|offset| offset.is_share);
        let lags = self.measurement.measure(page);
        if !is_share && let Some(tracked) = &mut self.tracked {
            count_losses(&mut self.measurement, tracked, &lags);
        }
        lags
    }
}

fn count_losses(measurement: &mut Measurement<'_>, tracked: &mut TrackedOffsets, lags: &[GroupLag]) {
    let image = measurement.lag.context.image();
    let passed = lags.iter().filter_map(|lag| passed_offset(lag, tracked.get(&key(&image, lag))?)).collect();
    let earlier: HashMap<u64, Option<u64>> = measure_missed(measurement, &image, passed);

    for lag in lags {
        let key = key(&image, lag);
        let before = tracked.remove(&key);
        let lost = lag.backlog.and_then(|backlog| backlog.lost);
        let missed_before = earlier.get(&key).copied().unwrap_or(Some(0));
        let (Some(backlog), Some(lost), Some(missed_before)) = (lag.backlog, lost, missed_before) else {
            // The next pass compares with the last known state.
            tracked.extend(before.map(|before| (key, Tracked { is_in_current_pass: true, ..before })));
            continue;
        };

        let mut now = Tracked { committed: lag.committed, has_loss: lost > 0, counted: 0, is_in_current_pass: true };
        let mut records = 0;
        if let Some(before) = before {
            if before.committed != now.committed {
                let missed = missed_before.saturating_sub(backlog.missed);
                records = missed.saturating_sub(before.counted);
                now.counted = before.counted.saturating_sub(missed).min(lost);
            } else if before.has_loss {
                records = lost.saturating_sub(before.counted);
                now.counted = lost.max(before.counted);
            }
        }

        if records > 0 {
            measurement.lag.lost.add(&lag.group, &lag.topic, records);
        }
        let limit = if backlog.lag > 0 || now.has_loss { TRACKED_MAX } else { TRACKED_WITHOUT_LAG_MAX };
        if tracked.len() < limit {
            tracked.insert(key, now);
        }
    }
}

/// The offset of the last pass, if both the group and the log start have moved beyond it.
fn passed_offset(lag: &GroupLag, before: &Tracked) -> Option<Committed> {
    if before.committed >= lag.committed.min(lag.backlog?.log_start.get()) {
        return None;
    }
    Some(Committed {
        group: Arc::clone(&lag.group),
        topic: Arc::clone(&lag.topic),
        topic_id: Uuid::ZERO,
        partition: PartitionIndex(lag.partition?),
        offset: Offset(before.committed),
        is_share: false,
        activity: Default::default(),
    })
}

/// The missed records after each of these offsets; `None` where the leader does not know them yet.
fn measure_missed(
    measurement: &mut Measurement<'_>,
    image: &MetadataImage,
    offsets: Vec<Committed>,
) -> HashMap<u64, Option<u64>> {
    if offsets.is_empty() {
        return HashMap::new();
    }
    let missed = |lag: &GroupLag| lag.backlog.filter(|backlog| backlog.lost.is_some()).map(|backlog| backlog.missed);
    measurement.measure(offsets).iter().map(|lag| (key(image, lag), missed(lag))).collect()
}

fn key(image: &MetadataImage, lag: &GroupLag) -> u64 {
    let mut hasher = DefaultHasher::new();
    (&lag.group, image.topic(&lag.topic).map(|topic| topic.id), lag.partition).hash(&mut hasher);
    hasher.finish()
}
