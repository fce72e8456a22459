//! The membership settings that a group may override, within the bounds that the broker sets.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use super::StaticConfig;
use super::validate::whole_number;
use crate::image::MetadataImage;

const SESSION_TIMEOUT: &str = "session.timeout.ms";
const HEARTBEAT_INTERVAL: &str = "heartbeat.interval.ms";
const ASSIGNMENT_INTERVAL: &str = "assignment.interval.ms";

/// The effective values for one consumer group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ConsumerGroupConfig {
    /// `consumer.session.timeout.ms`
    pub session_timeout_ms: i64,
    /// `consumer.heartbeat.interval.ms`
    pub heartbeat_interval_ms: i64,
    /// `consumer.assignment.interval.ms`
    pub assignment_interval_ms: i64,
    /// `consumer.assignor.offload.enable`
    pub offloads_assignor: bool,
}

/// The values for a group whose own configuration is `own`. A stored value that is outside the broker's bounds is clamped to them.
pub fn effective_consumer_group_config(
    image: &MetadataImage,
    config: &StaticConfig,
    own: &BTreeMap<String, String>,
) -> ConsumerGroupConfig {
    effective_membership_config(image, config, own, "consumer")
}

/// The same for a type of group whose keys begin with `prefix`: `consumer`, `share` or `streams`.
pub fn effective_membership_config(
    image: &MetadataImage,
    config: &StaticConfig,
    own: &BTreeMap<String, String>,
    prefix: &str,
) -> ConsumerGroupConfig {
    let number = |name| match own_number(own, prefix, name) {
        Some(value) => {
            let bounds = bounds(image, config, prefix, name);
            value.min(*bounds.end()).max(*bounds.start())
        }
        None => config.effective_number(image, &format!("group.{prefix}.{name}")).unwrap_or(0),
    };
    let offloads = own.get(&format!("{prefix}.assignor.offload.enable")).cloned();
    let offloads = offloads.or_else(|| config.effective(image, &format!("group.{prefix}.assignor.offload.enable")));
    ConsumerGroupConfig {
        session_timeout_ms: number(SESSION_TIMEOUT),
        heartbeat_interval_ms: number(HEARTBEAT_INTERVAL),
        assignment_interval_ms: number(ASSIGNMENT_INTERVAL),
        offloads_assignor: offloads.is_none_or(|text| text.trim().eq_ignore_ascii_case("true")),
    }
}

/// Checks the configuration that a group is to have.
pub(crate) fn check_group_relations(
    image: &MetadataImage,
    config: &StaticConfig,
    own: &BTreeMap<String, String>,
) -> Result<(), String> {
    super::streams::check_streams_keys(image, config, own)?;
    ["consumer", "share", "streams"].into_iter().try_for_each(|prefix| check_membership(image, config, own, prefix))
}

fn check_membership(
    image: &MetadataImage,
    config: &StaticConfig,
    own: &BTreeMap<String, String>,
    prefix: &str,
) -> Result<(), String> {
    for name in [SESSION_TIMEOUT, HEARTBEAT_INTERVAL, ASSIGNMENT_INTERVAL] {
        let bounds = bounds(image, config, prefix, name);
        if own_number(own, prefix, name).is_some_and(|value| !bounds.contains(&value)) {
            let (min, max) = bounds.into_inner();
            return Err(format!(
                "{prefix}.{name} must be from {min} to {max} (group.{prefix}.min.{name} and group.{prefix}.max.{name})"
            ));
        }
    }
    let effective = effective_membership_config(image, config, own, prefix);
    let sets_either =
        own_number(own, prefix, SESSION_TIMEOUT).or(own_number(own, prefix, HEARTBEAT_INTERVAL)).is_some();
    if sets_either && effective.session_timeout_ms <= effective.heartbeat_interval_ms {
        return Err(format!("{prefix}.{SESSION_TIMEOUT} must be greater than {prefix}.{HEARTBEAT_INTERVAL}"));
    }
    Ok(())
}

fn own_number(own: &BTreeMap<String, String>, prefix: &str, name: &str) -> Option<i64> {
    whole_number(own.get(&format!("{prefix}.{name}"))?)
}

fn bounds(image: &MetadataImage, config: &StaticConfig, prefix: &str, name: &str) -> RangeInclusive<i64> {
    let bound = |end| config.effective_number(image, &format!("group.{prefix}.{end}.{name}"));
    bound("min").unwrap_or(0)..=bound("max").unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use stream_types::NodeId;

    use super::*;

    fn values(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn a_value_outside_the_bounds_is_rejected_when_set_and_clamped_when_stored() {
        let image = MetadataImage::empty("c");
        let config = StaticConfig::new(NodeId(1), values(&[("group.consumer.min.session.timeout.ms", "4000")]));
        let check = |key, value| check_group_relations(&image, &config, &values(&[(key, value)]));
        assert_eq!(check("consumer.session.timeout.ms", "5001"), Ok(()));
        assert!(check("consumer.session.timeout.ms", "5000").is_err_and(|error| error.contains("greater than")));
        assert!(check("consumer.heartbeat.interval.ms", "15001").is_err_and(|error| error.contains("5000 to 15000")));

        let stored = values(&[("consumer.session.timeout.ms", "90000")]);
        let effective = effective_consumer_group_config(&image, &config, &stored);
        assert_eq!((effective.session_timeout_ms, effective.heartbeat_interval_ms), (60_000, 5000));
    }
}
