//! Warns before the download if the records may not fit. A volume of the old size can be too small, because the backup of a compacted
//! topic keeps replaced values until it is twice as large as the log.

use std::sync::Once;

use stream_config::ServerConfig;
use stream_metadata::config_def::{StaticConfig, effective_topic_config};

use super::plan::Plan;
use crate::offline::stopped_node::print_line;

pub(super) struct SpaceCheck {
    static_config: StaticConfig,
    /// `None` if a file system does not tell.
    available_bytes: Option<u64>,
    /// A broker with less free space refuses records.
    reserve_bytes: u64,
    /// A restore may make several plans.
    warning: Once,
}

impl SpaceCheck {
    pub(super) fn new(config: &ServerConfig, available_bytes: Option<u64>) -> SpaceCheck {
        SpaceCheck {
            static_config: StaticConfig::new(config.node_id, config.static_config()),
            available_bytes,
            reserve_bytes: config.disk_floor_bytes(),
            warning: Once::new(),
        }
    }

    /// It does not refuse, because a file system may compress or grow.
    pub(super) fn warn(&self, plan: &Plan) {
        let Some(available) = self.available_bytes else { return };

        let mut records = 0;
        let mut compacted = 0;
        let mut largest_compacted = 0;
        for partition in &plan.partitions {
            let bytes = partition.local_bytes();
            records += bytes;
            if effective_topic_config(&plan.image, &self.static_config, &partition.name.topic).cleanup_policy.compact {
                compacted += bytes;
                largest_compacted = bytes.max(largest_compacted);
            }
        }

        // Compaction writes its new segments before it deletes the old ones.
        let spare = self.reserve_bytes.saturating_add(largest_compacted);
        if spare.saturating_add(records) <= available {
            return;
        }

        let mut warning = format!(
            "warning: the backup may not fit: its records take {records} bytes, the broker needs up to {spare} more, and the data \
             directories have room for {available}; use a larger volume"
        );
        if compacted > 0 {
            warning += &format!(
                "; compacted topics take {compacted} bytes, which can be twice their former size until they are compacted again"
            );
        }
        self.warning.call_once(|| print_line(&warning));
    }
}
