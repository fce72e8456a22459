//! Resetting, copying and deleting a group's offsets, and deleting a group.

use std::collections::{BTreeMap, BTreeSet};

use stream_admin::holds::{group_deletion_warning, reset_warning};
use stream_admin::offset_deletion::OffsetDeletion;
use stream_admin::offset_reset::{Destination, IfOffline, OffsetReset, Planned, ResetPlan};
use stream_client::Client;
use stream_console::{Effect, Missing, Moved, Pinned, Refused, ResetTarget};
use stream_security::acl::{Operation, ResourceType};
use stream_types::ErrorCode;

use super::deleted_offsets::DeletedOffsets;
use super::{CHANGE_WAIT_MAX, Pages, admit, authorize, no_topic, refusal, run, run_admin, sentence, try_run};
use crate::monitoring::reports::HoldScope;

type ResetScope = Result<(Destination, BTreeMap<(String, i32), Option<i64>>), Refused>;

/// Partitions in one audit event.
const AUDITED_PARTITIONS_MAX: usize = 50;

type Partitions = BTreeSet<(String, i32)>;

/// Resets one partition, one topic, or every partition with a committed offset.
pub(super) fn reset_offsets(
    pages: &Pages,
    group: &str,
    (topic, partition): (Option<&str>, Option<i32>),
    to: &ResetTarget,
    executes: bool,
) -> Result<Effect, Refused> {
    authorize(pages, Operation::Read, ResourceType::Group, group)?;
    let (destination, mut listed) = destination(pages, to)?;
    let client = if executes { pages.client_within(CHANGE_WAIT_MAX) } else { pages.client() };
    check_inactive(&client, group)?;
    let is_share = run(client.find_share_group(group))?.is_some();
    let committed = run(client.group_positions(group, is_share))?;
    let is_chosen =
        |(name, index): &(String, i32)| topic.is_none_or(|it| it == name) && partition.is_none_or(|it| it == *index);
    listed.retain(|key, _| is_chosen(key));
    let deleted = DeletedOffsets::plan(pages, group, is_share, &listed, &committed)?;
    let wanted: BTreeMap<_, _> = listed.into_iter().filter_map(|(key, offset)| Some((key, offset?))).collect();
    let partitions: Partitions = match (topic, partition) {
        _ if destination == Destination::Wanted => wanted.keys().cloned().collect(),
        (Some(topic), Some(index)) => Partitions::from([(topic.to_owned(), index)]),
        (Some(topic), None) => (0..partition_count(pages, topic)?).map(|index| (topic.to_owned(), index)).collect(),
        (None, _) => committed.keys().cloned().collect(),
    };
    // The coordinator would commit the permitted topics and refuse only the others.
    for (topic, index) in &partitions {
        if !(0..partition_count(pages, topic)?).contains(index) {
            return Err(format!("Topic {topic} has no partition {index}.").into());
        }
    }
    let reset = OffsetReset { group, is_share, partitions, destination, wanted };
    let plan = run(reset.plan(&client, &committed, IfOffline::Report))?;
    if plan.planned.is_empty() && plan.offline.is_empty() && deleted.is_empty() {
        return Err(format!("Group {group} has no committed offsets to reset there.").into());
    }
    let mut effect = effect(&plan);
    effect.says.insert(0, format!("Resets the offsets of group {group}."));
    deleted.add_to(&mut effect);
    let image = pages.broker.image();
    for (topic, _) in HoldScope::Group(group.to_owned()).select(&pages.broker, &pages.session, &image) {
        if let Some(warning) = reset_warning(&topic.name, group, &plan) {
            effect.impact.add_count(format!("skipped records of topic {}", topic.name), plan.skipped(&topic.name));
            effect.warnings.push(effect.impact.measured(sentence(&warning)));
        }
    }
    effect.warnings.extend(plan.expiry_warning.as_deref().map(sentence));
    if is_share {
        effect
            .warnings
            .push("Every record from the new offsets on is delivered again, also if it was accepted.".to_owned());
    }
    if executes {
        commit_complete(pages, &reset, &plan, &effect)?;
        deleted.execute(&client)?;
    }
    Ok(effect)
}

fn commit_complete(pages: &Pages, reset: &OffsetReset<'_>, plan: &ResetPlan, effect: &Effect) -> Result<(), Refused> {
    match effect.missing.first() {
        Some(missing) => Err(Refused::unavailable(format!("No offset was reset. {}", missing.what))),
        None if plan.planned.is_empty() => Ok(()),
        None => commit(pages, reset, plan),
    }
}

fn check_inactive(client: &Client, group: &str) -> Result<(), Refused> {
    if exists_inactive(client, group)? { Ok(()) } else { Err(format!("Group {group} does not exist.").into()) }
}

/// Whether the group exists; an error if it has members.
fn exists_inactive(client: &Client, group: &str) -> Result<bool, Refused> {
    match try_run(stream_admin::offset_reset::check_inactive(client, group))? {
        Ok(exists) => Ok(exists),
        Err(error) if error.code() == Some(ErrorCode::NonEmptyGroup) => {
            Err(format!("Group {group} has active members. Stop its consumers, and try again.").into())
        }
        Err(error) => Err(refusal(error)),
    }
}

/// Of a topic whose offsets the user may commit.
fn partition_count(pages: &Pages, topic: &str) -> Result<i32, Refused> {
    authorize(pages, Operation::Read, ResourceType::Topic, topic)?;
    let count = pages.broker.image().topic(topic).ok_or_else(|| no_topic(topic))?.partition_count();
    Ok(i32::try_from(count).unwrap_or(i32::MAX))
}

/// With the offset of each partition, where the target lists them.
fn destination(pages: &Pages, to: &ResetTarget) -> ResetScope {
    let destination = match to {
        ResetTarget::Earliest => Destination::Earliest,
        ResetTarget::Latest => Destination::Latest,
        ResetTarget::Time(text) => {
            Destination::Time(stream_admin::time::parse_moment(text, pages.broker.clock.wall().0)?)
        }
        ResetTarget::Shift(records) => Destination::Shift(*records),
        ResetTarget::Offset(offset) => Destination::Offset(*offset),
        ResetTarget::Each(offsets) => return Ok((Destination::Wanted, offsets.clone())),
    };
    Ok((destination, BTreeMap::new()))
}

/// The coordinator cannot tell a reset from a consumer's commit, so the audit event is written here.
fn commit(pages: &Pages, reset: &OffsetReset<'_>, plan: &ResetPlan) -> Result<(), Refused> {
    let change = admit(pages)?;
    let texts: Vec<String> =
        plan.planned.chunks(AUDITED_PARTITIONS_MAX).map(|some| audit_text(reset.group, some)).collect();
    let attempts: Vec<_> =
        texts.iter().map(|text| change.attempt("OffsetCommit", format_args!("{text} unconfirmed"))).collect();

    // Each partition has its own result, so after any failure the outcome is unknown.
    let result = try_run(reset.commit(&pages.client_within(CHANGE_WAIT_MAX), plan))?;
    if result.is_ok() {
        for (text, attempt) in texts.iter().zip(attempts) {
            // The reset of a share group is a request of its own, which its coordinator has audited.
            if !reset.is_share {
                change.changed("OffsetCommit", text);
            }
            attempt.dismiss();
        }
    }

    result.map_err(|error| {
        let refused = refusal(error);
        Refused { why: format!("{} Some offsets may have been reset: check the group.", refused.why), ..refused }
    })
}

fn audit_text(group: &str, partitions: &[Planned]) -> String {
    let mut text = format!("group {group} reset");
    for Planned { topic, partition, committed, offset, .. } in partitions {
        let committed = committed.map_or_else(|| "none".to_owned(), |committed| committed.to_string());
        text.push_str(&format!(" {topic}-{partition}={committed}->{offset}"));
    }
    text
}

fn effect(plan: &ResetPlan) -> Effect {
    let moved = |planned: &Planned| Moved {
        topic: planned.topic.clone(),
        partition: planned.partition,
        before: planned.committed.unwrap_or(planned.earliest),
        committed: planned.committed,
        after: planned.offset,
        skipped_offsets: planned.committed.map(|_| planned.skipped()),
    };
    let missing = plan.offline.iter().map(|((topic, why), partitions)| Missing::partitions(topic, partitions, why));
    let mut effect =
        Effect { offsets: plan.planned.iter().map(moved).collect(), missing: missing.collect(), ..Effect::default() };
    if !plan.offline.is_empty() {
        let warning = "The reset fails while a partition is offline. Wait for it, or reset single partitions.";
        effect.warnings.push(warning.to_owned());
    }
    // A partial plan is never executed, so it pins nothing.
    for planned in plan.planned.iter().filter(|_| plan.offline.is_empty()) {
        effect.pinned.entry(planned.topic.clone()).or_default().insert(planned.partition, planned.offset);
    }
    if plan.unshifted > 0 {
        effect.says.push(format!("Partitions without a committed offset are not shifted: {}.", plan.unshifted));
    }
    effect
}

/// The reset that a preview has pinned.
pub(super) fn pinned_target(pinned: &Pinned) -> ResetTarget {
    let offsets = by_partition(pinned).into_iter();
    ResetTarget::Each(offsets.map(|(key, offset)| (key, (offset != Moved::DELETED).then_some(offset))).collect())
}

fn by_partition(pinned: &Pinned) -> BTreeMap<(String, i32), i64> {
    let all = pinned.iter().flat_map(|(topic, offsets)| offsets.iter().map(move |offset| (topic, offset)));
    all.map(|(topic, (partition, offset))| ((topic.clone(), *partition), *offset)).collect()
}

pub(super) fn delete(pages: &Pages, group: &str, executes: bool) -> Result<Effect, Refused> {
    authorize(pages, Operation::Delete, ResourceType::Group, group)?;
    let client = pages.client();
    check_inactive(&client, group)?;
    if executes {
        return match try_run(pages.client_within(CHANGE_WAIT_MAX).delete_group(group))? {
            Ok(()) => Ok(Effect { says: vec![format!("Deleted group {group}.")], ..Effect::default() }),
            Err(error) if error.is_in_doubt() => {
                Err(Refused::unavailable(format!("{} The group may have been deleted.", refusal(error).why)))
            }
            Err(error) => Err(refusal(error)),
        };
    }
    let is_share = run(client.find_share_group(group))?.is_some();
    let committed = run(client.group_positions(group, is_share))?;
    let topics: BTreeSet<&str> = committed.keys().map(|(topic, _)| topic.as_str()).collect();
    let topics: Vec<&str> = topics.into_iter().collect();
    let says = (!topics.is_empty()).then(|| format!("Topics with committed offsets: {}", topics.join(", ")));
    let warning = format!("Deleting group {group} deletes all of its committed offsets. This cannot be undone.");
    let (image, mut warnings) = (pages.broker.image(), vec![warning]);
    for (topic, _) in HoldScope::Group(group.to_owned()).select(&pages.broker, &pages.session, &image) {
        warnings.push(format!("The {}.", group_deletion_warning(&topic.name, group)));
    }
    Ok(Effect { says: says.into_iter().collect(), warnings, ..Effect::default() })
}

/// Resets `target` to the offsets of `source`, which may be active. A new target is a consumer group.
pub(super) fn copy_offsets(
    pages: &Pages,
    (source, target): (&str, &str),
    topic: Option<&str>,
    pinned: Option<&Pinned>,
    executes: bool,
) -> Result<Effect, Refused> {
    authorize(pages, Operation::Describe, ResourceType::Group, source)?;
    authorize(pages, Operation::Read, ResourceType::Group, target)?;
    if source == target {
        return Err("Enter another group as the target.".to_owned().into());
    }
    let client = if executes { pages.client_within(CHANGE_WAIT_MAX) } else { pages.client() };
    let is_from_share = run(client.find_share_group(source))?.is_some();
    let mut wanted = BTreeMap::new();
    for ((name, index), position) in run(client.group_positions(source, is_from_share))? {
        if topic.is_none_or(|topic| topic == name) {
            authorize(pages, Operation::Read, ResourceType::Topic, &name)?;
            wanted.insert((name, index), position.offset);
        }
    }
    let wanted = match pinned.map(by_partition) {
        Some(pinned) => pinned.into_iter().filter(|(partition, _)| wanted.contains_key(partition)).collect(),
        None => wanted,
    };
    if wanted.is_empty() {
        return Err(format!("Group {source} has no committed offsets to copy there.").into());
    }
    let exists = exists_inactive(&client, target)?;
    let is_share = run(client.find_share_group(target))?.is_some();
    let committed = run(client.group_positions(target, is_share))?;
    let reset = OffsetReset {
        group: target,
        is_share,
        partitions: wanted.keys().cloned().collect(),
        destination: Destination::Wanted,
        wanted,
    };
    let plan = run(reset.plan(&client, &committed, IfOffline::Report))?;
    let mut effect = effect(&plan);
    let kind = if exists { "group" } else { "the new consumer group" };
    effect.says.push(format!("Copies the offsets that group {source} has now to {kind} {target}."));
    if is_from_share {
        effect.says.push(
            "These are a share group's start offsets: records that it accepted after them are consumed again."
                .to_owned(),
        );
    }
    if plan.planned.iter().any(|planned| planned.committed.is_some()) {
        effect.warnings.push(format!("This overwrites offsets of group {target}."));
    }
    let image = pages.broker.image();
    for (topic, _) in HoldScope::Group(target.to_owned()).select(&pages.broker, &pages.session, &image) {
        if plan.planned.iter().any(|planned| *planned.topic == *topic.name) {
            effect.warnings.push(format!("Retention of topic {} waits for group {target}, and may then delete the records before the new offsets.", topic.name));
        }
    }
    if executes {
        commit_complete(pages, &reset, &plan, &effect)?;
    }
    Ok(effect)
}

pub(super) fn delete_offsets(pages: &Pages, group: &str, topic: &str, executes: bool) -> Result<Effect, Refused> {
    authorize(pages, Operation::Delete, ResourceType::Group, group)?;
    authorize(pages, Operation::Read, ResourceType::Topic, topic)?;
    let client = if executes { pages.client_within(CHANGE_WAIT_MAX) } else { pages.client() };
    let deletion = run_admin(OffsetDeletion::plan(&client, group, topic))?;
    if executes {
        run_admin(deletion.execute(&client))?;
    }
    let offsets: Vec<String> =
        deletion.offsets.iter().map(|(index, offset)| format!("{topic}-{index} at {offset}")).collect();
    let says = vec![format!("Deletes these offsets of group {group}: {}.", offsets.join(", "))];
    Ok(Effect { says, warnings: deletion.warnings.iter().map(|it| sentence(it)).collect(), ..Effect::default() })
}
