//! The free space at which each kind of write stops.
//!
//! From the top: ordinary topics stop at the headroom, priority topics at the reserve, and internal topics within the reserve. Leaders
//! and followers apply the same floors: a write that only its leader has room for would never be committed.

use std::collections::BTreeSet;

use parking_lot::RwLock;
use stream_config::DiskPriority;
use stream_metadata::config_def::DEAD_LETTER_ENABLE_KEY;
use stream_metadata::image::{SCHEMAS_TOPIC, is_internal_topic};
use stream_metadata::{ConfigResourceType, MetadataImage};

use super::partition::Partition;
use super::topic_settings::TopicValidation;

/// The last quarter of the reserve, up to this much, is left to the metadata log and the checkpoints.
const METADATA_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// All floors are in bytes. `internal <= priority <= ordinary`.
#[derive(Debug)]
pub(crate) struct SpaceFloors {
    /// The reserve and the headroom.
    pub(crate) ordinary: u64,
    /// The reserve.
    pub(crate) priority: u64,
    /// For the state of the coordinators and the schema registry.
    internal: u64,
    priority_topics: BTreeSet<String>,
    /// The topics that may get dead letters of a priority topic.
    dead_letter_topics: RwLock<BTreeSet<String>>,
}

impl SpaceFloors {
    /// The broker's audit topic has priority too. It stays out of the reserve, because clients can make it grow at any rate.
    pub(crate) fn new(reserve_bytes: u64, priority: &DiskPriority, audit_topic: Option<&str>) -> SpaceFloors {
        SpaceFloors {
            ordinary: reserve_bytes.saturating_add(priority.headroom_bytes),
            priority: reserve_bytes,
            internal: (reserve_bytes / 4).min(METADATA_BYTES_MAX),
            priority_topics: priority.topics.iter().cloned().chain(audit_topic.map(str::to_owned)).collect(),
            dead_letter_topics: RwLock::default(),
        }
    }

    /// For the producers of a topic.
    pub(crate) fn of_topic(&self, topic: &str) -> u64 {
        if is_internal_topic(topic) || topic == SCHEMAS_TOPIC {
            self.internal
        } else if self.priority_topics.contains(topic) {
            self.priority
        } else {
            self.ordinary
        }
    }

    /// For replication.
    pub(super) fn of_replica(&self, partition: &Partition) -> u64 {
        let topic = &partition.id.topic;
        let mut floor = self.of_topic(topic);

        // A follower cannot choose among its leader's records, so it replicates all of them.
        if self.dead_letter_topics.read().contains(topic) {
            floor = floor.min(self.priority);
        }

        // An open transaction could not end without this replica. A leader that has room sends records too, so half is left for others.
        if partition.is_needed_for_markers() {
            floor = (floor / 2).max(self.internal);
        }
        floor
    }

    /// What may be written before the next measurement: half of what is above the next floor, because segments reserve space ahead.
    pub(super) fn budget(&self, free_bytes: u64) -> u64 {
        let floors = [self.ordinary, self.ordinary / 2, self.priority, self.priority / 2, self.internal];
        let next_floor = floors.into_iter().filter(|floor| *floor < free_bytes).max();
        next_floor.map_or(0, |floor| (free_bytes - floor) / 2)
    }

    /// Called by the metadata publisher when configurations have changed.
    pub(crate) fn follow(&self, image: &MetadataImage) {
        if self.ordinary == self.priority {
            return;
        }

        let mut targets = BTreeSet::new();
        for (resource, config) in image.configs().iter() {
            if resource.kind != ConfigResourceType::Topic {
                continue;
            }

            // The metadata does not say which topics a share group reads, so any queue may be on a priority topic.
            if config.get(DEAD_LETTER_ENABLE_KEY).is_some_and(|value| value.trim().eq_ignore_ascii_case("true")) {
                targets.insert(resource.name.clone());
            }

            if self.priority_topics.contains(&resource.name)
                && let Some(validation) = TopicValidation::read(&resource.name, |key| config.get(key).cloned())
                && validation.moves_away
            {
                targets.insert(validation.dead_letter_topic);
            }
        }
        *self.dead_letter_topics.write() = targets;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn floors(reserve_bytes: u64, headroom_bytes: u64) -> SpaceFloors {
        let priority = DiskPriority { topics: vec!["billing".to_owned()], headroom_bytes };
        SpaceFloors::new(reserve_bytes, &priority, Some("audit"))
    }

    #[test]
    fn each_kind_of_topic_has_its_floor() {
        let topics = ["events", "billing", "audit", "__consumer_offsets", "_schemas"];
        assert_eq!(topics.map(|topic| floors(60, 100).of_topic(topic)), [160, 60, 60, 15, 15]);
        assert_eq!(topics.map(|topic| floors(60, 0).of_topic(topic)), [60, 60, 60, 15, 15]);
    }

    #[test]
    fn the_disk_is_measured_again_before_any_floor_is_reached() {
        assert_eq!([100, 60, 25, 15, 0].map(|free| floors(60, 0).budget(free)), [20, 15, 5, 0, 0]);
        assert_eq!([200, 160, 80].map(|free| floors(60, 100).budget(free)), [20, 40, 10]);
        assert_eq!([1, 0].map(|free| floors(0, 0).budget(free)), [0, 0]);
    }
}
