//! What a command of the controller would change, for the events of an unknown outcome. Where the request says as much
//! as its reply, the text is that of `changes`.

use stream_metadata::acl::AclFilter;
use stream_metadata::commands::mirror::AlterMirrors;
use stream_metadata::commands::{ElectLeaders, NewTopic, RestoreTopic, TopicSelector};
use stream_metadata::{Command, MetadataImage};
use stream_security::acl::{Operation, PatternType, Permission, ResourceType};

use super::changes::{
    acl_text, configs, copied_security, election, new_level, partition_count, push_change, push_value, quotas,
    reassignment, scram_users,
};

/// Kafka's name of the request, and a text for each entry; none if the command only validates.
pub(super) fn of(command: &Command, image: &MetadataImage) -> (&'static str, Vec<String>) {
    match command {
        Command::CreateTopics(request) if !request.validate_only => {
            ("CreateTopics", request.topics.iter().map(new_topic).collect())
        }
        Command::DeleteTopics(request) => {
            ("DeleteTopics", request.topics.iter().map(|topic| deleted_topic(topic, image)).collect())
        }
        Command::CreatePartitions(request) if !request.validate_only => {
            ("CreatePartitions", request.topics.iter().map(|topic| partition_count(&topic.name, topic.count)).collect())
        }
        Command::RestoreTopic(RestoreTopic::Begin { topic, validate_only: false, .. }) => {
            ("RestoreTopic", vec![format!("topic {}", topic.name)])
        }

        Command::AlterConfigs(request) if !request.validate_only => {
            let texts = request.resources.iter().map(|(resource, values)| configs(resource, values, push_value));
            ("AlterConfigs", texts.collect())
        }
        Command::IncrementalAlterConfigs(request) if !request.validate_only => {
            let texts = request.resources.iter().map(|(resource, changes)| configs(resource, changes, push_change));
            ("IncrementalAlterConfigs", texts.collect())
        }
        Command::AlterClientQuotas(request) if !request.validate_only => {
            ("AlterClientQuotas", request.entries.iter().map(|(entity, changes)| quotas(entity, changes)).collect())
        }

        Command::CreateAcls(request) => {
            ("CreateAcls", request.acls.iter().map(|acl| acl_text(&acl.binding())).collect())
        }
        Command::DeleteAcls(request) => ("DeleteAcls", request.filters.iter().map(acl_filter).collect()),
        Command::AlterUserScramCredentials(request) => ("AlterUserScramCredentials", scram_users(request, |_| true)),
        Command::CreateDelegationToken(request) => {
            ("CreateDelegationToken", vec![format!("token owner={} requester={}", request.owner, request.requester)])
        }
        Command::RenewDelegationToken(request) => ("RenewDelegationToken", vec![format!("token {}", request.token_id)]),
        Command::ExpireDelegationToken(request) => {
            ("ExpireDelegationToken", vec![format!("token {}", request.token_id)])
        }

        Command::ElectLeaders(request) => ("ElectLeaders", elections(request)),
        Command::AlterPartitionReassignments(request) => {
            let texts = request.partitions.iter().map(|one| reassignment(&one.partition, one.replicas.as_deref()));
            ("AlterPartitionReassignments", texts.collect())
        }
        Command::UnregisterBroker(request) => ("UnregisterBroker", vec![format!("broker {}", request.broker_id)]),
        Command::UnregisterController(request) => {
            ("UnregisterController", vec![format!("node {}", request.controller_id)])
        }
        Command::UpdateFeatures(request) if !request.validate_only => {
            ("UpdateFeatures", request.updates.iter().map(new_level).collect())
        }
        Command::AlterMirrors(AlterMirrors::CopySecurity(copy)) => ("CopyMirrorSecurity", copied_security(copy, 0)),
        _ => ("", Vec::new()),
    }
}

/// Without the counts of partitions and replicas, which the controller decides.
fn new_topic(topic: &NewTopic) -> String {
    let mut text = format!("topic {}", topic.name);
    for value in &topic.configs {
        push_value(&mut text, value);
    }
    text
}

fn deleted_topic(topic: &TopicSelector, image: &MetadataImage) -> String {
    match topic {
        TopicSelector::Name(name) => format!("topic {name}"),
        TopicSelector::Id(id) => match image.topics().by_id(*id) {
            Some(known) => format!("topic {}", known.name),
            None => format!("topic id={id}"),
        },
    }
}

fn elections(request: &ElectLeaders) -> Vec<String> {
    let kind = election(request.election);
    match &request.partitions {
        Some(partitions) => partitions.iter().map(|partition| format!("partition {partition} {kind}")).collect(),
        None => vec![format!("all partitions {kind}")],
    }
}

/// Only the controller knows which ACLs it matches.
fn acl_filter(filter: &AclFilter) -> String {
    const ANY: &str = "(any)";
    let permission = Permission::from_code(filter.permission_type).map_or(ANY, Permission::name);
    let operation = Operation::from_code(filter.operation).map_or(ANY, Operation::name);
    let resource = ResourceType::from_code(filter.resource_type).map_or(ANY, ResourceType::name);
    let pattern = PatternType::from_code(filter.pattern_type).map_or(ANY, PatternType::name);
    let [name, principal, host] =
        [&filter.resource_name, &filter.principal, &filter.host].map(|text| text.as_deref().unwrap_or(ANY));
    format!("acls {permission} {operation} on {resource} {pattern} {name} for {principal} from {host}")
}
