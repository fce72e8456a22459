//! `hanzo.replicas.max`: its registration, placement by room, and what is refused.

use stream_metadata::commands::{
    NewPartitions, NewTopic, RegisterBroker, ReportReplicaLimit, RestoreTopic, ShutDownBroker, has_room, replica_counts,
};
use stream_metadata::{ApiError, BrokerRegistration, Command};
use stream_types::{ErrorCode, NodeId, Uuid};

use super::placement::{create, grow, grow_internal_topics, registration};
use super::script::Cluster;

/// Brokers from 0 on with these limits; 0 is none.
fn cluster(seed: u64, limits: &[u32]) -> Cluster {
    let mut cluster = Cluster::new(seed);
    for (id, limit) in (0..).zip(limits) {
        let replicas_max = (*limit > 0).then_some(*limit);
        cluster.run(&Command::RegisterBroker(RegisterBroker { replicas_max, ..registration(id, None) }));
    }
    cluster
}

fn create_one(cluster: &mut Cluster, topic: NewTopic) -> Result<(), ApiError> {
    create(cluster, vec![topic]).remove(0)
}

fn counts(cluster: &Cluster) -> Vec<usize> {
    replica_counts(&cluster.image).into_values().collect()
}

fn broker(cluster: &Cluster) -> BrokerRegistration {
    BrokerRegistration::clone(cluster.image.broker(NodeId(0)).expect("it has registered"))
}

#[test]
fn a_topic_that_does_not_fit_is_refused_with_the_limit_and_its_key() {
    let mut cluster = cluster(1, &[10]);
    let topics = [("a", 6), ("b", 5), ("c", 4), ("d", 1)].map(|(name, count)| NewTopic::new(name, count, 1));
    let results = create(&mut cluster, topics.to_vec());
    assert_eq!(results.iter().map(Result::is_ok).collect::<Vec<_>>(), [true, false, true, false]);

    let error = results[1].clone().unwrap_err();
    assert_eq!(error.code, ErrorCode::PolicyViolation);
    assert!(error.message.contains("broker 0 holds 6 replicas, and its limit is 10"), "{error}");
    assert!(error.message.contains("hanzo.replicas.max"), "{error}");
    cluster.check_rebuilt();
}

#[test]
fn added_partitions_and_manual_assignments_count_too() {
    let mut cluster = cluster(1, &[2, 3]);
    let assigned =
        |count| NewTopic { assignments: (0..count).map(|it| (it, vec![0])).collect(), ..NewTopic::new("a", -1, -1) };
    assert_eq!(create_one(&mut cluster, assigned(3)).unwrap_err().code, ErrorCode::PolicyViolation);
    assert_eq!(create_one(&mut cluster, assigned(2)), Ok(()));

    let more = |count, assignments| NewPartitions { name: "a".to_owned(), count, assignments };
    assert_eq!(grow(&mut cluster, more(3, Some(vec![vec![0]]))).unwrap_err().code, ErrorCode::PolicyViolation);
    assert_eq!(grow(&mut cluster, more(6, None)).unwrap_err().code, ErrorCode::PolicyViolation);
    assert_eq!(grow(&mut cluster, more(5, None)), Ok(()));
    assert_eq!(counts(&cluster), [2, 3]);
}

#[test]
fn a_topic_is_created_exactly_if_it_can_fit() {
    for seed in 0..300 {
        let mut random = super::script::Seeded(seed);
        let limits: Vec<u32> = (0..3 + random.below(3)).map(|_| random.below(25) as u32).collect();
        let (partitions, factor) = (1 + random.below(30) as usize, 1 + random.below(3) as usize);
        let room = |limit: &u32| if *limit == 0 { partitions } else { partitions.min(*limit as usize) };
        let fits = limits.iter().map(room).sum::<usize>() >= partitions * factor;

        let mut cluster = cluster(seed, &limits);
        assert_eq!(has_room(&cluster.image, partitions, factor), fits);
        let result = create_one(&mut cluster, NewTopic::new("t", partitions as i32, factor as i16));
        assert_eq!(result.is_ok(), fits, "seed {seed}: {partitions} x {factor} in {limits:?}");
        for (id, count) in replica_counts(&cluster.image) {
            assert!(count <= room(&limits[id.get() as usize]), "seed {seed}: {count} on {id} of {limits:?}");
        }
    }
}

#[test]
fn internal_and_restored_topics_use_the_room_first_and_then_exceed_it() {
    let mut cluster = cluster(1, &[2, 8]);
    let offsets = NewTopic { may_exceed_limits: true, ..NewTopic::new("__consumer_offsets", 10, 1) };
    assert_eq!(create_one(&mut cluster, offsets), Ok(()));
    assert_eq!(counts(&cluster), [2, 8]);

    grow_internal_topics(&mut cluster, 2);
    assert_eq!(counts(&cluster), [10, 10]);

    let (topic, plan) = (NewTopic::new("restored", 3, 2), "plan".to_owned());
    cluster.run(&Command::RestoreTopic(RestoreTopic::Begin { topic, plan, archived: vec![], validate_only: false }));
    assert_eq!(counts(&cluster), [13, 13]);
}

#[test]
fn an_internal_topic_grows_onto_brokers_with_room() {
    let mut cluster = cluster(1, &[0, 1, 0]);
    let assignments = (0..6).map(|index| (index, vec![0])).collect();
    create(&mut cluster, vec![NewTopic { assignments, ..NewTopic::new("__consumer_offsets", -1, -1) }]);
    grow_internal_topics(&mut cluster, 2);
    assert_eq!(counts(&cluster), [6, 1, 5]);
}

#[test]
fn a_limit_that_is_reported_after_the_registration_is_recorded_and_follows_restarts() {
    let mut cluster = cluster(1, &[0]);
    let (broker_id, broker_epoch) = (NodeId(0), broker(&cluster).epoch);
    let report = Command::ReportReplicaLimit(ReportReplicaLimit { broker_id, broker_epoch, replicas_max: 2 });
    assert_eq!(create_one(&mut cluster, NewTopic::new("a", 3, 1)), Ok(()));

    cluster.run(&Command::ShutDownBroker(ShutDownBroker { broker_id, broker_epoch }));
    let before = broker(&cluster);
    cluster.run(&report);
    assert_eq!(broker(&cluster), BrokerRegistration { replicas_max: Some(2), ..before });

    let restart = RegisterBroker { incarnation_id: Uuid([2; 16]), replicas_max: Some(4), ..registration(0, None) };
    cluster.run(&Command::RegisterBroker(restart));
    assert_eq!(cluster.run(&report).records, [], "it is from the earlier process");
    assert_eq!(broker(&cluster).replicas_max, Some(4));
    cluster.check_rebuilt();
}
