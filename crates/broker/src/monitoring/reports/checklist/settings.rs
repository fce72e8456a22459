//! This broker's values of the settings on which all brokers must agree.

use stream_admin::checklist::Verdict;
use stream_metadata::MetadataImage;
use stream_metadata::config_def::{ConfigType, broker_key};

use crate::broker::Broker;

/// With different values, what happens to a record or a request depends on the broker that gets it. A user with
/// DescribeConfigs sees the values, so none may be sensitive, as `super.users` is.
const KEYS: &[&str] = &[
    "allow.everyone.if.no.acl.found",
    "authorizer.class.name",
    "auto.create.topics.enable",
    "default.replication.factor",
    "delete.topic.enable",
    "hanzo.audit.access.topics",
    "hanzo.audit.topic",
    "hanzo.backup.continuous",
    "hanzo.backup.retention.ms",
    "hanzo.catalog.enforce",
    "hanzo.flush.policy",
    "hanzo.group.stuck.ms",
    "hanzo.share.kafka.defaults",
    "log.cleanup.policy",
    "log.retention.bytes",
    "log.retention.ms",
    "message.max.bytes",
    "min.insync.replicas",
    "num.partitions",
    "offsets.retention.minutes",
    "remote.log.storage.system.enable",
    "sasl.enabled.mechanisms",
    "ssl.principal.mapping.rules",
    "unclean.leader.election.enable",
];

pub(super) fn values(broker: &Broker, image: &MetadataImage) -> Vec<Verdict> {
    let effective = |key: &&str| {
        let value = broker.static_config.effective(image, key).unwrap_or_default();
        Verdict::setting(key, &normalize(key, &value))
    };
    let mut values: Vec<Verdict> = KEYS.iter().map(effective).collect();

    let config = &broker.config;
    let store_url = config.store.as_ref().map(|store| &store.url);
    for (key, url) in [("hanzo.store.url", store_url), ("hanzo.archive.url", config.archive_url.as_ref())] {
        values.push(Verdict::setting(key, &url.map(ToString::to_string).unwrap_or_default()));
    }

    // Leaving it out differs from setting it to Kafka's default. Older brokers report only the number, which has to match ours.
    let is_set = config.offsets.retention.is_some();
    values.push(Verdict::setting("whether offsets.retention.minutes is set", &is_set.to_string()));

    // Lists may differ in their members, and a node may name itself otherwise. A wrong address shows only when that
    // voter must lead.
    for voter in config.quorum_voters.iter().filter(|voter| voter.node_id != config.node_id) {
        let key = format!("voter {} in controller.quorum.voters", voter.node_id);
        values.push(Verdict::setting(&key, &voter.endpoint.to_string()));
    }

    values.push(Verdict::setting("the number of declared users", &config.declared.users.len().to_string()));
    values
}

/// One spelling for values that mean the same.
fn normalize(key: &str, value: &str) -> String {
    match broker_key(key).map(|key| key.kind) {
        Some(ConfigType::Boolean) => value.trim().to_ascii_lowercase(),
        Some(ConfigType::List) => {
            let mut items: Vec<&str> = value.split(',').map(str::trim).collect();
            items.sort_unstable();
            items.join(",")
        }
        _ => value.trim().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_exists_and_none_is_sensitive() {
        for name in KEYS {
            assert!(broker_key(name).is_some_and(|key| !key.is_sensitive() && key.name != "super.users"), "{name}");
        }
    }
}
