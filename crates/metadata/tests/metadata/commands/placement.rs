//! Where replicas of new partitions go.

use std::collections::{BTreeMap, BTreeSet};

use stream_metadata::commands::{
    ConfigChange, ConfigOperation, CreatePartitions, CreateTopics, FenceBroker, GrowInternalTopics,
    IncrementalAlterConfigs, NewPartitions, NewTopic, RegisterBroker,
};
use stream_metadata::{ApiError, Command, ConfigResource, Endpoint, Reply, SecurityProtocol, features};
use stream_types::{NodeId, Uuid};

use super::script::{CLUSTER, Cluster};

pub(super) fn registration(id: i32, rack: Option<&str>) -> RegisterBroker {
    RegisterBroker {
        broker_id: NodeId(id),
        cluster_id: CLUSTER.to_owned(),
        incarnation_id: Uuid([1; 16]),
        endpoints: vec![Endpoint {
            name: "PLAINTEXT".to_owned(),
            host: "localhost".to_owned(),
            port: 9092,
            security_protocol: SecurityProtocol::Plaintext,
        }],
        features: features::supported(),
        rack: rack.map(str::to_owned),
        log_dirs: Vec::new(),
        fenced: false,
        is_whole: true,
        disks: None,
        authenticates_clients: false,
        replicas_max: None,
    }
}

pub(super) fn create(cluster: &mut Cluster, topics: Vec<NewTopic>) -> Vec<Result<(), ApiError>> {
    let decision = cluster.run(&Command::CreateTopics(CreateTopics { topics, validate_only: false }));
    let Reply::CreateTopics(reply) = decision.reply else { panic!("{decision:?}") };
    reply.topics.into_iter().map(|(_, result)| result.map(drop)).collect()
}

pub(super) fn grow(cluster: &mut Cluster, topic: NewPartitions) -> Result<(), ApiError> {
    let decision =
        cluster.run(&Command::CreatePartitions(CreatePartitions { topics: vec![topic], validate_only: false }));
    let Reply::CreatePartitions(mut reply) = decision.reply else { panic!("{decision:?}") };
    reply.topics.remove(0).1
}

pub(super) fn grow_internal_topics(cluster: &mut Cluster, replication_factor: usize) {
    cluster.run(&Command::GrowInternalTopics(GrowInternalTopics {
        replication_factor,
        transactions_replication_factor: None,
        share_replication_factor: None,
        includes_replicated: true,
    }));
}

pub(super) fn replica_lists(cluster: &Cluster, topic: &str) -> Vec<Vec<NodeId>> {
    let topic = cluster.image.topic(topic).expect("it was created");
    topic.partitions.values().map(|partition| partition.replicas.clone()).collect()
}

/// Brokers from 0 on, in these racks; some are fenced.
fn cluster(seed: u64, racks: &[Option<&str>], fenced: &[i32]) -> Cluster {
    let mut cluster = Cluster::new(seed);
    for (id, rack) in (0..).zip(racks) {
        cluster.run(&Command::RegisterBroker(registration(id, *rack)));
    }
    for broker_id in fenced.iter().copied().map(NodeId) {
        let broker_epoch = cluster.image.broker(broker_id).expect("it has registered").epoch;
        cluster.run(&Command::FenceBroker(FenceBroker { broker_id, broker_epoch }));
    }
    cluster
}

fn drain(cluster: &mut Cluster, id: i32) {
    let name = "hanzo.drained.brokers".to_owned();
    let change = ConfigChange { name, operation: ConfigOperation::Set, value: Some(id.to_string()) };
    let resources = vec![(ConfigResource::default_broker(), vec![change])];
    cluster.run(&Command::IncrementalAlterConfigs(IncrementalAlterConfigs { resources, validate_only: false }));
}

/// Brokers with their racks, a topic of `partitions` with `replicas` each: its replica lists.
fn placed(seed: u64, racks: &[Option<&str>], partitions: i32, replicas: i16) -> Vec<Vec<NodeId>> {
    let mut cluster = cluster(seed, racks, &[]);
    create(&mut cluster, vec![NewTopic::new("placed", partitions, replicas)]);
    replica_lists(&cluster, "placed")
}

/// The replica lists of a new topic of 24 partitions, half of which are added later.
fn placed_with_min_isr(cluster: &mut Cluster, replicas: i16, min_isr: usize) -> Vec<Vec<NodeId>> {
    let name = format!("placed-{replicas}-{min_isr}");
    let configs = vec![("min.insync.replicas".to_owned(), Some(min_isr.to_string()))];
    assert_eq!(create(cluster, vec![NewTopic { configs, ..NewTopic::new(&name, 12, replicas) }]), [Ok(())]);
    assert_eq!(grow(cluster, NewPartitions { name: name.clone(), count: 24, assignments: None }), Ok(()));
    replica_lists(cluster, &name)
}

fn held_by(lists: &[Vec<NodeId>], broker: i32) -> usize {
    lists.iter().filter(|list| list.contains(&NodeId(broker))).count()
}

const ABCA: [Option<&str>; 4] = [Some("a"), Some("b"), Some("c"), Some("a")];

#[test]
fn a_fenced_broker_holds_the_replica_of_its_rack_but_is_never_first() {
    for seed in 0..20 {
        let lists = placed_with_min_isr(&mut cluster(seed, &ABCA, &[2]), 3, 2);
        assert_eq!([1, 2].map(|broker| held_by(&lists, broker)), [24, 24], "seed {seed}: {lists:?}");
        assert_eq!([0, 3].map(|broker| held_by(&lists, broker)), [12, 12], "seed {seed}: {lists:?}");
        assert!(lists.iter().all(|list| list[2] == NodeId(2)), "seed {seed}: {lists:?}");
    }
}

#[test]
fn a_fenced_broker_is_used_only_while_the_live_replicas_reach_min_isr() {
    for seed in 0..20 {
        assert_eq!(held_by(&placed_with_min_isr(&mut cluster(seed, &ABCA, &[2]), 3, 3), 2), 0);

        let mut two_down = cluster(seed, &ABCA, &[1, 2]);
        let fenced = |lists: Vec<Vec<NodeId>>| held_by(&lists, 1) + held_by(&lists, 2);
        assert_eq!(fenced(placed_with_min_isr(&mut two_down, 3, 1)), 48);
        assert_eq!(fenced(placed_with_min_isr(&mut two_down, 3, 2)), 24);
        assert_eq!(fenced(placed_with_min_isr(&mut two_down, 2, 2)), 0);
        // Too few live brokers keep nobody from creating a topic.
        assert_eq!(fenced(placed_with_min_isr(&mut two_down, 3, 3)), 24);
    }
}

#[test]
fn a_fenced_broker_is_not_used_if_it_is_drained_or_adds_no_rack() {
    for seed in 0..20 {
        let mut drained = cluster(seed, &ABCA, &[2]);
        drain(&mut drained, 2);
        assert_eq!(held_by(&placed_with_min_isr(&mut drained, 3, 1), 2), 0);

        assert_eq!(held_by(&placed_with_min_isr(&mut cluster(seed, &ABCA, &[3]), 3, 1), 3), 0);
        assert_eq!(held_by(&placed_with_min_isr(&mut cluster(seed, &ABCA, &[2]), 2, 1), 2), 0);
        assert_eq!(held_by(&placed_with_min_isr(&mut cluster(seed, &[None; 4], &[2]), 3, 1), 2), 0);
    }
}

#[test]
fn an_internal_topic_grows_into_the_rack_of_a_fenced_broker() {
    let mut cluster = cluster(1, &ABCA, &[2]);
    create(&mut cluster, vec![NewTopic::new("__consumer_offsets", 12, 1)]);
    grow_internal_topics(&mut cluster, 3);

    let lists = replica_lists(&cluster, "__consumer_offsets");
    assert_eq!([1, 2].map(|broker| held_by(&lists, broker)), [12, 12], "{lists:?}");
    assert!(lists.iter().all(|list| list[0] != NodeId(2)), "{lists:?}");
}

#[test]
fn leaders_and_replicas_spread_evenly() {
    for seed in 0..20 {
        for (brokers, replicas) in [(1, 1), (3, 2), (3, 3), (5, 3), (6, 2)] {
            let lists = placed(seed, &vec![None; brokers], 4 * brokers as i32, replicas);
            let mut leaders: BTreeMap<NodeId, usize> = BTreeMap::new();
            let mut holders: BTreeMap<NodeId, usize> = BTreeMap::new();
            for list in &lists {
                assert_eq!(list.len(), replicas as usize);
                assert_eq!(list.iter().collect::<BTreeSet<_>>().len(), list.len(), "a broker holds it twice: {list:?}");
                *leaders.entry(list[0]).or_default() += 1;
                for replica in list {
                    *holders.entry(*replica).or_default() += 1;
                }
            }
            assert!(leaders.values().all(|count| *count == 4), "seed {seed}: leaders {leaders:?}");
            assert!(holders.values().all(|count| *count == 4 * replicas as usize), "seed {seed}: replicas {holders:?}");
        }
    }
}

#[test]
fn no_rack_holds_two_replicas_while_another_holds_none() {
    let racks = [Some("a"), Some("a"), Some("a"), Some("b"), Some("b"), Some("c")];
    for seed in 0..20 {
        for list in placed(seed, &racks, 24, 3) {
            let used: BTreeSet<_> = list.iter().map(|broker| racks[broker.get() as usize]).collect();
            assert_eq!(used.len(), 3, "seed {seed}: {list:?} leaves a rack out");
        }
        for list in placed(seed, &racks[..5], 10, 4) {
            let in_a = list.iter().filter(|broker| racks[broker.get() as usize] == Some("a")).count();
            assert_eq!(in_a, 2, "seed {seed}: {list:?} is not balanced over two racks");
        }
    }
}

#[test]
fn partitions_with_one_leader_do_not_share_all_followers() {
    let lists = placed(3, &[None; 5], 20, 3);
    let mut followers: BTreeMap<NodeId, BTreeSet<Vec<NodeId>>> = BTreeMap::new();
    for list in lists {
        followers.entry(list[0]).or_default().insert(list[1..].to_vec());
    }
    assert!(followers.values().all(|sets| sets.len() >= 3), "{followers:?}");
}

/// How many partitions have each pair of first and second replica.
fn successors(lists: impl IntoIterator<Item = Vec<NodeId>>) -> Vec<usize> {
    let mut pairs: BTreeMap<(NodeId, NodeId), usize> = BTreeMap::new();
    for list in lists {
        *pairs.entry((list[0], list[1])).or_default() += 1;
    }
    pairs.into_values().collect()
}

#[test]
fn the_partitions_of_one_leader_fail_over_evenly() {
    let [a, b, c] = [Some("a"), Some("b"), Some("c")];
    for seed in 0..20 {
        for racks in [[None; 3], [a, b, c], [a, a, b]] {
            assert_eq!(successors(placed(seed, &racks, 12, 3)), [2; 6], "seed {seed}: {racks:?}");
        }
        assert_eq!(successors(placed(seed, &[a, a, b, b, c, c], 24, 3)), [1; 24], "seed {seed}");
    }
}

#[test]
fn topics_with_one_partition_get_every_replica_order() {
    assert_eq!(successors((0..100).flat_map(|seed| placed(seed, &[None; 3], 1, 3))).len(), 6);
}
