//! A journal that was damaged at startup. A note: partitions that it left offline are reported as problems.

use std::path::Path;

use stream_client::Finding;
use stream_log::journal::Replayed;
use stream_metadata::MetadataImage;
use stream_types::ProblemKind;

use crate::broker::Broker;

pub(super) fn findings(broker: &Broker, _: &MetadataImage) -> Vec<Finding> {
    let node = broker.node_id();
    let note = |(dir, replayed): (&Path, &Replayed)| {
        let message = format!("broker {node}: {}", replayed.damage_message(dir)?);
        Some(Finding::new(ProblemKind::JournalDamaged, format!("{node}:{}", dir.display()), message))
    };
    broker.log_dirs.replayed().filter_map(note).collect()
}
