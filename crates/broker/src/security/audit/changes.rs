//! What a command of the controller has changed, in words: one text for each thing.

use std::collections::{HashMap, HashSet};

use stream_codec::stored::metadata::DelegationTokenRecord;
use stream_metadata::acl::AclBinding;
use stream_metadata::commands::mirror::{AlterMirrors, SecurityCopy};
use stream_metadata::commands::{
    AlterConfigsReply, AlterUserScramCredentials, ApiError, ConfigChange, ConfigOperation, CreateTopics,
    CreateTopicsReply, ElectionType, FeatureUpdate, NewTopic, QuotaChange, RestoreTopic, SuppliedEvent,
};
use stream_metadata::config_def;
use stream_metadata::image::QuotaEntity;
use stream_metadata::{Command, ConfigResource, ConfigResourceType, Reply};
use stream_security::acl::{Operation, PatternType, Permission, ResourceType};
use stream_security::sasl::scram::ScramMechanism;
use stream_types::TopicPartition;

/// What stands for a value that nobody may read.
const HIDDEN: &str = "(hidden)";

/// Kafka's name of the request, and what it changed; nothing where it was refused or only validated.
pub(super) fn of(command: &Command, reply: &Reply) -> (&'static str, Vec<String>) {
    match (command, reply) {
        (Command::CreateTopics(asked), Reply::CreateTopics(reply)) if !asked.validate_only => {
            ("CreateTopics", created(asked, reply))
        }
        (Command::DeleteTopics(_), Reply::DeleteTopics(reply)) => {
            let deleted = reply.topics.iter().filter(|topic| topic.error.is_none());
            let text = |name: &Option<String>| format!("topic {}", name.as_deref().unwrap_or_default());
            ("DeleteTopics", deleted.map(|topic| text(&topic.name)).collect())
        }
        (Command::CreatePartitions(asked), Reply::CreatePartitions(reply)) if !asked.validate_only => {
            let counts: HashMap<&str, i32> = asked.topics.iter().map(|topic| (&*topic.name, topic.count)).collect();
            let count = |name| counts.get(name).copied().unwrap_or(0);
            let grown = granted(&reply.topics).map(|name| partition_count(name, count(name)));
            ("CreatePartitions", grown.collect())
        }
        (
            Command::RestoreTopic(RestoreTopic::Begin { topic, validate_only: false, .. }),
            Reply::RestoreTopic(Ok(_)),
        ) => ("RestoreTopic", vec![format!("topic {}", topic.name)]),
        (Command::AlterConfigs(asked), Reply::AlterConfigs(reply)) if !asked.validate_only => {
            ("AlterConfigs", altered(&asked.resources, reply, push_value))
        }
        (Command::IncrementalAlterConfigs(asked), Reply::IncrementalAlterConfigs(reply)) if !asked.validate_only => {
            ("IncrementalAlterConfigs", altered(&asked.resources, reply, push_change))
        }
        (Command::AlterUserScramCredentials(asked), Reply::AlterUserScramCredentials(reply)) => {
            let done: HashSet<&str> = granted(&reply.users).collect();
            ("AlterUserScramCredentials", scram_users(asked, |user| done.contains(user)))
        }
        (Command::ElectLeaders(asked), Reply::ElectLeaders(reply)) => {
            let elected = reply.partitions.iter().filter(|election| election.error.is_none());
            let text = elected.map(|elected| format!("partition {} {}", elected.partition, election(asked.election)));
            ("ElectLeaders", text.collect())
        }
        (Command::AlterPartitionReassignments(asked), Reply::AlterPartitionReassignments(reply)) => {
            let begun = asked.partitions.iter().zip(&reply.results).filter(|(_, result)| result.is_ok());
            let text = begun.map(|(asked, _)| reassignment(&asked.partition, asked.replicas.as_deref()));
            ("AlterPartitionReassignments", text.collect())
        }
        (Command::CreateAcls(asked), Reply::CreateAcls(reply)) => {
            let kept = asked.acls.iter().zip(&reply.results).filter(|(_, result)| result.is_ok());
            ("CreateAcls", kept.map(|(acl, _)| acl_text(&acl.binding())).collect())
        }
        (Command::DeleteAcls(_), Reply::DeleteAcls(reply)) => {
            let gone = reply.results.iter().flatten().flatten();
            ("DeleteAcls", gone.map(|acl| acl_text(&AclBinding::from(acl))).collect())
        }
        (_, Reply::CreateDelegationToken(Ok(token))) => ("CreateDelegationToken", vec![new_token(token)]),
        (_, Reply::RenewDelegationToken(Ok(token))) => ("RenewDelegationToken", vec![token_end(token)]),
        (_, Reply::ExpireDelegationToken(Ok(token))) => ("ExpireDelegationToken", vec![token_end(token)]),
        (Command::AlterClientQuotas(asked), Reply::AlterClientQuotas(reply)) if !asked.validate_only => {
            let pairs = asked.entries.iter().zip(&reply.entries).filter(|(_, (_, outcome))| outcome.is_ok());
            ("AlterClientQuotas", pairs.map(|((entity, changes), _)| quotas(entity, changes)).collect())
        }
        (Command::UnregisterBroker(asked), Reply::UnregisterBroker(Ok(_))) => {
            ("UnregisterBroker", vec![format!("broker {}", asked.broker_id)])
        }
        (Command::UnregisterController(asked), Reply::UnregisterController(Ok(()))) => {
            ("UnregisterController", vec![format!("node {}", asked.controller_id)])
        }
        (Command::UpdateFeatures(asked), Reply::UpdateFeatures(Ok(()))) if !asked.validate_only => {
            ("UpdateFeatures", asked.updates.iter().map(new_level).collect())
        }
        (Command::AlterMirrors(AlterMirrors::CopySecurity(copy)), Reply::AlterMirrors(Ok(refused))) => {
            ("CopyMirrorSecurity", copied_security(copy, refused.len()))
        }
        _ => ("", Vec::new()),
    }
}

/// The actions and texts of what a broker has changed by itself.
pub(super) fn by_broker(command: &Command, reply: &Reply) -> Vec<(&'static str, String)> {
    match reply {
        Reply::DeclareAcls(declared) => {
            let added = declared.added.iter().map(|acl| ("CreateAcls", stream_config::acl_text(acl)));
            let removed = declared.removed.iter().map(|acl| ("DeleteAcls", stream_config::acl_text(acl)));
            added.chain(removed).collect()
        }
        Reply::RemoveExpiredTokens(ids) => {
            ids.iter().map(|id| ("ExpireDelegationToken", format!("token {id} has expired"))).collect()
        }
        Reply::AlterUserScramCredentials(reply) => {
            let removed = "removed the stored credentials that equal its declared password";
            granted(&reply.users).map(|user| ("AlterUserScramCredentials", format!("user {user}: {removed}"))).collect()
        }
        _ => with_action(of(command, reply)),
    }
}

/// Pairs each text with the action.
pub(super) fn with_action((action, texts): (&'static str, Vec<String>)) -> Vec<(&'static str, String)> {
    texts.into_iter().map(|what| (action, what)).collect()
}

/// Those of a command's supplied events that its reply confirms.
pub(super) fn confirmed<'a>(events: &'a [SuppliedEvent], reply: &Reply) -> Vec<&'a SuppliedEvent> {
    match reply {
        Reply::AlterMirrors(Ok(refused)) => {
            let refused: HashSet<&str> = refused.iter().map(|(name, _)| name.as_str()).collect();
            events.iter().filter(|event| event.topic.as_deref().is_none_or(|topic| !refused.contains(topic))).collect()
        }
        Reply::AlterConsoleSession(Ok(()))
        | Reply::ClaimStore(())
        | Reply::CommitManifest(Ok(()))
        | Reply::ReportReplica(Ok(_)) => events.iter().collect(),
        _ => Vec::new(),
    }
}

/// One text, or none if everything was refused.
pub(super) fn copied_security(copy: &SecurityCopy, refused: usize) -> Vec<String> {
    let (added, removed) = (copy.new_acls.len(), copy.removed_acls.len());
    let (quotas, groups) = (copy.quotas.len(), copy.group_configs.len());
    if refused >= added + removed + quotas + groups {
        return Vec::new();
    }

    vec![format!("acls_added={added} acls_removed={removed} quotas={quotas} refused={refused} groups={groups}")]
}

fn created(asked: &CreateTopics, reply: &CreateTopicsReply) -> Vec<String> {
    let mut texts = Vec::new();
    // What was created was named once.
    let wanted: HashMap<&str, &NewTopic> = asked.topics.iter().map(|topic| (&*topic.name, topic)).collect();
    for (name, outcome) in &reply.topics {
        let Ok(created) = outcome else { continue };
        let (partitions, replicas) = (created.partition_count, created.replication_factor);
        let mut text = format!("topic {name} partitions={partitions} replicas={replicas}");
        for value in wanted.get(name.as_str()).into_iter().flat_map(|topic| &topic.configs) {
            push_value(&mut text, value);
        }
        texts.push(text);
    }
    texts
}

pub(super) fn partition_count(topic: &str, count: i32) -> String {
    format!("topic {topic} partitions={count}")
}

pub(super) fn election(kind: ElectionType) -> &'static str {
    match kind {
        ElectionType::Preferred => "election=preferred",
        ElectionType::Unclean => "election=unclean",
    }
}

pub(super) fn reassignment(partition: &TopicPartition, replicas: Option<&[i32]>) -> String {
    let Some(replicas) = replicas else { return format!("partition {partition} reassignment taken back") };
    let replicas: Vec<String> = replicas.iter().map(i32::to_string).collect();
    format!("partition {partition} replicas={}", replicas.join(","))
}

pub(super) fn new_level(update: &FeatureUpdate) -> String {
    format!("feature {} level={}", update.name, update.level)
}

fn new_token(token: &DelegationTokenRecord) -> String {
    let DelegationTokenRecord { token_id, owner, requester, .. } = token;
    format!("token {token_id} owner={owner} requester={requester}")
}

fn token_end(token: &DelegationTokenRecord) -> String {
    let DelegationTokenRecord { token_id, expiration_timestamp, .. } = token;
    format!("token {token_id} until={expiration_timestamp}")
}

pub(crate) fn acl_text(acl: &AclBinding<'_>) -> String {
    let permission = Permission::from_code(acl.permission_type).map_or("?", Permission::name);
    let operation = Operation::from_code(acl.operation).map_or("?", Operation::name);
    let resource = ResourceType::from_code(acl.resource_type).map_or("?", ResourceType::name);
    let pattern = PatternType::from_code(acl.pattern_type).map_or("?", PatternType::name);
    let AclBinding { resource_name, principal, host, .. } = acl;
    format!("acl {permission} {operation} on {resource} {pattern} {resource_name} for {principal} from {host}")
}

/// Of the users for which `is_done` holds.
pub(super) fn scram_users(asked: &AlterUserScramCredentials, is_done: impl Fn(&str) -> bool) -> Vec<String> {
    let name = |mechanism| ScramMechanism::from_code(mechanism).map_or("unknown", ScramMechanism::name);
    let gone = asked.deletions.iter().filter(|(user, _)| is_done(user));
    let gone = gone.map(|(user, mechanism)| format!("user {user} {} removed", name(*mechanism)));
    let set = asked.upsertions.iter().filter(|set| is_done(&set.user));
    let set = set.map(|set| format!("user {} {} iterations={}", set.user, name(set.mechanism), set.iterations));
    gone.chain(set).collect()
}

fn granted(outcomes: &[(String, Result<(), ApiError>)]) -> impl Iterator<Item = &str> {
    outcomes.iter().filter(|(_, outcome)| outcome.is_ok()).map(|(name, _)| name.as_str())
}

fn altered<T>(
    asked: &[(ConfigResource, Vec<T>)],
    reply: &AlterConfigsReply,
    push: impl Fn(&mut String, &T),
) -> Vec<String> {
    let mut texts = Vec::new();
    // What was changed was named once.
    let changes: HashMap<&ConfigResource, &Vec<T>> =
        asked.iter().map(|(resource, changes)| (resource, changes)).collect();
    for (resource, _) in reply.resources.iter().filter(|(_, outcome)| outcome.is_ok()) {
        let changes = changes.get(resource).map_or(&[][..], |changes| changes.as_slice());
        texts.push(configs(resource, changes, &push));
    }
    texts
}

pub(super) fn configs<T>(resource: &ConfigResource, changes: &[T], push: impl Fn(&mut String, &T)) -> String {
    let mut text = format!("{} {}", kind_name(resource.kind), resource.name);
    for change in changes {
        push(&mut text, change);
    }
    text
}

pub(super) fn quotas(entity: &QuotaEntity, changes: &[QuotaChange]) -> String {
    let mut text = "quota".to_owned();
    for (kind, name) in entity {
        text.extend([" ", kind, "=", name.as_deref().unwrap_or("(default)")]);
    }
    for QuotaChange { key, value } in changes {
        let value = value.map_or_else(|| "(none)".to_owned(), |value| value.to_string());
        text.extend([" ", key, "=", &value]);
    }
    text
}

pub(super) fn push_value(text: &mut String, (key, value): &(String, Option<String>)) {
    push_config(text, key, "=", value.as_deref());
}

pub(super) fn push_change(text: &mut String, change: &ConfigChange) {
    match change.operation {
        ConfigOperation::Set => push_config(text, &change.name, "=", change.value.as_deref()),
        ConfigOperation::Append => push_config(text, &change.name, "+=", change.value.as_deref()),
        ConfigOperation::Subtract => push_config(text, &change.name, "-=", change.value.as_deref()),
        ConfigOperation::Delete => push_config(text, &change.name, "=", None),
    }
}

fn push_config(text: &mut String, key: &str, operation: &str, value: Option<&str>) {
    let value = match value {
        Some(_) if is_secret(key) => HIDDEN,
        Some(value) => value,
        None => "(default)",
    };
    text.extend([" ", key, operation, value]);
}

/// Keys of listeners are prefixed; the value of a key that nobody knows may be anything.
fn is_secret(key: &str) -> bool {
    let known = config_def::topic_key(key).or_else(|| config_def::broker_key(key));
    match known.or_else(|| config_def::group_key(key)).or_else(|| config_def::client_metrics_key(key)) {
        Some(row) => row.is_sensitive(),
        None => true,
    }
}

fn kind_name(kind: ConfigResourceType) -> &'static str {
    match kind {
        ConfigResourceType::Topic => "topic",
        ConfigResourceType::Broker => "broker",
        ConfigResourceType::BrokerLogger => "broker-logger",
        ConfigResourceType::ClientMetrics => "client-metrics",
        ConfigResourceType::Group => "group",
    }
}

#[cfg(test)]
mod tests {
    use stream_metadata::commands::{CreatePartitions, CreatePartitionsReply, IncrementalAlterConfigs, NewPartitions};
    use stream_types::ErrorCode;

    use super::*;

    #[test]
    fn values_are_named_and_secrets_are_not() {
        let resource = ConfigResource { kind: ConfigResourceType::Broker, name: "1".into() };
        let set = |name: &str, value: &str| ConfigChange {
            name: name.into(),
            operation: ConfigOperation::Set,
            value: Some(value.into()),
        };
        let changes =
            vec![set("log.retention.ms", "5"), set("ssl.key.password", "geheim"), set("nobody.knows", "geheim")];
        let asked = IncrementalAlterConfigs { resources: vec![(resource.clone(), changes)], validate_only: false };
        let reply = AlterConfigsReply { resources: vec![(resource, Ok(()))] };
        let (action, texts) = of(&Command::IncrementalAlterConfigs(asked), &Reply::IncrementalAlterConfigs(reply));
        assert_eq!(action, "IncrementalAlterConfigs");
        assert_eq!(texts, ["broker 1 log.retention.ms=5 ssl.key.password=(hidden) nobody.knows=(hidden)"]);
    }

    #[test]
    fn a_supplied_event_does_not_count_if_its_topic_or_its_command_is_refused() {
        let event = |topic: Option<&str>| SuppliedEvent {
            topic: topic.map(str::to_owned),
            ..SuppliedEvent::new("StartMirror", String::new())
        };
        let events = [event(Some("a")), event(Some("b")), event(None)];

        let partly = Reply::AlterMirrors(Ok(vec![("b".to_owned(), "no".to_owned())]));
        assert_eq!(confirmed(&events, &partly), [&events[0], &events[2]]);
        let refused = Reply::AlterMirrors(Err(ApiError::new(ErrorCode::InvalidRequest, "no")));
        assert!(confirmed(&events, &refused).is_empty());
    }

    #[test]
    fn what_was_refused_or_validated_changed_nothing() {
        let topic = |name: &str| NewPartitions { name: name.into(), count: 3, assignments: None };
        let mut asked = CreatePartitions { topics: vec![topic("a"), topic("b")], validate_only: false };
        let refused = Err(ApiError::new(ErrorCode::InvalidPartitions, "no"));
        let reply = CreatePartitionsReply { topics: vec![("a".into(), Ok(())), ("b".into(), refused)] };
        let reply = Reply::CreatePartitions(reply);
        assert_eq!(of(&Command::CreatePartitions(asked.clone()), &reply).1, ["topic a partitions=3"]);
        asked.validate_only = true;
        assert!(of(&Command::CreatePartitions(asked), &reply).1.is_empty());
    }
}
