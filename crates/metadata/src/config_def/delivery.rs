//! The settings with which partition leaders deliver records to a share group, within the bounds that the broker sets.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use super::validate::whole_number;
use super::{ConfigKey, StaticConfig, group_key, normalize};
use crate::image::{ConfigResource, MetadataImage};

/// The group key that names the dead-letter topic.
pub const DEAD_LETTER_TOPIC_KEY: &str = "errors.deadletterqueue.topic.name";
/// The topic key that admits dead letters.
pub const DEAD_LETTER_ENABLE_KEY: &str = "errors.deadletterqueue.group.enable";

const LOCK_DURATION: &str = "record.lock.duration.ms";
const DELIVERY_COUNT_LIMIT: &str = "delivery.count.limit";
const RECORD_LOCKS: &str = "partition.max.record.locks";
const RECORDS_MAX: &str = "hanzo.share.delivery.max.records";
const BACKOFF: &str = "hanzo.share.retry.backoff.ms";
const BACKOFF_MAX: &str = "hanzo.share.retry.backoff.max.ms";
const DROP_AT_LIMIT: &str = "hanzo.share.drop.at.limit";
const ISOLATION_LEVEL: &str = "share.isolation.level";

const KAFKA_DEFAULTS_KEY: &str = "hanzo.share.kafka.defaults";

/// `share.auto.offset.reset`
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OffsetReset {
    /// The log start.
    Earliest,
    /// The log end.
    Latest,
    /// The first record that is at most this old.
    ByDuration(Duration),
}

/// The effective values for one share group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeliveryConfig {
    /// `share.record.lock.duration.ms`
    pub lock_duration: Duration,
    /// `share.delivery.count.limit`
    pub delivery_count_limit: i16,
    /// `share.partition.max.record.locks`
    pub locks_max: u64,
    /// `hanzo.share.delivery.max.records`
    pub records_max: Option<u64>,
    /// `share.renew.acknowledge.enable`
    pub allows_renewal: bool,
    /// `share.isolation.level`
    pub is_read_committed: bool,
    /// `share.auto.offset.reset`
    pub offset_reset: OffsetReset,
    /// Whether `latest` includes the records of open transactions. Only if the group itself sets `read_committed`, so that the
    /// default level does not move its start.
    pub starts_at_last_stable: bool,
    /// `hanzo.share.retry.backoff.ms`
    pub backoff: Duration,
    /// `hanzo.share.retry.backoff.max.ms`, and at least `backoff`.
    pub backoff_max: Duration,
    /// `hanzo.share.drop.at.limit`
    pub drops_at_limit: bool,
    /// [`DEAD_LETTER_TOPIC_KEY`], from `share.version` 2.
    pub dead_letter_topic: Option<String>,
    /// `errors.deadletterqueue.copy.record.enable`
    pub copies_records: bool,
}

impl DeliveryConfig {
    /// A stored value that is outside the broker's bounds is clamped to them.
    pub fn of(image: &MetadataImage, config: &StaticConfig, group_id: &str) -> DeliveryConfig {
        let own = image.configs().get(&ConfigResource::group(group_id));
        let stored = |key: &str| own.and_then(|own| own.get(key)).map(|value| value.trim());
        let default = |key: &str| group_default(image, config, group_id, group_key(key)?);
        let text = |key| stored(key).or_else(|| default(key)).unwrap_or_default();
        let millis = |key| Duration::from_millis(text(key).parse().unwrap_or(0));
        let bounded = |name| match stored(&format!("share.{name}")).and_then(whole_number) {
            Some(value) => {
                let bounds = bounds(image, config, name);
                value.min(*bounds.end()).max(*bounds.start())
            }
            None => config.effective_number(image, &format!("group.share.{name}")).unwrap_or(0),
        };
        let target = text(DEAD_LETTER_TOPIC_KEY);
        DeliveryConfig {
            lock_duration: Duration::from_millis(bounded(LOCK_DURATION).unsigned_abs()),
            delivery_count_limit: bounded(DELIVERY_COUNT_LIMIT) as i16,
            locks_max: bounded(RECORD_LOCKS).unsigned_abs(),
            records_max: text(RECORDS_MAX).parse().ok().filter(|max| *max > 0),
            allows_renewal: text("share.renew.acknowledge.enable").eq_ignore_ascii_case("true"),
            is_read_committed: text(ISOLATION_LEVEL) == "read_committed",
            offset_reset: OffsetReset::parse(text("share.auto.offset.reset")),
            starts_at_last_stable: stored(ISOLATION_LEVEL) == Some("read_committed"),
            backoff: millis(BACKOFF),
            backoff_max: millis(BACKOFF_MAX).max(millis(BACKOFF)),
            drops_at_limit: text(DROP_AT_LIMIT).eq_ignore_ascii_case("true"),
            dead_letter_topic: (!target.is_empty()).then(|| target.to_owned()),
            copies_records: text("errors.deadletterqueue.copy.record.enable").eq_ignore_ascii_case("true"),
        }
    }
}

impl OffsetReset {
    /// `text` has passed its key's check.
    fn parse(text: &str) -> OffsetReset {
        // An adopted value is stored as Kafka's user wrote it.
        let text = normalize(group_key("share.auto.offset.reset"), text);
        let Some(duration) = text.strip_prefix("by_duration:P") else {
            return if text == "earliest" { OffsetReset::Earliest } else { OffsetReset::Latest };
        };
        let (mut rest, mut seconds) = (duration, 0.0);
        for (unit, factor) in [('D', 86_400.0), ('T', 0.0), ('H', 3600.0), ('M', 60.0), ('S', 1.0)] {
            if let Some((number, after)) = rest.split_once(unit) {
                (rest, seconds) = (after, seconds + number.parse().unwrap_or(0.0) * factor);
            }
        }
        OffsetReset::ByDuration(Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX))
    }
}

/// The default of a group's key on this broker.
pub(super) fn group_default(
    image: &MetadataImage,
    config: &StaticConfig,
    group_id: &str,
    key: &ConfigKey,
) -> Option<&'static str> {
    let is_like_kafka = config.get(KAFKA_DEFAULTS_KEY).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
    // A limit that somebody has set keeps Kafka's meaning: no record is delivered more often.
    let has_limit = || {
        let own = image.configs().get(&ConfigResource::group(group_id));
        own.is_some_and(|own| own.contains_key("share.delivery.count.limit"))
            || config.configured_number(image, "group.share.delivery.count.limit").is_some()
    };

    match key.name {
        ISOLATION_LEVEL if is_like_kafka => Some("read_uncommitted"),
        BACKOFF if is_like_kafka => Some("0"),
        DROP_AT_LIMIT if is_like_kafka || has_limit() => Some("true"),
        _ => key.default,
    }
}

/// Checks the configuration that a group is to have.
pub(crate) fn check_delivery(
    image: &MetadataImage,
    config: &StaticConfig,
    own: &BTreeMap<String, String>,
) -> Result<(), String> {
    let number = |key: &str| whole_number(own.get(key)?);
    for name in [LOCK_DURATION, DELIVERY_COUNT_LIMIT, RECORD_LOCKS] {
        let bounds = bounds(image, config, name);
        if number(&format!("share.{name}")).is_some_and(|value| !bounds.contains(&value)) {
            let (min, max) = bounds.into_inner();
            return Err(format!(
                "share.{name} must be from {min} to {max} (group.share.min.{name} and group.share.max.{name})"
            ));
        }
    }
    if number(BACKOFF).zip(number(BACKOFF_MAX)).is_some_and(|(first, max)| first > max) {
        return Err(format!("{BACKOFF} must not be above {BACKOFF_MAX}"));
    }
    let topic = own.get(DEAD_LETTER_TOPIC_KEY).map_or("", |topic| topic.trim());
    check_dead_letter_prefix(image, config, topic)
}

/// Compares the name of a share group's dead-letter topic with the broker's prefix. The error is one sentence.
pub fn check_dead_letter_prefix(image: &MetadataImage, config: &StaticConfig, topic: &str) -> Result<(), String> {
    const KEY: &str = "errors.deadletterqueue.topic.name.prefix";
    let prefix = config.effective(image, KEY).unwrap_or_default();
    if topic.is_empty() || topic.starts_with(prefix.trim()) {
        return Ok(());
    }
    Err(format!("{DEAD_LETTER_TOPIC_KEY} must begin with '{prefix}' ({KEY})"))
}

fn bounds(image: &MetadataImage, config: &StaticConfig, name: &str) -> RangeInclusive<i64> {
    let bound = |end| config.effective_number(image, &format!("group.share.{end}.{name}"));
    bound("min").unwrap_or(0)..=bound("max").unwrap_or(i64::MAX)
}
