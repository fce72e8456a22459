//! The topic keys of tiered storage (KIP-405, KIP-950, KIP-1241): their effective values, and the combinations that are refused.

use std::collections::BTreeMap;

use super::effective::Values;
use super::{StaticConfig, list_items};
use crate::image::MetadataImage;

/// The value of `local.retention.*` that stands for the total retention.
const SAME_AS_TOTAL: i64 = -2;

/// The keys of a topic with `remote.storage.enable=true`. Derived values are resolved, and -1 means no limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TieringConfig {
    /// `local.retention.ms`, or `retention.ms`.
    pub local_retention_ms: i64,
    /// `local.retention.bytes`, or `retention.bytes`.
    pub local_retention_bytes: i64,
    /// `remote.copy.lag.ms`, or the local retention time.
    pub copy_lag_ms: i64,
    /// `remote.copy.lag.bytes`, or the local retention size.
    pub copy_lag_bytes: i64,
    /// `remote.log.copy.disable`.
    pub is_copy_disabled: bool,
}

impl TieringConfig {
    pub(super) fn of(values: &Values<'_>) -> Option<TieringConfig> {
        if !values.bool("remote.storage.enable") {
            return None;
        }
        let or = |key, derived, fallback| Some(values.long(key)).filter(|value| *value != derived).unwrap_or(fallback);
        let local_retention_ms = or("local.retention.ms", SAME_AS_TOTAL, values.long("retention.ms"));
        let local_retention_bytes = or("local.retention.bytes", SAME_AS_TOTAL, values.long("retention.bytes").max(-1));
        Some(TieringConfig {
            local_retention_ms,
            local_retention_bytes,
            copy_lag_ms: or("remote.copy.lag.ms", -1, local_retention_ms),
            copy_lag_bytes: or("remote.copy.lag.bytes", -1, local_retention_bytes),
            is_copy_disabled: values.bool("remote.log.copy.disable"),
        })
    }
}

impl StaticConfig {
    /// `remote.log.storage.system.enable`.
    pub fn has_tiered_storage(&self) -> bool {
        self.get("remote.log.storage.system.enable").is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    }
}

/// Validates a topic's own keys together with the broker's defaults, and returns whether they enable tiering.
pub(crate) fn check_tiering(
    image: &MetadataImage,
    config: &StaticConfig,
    was_tiered: bool,
    own: &BTreeMap<String, String>,
) -> Result<bool, String> {
    let values = Values { image, config, own };
    let Some(tiering) = TieringConfig::of(&values) else {
        if was_tiered && !values.bool("remote.log.delete.on.disable") {
            return Err("disabling remote.storage.enable deletes the topic's tiered records: set \
                        remote.log.delete.on.disable=true to confirm, or keep them with remote.log.copy.disable=true"
                .to_owned());
        }
        return Ok(false);
    };
    if !was_tiered && !config.has_tiered_storage() {
        return Err("remote.storage.enable cannot be true: tiered storage is disabled; set hanzo.store.url and \
                    remote.log.storage.system.enable=true on every node"
            .to_owned());
    }
    if list_items(&values.text("cleanup.policy")).contains(&"compact") {
        return Err("remote.storage.enable cannot be true for a topic whose cleanup.policy includes compact".to_owned());
    }
    let exceeds = |value: i64, limit: i64| limit >= 0 && (value < 0 || value > limit);
    for (unit, local, lag) in [
        ("ms", tiering.local_retention_ms, tiering.copy_lag_ms),
        ("bytes", tiering.local_retention_bytes, tiering.copy_lag_bytes),
    ] {
        let total = values.long(&format!("retention.{unit}")).max(-1);
        if exceeds(local, total) {
            return Err(format!("local.retention.{unit} ({local}) must not exceed retention.{unit} ({total})"));
        }
        if tiering.is_copy_disabled && local != total {
            return Err(format!(
                "with remote.log.copy.disable=true, local.retention.{unit} ({local}) must be -2 or equal to \
                 retention.{unit} ({total})"
            ));
        }
        if exceeds(lag, local) {
            return Err(format!("remote.copy.lag.{unit} ({lag}) must not exceed local.retention.{unit} ({local})"));
        }
    }
    Ok(true)
}
