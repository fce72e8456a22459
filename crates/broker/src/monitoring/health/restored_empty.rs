//! The topics whose records are in no backup. A note, because that is often intended.

use stream_client::Finding;
use stream_metadata::MetadataImage;
use stream_remote::backup::Contents;

use crate::broker::Broker;
use crate::features::store::backup::contents;

const NAMES_MAX: usize = 20;

pub(super) fn findings(broker: &Broker, image: &MetadataImage) -> Vec<Finding> {
    if broker.config.backup_interval.is_none() {
        return Vec::new();
    }
    let topics = image.topics().iter().filter(|topic| !topic.is_internal()).map(|topic| &*topic.name);
    let names: Vec<&str> =
        topics.filter(|name| contents(image, &broker.static_config, name) == Contents::Bounds).collect();
    let list = match names.len() {
        0 => return Vec::new(),
        1..=NAMES_MAX => names.join(", "),
        count => format!("{} and {} more", names[..NAMES_MAX].join(", "), count - NAMES_MAX),
    };
    let message = format!(
        "a restore would return these topics empty: {list}; remote.storage.enable=true keeps a topic's records"
    );
    vec![Finding::note("restored-empty", "", message)]
}
