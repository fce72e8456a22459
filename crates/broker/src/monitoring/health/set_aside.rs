//! Records that were set aside. A note and no problem: the partitions work, and `cluster status --wait` has to end after a repair.

use std::cmp::Reverse;
use std::path::Path;

use stream_client::Finding;
use stream_log::set_aside::{self, Kept};
use stream_metadata::MetadataImage;

use crate::broker::Broker;

/// Copies that a note names, the largest first.
const NAMED_MAX: usize = 5;

pub(super) fn findings(broker: &Broker, _: &MetadataImage) -> Vec<Finding> {
    let node = broker.node_id();
    let note = |(log_dir, mut kept): (&Path, Vec<Kept>)| {
        kept.sort_by_key(|kept| Reverse(kept.bytes));
        let bytes: u64 = kept.iter().map(|kept| kept.bytes).sum();
        let named = kept.iter().take(NAMED_MAX).map(|kept| format!("{} ({} bytes)", kept.entry.name(), kept.bytes));
        let more = (kept.len() > NAMED_MAX).then(|| format!("{} more", kept.len() - NAMED_MAX));
        let message = format!(
            "broker {node} has set {bytes} bytes of records aside in {}, which may be their only copy: {}; read the .log files with \
             `hanzo-stream dump --records`, then run `hanzo-stream cluster set-aside --broker {node} --delete-all`",
            log_dir.join(set_aside::DIR).display(),
            named.chain(more).collect::<Vec<_>>().join(", ")
        );
        Finding::note("records-set-aside", format!("{node}:{}", log_dir.display()), message)
    };
    broker.disk_space.set_aside_copies().filter(|(_, kept)| !kept.is_empty()).map(note).collect()
}
