//! The topic keys of retention that waits for named groups.

use super::list_items;
use crate::{ConfigResource, MetadataImage};

/// The groups.
pub const GROUPS_KEY: &str = "hanzo.retention.groups";
/// How much they may hold of each partition.
pub const MAX_BYTES_KEY: &str = "hanzo.retention.groups.max.bytes";

/// Each one costs a request before every deletion.
const GROUPS_MAX: usize = 100;
const GROUP_BYTES_MAX: usize = 255;
/// The part of the limit from which a group's unread records count as at risk.
const SAFE_PART: f64 = 0.75;

/// The keys of a topic that names groups.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HoldSettings<'a> {
    /// At least one.
    pub groups: Vec<&'a str>,
    /// `None` for no limit.
    pub bytes_max: Option<u64>,
}

impl<'a> HoldSettings<'a> {
    /// From the values of a topic's keys; `None` if they name no group.
    pub fn of(value: impl Fn(&str) -> Option<&'a str>) -> Option<HoldSettings<'a>> {
        let groups = group_names(value(GROUPS_KEY)?);
        let bytes_max = value(MAX_BYTES_KEY).and_then(|bytes| bytes.trim().parse().ok());
        (!groups.is_empty()).then_some(HoldSettings { groups, bytes_max })
    }

    /// Whether the hold keeps these unread bytes of one partition for the group, with room to spare.
    pub fn protects(&self, group: &str, unread_bytes: u64) -> bool {
        self.groups.contains(&group) && self.bytes_max.is_none_or(|max| unread_bytes as f64 <= max as f64 * SAFE_PART)
    }
}

impl MetadataImage {
    /// `None` if the topic's retention waits for no group.
    pub fn hold_settings(&self, topic: &str) -> Option<HoldSettings<'_>> {
        let own = self.configs().get(&ConfigResource::topic(topic))?;
        HoldSettings::of(|key| own.get(key).map(String::as_str))
    }

    /// Whether the topic's retention waits for this group.
    pub fn is_held_by(&self, topic: &str, group: &str) -> bool {
        self.hold_settings(topic).is_some_and(|settings| settings.groups.contains(&group))
    }
}

/// The groups in a value of [`GROUPS_KEY`].
pub fn group_names(value: &str) -> Vec<&str> {
    list_items(value)
}

/// A name that no consumer uses would hold every record.
pub(super) fn check_names(value: &str) -> Result<(), String> {
    let groups = group_names(value);
    if groups.len() > GROUPS_MAX {
        Err(format!("it may name at most {GROUPS_MAX} groups"))
    } else if groups.iter().any(|group| group.len() > GROUP_BYTES_MAX) {
        Err(format!("a group's name may have at most {GROUP_BYTES_MAX} bytes"))
    } else if groups.iter().any(|group| group.contains(char::is_control)) {
        Err("a group's name must not contain control characters".to_owned())
    } else if groups.iter().any(|group| group.starts_with('[')) {
        Err("write the groups without brackets, as in a,b".to_owned())
    } else if value.contains('*') {
        Err("wildcards are not supported; name each group".to_owned())
    } else {
        Ok(())
    }
}
