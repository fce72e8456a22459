//! The bounds of a group's `streams.*` keys, apart from those that every type of group has.

use std::collections::BTreeMap;

use super::StaticConfig;
use super::validate::whole_number;
use crate::image::MetadataImage;

pub(super) fn check_streams_keys(
    image: &MetadataImage,
    config: &StaticConfig,
    own: &BTreeMap<String, String>,
) -> Result<(), String> {
    let with_bound =
        |key: &str, bound: &str| Some((whole_number(own.get(key)?)?, config.effective_number(image, bound)?));
    let (key, bound) = ("streams.num.standby.replicas", "group.streams.max.standby.replicas");
    if let Some((_, max)) = with_bound(key, bound).filter(|(value, max)| value > max) {
        return Err(format!("{key} must be at most {max} ({bound})"));
    }
    let (key, bound) = ("streams.task.offset.interval.ms", "group.streams.min.task.offset.interval.ms");
    if let Some((_, min)) = with_bound(key, bound).filter(|(value, min)| value < min) {
        return Err(format!("{key} must be at least {min} ({bound})"));
    }
    match own.get("streams.assignor.name").map(|name| name.trim()) {
        None | Some("" | "sticky") => Ok(()),
        Some(_) => Err("streams.assignor.name must be sticky, the only task assignor".to_owned()),
    }
}
