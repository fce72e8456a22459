//! Changes that somebody asks for in the console: requests to the handlers for clients, in their name. What a change would do is asked in the
//! same way where Kafka has such a question, else told from what this broker holds.

use std::collections::BTreeMap;

use stream_cli::LettersToReplay;
use stream_client::partition_for_key;
use stream_codec::batch::{BatchBuilder, RecordHeader};
use stream_codec::{Records, Str};
use stream_http::console::{Change, Effect, Refused, Setting};
use stream_log::ReadBound;
use stream_metadata::image::SCHEMAS_TOPIC;
use stream_metadata::{ConfigResource, ConfigResourceType};
use stream_security::acl::{Operation, ResourceType};
use stream_types::ErrorCode;
use stream_wire::api::Request;
use stream_wire::create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic};
use stream_wire::create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use stream_wire::delete_groups::DeleteGroupsRequest;
use stream_wire::delete_topics::{DeleteTopicState, DeleteTopicsRequest};
use stream_wire::incremental_alter_configs::{AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest};
use stream_wire::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use tokio::runtime::Handle;

use super::{Pages, dead_letters, groups, offsets, schemas, topics};
use crate::handlers::ask;

/// How long a change may take (ms).
const TIMEOUT_MS: i32 = 30_000;
/// Of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;

/// Does it, or says what it would do.
pub(super) fn change(pages: &Pages, change: &Change, executes: bool) -> Result<Effect, Refused> {
    let mut effect = match change {
        Change::CreateTopic { topic, partitions, replicas, configuration } => {
            create(pages, topic, (*partitions, *replicas), configuration, executes)
        }
        Change::Configure { topic, configuration } => configure(pages, topic, configuration, executes),
        Change::AddPartitions { topic, partitions } => add_partitions(pages, topic, *partitions, executes),
        Change::DeleteTopic { topic } => delete_topic(pages, topic, executes),
        Change::Send { topic, partition, key, value, headers } => {
            let record = Record { key: key.as_deref(), value: value.as_deref(), headers };
            send(pages, topic, *partition, &record, executes)
        }
        Change::ResetOffsets { group, topic, to } => offsets::reset(pages, group, topic.as_deref(), to, executes),
        Change::DeleteGroup { group } => delete_group(pages, group, executes),
        Change::RegisterSchema { subject, kind, schema, uses } => {
            schemas::register(pages, (subject, kind), schema, uses, executes)
        }
        Change::Replay { letters, topic, reason, again } => {
            let (topic, reason) = (topic.as_deref(), reason.as_deref());
            dead_letters::replay(pages, LettersToReplay { letters, topic, reason, again: *again }, executes)
        }
    }?;
    effect.is_done = executes;
    Ok(effect)
}

/// Asks a handler, and waits for it. Blocks: not for tasks.
pub(super) fn answered<R: Request>(pages: &Pages, version: i16, request: &R) -> Result<R::Response, Refused> {
    let answer = Handle::current().block_on(ask(&pages.broker, &pages.session, version, request));
    answer.map_err(|reason| Refused::from(format!("The broker could not answer: {reason}.")))
}

/// What an answer says of one thing.
pub(super) fn outcome(code: i16, message: Option<&Str>, what: &str) -> Result<(), Refused> {
    let error = ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError);
    let why = match error {
        ErrorCode::None => return Ok(()),
        ErrorCode::TopicAuthorizationFailed
        | ErrorCode::GroupAuthorizationFailed
        | ErrorCode::ClusterAuthorizationFailed => {
            return Err(Refused { is_forbidden: true, why: format!("You may not {what}.") });
        }
        _ => message
            .filter(|message| !message.is_empty())
            .map_or_else(|| format!("Not done: {error}."), ToString::to_string),
    };
    Err(Refused::from(why))
}

fn no_answer() -> Refused {
    Refused::from("The broker's answer says nothing of it.".to_owned())
}

fn settings(lines: &[String]) -> Result<Vec<(String, String)>, Refused> {
    lines.iter().map(|line| stream_cli::setting(line)).collect::<Result<_, _>>().map_err(Refused::from)
}

fn shown(key: &str, value: &str) -> String {
    format!("{value}{}", stream_cli::meaning(key, Some(value)))
}

fn create(
    pages: &Pages,
    topic: &str,
    (partitions, replicas): (Option<i32>, Option<i16>),
    configuration: &[String],
    executes: bool,
) -> Result<Effect, Refused> {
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
    let answer = answered(pages, 7, &request)?;
    let created = answer.topics.first().ok_or_else(no_answer)?;
    outcome(created.error_code, created.error_message.as_ref(), &format!("create the topic {topic}"))?;
    let (partitions, replicas) = (created.num_partitions, created.replication_factor);
    let mut says =
        vec![format!("The topic {topic} is created. Partitions: {partitions}, replicas of each: {replicas}.")];
    says.extend(configuration.iter().map(|(key, value)| format!("{key} is {}.", shown(key, value))));
    Ok(Effect { says, ..Effect::default() })
}

fn configure(pages: &Pages, topic: &str, lines: &[String], executes: bool) -> Result<Effect, Refused> {
    let known = topics::one(pages, topic).ok_or_else(|| no_topic(topic))?.configuration;
    let known: BTreeMap<&str, &Setting> = known.iter().map(|entry| (entry.name.as_str(), entry)).collect();
    let before = |key: &str| known.get(key).and_then(|entry| entry.value.clone()).unwrap_or_default();
    let is_own = |key: &str| known.get(key).is_some_and(|entry| entry.source == topics::OWN);
    let mut changes = settings(lines)?;
    changes.retain(|(key, value)| if value.is_empty() { is_own(key) } else { !is_own(key) || before(key) != *value });
    if changes.is_empty() {
        return Err(Refused::from("Nothing changes: the topic has these values already.".to_owned()));
    }
    let configs = changes.iter().map(|(key, value)| AlterableConfig {
        name: key.as_str().into(),
        config_operation: if value.is_empty() { DELETE } else { SET },
        value: (!value.is_empty()).then(|| value.as_str().into()),
    });
    let resource = AlterConfigsResource {
        resource_type: ConfigResourceType::Topic.code(),
        resource_name: topic.into(),
        configs: configs.collect(),
    };
    let may_see = pages.broker.would_let(&pages.session, Operation::DescribeConfigs, ResourceType::Topic, topic);
    let line = |(key, value): &(String, String)| {
        let after = if value.is_empty() { "its default".to_owned() } else { shown(key, value) };
        match before(key) {
            before if may_see && !before.is_empty() => format!("{key} is {after}; it was {}.", shown(key, &before)),
            _ => format!("{key} is {after}."),
        }
    };
    let says = changes.iter().map(line).collect();
    let warnings = changes.iter().filter_map(|(key, value)| lost(pages, topic, key, value)).collect();
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: !executes };
    let answer = answered(pages, 1, &request)?;
    let altered = answer.responses.first().ok_or_else(no_answer)?;
    outcome(altered.error_code, altered.error_message.as_ref(), &format!("configure the topic {topic}"))?;
    Ok(Effect { says, warnings, ..Effect::default() })
}

/// The records that a shorter retention deletes, as far as this broker holds them.
fn lost(pages: &Pages, topic: &str, key: &str, value: &str) -> Option<String> {
    let kept_ms: i64 = value.parse().ok().filter(|kept| *kept >= 0 && key == "retention.ms")?;
    let broker = &pages.broker;
    let oldest = broker.clock.wall().0.saturating_sub(kept_ms);
    let image = broker.image();
    let topic = image.topic(topic)?;
    let held = topic.partitions.keys().filter_map(|index| broker.partitions.get(topic.id, *index));
    let old: i64 = held
        .filter_map(|partition| {
            let reader = partition.reader()?;
            let (start, end) = (reader.log_start().get(), reader.high_watermark().get());
            let first_kept = reader.offset_for_time(oldest, ReadBound::HighWatermark).ok()?;
            Some(first_kept.map_or(end, |found| found.offset.get()) - start)
        })
        .sum();
    (old > 0).then(|| format!("up to {old} records are older than that, and will be deleted."))
}

fn add_partitions(pages: &Pages, topic: &str, partitions: i32, executes: bool) -> Result<Effect, Refused> {
    let before = pages.broker.image().topic(topic).ok_or_else(|| no_topic(topic))?.partition_count();
    let wanted = CreatePartitionsTopic { name: topic.into(), count: partitions, assignments: None };
    let request = CreatePartitionsRequest { topics: vec![wanted], timeout_ms: TIMEOUT_MS, validate_only: !executes };
    let answer = answered(pages, 3, &request)?;
    let grown = answer.results.first().ok_or_else(no_answer)?;
    outcome(grown.error_code, grown.error_message.as_ref(), &format!("change the topic {topic}"))?;
    let says = vec![format!("The topic {topic} has {partitions} partitions; it had {before}.")];
    let warnings = vec![
        "new records of a key may be in another partition than its old ones, and there is no way back.".to_owned(),
    ];
    Ok(Effect { says, warnings, ..Effect::default() })
}

fn no_topic(topic: &str) -> Refused {
    Refused::from(format!("There is no topic {topic}. It may have been deleted."))
}

fn delete_topic(pages: &Pages, topic: &str, executes: bool) -> Result<Effect, Refused> {
    let found = topics::one(pages, topic).ok_or_else(|| no_topic(topic))?;
    if found.row.is_internal || topic == SCHEMAS_TOPIC {
        let why =
            "holds what the cluster itself has to remember: offsets of groups, or schemas. It is not deleted here.";
        return Err(Refused::from(format!("The topic {topic} {why}")));
    }
    let (partitions, records) = (found.row.partitions, found.row.records);
    let mut warnings = vec![format!(
        "the topic {topic} is deleted with everything in it: {records} records, partitions: {partitions}. There is no way back."
    )];
    if found.row.messages_in > 1.0 {
        warnings.push("producers wrote to it in the last minutes; some of them would create it anew.".to_owned());
    }
    let readers: Vec<&str> =
        found.readers.iter().map(|reader| reader.group.as_str()).filter(|group| pages.sees_group(group)).collect();
    if !readers.is_empty() {
        warnings.push(format!("groups have read it: {}.", readers.join(", ")));
    }
    if !executes {
        if !pages.broker.would_let(&pages.session, Operation::Delete, ResourceType::Topic, topic) {
            return Err(Refused { is_forbidden: true, why: format!("You may not delete the topic {topic}.") });
        }
        return Ok(Effect { warnings, ..Effect::default() });
    }
    let state = DeleteTopicState { name: Some(topic.into()), ..DeleteTopicState::default() };
    let request = DeleteTopicsRequest { topics: vec![state], timeout_ms: TIMEOUT_MS, ..DeleteTopicsRequest::default() };
    let answer = answered(pages, 6, &request)?;
    let deleted = answer.responses.first().ok_or_else(no_answer)?;
    outcome(deleted.error_code, deleted.error_message.as_ref(), &format!("delete the topic {topic}"))?;
    Ok(Effect { says: vec![format!("The topic {topic} is deleted.")], ..Effect::default() })
}

/// What somebody typed.
struct Record<'a> {
    key: Option<&'a str>,
    value: Option<&'a str>,
    headers: &'a [String],
}

fn send(
    pages: &Pages,
    topic: &str,
    partition: Option<i32>,
    record: &Record<'_>,
    executes: bool,
) -> Result<Effect, Refused> {
    let broker = &pages.broker;
    let count = broker.image().topic(topic).ok_or_else(|| no_topic(topic))?.partition_count();
    let count = i32::try_from(count).unwrap_or(i32::MAX);
    let of_key = || record.key.map_or(0, |key| partition_for_key(key.as_bytes(), count));
    let index = partition.unwrap_or_else(of_key);
    if !(0..count).contains(&index) {
        return Err(Refused::from(format!("The topic {topic} has the partitions 0 to {}.", count - 1)));
    }
    let header = |line: &String| {
        let (name, value) = line.split_once('=')?;
        Some(RecordHeader { key: name.as_bytes().to_vec().into(), value: Some(value.as_bytes().to_vec().into()) })
    };
    let headers: Option<Vec<RecordHeader>> = record.headers.iter().map(header).collect();
    let headers =
        headers.ok_or_else(|| Refused::from("A header is written NAME=VALUE, one in each line.".to_owned()))?;
    if !executes {
        if !broker.would_let(&pages.session, Operation::Write, ResourceType::Topic, topic) {
            return Err(Refused { is_forbidden: true, why: format!("You may not write to the topic {topic}.") });
        }
        let bytes = record.value.map_or(0, str::len);
        let image = broker.image();
        let validation = image.configs().value(&ConfigResource::topic(topic), "hanzo.validation");
        let then = match validation {
            None | Some("off") => "Consumers will see it.",
            Some(_) => "Consumers will see it, if it fits the topic's schema.",
        };
        let says = vec![format!("A record of {bytes} bytes is appended to {topic}-{index}. {then}")];
        return Ok(Effect { says, ..Effect::default() });
    }
    let mut builder = BatchBuilder::new();
    builder.push(broker.clock.wall().0, record.key.map(str::as_bytes), record.value.map(str::as_bytes), &headers);
    let records = builder.build().map_err(|error| Refused::from(error.to_string()))?;
    let data = PartitionProduceData { index, records: Some(Records::from(records)) };
    let data = TopicProduceData { name: topic.into(), partition_data: vec![data], ..TopicProduceData::default() };
    let request =
        ProduceRequest { acks: -1, timeout_ms: TIMEOUT_MS, topic_data: vec![data], ..ProduceRequest::default() };
    let moved = || broker.problems.of(topic).map_or(0, |problems| problems.count);
    let moved_before = moved();
    let answer = answered(pages, 12, &request)?;
    let written = answer.responses.first().and_then(|topic| topic.partition_responses.first()).ok_or_else(no_answer)?;
    if ErrorCode::from_code(written.error_code) == Some(ErrorCode::NotLeaderOrFollower) {
        let why = format!("{topic}-{index} is led by another broker: send it in the console of that one.");
        return Err(Refused::from(why));
    }
    let first = written.record_errors.first().and_then(|error| error.batch_index_error_message.as_ref());
    outcome(written.error_code, first.or(written.error_message.as_ref()), &format!("write to the topic {topic}"))?;
    if moved() > moved_before {
        // The reasons of other users quote their records.
        let user = pages.session.principal.to_string();
        let why =
            broker.problems.of(topic).unwrap_or_default().last.into_iter().find(|problem| problem.sender.user == user);
        let why = why.map(|problem| format!(" {}: {}.", problem.path, problem.message)).unwrap_or_default();
        return Err(Refused::from(format!("It does not fit the topic's schema, and is a dead letter now.{why}")));
    }
    Ok(Effect {
        says: vec![format!("It is in {topic}-{index} at offset {}.", written.base_offset)],
        ..Effect::default()
    })
}

fn delete_group(pages: &Pages, group: &str, executes: bool) -> Result<Effect, Refused> {
    let Some(found) = groups::one(pages, group)? else {
        return Err(Refused::from(format!("There is no group {group} at this broker.")));
    };
    if !found.members.is_empty() {
        return Err(offsets::is_busy(group, found.members.len()));
    }
    if !executes {
        if !pages.broker.would_let(&pages.session, Operation::Delete, ResourceType::Group, group) {
            return Err(Refused { is_forbidden: true, why: format!("You may not delete the group {group}.") });
        }
        let warning =
            format!("the group {group} forgets how far it has read {} topics. There is no way back.", found.row.topics);
        return Ok(Effect { warnings: vec![warning], ..Effect::default() });
    }
    let answer = answered(pages, 2, &DeleteGroupsRequest { groups_names: vec![group.into()] })?;
    let deleted = answer.results.first().ok_or_else(no_answer)?;
    outcome(deleted.error_code, None, &format!("delete the group {group}"))?;
    Ok(Effect { says: vec![format!("The group {group} is deleted.")], ..Effect::default() })
}
