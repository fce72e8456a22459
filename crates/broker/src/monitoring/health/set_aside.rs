//! Records that were set aside. They are a problem only if they were committed, nobody gave them up, and no log has them.

use std::cmp::Reverse;
use std::path::Path;

use stream_client::Finding;
use stream_log::set_aside::{self, Kept, SetAsideReason};
use stream_metadata::MetadataImage;
use stream_types::ProblemKind;

use crate::broker::Broker;

/// Copies that a finding names, the largest first.
const NAMED_MAX: usize = 5;

pub(super) fn findings(broker: &Broker, _: &MetadataImage) -> Vec<Finding> {
    let node = broker.node_id();
    let finding = |(log_dir, mut kept): (&Path, Vec<Kept>)| {
        let is_problem = kept.iter().any(|kept| kept.committed_end.is_some());
        kept.retain(|kept| kept.committed_end.is_some() == is_problem);
        kept.sort_by_key(|kept| Reverse(kept.bytes));
        let bytes: u64 = kept.iter().map(|kept| kept.bytes).sum();
        let named = kept.iter().take(NAMED_MAX).map(|kept| format!("{} ({} bytes)", kept.entry.name(), kept.bytes));
        let more = (kept.len() > NAMED_MAX).then(|| format!("{} more", kept.len() - NAMED_MAX));
        let meaning = if is_problem { "were committed and are in no log" } else { "may be their only copy" };
        let mut message = format!(
            "broker {node} has set {bytes} bytes of records aside in {}, which {meaning}: {}; read the .log files with \
             `hanzo-stream dump --records`, and produce only those that the topic lacks (docs/storage.md); then run `hanzo-stream cluster set-aside --broker {node} --delete-all`",
            log_dir.join(set_aside::DIR).display(),
            named.chain(more).collect::<Vec<_>>().join(", ")
        );
        if kept.iter().any(|kept| kept.entry.reason == SetAsideReason::MissedTombstones) {
            message += "; a missed-tombstones copy has deleted keys, which producing it would bring back";
        }
        Finding::new(ProblemKind::RecordsSetAside, format!("{node}:{}", log_dir.display()), message)
            .problem_if(is_problem)
    };

    // After a complete repair the damaged bytes hold nothing that the log lacks. They go when their space is needed.
    let unrepaired = broker.disk_space.set_aside_copies().map(|(log_dir, mut kept)| {
        kept.retain(|kept| !kept.is_repaired);
        (log_dir, kept)
    });
    unrepaired.filter(|(_, kept)| !kept.is_empty()).map(finding).collect()
}
