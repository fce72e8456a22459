//! What a change of a topic's configuration means for the groups that its retention waits for.

use std::time::Duration;

use stream_catalog::retention_groups::{GROUPS_KEY, MAX_BYTES_KEY, group_names};
use stream_client::{Client, ConfigChange, ConfigEntry, ConfigOperation, ListedGroup};
use tokio::time::timeout;

use crate::holds::{GroupHold, named};
use crate::impact::Impact;
use crate::retention::{ConfigLevel, effective_value};
use crate::share_config::starts_at_earliest;
use crate::text::{bytes, escaped};

const POLICY_KEY: &str = "cleanup.policy";
/// How long the list of groups is waited for: a broker that has just died is still asked.
const GROUPS_WAIT_MAX: Duration = Duration::from_secs(10);

/// The keys of a topic that decide what is held. The default holds nothing.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct HoldConfig {
    groups: Vec<String>,
    bytes_max: Option<i64>,
    is_tiered: bool,
    is_compact_only: bool,
}

/// A topic's hold before and after a change.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct HoldChange {
    /// Before.
    pub before: HoldConfig,
    /// After.
    pub after: HoldConfig,
}

impl HoldConfig {
    /// From the effective value of each topic key.
    pub fn of(value: impl Fn(&str) -> Option<String>) -> HoldConfig {
        HoldConfig {
            groups: group_names(&value(GROUPS_KEY).unwrap_or_default()).into_iter().map(str::to_owned).collect(),
            bytes_max: value(MAX_BYTES_KEY).and_then(|text| text.trim().parse().ok()).filter(|limit| *limit >= 0),
            is_tiered: value("remote.storage.enable").is_some_and(|text| text.trim().eq_ignore_ascii_case("true")),
            is_compact_only: value(POLICY_KEY).is_some_and(|policy| !policy.contains("delete")),
        }
    }

    /// The named groups.
    pub fn groups(&self) -> impl Iterator<Item = &str> {
        self.groups.iter().map(String::as_str)
    }

    /// Whether the byte limit is known to cover all of a partition with this local size.
    pub(crate) fn covers(&self, size_bytes: Option<i64>) -> bool {
        self.bytes_max.is_none_or(|limit| !self.is_tiered && size_bytes.is_some_and(|size| size <= limit))
    }
}

impl HoldChange {
    /// Whether changing this key can cause [`HoldChange::notes`].
    pub fn depends_on(key: &str) -> bool {
        [GROUPS_KEY, MAX_BYTES_KEY, POLICY_KEY].contains(&key)
    }

    /// Of a topic with this configuration.
    pub fn of(entries: &[ConfigEntry], level: ConfigLevel, changes: &[ConfigChange]) -> HoldChange {
        let after = |changes: &[ConfigChange]| {
            HoldConfig::of(|key| match entries.iter().find(|entry| entry.name == key) {
                Some(entry) => effective_value(entry, level, changes),
                // A broker describes our own keys only where they are set.
                None => changes
                    .iter()
                    .rfind(|change| {
                        level == ConfigLevel::Topic
                            && change.name == key
                            && change.operation != ConfigOperation::Subtract
                    })?
                    .value
                    .clone(),
            })
        };
        HoldChange { before: after(&[]), after: after(changes) }
    }

    /// Of a topic that is created with these keys.
    pub fn of_new_topic(configs: &[(String, String)]) -> HoldChange {
        let after = HoldConfig::of(|key| Some(configs.iter().rfind(|(name, _)| name == key)?.1.clone()));
        HoldChange { before: HoldConfig::default(), after }
    }

    /// For a new or lower byte limit on an existing hold, whatever is held: that is known only as of the last retention check.
    /// What it says is added to `impact`, so the caller marks it as measured.
    pub async fn limit_warning(&self, client: &Client, topic: &str, impact: &mut Impact) -> Option<String> {
        let limit = self.after.bytes_max.filter(|limit| self.before.bytes_max.is_none_or(|before| *limit < before))?;
        let groups = named(self.after.groups().filter(|group| !self.adds(group)))?;
        let kept = match limit {
            0 => format!("nothing for {groups} (no limit is -1, not 0)"),
            _ => format!("at most {} of each partition for {groups}", bytes(limit)),
        };
        let mut clauses = vec![format!("retention keeps {kept}, and deletes older expired records that are unread")];
        impact.add_fact(format!("topic {topic} keeps {kept}"));
        let holds = GroupHold::of_topic(client, topic).await;
        if holds.is_none() {
            clauses.push("how much is held now could not be checked".to_owned());
            impact.add_fact(format!("the holds of topic {topic} are unknown"));
        }
        for hold in holds.unwrap_or_default() {
            let what = format!("records of topic {topic} held for group {}", escaped(&hold.group));
            impact.add_count(what, hold.held_records.cast_signed());
            clauses.push(hold.text());
        }
        Some(clauses.join("; "))
    }

    /// What is allowed and probably not meant. The caller is about to set up the groups `planned`.
    pub async fn notes(&self, client: &Client, planned: &[&str]) -> Vec<String> {
        if self.after == self.before || self.after.groups.is_empty() {
            return Vec::new();
        }
        if self.after.is_compact_only {
            return vec![format!("{GROUPS_KEY} has no effect without delete in {POLICY_KEY}: compaction is not held")];
        }
        if self.after.bytes_max == Some(0) {
            return vec![format!("{MAX_BYTES_KEY}=0 keeps nothing for the groups; no limit is -1")];
        }
        let (added, mut notes): (Vec<&str>, _) =
            (self.after.groups().filter(|group| self.adds(group) && !planned.contains(group)).collect(), Vec::new());
        if added.is_empty() {
            return notes;
        }
        let Ok(Ok(listed)) = timeout(GROUPS_WAIT_MAX, client.list_groups()).await else {
            return vec!["whether the added groups exist could not be checked: the groups were not listed".to_owned()];
        };
        for group in added {
            let (found, name) = (listed.iter().find(|listed| listed.group_id == group), escaped(group));
            let skips = found.is_none_or(ListedGroup::is_share) && !starts_at_earliest(client, group).await;
            let warning = "share.auto.offset.reset=earliest, or its first worker skips the held records";
            notes.extend(match (found, skips) {
                (None, true) => Some(format!(
                    "there is no group '{name}' yet; retention waits until it commits. A share group needs {warning}"
                )),
                (None, false) => Some(format!("there is no group '{name}' yet; retention waits until it commits")),
                (Some(_), _) => skips
                    .then(|| format!("unless it consumes this topic already, share group '{name}' needs {warning}")),
            });
        }
        notes
    }

    /// The named groups whose offsets the user can see; `None` if that cannot be read. Adding a group needs Describe on it.
    pub(crate) async fn visible_groups(&self, client: &Client, topic: &str) -> Option<Vec<&str>> {
        if self.after.groups().all(|group| self.adds(group)) {
            return Some(self.after.groups().collect());
        }
        let holds = GroupHold::of_topic(client, topic).await?;
        let is_visible = |group: &&str| self.adds(group) || holds.iter().any(|hold| hold.group == *group);
        Some(self.after.groups().filter(is_visible).collect())
    }

    fn adds(&self, group: &str) -> bool {
        self.before.groups().all(|named| named != group)
    }
}
