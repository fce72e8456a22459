//! Properties of both assignors on random groups, and examples.

use std::collections::BTreeSet;

use super::*;
use crate::random::Random;

fn spec(partition_counts: &[i32], subscriptions: Vec<Vec<usize>>) -> GroupSpec {
    let topics = (1..).zip(partition_counts).map(|(id, count)| (Uuid([id; 16]), *count)).collect();
    let member = |subscription| MemberSpec { subscription, previous: Partitions::default() };
    GroupSpec { topics, members: (0..subscriptions.len()).map(member).collect(), subscriptions }
}

fn remember(spec: &mut GroupSpec, assignments: &[Partitions]) {
    for (member, assignment) in spec.members.iter_mut().zip(assignments) {
        member.previous = assignment.clone();
    }
}

fn moved(spec: &GroupSpec, assignments: &[Partitions]) -> usize {
    let lost =
        |(member, new): (&MemberSpec, &Partitions)| member.previous.iter().filter(|one| !new.contains(one)).count();
    spec.members.iter().zip(assignments).map(lost).sum()
}

fn check_complete(spec: &GroupSpec, assignments: &[Partitions]) {
    let mut seen = BTreeSet::new();
    for (member, assignment) in assignments.iter().enumerate() {
        assert!(assignment.is_sorted());
        for partition in assignment.iter() {
            assert!(seen.insert(*partition), "{partition:?} has two owners");
            assert!(spec.topics_of(member).iter().any(|topic| spec.topics[*topic].0 == partition.0));
        }
    }
    let subscribed = spec.topics.iter().zip(spec.subscribers()).filter(|(_, members)| !members.is_empty());
    let expected = subscribed.flat_map(|((id, count), _)| (0..*count).map(|partition| (*id, partition)));
    assert_eq!(seen, expected.collect());
}

#[test]
fn random_groups_get_complete_balanced_and_stable_assignments() {
    for seed in 0..300 {
        let mut random = Random::new(seed);
        let mut below = |bound: u64| random.next() % bound;
        let mut previous = Vec::new();
        for _ in 0..4 {
            let counts: Vec<i32> = (0..5).map(|_| below(20) as i32).collect();
            let subscriptions = (0..=below(8)).map(|_| (0..5).filter(|_| below(3) > 0).collect()).collect();
            let mut spec = spec(&counts, subscriptions);
            remember(&mut spec, &previous);
            check_complete(&spec, &Assignor::Range.assign(&spec));
            previous = Assignor::Uniform.assign(&spec);
            check_complete(&spec, &previous);
            for ((topic_id, _), subscribers) in spec.topics.iter().zip(spec.subscribers()) {
                let least = subscribers.iter().map(|member| previous[*member].len()).min().unwrap_or(0);
                let mut owners = previous.iter().filter(|owned| owned.iter().any(|(id, _)| id == topic_id));
                assert!(owners.all(|owned| owned.len() <= least + 1), "seed {seed}");
            }
            remember(&mut spec, &previous);
            assert_eq!(Assignor::Uniform.assign(&spec), previous, "seed {seed}");
        }
    }
}

#[test]
fn uniform_moves_only_what_a_new_member_needs_and_nothing_when_one_leaves() {
    let mut previous = Vec::new();
    for member_count in (1..=40).chain((1..40).rev()) {
        let mut spec = spec(&[70, 29, 1], vec![vec![0, 1, 2]; member_count]);
        remember(&mut spec, &previous);
        let has_grown = member_count > previous.len() && member_count > 1;
        previous = Assignor::Uniform.assign(&spec);
        assert!(previous.iter().all(|owned| owned.len().abs_diff(100 / member_count) <= 1));
        assert_eq!(moved(&spec, &previous), if has_grown { 100 / member_count } else { 0 });
    }
}

#[test]
fn range_co_partitions_topics_of_equal_size() {
    let assignments = Assignor::Range.assign(&spec(&[5, 5], vec![vec![0, 1]; 3]));
    let numbers: Vec<Vec<i32>> = assignments.iter().map(|owned| owned.iter().map(|one| one.1).collect()).collect();
    assert_eq!(numbers, [vec![0, 1, 0, 1], vec![2, 3, 2, 3], vec![4, 4]]);
}
