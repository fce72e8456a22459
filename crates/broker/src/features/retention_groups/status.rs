//! What groups hold, for metrics, problems and descriptions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use stream_admin::holds::GroupHold;
use stream_log::group_holds::{GroupPosition, held_bytes};

use super::{Hold, RetentionGroups, key_of};
use crate::storage::partitions::Partition;

/// How long a deletion of unread records is a problem. Its message says so.
const RECENT_LOSS: Duration = Duration::from_secs(3600);

/// What one group holds of one topic on this broker.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct HoldStatus {
    /// In the partitions that this broker leads.
    pub(crate) held_bytes: u64,
    pub(crate) deleted_unread: u64,
    /// Why the last of them were deleted, if that was recently.
    pub(crate) recent_loss: Option<&'static str>,
    pub(crate) risk: Option<Risk>,
}

/// Why held records may soon be deleted.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Risk {
    /// A partition holds more than half of `hanzo.retention.groups.max.bytes`.
    Limit { held_bytes: u64, bytes_max: u64 },
    /// A replica is in a log directory that is low on space.
    Disk { dir: String, free_bytes: u64 },
}

type Statuses = BTreeMap<(String, String), HoldStatus>;

impl RetentionGroups {
    /// By topic and group, as of the last checks. Reads memory only.
    pub(crate) fn status(&self) -> Statuses {
        let (image, mut all) = (self.context.image(), Statuses::new());
        for ((topic_id, index), hold) in self.holds.lock().iter() {
            let Some(partition) = self.context.partitions.get(*topic_id, *index).filter(|it| it.is_leading()) else {
                continue;
            };
            let Some((settings, reader)) = image.hold_settings(&partition.id.topic).zip(partition.reader()) else {
                continue;
            };
            let expired = hold.expired(reader.log_start());
            for progress in &hold.progress {
                let status = all.entry((partition.id.topic.clone(), progress.group.clone())).or_default();
                let held_bytes = held_bytes(&expired, progress.read_to);
                status.held_bytes += held_bytes;
                if let Some(bytes_max) = settings.bytes_max.filter(|bytes_max| held_bytes > bytes_max / 2) {
                    status.risk = Some(Risk::Limit { held_bytes, bytes_max });
                }
            }
        }
        if !self.holds.lock().is_empty() {
            self.add_disk_risks(&mut all);
        }
        for (key, deleted) in self.deleted_unread.lock().iter() {
            let (status, now) = (all.entry(key.clone()).or_default(), self.context.clock.monotonic());
            status.deleted_unread = deleted.records;
            status.recent_loss = deleted.last.filter(|(at, _)| now.since(*at) < RECENT_LOSS).map(|(_, cause)| cause);
        }
        all.retain(|(topic, group), _| image.is_held_by(topic, group));
        all
    }

    fn add_disk_risks(&self, all: &mut Statuses) {
        for (dir, space, _) in self.context.disk_space.known().filter(|(_, space, _)| self.is_at_risk(*space, u64::MAX))
        {
            let (replicas, holds) = (self.replicas_in(dir), self.holds.lock());
            let held: Vec<(&Arc<Partition>, &Hold)> =
                replicas.iter().filter_map(|it| Some((it, holds.get(&key_of(it))?))).collect();
            if !self.is_at_risk(space, held.iter().map(|(_, hold)| held_bytes(&hold.local, hold.read_to())).sum()) {
                continue;
            }
            for (partition, hold) in held {
                for progress in hold.progress.iter().filter(|progress| held_bytes(&hold.local, progress.read_to) > 0) {
                    let status = all.entry((partition.id.topic.clone(), progress.group.clone())).or_default();
                    status
                        .risk
                        .get_or_insert(Risk::Disk { dir: dir.display().to_string(), free_bytes: space.free_bytes });
                }
            }
        }
    }

    /// What each named group holds of each of these partitions, by its position now.
    pub(crate) fn describe(self: &Arc<Self>, partitions: &[Arc<Partition>]) -> Vec<(i32, GroupHold)> {
        let mut rows = Vec::new();
        for (partition, progress) in partitions.iter().zip(self.progress(partitions, &|offset| offset)) {
            let Some(reader) = partition.reader() else { continue };
            let expired = self.holds.lock().get(&key_of(partition)).map(|hold| hold.expired(reader.log_start()));
            let expired = expired.unwrap_or_default();
            for progress in progress {
                let reason = match progress.position {
                    GroupPosition::At(offset) => {
                        (offset > reader.log_end()).then_some("its offset is beyond the log end")
                    }
                    GroupPosition::NoOffset => (reader.log_end().get() > 0).then_some("it has no committed offset"),
                    GroupPosition::Unavailable => Some("its coordinator did not report its offset"),
                };
                let unread = expired.last().map_or(0, |last| last.end.get() - progress.read_to.get());
                let hold = GroupHold {
                    topic: partition.id.topic.clone(),
                    group: progress.group,
                    held_bytes: held_bytes(&expired, progress.read_to),
                    held_records: u64::try_from(unread).unwrap_or(0),
                    unknown_position: reason.map(|reason| format!("{reason} in partition {}", partition.id.partition)),
                    ..GroupHold::default()
                };
                rows.push((partition.id.partition.get(), hold));
            }
        }
        rows
    }
}
