//! `cordoned.log.dirs` (KIP-1066): log directories that take no new partitions.

use std::path::Path;

use stream_client::Finding;
use stream_metadata::config_def::CORDONED_KEY;
use stream_metadata::{ConfigResource, MetadataImage};
use stream_types::ProblemKind;

use crate::broker::Broker;

/// The directories that the key names.
pub(crate) struct Cordon(Vec<String>);

impl Cordon {
    pub(crate) fn of(broker: &Broker, image: &MetadataImage) -> Cordon {
        let list = broker.static_config.effective(image, CORDONED_KEY).unwrap_or_default();
        Cordon(list.split(',').map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned).collect())
    }

    pub(crate) fn has(&self, dir: &Path) -> bool {
        self.0.iter().any(|name| name == "*" || is_same(name, dir))
    }
}

/// Where the key does not have the effect that its owner relies on.
pub(crate) fn findings(broker: &Broker, image: &MetadataImage) -> Vec<Finding> {
    let (node, cordon, dirs) = (broker.node_id(), Cordon::of(broker, image), &broker.config.log_dirs);
    let own = image.configs().value(&ConfigResource::broker(node), CORDONED_KEY);
    let message = match cordon.0.iter().find(|name| *name != "*" && !dirs.iter().any(|dir| is_same(name, dir))) {
        Some(name) => format!("{CORDONED_KEY} of broker {node} names {name}, which is not in its log.dirs"),
        // The controller knows neither this broker's file nor its directories.
        None if dirs.iter().all(|dir| cordon.has(dir)) && own.map(str::trim) != Some("*") => format!(
            "every log directory of broker {node} is cordoned, but it still gets new partitions: run 'hanzo-stream configs alter \
             --broker {node} --set {CORDONED_KEY}=*'"
        ),
        None => return Vec::new(),
    };
    vec![Finding::new(ProblemKind::CordonWithoutEffect, node.to_string(), message)]
}

fn is_same(name: &str, dir: &Path) -> bool {
    std::path::absolute(name).ok().zip(std::path::absolute(dir).ok()).is_some_and(|(one, other)| one == other)
}
