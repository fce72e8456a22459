//! A partition in which a group is stuck, as `cluster status`, `groups describe` and the console report it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stream_types::InFlight;
use stream_types::lag::{Standstill, StuckRecord};

use crate::figure::{duration, duration_or_more};
use crate::text::{escaped, quoted};

/// A partition in which a record has waited for a commit for `hanzo.group.stuck.ms`, although its group had a member in that time.
#[derive(Clone, PartialEq, Debug, Default, JsonSchema, Serialize, Deserialize)]
#[serde(default)]
pub struct StuckPartition {
    /// The topic.
    pub topic: String,
    /// Its partition.
    pub partition: i32,
    /// The offset of the first uncommitted record. A consumer that commits in batches may fail on a later one.
    pub offset: i64,
    /// That record's age.
    pub age_seconds: f64,
    /// How long the committed offset has had its value.
    pub standstill_seconds: f64,
    /// Whether it may be longer, because the coordinator has moved.
    pub is_standstill_lower_bound: bool,
    /// The only member that has the partition assigned. In a queue, the member that holds the record.
    pub member: Option<StuckMember>,
    /// In a queue, the member id or the HTTP worker's address that holds the record; none while it is not locked.
    pub holder: Option<String>,
    /// Why the group should not skip the record; none if it can.
    pub no_skip_reason: Option<String>,
}

/// The member that a stuck partition waits for.
#[derive(Clone, PartialEq, Eq, Debug, JsonSchema, Serialize, Deserialize)]
pub struct StuckMember {
    /// Its member id.
    pub id: String,
    /// Its client id.
    pub client_id: String,
    /// Its address.
    pub host: String,
}

impl StuckPartition {
    /// Stands beside every offer of a skip.
    pub const SKIP_CAVEAT: &str = "if the consumer commits in batches, a later record may be at fault";

    /// Without a member.
    pub fn new(topic: &str, partition: i32, standstill: Standstill, record: StuckRecord) -> StuckPartition {
        StuckPartition {
            topic: topic.to_owned(),
            partition,
            offset: record.offset,
            age_seconds: record.age_seconds,
            standstill_seconds: standstill.seconds(),
            is_standstill_lower_bound: standstill.is_lower_bound,
            member: None,
            holder: None,
            no_skip_reason: record.no_skip_reason,
        }
    }

    /// From the members of a consumer group that have the partition assigned.
    pub fn set_member(&mut self, mut assigned: impl Iterator<Item = StuckMember>) {
        let first = assigned.next();
        self.member = if assigned.next().is_none() { first } else { None };
    }

    /// From the locks of a share group. Assignments say nothing there: a worker keeps its locks when its partitions move.
    pub fn set_holder<'a>(
        &mut self,
        mut in_flight: impl Iterator<Item = &'a InFlight>,
        mut members: impl Iterator<Item = StuckMember>,
    ) {
        let lock = in_flight.find(|row| {
            row.topic == self.topic && row.partition == self.partition && row.oldest_locked_offset == Some(self.offset)
        });
        self.holder = lock.and_then(|row| row.holder.clone());
        self.member = members.find(|member| self.holder.as_ref() == Some(&member.id));
    }

    /// Continues "group G".
    pub fn text(&self) -> String {
        let StuckPartition { topic, partition, offset, .. } = self;
        let standstill = duration_or_more(self.standstill_seconds, self.is_standstill_lower_bound);
        let age = duration(self.age_seconds);
        let text = format!(
            "is stuck at offset {offset} of {topic}-{partition}, its first uncommitted record: it has not moved for \
             {standstill}, and the record is {age} old"
        );

        let name =
            |StuckMember { id, client_id, host }: &StuckMember| format!("member {id} (client {client_id} at {host})");
        let clause = match (self.member.as_ref().map(name), &self.holder) {
            (None, None) => return text,
            (Some(member), None) => format!("the partition is assigned to {member}"),
            (Some(member), Some(_)) => format!("the record is held by {member}"),
            (None, Some(holder)) => format!("the record is held by worker {holder}"),
        };
        escaped(&format!("{text}; {clause}"))
    }

    /// The offset after the record, if the group can skip it. Unlike a shift, a reset to it skips nothing else if the
    /// group has moved on meanwhile.
    pub fn skip_to(&self) -> Option<i64> {
        self.no_skip_reason.is_none().then_some(self.offset.saturating_add(1))
    }

    /// The command that previews the skip, without the program and the group.
    pub fn skip_arguments(&self) -> Option<String> {
        let offset = self.skip_to()?;
        // As one word: a topic's name can begin as an option does.
        Some(format!("groups reset-offsets --topic={}:{} --to-offset {offset}", self.topic, self.partition))
    }

    /// The command that previews the skip.
    pub fn skip_command(&self, group: &str) -> Option<String> {
        Some(command(&self.skip_arguments()?, group))
    }

    /// The command that prints the record, also if an open transaction holds it back.
    pub fn record_command(&self) -> String {
        command(
            &format!("consume --partition {} --offset {} -n 1 --read-uncommitted", self.partition, self.offset),
            &self.topic,
        )
    }

    /// What to run, for a terminal.
    pub fn advice(&self, group: &str) -> Vec<String> {
        let mut lines = vec![format!("to see the record: {}", self.record_command())];
        if let Some(command) = self.skip_command(group) {
            lines.push(format!("to skip it, stop the group and preview the reset: {command}"));
            lines.push(format!("before you skip it: {}", StuckPartition::SKIP_CAVEAT));
        }
        if let Some(reason) = &self.no_skip_reason {
            lines.push(format!("no skip is offered: {reason}"));
        }
        lines
    }
}

fn command(arguments: &str, name: &str) -> String {
    let separator = if name.starts_with('-') { " --" } else { "" };
    format!("hanzo-stream {arguments}{separator} {}", quoted(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: &str) -> StuckMember {
        StuckMember { id: id.into(), client_id: "c".into(), host: "10.0.0.7".into() }
    }

    #[test]
    fn names_from_clients_are_no_options_and_begin_no_line() {
        let mut stuck = StuckPartition { topic: "-t".into(), offset: 4, ..StuckPartition::default() };
        stuck.set_member([member("m\n")].into_iter());

        assert!(!stuck.text().contains('\n'), "{}", stuck.text());
        assert_eq!(
            stuck.record_command(),
            "hanzo-stream consume --partition 0 --offset 4 -n 1 --read-uncommitted -- -t"
        );
        assert_eq!(
            stuck.skip_command("-a b").as_deref(),
            Some("hanzo-stream groups reset-offsets --topic=-t:0 --to-offset 5 -- '-a b'")
        );
    }

    #[test]
    fn a_queue_names_the_holder_of_the_record() {
        let text = |locked_offset, holder: &str| {
            let lock = InFlight {
                topic: "tasks".into(),
                oldest_locked_offset: Some(locked_offset),
                holder: Some(holder.into()),
                ..InFlight::default()
            };
            let mut stuck = StuckPartition { topic: "tasks".into(), offset: 4, ..StuckPartition::default() };
            stuck.set_holder(std::iter::once(&lock), [member("a"), member("b")].into_iter());
            stuck.text()
        };

        assert!(text(4, "b").ends_with("the record is held by member b (client c at 10.0.0.7)"));
        assert!(text(4, "10.0.0.9").ends_with("the record is held by worker 10.0.0.9"));
        assert!(text(5, "b").ends_with(" old"), "the holder of a later record is not named");
    }

    #[test]
    fn none_of_several_members_is_blamed() {
        let mut stuck = StuckPartition::default();
        stuck.set_member([member("a"), member("b")].into_iter());
        assert_eq!(stuck.member, None);
    }
}
