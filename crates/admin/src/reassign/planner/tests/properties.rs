use std::collections::BTreeSet;

use super::*;

const SEEDS: u64 = 150;
/// Layouts in which every broker can hold as much as any other, and those in which the racks prevent that.
const EQUAL_RACKS: [&str; 6] = ["---", "-----", "--------", "abcd", "abcabc", "abcabcabc"];
const UNEQUAL_RACKS: [&str; 6] = ["abca", "aab", "aaaab", "aaabbc", "abcdaa", "ab--a"];

struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % bound
    }

    /// From empty to a gigabyte, mostly small.
    fn size(&mut self) -> i64 {
        (self.below(1000) * [0, 1000, 100_000, 1_000_000][self.below(4)]) as i64
    }
}

/// Replicas lie anywhere on some of the brokers, without regard to racks.
fn generated(seed: u64, layouts: &[&str]) -> (Cluster, Random) {
    let mut random = Random(seed);
    let mut cluster = Cluster::new(layouts[seed as usize % layouts.len()]);
    let used = 3 + random.below(cluster.brokers.len() - 2);
    for number in 0..1 + random.below(12) {
        let factor = 1 + random.below(3);
        let count = [1, 2, 6, 30][random.below(4)] + random.below(3);
        let partition = |_| {
            let mut ids: Vec<i32> = (1..=used as i32).collect();
            ((0..factor).map(|_| ids.swap_remove(random.below(ids.len()))).collect(), random.size())
        };
        cluster.add_topic(&format!("topic-{number}"), (0..count).map(partition));
    }
    (cluster, random)
}

fn all_layouts() -> Vec<&'static str> {
    [EQUAL_RACKS, UNEQUAL_RACKS].concat()
}

fn assert_racks_apart(cluster: &Cluster, seed: u64) {
    let racks = cluster.rack_count(&cluster.brokers.iter().map(|broker| broker.id).collect::<Vec<_>>());
    for partition in cluster.topics.iter().flat_map(|topic| &topic.partitions) {
        let replicas = &partition.replicas;
        assert_eq!(replicas.iter().collect::<BTreeSet<_>>().len(), replicas.len(), "seed {seed}: {replicas:?}");
        assert_eq!(cluster.rack_count(replicas), replicas.len().min(racks), "seed {seed}: {replicas:?}");
    }
}

#[test]
fn with_equal_racks_every_count_is_even() {
    for seed in 0..SEEDS {
        let (mut cluster, _) = generated(seed, &EQUAL_RACKS);
        cluster.reassign(SPREAD);

        assert_racks_apart(&cluster, seed);
        for topic in cluster.topics.chunks(1) {
            let loads = cluster.loads(topic);
            assert!(range(&replicas(&loads)) <= 1, "seed {seed}: {loads:?}");
            assert!(range(&leaders(&loads)) <= 1, "seed {seed}: {loads:?}");
        }
        let loads = cluster.loads(&cluster.topics);
        assert!(range(&replicas(&loads)) <= 1, "seed {seed}: {loads:?}");
        assert!(range(&leaders(&loads)) <= 2, "seed {seed}: {loads:?}");
    }
}

#[test]
fn with_unequal_racks_the_brokers_of_a_rack_are_even() {
    for seed in 0..SEEDS {
        let (mut cluster, _) = generated(seed, &UNEQUAL_RACKS);
        cluster.reassign(SPREAD);

        assert_racks_apart(&cluster, seed);
        for topics in cluster.topics.chunks(1).chain([&cluster.topics[..]]) {
            let counts = replicas(&cluster.loads(topics));
            for broker in &cluster.brokers {
                let in_rack = cluster.brokers.iter().zip(&counts).filter(|(other, _)| other.rack == broker.rack);
                assert!(range(&in_rack.map(|(_, count)| *count).collect::<Vec<_>>()) <= 1, "seed {seed}: {counts:?}");
            }
        }
        for topic in cluster.topics.chunks(1) {
            assert!(range(&leaders(&cluster.loads(topic))) <= 1, "seed {seed}: {:?}", cluster.loads(topic));
        }
    }
}

#[test]
fn the_preview_is_what_happens_and_a_second_run_changes_nothing() {
    for seed in 0..2 * SEEDS {
        let (mut cluster, mut random) = generated(seed, &all_layouts());
        if seed % 5 == 0 {
            cluster.broker(1).replicas_max = Some(1 + random.below(40));
        }
        let before = cluster.loads(&cluster.topics);
        let plan = cluster.reassign(SPREAD);

        assert_eq!(plan.brokers.iter().map(|one| one.before).collect::<Vec<_>>(), before, "seed {seed}");
        assert_eq!(plan.brokers.iter().map(|one| one.after).collect::<Vec<_>>(), cluster.loads(&cluster.topics));
        assert!(plan.moves.iter().all(|one| one.to.len() == one.from.len()), "seed {seed}");
        assert_eq!(cluster.plan(SPREAD).unwrap().moves, [], "seed {seed}");
    }
}

#[test]
fn a_fenced_broker_causes_no_move() {
    for seed in 0..SEEDS {
        let (mut cluster, mut random) = generated(seed, &all_layouts());
        let fenced = 1 + random.below(cluster.brokers.len()) as i32;

        cluster.broker(fenced).is_fenced = true;
        for one in cluster.plan(SPREAD).unwrap().moves {
            assert_eq!(one.from.contains(&fenced), one.to.contains(&fenced), "seed {seed}: {one:?}");
            assert_eq!(one.from[0] == fenced, one.to[0] == fenced, "seed {seed}: {one:?}");
        }

        cluster.broker(fenced).is_fenced = false;
        cluster.reassign(SPREAD);
        cluster.broker(fenced).is_fenced = true;
        assert_eq!(cluster.plan(SPREAD).unwrap().moves, [], "seed {seed}");
    }
}

#[test]
fn no_disk_is_filled_and_no_limit_is_exceeded() {
    for seed in 0..SEEDS {
        let (mut cluster, mut random) = generated(seed, &all_layouts());
        for broker in &mut cluster.brokers {
            broker.disk = disk(random.below(2000) as i64 * MB);
            broker.replicas_max = Some(1 + random.below(80));
        }
        let plan = cluster.reassign(SPREAD);

        let copies = cluster.copies(&plan);
        for (broker, change) in cluster.brokers.iter().zip(&plan.brokers) {
            let copied: i64 = copies.iter().filter(|(id, _)| *id == broker.id).map(|(_, size)| size).sum();
            assert!(copied <= broker.disk.unwrap().room_bytes, "seed {seed}: {broker:?} gets {copied}");
            assert!(change.after.replicas <= broker.replicas_max.unwrap().max(change.before.replicas), "seed {seed}");
        }
    }
}

#[test]
fn only_the_named_topic_moves() {
    for seed in 0..SEEDS {
        let (cluster, _) = generated(seed, &all_layouts());
        let topics = &["topic-0".to_owned()];
        let wanted = Wanted { topics, ..Wanted::default() };
        for wanted in [Wanted { spread: true, ..wanted }, Wanted { factor: Some(2), removed: &[1], ..wanted }] {
            assert!(cluster.plan(wanted).unwrap().moves.iter().all(|one| one.topic == "topic-0"), "seed {seed}");
        }
    }
}

#[test]
fn a_drain_and_a_new_factor_copy_only_what_they_must() {
    for seed in 0..SEEDS {
        let (mut cluster, mut random) = generated(seed, &all_layouts());
        cluster.add_brokers("a");
        let removed = [1 + random.below(3) as i32];
        let factor = [None, Some(1), Some(2), Some(3)][random.below(4)];
        let removed = &removed[..if factor.is_none() { 1 } else { random.below(2) }];
        let wanted = Wanted { factor, removed, ..Wanted::default() };

        let others: Vec<i32> = cluster.brokers.iter().map(|one| one.id).filter(|id| !removed.contains(id)).collect();
        for one in cluster.reassign(wanted).moves {
            let staying: Vec<i32> = one.from.iter().copied().filter(|id| !removed.contains(id)).collect();
            let count = factor.unwrap_or(one.from.len());
            assert!(staying.len() != one.from.len() || count != one.from.len(), "seed {seed}: needless {one:?}");
            assert_eq!(one.to.len(), count, "seed {seed}: {one:?}");
            assert_eq!(one.to.iter().filter(|id| staying.contains(id)).count(), staying.len().min(count), "{one:?}");

            let racks = match count.checked_sub(staying.len()) {
                Some(added) => (cluster.rack_count(&staying) + added).min(cluster.rack_count(&others)),
                None => cluster.rack_count(&staying).min(count),
            };
            assert_eq!(cluster.rack_count(&one.to), racks, "seed {seed}: {one:?}");
        }
        assert!(removed.iter().all(|id| cluster.loads(&cluster.topics)[*id as usize - 1].replicas == 0));
        assert_eq!(cluster.plan(wanted).unwrap().moves, [], "seed {seed}");
    }
}

#[test]
fn a_drain_leaves_each_topic_even() {
    for seed in 0..SEEDS {
        let mut random = Random(seed);
        let brokers = 4 + random.below(3);
        let mut cluster = Cluster::new(&"-".repeat(brokers));
        for number in 0..5 {
            cluster.add_rotated(
                &format!("topic-{number}"),
                brokers as i32,
                2,
                vec![MB; brokers * (1 + random.below(5))],
            );
        }
        cluster.reassign(Wanted { removed: &[1], ..Wanted::default() });
        for topic in cluster.topics.chunks(1) {
            assert!(range(&replicas(&cluster.loads(topic))[1..]) <= 1, "seed {seed}: {:?}", cluster.loads(topic));
        }
    }
}

/// The new brokers' replicas are the least that any plan copies.
#[test]
fn new_brokers_cost_little_more_than_their_share() {
    let (mut copied, mut least) = (0, 0);
    for seed in 0..SEEDS {
        let mut random = Random(seed);
        let old = 3 + random.below(3);
        let mut cluster = Cluster::new(&"-".repeat(old));
        for number in 0..1 + random.below(10) {
            let sizes = vec![random.below(100) as i64; 1 + random.below(30)];
            cluster.add_rotated(&format!("topic-{number}"), old as i32, 3, sizes);
        }
        cluster.reassign(SPREAD);
        cluster.add_brokers(&"-".repeat(1 + random.below(4)));

        let plan = cluster.reassign(SPREAD);
        for (id, size) in cluster.copies(&plan) {
            copied += size;
            least += if id as usize > old { size } else { 0 };
        }
    }
    assert!(copied * 100 <= least * 101, "{copied} copied instead of {least}");
}

/// Each broker has to get the bytes by which it grows.
#[test]
fn bytes_end_within_a_tenth_and_few_are_copied_twice() {
    let (mut copied, mut least) = (0, 0);
    for seed in 0..SEEDS / 3 {
        let mut random = Random(seed);
        let mut cluster = Cluster::new("----");
        for number in 0..6 {
            let sizes: Vec<i64> = (0..40).map(|_| random.size()).collect();
            cluster.add_rotated(&format!("topic-{number}"), 4, 2, sizes);
        }
        cluster.add_brokers(&"-".repeat(1 + random.below(3)));
        let plan = cluster.reassign(SPREAD);

        let bytes = || plan.brokers.iter().map(|one| one.after.bytes);
        assert!(bytes().min().unwrap() * 10 >= bytes().max().unwrap() * 9, "seed {seed}: {:?}", plan.brokers);
        copied += cluster.copies(&plan).iter().map(|(_, size)| size).sum::<i64>();
        least += plan.brokers.iter().map(|one| (one.after.bytes - one.before.bytes).max(0)).sum::<i64>();
    }
    assert!(copied * 100 <= least * 110, "{copied} copied instead of {least}");
}

#[test]
fn twenty_thousand_partitions_are_spread_and_drained() {
    let mut random = Random(1);
    let mut cluster = Cluster::new("abc");
    for (number, count) in [10_000].into_iter().chain([100; 50]).chain([5; 1000]).enumerate() {
        let sizes: Vec<i64> = (0..count).map(|_| random.size()).collect();
        cluster.add_rotated(&format!("topic-{number}"), 3, 3, sizes);
    }
    cluster.add_brokers("abcabc");

    let plan = cluster.reassign(SPREAD);
    assert_racks_apart(&cluster, 1);
    assert!(cluster.copies(&plan).len() <= 40_400, "two thirds of the replicas have to move");
    for topics in cluster.topics.chunks(1).chain([&cluster.topics[..]]) {
        let loads = cluster.loads(topics);
        assert!(range(&replicas(&loads)) <= 1 && range(&leaders(&loads)) <= 1, "{loads:?}");
    }
    let bytes = || plan.brokers.iter().map(|one| one.after.bytes);
    assert!(bytes().min().unwrap() * 10 >= bytes().max().unwrap() * 9, "{:?}", plan.brokers);
    assert_eq!(cluster.plan(SPREAD).unwrap().moves, []);

    let drained = cluster.reassign(Wanted { removed: &[1], ..Wanted::default() });
    assert_racks_apart(&cluster, 1);
    assert_eq!(cluster.copies(&drained).len(), plan.brokers[0].after.replicas);
}
