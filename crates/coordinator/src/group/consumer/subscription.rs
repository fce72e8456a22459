//! Subscriptions, the topics behind them, and the group epoch, which increases when either changes.

use std::time::Duration;

use stream_codec::Str;
use stream_types::{ErrorCode, Now, limits};

use super::command::{ConsumerHeartbeat, Rejection, ResolvedRegex};
use super::metadata::{ConsumerSettings, hash_topics};
use super::record::{Record, sorted};
use super::{ConsumerGroup, Durable, GroupEpoch, Member, RegexTopics, Transition};

/// However often topics change, a group's expression is resolved no more often than this.
const REGEX_REFRESH_INTERVAL_MIN: Duration = Duration::from_secs(1);

impl ConsumerGroup {
    /// The member's regular expression, if its topics are unknown or may be out of date.
    pub(super) fn regex_to_resolve(
        &self,
        now: Now,
        request: &ConsumerHeartbeat,
        settings: &ConsumerSettings,
        metadata_version: u64,
    ) -> Result<Option<Str>, Rejection> {
        let group = &self.durable;
        let stored = || group.members.get(&request.member_id)?.regex.as_ref();
        let Some(regex) = request.regex.as_ref().or_else(stored).filter(|regex| !regex.is_empty()) else {
            return Ok(None);
        };
        let regexes_max = limits::CONSUMER_GROUP_REGEXES_MAX;
        if group.index.regexes.len() >= regexes_max && !group.index.regexes.contains_key(regex) {
            let message = format!("The group already has {regexes_max} different regular expressions.");
            return Err(Rejection::new(ErrorCode::InvalidRegularExpression, message));
        }
        let is_current = self.soft.resolved.get(regex).is_some_and(|(version, at)| {
            let is_unchanged = *version == metadata_version;
            now.monotonic.since(*at)
                < if is_unchanged { settings.regex_refresh_interval } else { REGEX_REFRESH_INTERVAL_MIN }
        });
        Ok((!is_current).then(|| regex.detached()))
    }
}

impl Durable {
    /// The topics that the member's regular expression matches, sorted.
    pub(super) fn regex_topics(&self, member: &Member) -> &[Str] {
        member.regex.as_ref().and_then(|regex| self.regexes.get(regex)).map_or(&[], |resolved| &resolved.topics)
    }

    pub(super) fn is_member_subscribed_to(&self, member: &Member, topic: &Str) -> bool {
        member.topics.binary_search(topic).is_ok() || self.regex_topics(member).binary_search(topic).is_ok()
    }
}

impl Transition<'_> {
    /// Stores the member if it has changed. Returns whether the change needs a new assignment.
    pub(super) fn update_member(&mut self, member_id: &Str, member: Member) -> bool {
        let previous = self.group().members.get(member_id);
        if previous == Some(&member) {
            return false;
        }
        let needs_assignment = previous.is_none_or(|previous| {
            previous.topics != member.topics || previous.regex != member.regex || previous.assignor != member.assignor
        });
        let previous_regex = previous.and_then(|previous| previous.regex.clone());
        self.write(Record::Member(member_id.clone(), Some(member)));
        self.drop_regex_if_unused(previous_regex);
        needs_assignment
    }

    pub(super) fn drop_regex_if_unused(&mut self, regex: Option<Str>) {
        let Some(regex) = regex.filter(|regex| !self.group().index.regexes.contains_key(regex)) else { return };
        self.soft.resolved.remove(&regex);
        if self.group().regexes.contains_key(&regex) {
            self.write(Record::Regex(regex, None));
        }
    }

    /// Returns whether the expression now matches other topics.
    pub(super) fn store_regex(&mut self, resolved: &ResolvedRegex) -> bool {
        let Some((regex, _)) = self.group().index.regexes.get_key_value(&resolved.regex) else { return false };
        let regex = regex.clone();
        if self.soft.resolved.get(&regex).is_some_and(|(version, _)| *version > resolved.metadata_version) {
            return false;
        }
        self.soft.resolved.insert(regex.clone(), (resolved.metadata_version, self.now.monotonic));
        let topics = sorted(&resolved.topics);
        if self.group().regexes.get(&regex).is_some_and(|stored| stored.topics == topics) {
            return false;
        }
        self.write(Record::Regex(regex, Some(RegexTopics { topics, timestamp: self.now.wall })));
        true
    }

    /// Increases the group epoch if the caller has changed the members or their subscriptions, or if the subscribed topics have changed.
    pub(super) fn update_epoch(&mut self, has_changed: bool) {
        let version = Some(self.metadata.version());
        if !has_changed && self.soft.metadata_version == version {
            return;
        }
        self.soft.metadata_version = version;
        let metadata_hash = self.metadata_hash();
        if has_changed || self.group().epoch.is_none_or(|stored| stored.metadata_hash != metadata_hash) {
            let epoch = self.group().epoch().saturating_add(1);
            self.write(Record::Epoch(Some(GroupEpoch { epoch, metadata_hash })));
        }
    }

    /// Of the subscribed topics that exist.
    pub(super) fn metadata_hash(&self) -> i64 {
        hash_topics(self.group().index.topics.keys().filter_map(|name| self.metadata.topic(name)))
    }
}
