//! The known key, or name, that a mistyped one probably means.

use super::{ConfigKey, broker_keys, client_metrics_keys, group_keys, topic_keys};
use crate::image::ConfigResourceType;

/// The key of this kind of resource that takes the fewest edits to reach, if it is near enough to be
/// what was meant.
pub fn nearest_key(kind: ConfigResourceType, name: &str) -> Option<&'static str> {
    let keys: &'static [ConfigKey] = match kind {
        ConfigResourceType::Topic => topic_keys(),
        ConfigResourceType::Broker => broker_keys(),
        ConfigResourceType::BrokerLogger => &[],
        ConfigResourceType::ClientMetrics => client_metrics_keys(),
        ConfigResourceType::Group => group_keys(),
    };
    nearest_name(name, keys.iter().filter(|key| !key.internal).map(|key| key.name))
}

/// The known name that takes the fewest edits to reach, if it is near enough to be what was meant.
pub fn nearest_name<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    // What a client sends must not cost more than a key can be long.
    const NAME_BYTES_MAX: usize = 128;
    if name.len() > NAME_BYTES_MAX {
        return None;
    }
    let limit = (name.len() / 3).max(2);
    let near = known.map(|key| (strsim::levenshtein(name, key), key)).min()?;
    (near.0 <= limit).then_some(near.1)
}
