//! The topics whose records are in no backup. A note, because that is often intended.

use stream_client::Finding;
use stream_metadata::MetadataImage;
use stream_types::ProblemKind;

use crate::broker::Broker;
use crate::features::store::backup::empty_topics;

const NAMES_MAX: usize = 20;

pub(super) fn findings(broker: &Broker, image: &MetadataImage) -> Vec<Finding> {
    if broker.config.backup_interval.is_none() {
        return Vec::new();
    }
    let names = empty_topics(image, &broker.static_config, broker.config.backup_tail_interval.is_some());
    let list = match names.len() {
        0 => return Vec::new(),
        1..=NAMES_MAX => names.join(", "),
        count => format!("{} and {} more", names[..NAMES_MAX].join(", "), count - NAMES_MAX),
    };
    let remedy = match broker.config.backup_tail_interval {
        Some(_) => "they set hanzo.backup.enable=false",
        None => "hanzo.backup.continuous=true keeps the records of every topic",
    };
    let message = format!("a restore would return these topics empty: {list}; {remedy}");
    vec![Finding::new(ProblemKind::RestoredEmpty, "", message)]
}
