//! Creating, growing, purging and deleting topics.

use std::collections::BTreeMap;

use stream_admin::hold_change::HoldChange;
use stream_admin::holds::{purge_warning, topic_deletion_warning};
use stream_admin::impact::Impact;
use stream_admin::loss::{LossCounter, LossEstimate};
use stream_admin::purge::{LATE_RECORDS, parse_before};
use stream_admin::retention::Retention;
use stream_admin::time::format_moment;
use stream_admin::units::tiny_retention_warning;
use stream_admin::validation::{find_missing_schemas, subject_of_new_topic};
use stream_client::{Client, ConfigResource, OffsetSpec, Topic};
use stream_console::{Effect, Missing, Refused};
use stream_metadata::deletion_protection;
use stream_security::acl::{Operation, ResourceType};
use stream_wire::create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic};
use stream_wire::create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use stream_wire::delete_topics::{DeleteTopicState, DeleteTopicsRequest};

use super::{
    CHANGE_WAIT_MAX, Pages, TIMEOUT_MS, admin_refusal, authorize, call, check, no_topic, run, sentence, settings,
    shown, try_run,
};
use crate::monitoring::reports::gather::{Reports, gather};
use crate::monitoring::reports::{GroupScope, HoldScope, Query, group_rows};

/// A topic with a record that is newer than this still has producers (ms).
const RECENT_MS: i64 = 5 * 60_000;

pub(super) fn create(
    pages: &Pages,
    topic: &str,
    (partitions, replicas): (Option<i32>, Option<i16>),
    configuration: &[String],
    executes: bool,
) -> Result<Effect, Refused> {
    if !pages.broker.would_let_on_cluster(&pages.session, Operation::Create) {
        authorize(pages, Operation::Create, ResourceType::Topic, topic)?;
    }
    let configuration = settings(configuration)?;
    let configs = configuration
        .iter()
        .map(|(key, value)| CreatableTopicConfig { name: key.as_str().into(), value: Some(value.as_str().into()) });
    let new = CreatableTopic {
        name: topic.into(),
        num_partitions: partitions.unwrap_or(-1),
        replication_factor: replicas.unwrap_or(-1),
        configs: configs.collect(),
        ..CreatableTopic::default()
    };
    let request = CreateTopicsRequest { topics: vec![new], timeout_ms: TIMEOUT_MS, validate_only: !executes };
    let response = call(pages, &request)?;
    let created = response.topics.first();
    let result = created.map(|created| (created.error_code, created.error_message.as_ref()));
    check(&format!("topic {topic}"), result, executes)?;
    // The response has these numbers only for users with DescribeConfigs.
    let numbers = created.filter(|created| created.num_partitions > 0).map(|created| {
        format!(" Partitions: {}, replication factor: {}.", created.num_partitions, created.replication_factor)
    });
    let mut says = vec![format!("New topic: {topic}.{}", numbers.unwrap_or_default())];
    says.extend(configuration.iter().map(|(key, value)| format!("{key}: {}", shown(key, value))));
    // The topic may exist by now, so this must not fail.
    says.extend(hold_notes(&pages.client(), &HoldChange::of_new_topic(&configuration)).unwrap_or_default());
    let warnings = configuration.iter().filter_map(|(key, value)| tiny_retention_warning(key, value));
    let warnings = warnings.map(|warning| format!("With this configuration, {warning}.")).collect();

    let mut effect = Effect { says, warnings, ..Effect::default() };
    add_schema_check(pages, topic, subject_of_new_topic(topic, &configuration), &mut effect);
    Ok(effect)
}

/// Warns if the topic is to validate with a `subject` that has no schema.
pub(super) fn add_schema_check(pages: &Pages, topic: &str, subject: Option<String>, effect: &mut Effect) {
    let Some(subject) = subject else { return };
    let topics = [(topic.to_owned(), subject)];
    for missing in try_run(find_missing_schemas(&pages.client(), &topics)).unwrap_or_default() {
        let text = sentence(&missing.text);
        if missing.is_certain {
            effect.is_api_exempt |= effect.warnings.is_empty();
            effect.warnings.push(text);
        } else {
            effect.missing.push(Missing { broker: None, what: text });
        }
    }
}

pub(super) fn hold_notes(client: &Client, hold: &HoldChange) -> Result<Vec<String>, Refused> {
    Ok(try_run(hold.notes(client, &[]))?.iter().map(|note| format!("Note: {note}.")).collect())
}

pub(super) fn add_partitions(pages: &Pages, topic: &str, partitions: i32, executes: bool) -> Result<Effect, Refused> {
    authorize(pages, Operation::Alter, ResourceType::Topic, topic)?;
    let before = pages.broker.image().topic(topic).ok_or_else(|| no_topic(topic))?.partition_count();
    let wanted = CreatePartitionsTopic { name: topic.into(), count: partitions, assignments: None };
    let request = CreatePartitionsRequest { topics: vec![wanted], timeout_ms: TIMEOUT_MS, validate_only: !executes };
    let response = call(pages, &request)?;
    let result = response.results.first().map(|result| (result.error_code, result.error_message.as_ref()));
    check(&format!("topic {topic}"), result, executes)?;
    let says = vec![format!("Partitions of topic {topic}: {before} → {partitions}")];
    let warning = "New records of a key may go to another partition than its old ones. This cannot be undone.";
    Ok(Effect { says, warnings: vec![warning.to_owned()], ..Effect::default() })
}

pub(super) fn purge(
    pages: &Pages,
    name: &str,
    (partition, before): (Option<i32>, Option<&str>),
    ends: Option<&BTreeMap<i32, i64>>,
    executes: bool,
) -> Result<Effect, Refused> {
    authorize(pages, Operation::Delete, ResourceType::Topic, name)?;
    check_deletable(pages, name)?;
    let before = before.map(|text| parse_before(text, pages.broker.clock.wall().0)).transpose();
    let before = before.map_err(|reason| Refused::from(sentence(&reason)))?;
    let client = pages.client();
    let topic = run(stream_admin::purge::partitions_to_purge(&client, name, partition))?;
    let what = partition.map_or_else(|| format!("topic {name}"), |index| format!("partition {name}-{index}"));
    if pages.broker.would_let(&pages.session, Operation::DescribeConfigs, ResourceType::Topic, name) {
        let entries = run(client.describe_configs(&ConfigResource::topic(name), false))?;
        let policy = entries.into_iter().find(|entry| entry.name == "cleanup.policy").and_then(|entry| entry.value);
        if policy.is_some_and(|policy| !policy.contains("delete")) {
            return Err(format!("Topic {name} cannot be purged: its cleanup.policy does not include delete.").into());
        }
    }
    let is_offline = topic.partitions.iter().any(|partition| partition.leader < 0);

    // Before the estimate, so that this is an upper bound.
    let ends = match ends {
        Some(ends) => Some(ends.clone()),
        None if is_offline || (executes && before.is_none()) => None,
        None => run(stream_admin::purge::plan_purge(&client, &topic, before))?,
    };
    // Without its offsets, a purge by time would count and delete every record.
    if before.is_some() && ends.is_none() {
        return Err(Refused::unavailable(
            "Nothing was deleted, because some partitions are offline or did not respond.",
        ));
    }
    let what = before.map_or_else(|| what.clone(), |before| format!("{what} before {}", format_moment(before)));
    let late_records = before.map(|_| sentence(LATE_RECORDS));
    if executes {
        let client = pages.client_within(CHANGE_WAIT_MAX);
        let purged = try_run(stream_admin::purge::purge(&client, &topic, ends.as_ref()))?.map_err(admin_refusal);
        purged.map_err(|refused| if is_offline { Refused::unavailable(refused.why) } else { refused })?;
        let says = [format!("Purged {what}.")].into_iter().chain(late_records).collect();
        return Ok(Effect { says, ..Effect::default() });
    }

    let estimate = run(LossCounter::new(&client).of_purge(&topic, ends.as_ref()))?;
    let mut impact = Impact::default();
    let loss = format!("Purging {what} deletes {}", lost(&estimate));
    let mut warnings = vec![deletion_warning(pages, name, &loss, &estimate, true, &mut impact)];
    let image = pages.broker.image();
    let holds = HoldScope::Topic(name.to_owned()).select(&pages.broker, &pages.session, &image);
    warnings.extend(purge_warning(holds.into_iter().map(|(_, group)| group)).map(|warning| warning + "."));
    if is_offline {
        warnings.push("The purge fails while a partition is offline. Wait for it, or purge single partitions.".into());
    }
    let stays = "The topic, its configuration and the committed offsets of groups stay, and so do records that arrive after this preview.";
    Ok(Effect {
        says: late_records.into_iter().chain([stays.to_owned()]).collect(),
        pinned: ends.map(|ends| (name.to_owned(), ends)).into_iter().collect(),
        warnings,
        impact,
        missing: missing(name, &estimate),
        ..Effect::default()
    })
}

pub(super) fn delete(pages: &Pages, name: &str, executes: bool) -> Result<Effect, Refused> {
    if !pages.broker.would_let_on_cluster(&pages.session, Operation::Delete) {
        authorize(pages, Operation::Delete, ResourceType::Topic, name)?;
    }
    check_deletable(pages, name)?;
    if stream_admin::purge::holds_cluster_state(name) {
        return Err(format!("Topic {name} is internal, and cannot be deleted in the console.").into());
    }
    if !executes {
        return preview_delete(pages, name);
    }
    let state = DeleteTopicState { name: Some(name.into()), ..DeleteTopicState::default() };
    let request = DeleteTopicsRequest { topics: vec![state], timeout_ms: TIMEOUT_MS, ..DeleteTopicsRequest::default() };
    let response = call(pages, &request)?;
    let result = response.responses.first().map(|result| (result.error_code, result.error_message.as_ref()));
    check(&format!("topic {name}"), result, executes)?;
    Ok(Effect { says: vec![format!("Deleted topic {name}.")], ..Effect::default() })
}

/// The clause `loss`, and until when it can be undone. Both are added to `impact`.
pub(super) fn deletion_warning(
    pages: &Pages,
    name: &str,
    loss: &str,
    estimate: &LossEstimate,
    keeps_topic: bool,
    impact: &mut Impact,
) -> String {
    let window_ms = pages.broker.store.undo_window_ms(&pages.broker.image(), name);
    impact.add_deletion(name, &estimate.deletion, window_ms);
    impact.measured(format!("{loss}. {}", stream_admin::undo::sentence(name, window_ms, keeps_topic)))
}

fn check_deletable(pages: &Pages, name: &str) -> Result<(), Refused> {
    let (image, key) = (pages.broker.image(), deletion_protection::KEY);
    image.topic(name).ok_or_else(|| no_topic(name))?;
    if image.is_deletion_protected(name) {
        return Err(format!(
            "Topic {name} is protected (POLICY_VIOLATION). Remove {key} from its configuration first."
        )
        .into());
    }
    Ok(())
}

fn preview_delete(pages: &Pages, name: &str) -> Result<Effect, Refused> {
    let mut impact = Impact::default();
    let mut warning = |lost: &str, estimate: &LossEstimate| {
        deletion_warning(pages, name, &format!("Deleting topic {name} deletes {lost}"), estimate, false, &mut impact)
    };
    if !pages.sees_topic(name) {
        let warnings = vec![warning("all of its records", &LossEstimate::default())];
        return Ok(Effect { warnings, impact, missing: vec![uncountable(name)], ..Effect::default() });
    }
    let client = pages.client();
    let topic = run(client.topic(name))?;
    let estimate = run(LossCounter::new(&client).of(&topic, Retention::default(), Retention::NOTHING))?;
    let mut warnings = vec![warning(&lost(&estimate), &estimate)];
    let image = pages.broker.image();
    let holds = HoldScope::Topic(name.to_owned()).select(&pages.broker, &pages.session, &image);
    warnings.extend(topic_deletion_warning(holds.into_iter().map(|(_, group)| group)).map(|warning| warning + "."));
    let query = Query {
        set_aside_of: Some(name.to_owned()),
        groups: Some(GroupScope::Reading(name.to_owned())),
        subscriptions: true,
        ..Query::default()
    };
    let reports = gather(pages, &query);
    warnings.extend(subscribers_warning(&reports, &estimate));
    warnings.extend(set_aside_warning(reports, name));
    let mut says = vec![format!("Partitions: {}", topic.partitions.len())];
    if has_recent_records(pages, &client, &topic, &estimate)? {
        let warning = "Records were produced in the last five minutes. Those that follow are deleted too, and a producer may re-create the topic.";
        warnings.push(warning.to_owned());
    } else if estimate.uncounted.is_empty() {
        // Part of the plan: if records arrive, the deletion is previewed again.
        says.push(format!("Offsets: {}", estimate.loss.records));
    }
    if !estimate.groups.is_empty() {
        let groups: Vec<&str> = estimate.groups.iter().map(String::as_str).collect();
        warnings.push(format!("These groups lose their committed offsets in it: {}.", groups.join(", ")));
    }
    Ok(Effect { says, warnings, impact, missing: missing(name, &estimate), ..Effect::default() })
}

/// Names the readers that the estimate lacks, because it goes by committed offsets.
fn subscribers_warning(reports: &Reports, estimate: &LossEstimate) -> Option<String> {
    let mut groups: Vec<&str> = group_rows::reported(reports).into_keys().collect();
    groups.retain(|group| !estimate.groups.contains(*group));
    (!groups.is_empty())
        .then(|| format!("These groups consume it, and may have unread records: {}.", groups.join(", ")))
}

fn set_aside_warning(gathered: Reports, name: &str) -> Option<String> {
    let silent: Vec<i32> = gathered.unreachable().map(|(node, _)| node.get()).collect();
    let mut copies = Vec::new();
    for (node, report) in gathered.reports {
        copies.extend(report.set_aside.into_iter().map(|copy| (node.get(), copy)));
    }
    stream_admin::set_aside::clause(&copies, &silent).map(|clause| format!("Topic {name}: {clause}."))
}

fn has_recent_records(pages: &Pages, client: &Client, topic: &Topic, estimate: &LossEstimate) -> Result<bool, Refused> {
    let is_counted = |index: &i32| estimate.uncounted.values().all(|uncounted| !uncounted.contains(index));
    let counted: Vec<i32> = topic.partitions.iter().map(|partition| partition.index).filter(is_counted).collect();
    let since = OffsetSpec::At(pages.broker.clock.wall().0 - RECENT_MS);
    let offsets = run(client.list_offsets_online(&topic.name, &counted, since))?;
    Ok(offsets.found.values().any(|found| found.offset >= 0))
}

/// What a change deletes, as the object of a sentence.
pub(super) fn lost(estimate: &LossEstimate) -> String {
    let counted = if estimate.loss.records > 0 { estimate.loss.text() } else { "0 records".to_owned() };
    match estimate.uncounted.values().map(Vec::len).sum::<usize>() {
        0 => counted,
        1 => format!("an unknown number of records in 1 unavailable partition, and {counted}"),
        count => format!("an unknown number of records in {count} unavailable partitions, and {counted}"),
    }
}

/// What an estimate lacks.
pub(super) fn missing(topic: &str, estimate: &LossEstimate) -> Vec<Missing> {
    let partitions = estimate.uncounted.iter().map(|(why, partitions)| Missing::partitions(topic, partitions, why));
    let others = [
        (
            estimate.lacks_sizes,
            "Partition sizes are missing, so every record is counted; they need Describe on the cluster.",
        ),
        (estimate.lacks_groups, "Consumer groups are missing: a coordinator refused, or did not respond."),
        (estimate.lacks_holds, "The groups that retention waits for are missing, so what they keep is counted too."),
        (
            estimate.may_hide_groups && !estimate.lacks_groups,
            "Groups that you may not describe are missing; listing all needs Describe on the cluster.",
        ),
    ];
    let others = others.into_iter().filter(|(is_missing, _)| *is_missing);
    partitions.chain(others.map(|(_, what)| Missing { broker: None, what: what.to_owned() })).collect()
}

/// For a user who may change a topic but not list its offsets.
pub(super) fn uncountable(topic: &str) -> Missing {
    Missing { broker: None, what: format!("The number of records is missing: it needs Describe on topic {topic}.") }
}
