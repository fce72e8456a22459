//! Warnings of the start that would be overlooked in the log: a mistyped key of ours, and data on no volume.

use stream_client::Finding;
use stream_config::Warning;
use stream_metadata::MetadataImage;

use crate::broker::Broker;

pub(super) fn findings(broker: &Broker, _: &MetadataImage) -> Vec<Finding> {
    let node = broker.node_id();
    let note = |warning: &Warning| {
        let (code, subject) = warning.status_code()?;
        Some(Finding::new(code, format!("{node}:{subject}"), format!("on broker {node}, {warning}")))
    };
    broker.config.status_notes.iter().filter_map(note).collect()
}
