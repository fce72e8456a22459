//! `hanzo.metadata.max.bytes`: what counts, what is refused, and what always passes.

use bytes::Bytes;
use stream_metadata::acl::NewAcl;
use stream_metadata::commands::{
    AlterClientQuotas, AlterConfigs, AlterUserScramCredentials, CreateAcls, CreateDelegationToken, CreatePartitions,
    CreateTopics, DeleteTopics, NewPartitions, NewTopic, QuotaChange, RestoreTopic, ScramUpsertion, SizeLimit,
    TopicSelector,
};
use stream_metadata::{ApiError, Command, ConfigResource, MetadataImage, Reply, encode_entry};
use stream_types::{ErrorCode, NodeId};

use super::placement::{create, registration};
use super::script::{CLUSTER, Cluster};

const LIMIT: usize = 50_000;

fn cluster() -> Cluster {
    let mut cluster = Cluster::new(1);
    cluster.size_limit = Some(SizeLimit { node: NodeId(7), bytes_max: LIMIT as u64 });
    cluster.run(&Command::RegisterBroker(registration(0, None)));
    assert_eq!(create(&mut cluster, vec![NewTopic::new("first", 1, 1)]), [Ok(())]);
    cluster
}

/// The outcome of each part of a reply.
fn outcomes(reply: Reply) -> Vec<Result<(), ApiError>> {
    match reply {
        Reply::CreateTopics(reply) => reply.topics.into_iter().map(|(_, result)| result.map(drop)).collect(),
        Reply::CreatePartitions(reply) => reply.topics.into_iter().map(|(_, result)| result).collect(),
        Reply::AlterConfigs(reply) => reply.resources.into_iter().map(|(_, result)| result).collect(),
        Reply::CreateAcls(reply) => reply.results,
        Reply::AlterClientQuotas(reply) => reply.entries.into_iter().map(|(_, result)| result).collect(),
        Reply::AlterUserScramCredentials(reply) => reply.users.into_iter().map(|(_, result)| result).collect(),
        Reply::CreateDelegationToken(reply) => vec![reply.map(drop)],
        other => panic!("{other:?}"),
    }
}

/// Thirty names that no other round has.
fn names(round: usize) -> impl Iterator<Item = String> {
    (0..30).map(move |number| format!("name-{round}-{number}"))
}

fn topics(round: usize) -> Command {
    let configs = vec![("retention.ms".to_owned(), Some("1000".to_owned()))];
    let topic = |name: String| NewTopic { configs: configs.clone(), ..NewTopic::new(name, 1, 1) };
    Command::CreateTopics(CreateTopics { topics: names(round).map(topic).collect(), validate_only: false })
}

fn partitions(round: usize) -> Command {
    let topic = NewPartitions { name: "first".to_owned(), count: 2 + round as i32, assignments: None };
    Command::CreatePartitions(CreatePartitions { topics: vec![topic], validate_only: false })
}

fn group_settings(round: usize, value: Option<&str>) -> Command {
    let values = vec![("share.auto.offset.reset".to_owned(), value.map(str::to_owned))];
    let resources = names(round).map(|name| (ConfigResource::group(&name), values.clone())).collect();
    Command::AlterConfigs(AlterConfigs { resources, validate_only: false })
}

fn acls(round: usize) -> Command {
    let acl = |resource_name| NewAcl {
        resource_type: 2,
        resource_name,
        pattern_type: 3,
        principal: "User:a".to_owned(),
        host: "*".to_owned(),
        operation: 3,
        permission_type: 3,
    };
    Command::CreateAcls(CreateAcls { acls: names(round).map(acl).collect() })
}

fn quotas(round: usize, value: Option<f64>) -> Command {
    let changes = vec![QuotaChange { key: "producer_byte_rate".to_owned(), value }];
    let entries = names(round).map(|name| (vec![("user".to_owned(), Some(name))], changes.clone())).collect();
    Command::AlterClientQuotas(AlterClientQuotas { entries, validate_only: false })
}

fn users(round: usize, key: &'static [u8]) -> Command {
    let upsertion = |user| ScramUpsertion {
        user,
        mechanism: 1,
        iterations: 4096,
        salt: Bytes::from_static(b"salt"),
        stored_key: Bytes::from_static(key),
        server_key: Bytes::from_static(key),
    };
    let upsertions = names(round).map(upsertion).collect();
    let command = AlterUserScramCredentials {
        deletions: Vec::new(),
        upsertions,
        anonymous_listeners: None,
        expected_salts: None,
    };
    Command::AlterUserScramCredentials(command)
}

fn token(_: usize) -> Command {
    let owner = "User:a".to_owned();
    let command = CreateDelegationToken { requester: owner.clone(), owner, renewers: Vec::new(), lifetime_max_ms: 0 };
    Command::CreateDelegationToken(command)
}

/// Repeats a command until a part of it is refused.
fn fill(cluster: &mut Cluster, command: fn(usize) -> Command) -> ApiError {
    let refusal = |round| outcomes(cluster.run(&command(round)).reply).into_iter().find_map(Result::err);
    (0..1000).find_map(refusal).expect("it reaches the limit")
}

#[test]
fn every_request_that_grows_the_metadata_is_refused_at_the_limit() {
    let commands: [fn(usize) -> Command; 6] = [
        topics,
        partitions,
        |round| group_settings(round, Some("earliest")),
        acls,
        |round| quotas(round, Some(1e6)),
        |round| users(round, b"key"),
    ];
    for command in commands {
        let mut cluster = cluster();
        let error = fill(&mut cluster, command);
        assert_eq!(error.code, ErrorCode::PolicyViolation);
        assert!(error.message.contains("node 7 has a limit of 50000 (hanzo.metadata.max.bytes)"), "{error}");

        // The parts of the last request were accepted for as long as they fitted.
        let size = cluster.image.size_bytes();
        assert!((LIMIT - 3_000..=LIMIT).contains(&size), "{size} after {:?}", command(0));
        assert!(encode_entry(cluster.image.records()).unwrap().len() < size);
        cluster.check_rebuilt();
    }
}

#[test]
fn tokens_leave_room_for_topics() {
    let mut cluster = cluster();
    assert!(fill(&mut cluster, token).message.contains("delegation tokens may take half"));
    assert_eq!(create(&mut cluster, vec![NewTopic::new("second", 1, 1)]), [Ok(())]);
    cluster.check_rebuilt();
}

#[test]
fn above_the_limit_everything_passes_that_does_not_grow_the_metadata() {
    let mut cluster = cluster();
    cluster.size_limit = None;
    cluster.run(&users(0, b"old"));
    let before = cluster.image.size_bytes();
    for command in [topics(0), group_settings(0, Some("earliest")), quotas(0, Some(1e6))] {
        cluster.run(&command);
    }

    cluster.size_limit = Some(SizeLimit { node: NodeId(7), bytes_max: 1 });
    let changes = [users(0, b"new"), group_settings(0, Some("latest")), quotas(0, Some(2e6))];
    for command in changes.into_iter().chain([group_settings(0, None), quotas(0, None)]) {
        assert_eq!(outcomes(cluster.run(&command).reply), vec![Ok(()); 30], "{command:?}");
    }

    cluster.run(&Command::DeleteTopics(DeleteTopics { topics: names(0).map(TopicSelector::Name).collect() }));
    assert_eq!(cluster.image.size_bytes(), before, "the deletions have freed all that was added");
    cluster.check_rebuilt();
}

#[test]
fn internal_and_restored_topics_exceed_the_limit() {
    let mut cluster = cluster();
    fill(&mut cluster, topics);

    let offsets = NewTopic { may_exceed_limits: true, ..NewTopic::new("__consumer_offsets", 50, 1) };
    assert_eq!(create(&mut cluster, vec![offsets]), [Ok(())]);

    let (topic, plan) = (NewTopic::new("restored", 3, 1), "plan".to_owned());
    cluster.run(&Command::RestoreTopic(RestoreTopic::Begin { topic, plan, archived: vec![], validate_only: false }));
    assert!(cluster.image.topic("restored").is_some());
    assert!(cluster.image.size_bytes() > LIMIT);
}

#[test]
fn an_image_does_not_keep_its_snapshot_in_memory() {
    let mut cluster = cluster();
    cluster.size_limit = None;
    for command in [acls(0), users(0, b"key"), token(0)] {
        cluster.run(&command);
    }

    let snapshot = encode_entry(cluster.image.records()).unwrap();
    let mut image = MetadataImage::empty(CLUSTER);
    image.replay_entry(snapshot.clone()).unwrap();
    assert!(snapshot.is_unique());
    assert_eq!(image, cluster.image);
}
