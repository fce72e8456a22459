use super::*;

fn factor(factor: usize) -> Wanted<'static> {
    Wanted { factor: Some(factor), ..Wanted::default() }
}

fn drain(removed: &[i32]) -> Wanted<'_> {
    Wanted { removed, ..Wanted::default() }
}

fn targets(plan: Result<Plan, String>) -> Vec<Vec<i32>> {
    plan.unwrap().moves.into_iter().map(|one| one.to).collect()
}

fn quiet_and_busy() -> Cluster {
    let mut cluster = Cluster::new("---");
    for number in 0..10 {
        cluster.add_rotated(&format!("quiet-{number}"), 3, 3, [0; 12]);
    }
    cluster.add_rotated("busy", 3, 3, [100 * MB; 12]);
    cluster
}

#[test]
fn a_new_broker_gets_its_share_of_a_busy_topic() {
    let mut cluster = quiet_and_busy();
    cluster.add_brokers("-");
    let plan = cluster.reassign(SPREAD);

    let busy = cluster.loads(&cluster.topics[10..]);
    assert_eq!((replicas(&busy), leaders(&busy)), (vec![9; 4], vec![3; 4]));
    assert_eq!(cluster.copies(&plan).len(), 11 * 9);
    assert_eq!(plan.moves.iter().filter(|one| one.to[0] != one.from[0]).count(), 11 * 3, "other leaders stay");
    assert_eq!(plan.brokers[0].before, Load { replicas: 132, leaders: 44, bytes: 1200 * MB });
    assert_eq!(plan.brokers[3].after, Load { replicas: 99, leaders: 33, bytes: 900 * MB });
}

#[test]
fn six_new_brokers_lead_their_share_of_a_busy_topic() {
    let mut cluster = quiet_and_busy();
    cluster.add_brokers("------");
    cluster.reassign(SPREAD);

    let busy = cluster.loads(&cluster.topics[10..]);
    assert_eq!((replicas(&busy), range(&leaders(&busy))), (vec![4; 9], 1));
}

#[test]
fn every_partition_that_shares_a_rack_is_repaired() {
    let mut cluster = Cluster::new("abca").with_topic("t", &[&[1, 2, 4][..], &[2, 4, 1], &[4, 1, 2]].repeat(8));
    let plan = cluster.reassign(SPREAD);

    let loads = cluster.loads(&cluster.topics);
    assert_eq!((replicas(&loads), leaders(&loads)), (vec![12, 24, 24, 12], vec![6; 4]));
    assert_eq!(cluster.copies(&plan).len(), 24);
}

#[test]
fn the_smallest_partitions_make_up_the_counts() {
    let mut cluster = Cluster::new("--");
    cluster.add_topic("t", [900, 10, 800, 20].map(|size| (vec![1], size)));
    assert_eq!(cluster.copies(&cluster.plan(SPREAD).unwrap()), [(2, 10), (2, 20)]);
}

#[test]
fn bytes_move_only_beyond_a_tenth() {
    let copied = |large: i64| {
        let mut cluster = Cluster::new("--");
        cluster.add_topic("t", [(1, large), (2, 80), (1, large), (2, 80)].map(|(id, size)| (vec![id], size * MB)));
        cluster.copies(&cluster.plan(SPREAD).unwrap())
    };
    assert_eq!(copied(88), []);
    assert_eq!(copied(160), [(2, 160 * MB), (1, 80 * MB)]);
}

#[test]
fn small_partitions_do_not_make_up_for_a_huge_one() {
    let mut cluster = Cluster::new("--");
    cluster.add_topic("t", [(1, 100_000), (2, 1), (1, 9), (2, 1)].map(|(id, size)| (vec![id], size * MB)));
    assert_eq!(targets(cluster.plan(SPREAD)), [[0; 0]; 0]);
}

#[test]
fn a_small_disk_gets_what_fits_and_is_named() {
    let mut cluster = quiet_and_busy();
    cluster.add_brokers("-");
    cluster.broker(4).disk = disk(450 * MB);
    let plan = cluster.reassign(SPREAD);

    assert_eq!(plan.brokers[3].after.bytes, 400 * MB);
    assert_eq!(plan.warnings, ["broker 4 is short of disk space, and may get less than its share"]);
}

#[test]
fn a_drain_warns_of_a_nearly_full_disk_and_refuses_a_full_one() {
    let mut cluster = Cluster::new("--");
    cluster.add_topic("t", [(vec![2], 100)]);

    cluster.broker(1).disk = disk(60);
    assert_eq!(cluster.plan(drain(&[2])).unwrap().warnings, ["the disks of broker 1 will be nearly full"]);
    cluster.broker(1).disk = disk(40);
    assert!(cluster.plan(drain(&[2])).unwrap_err().contains("do not fit on the disks of broker 1"));
}

#[test]
fn brokers_with_room_come_first_and_a_drain_only_warns() {
    let mut cluster = Cluster::new("---").with_topic("t", &[&[3][..]; 10]);
    cluster.broker(1).replicas_max = Some(2);
    let plan = cluster.plan(drain(&[3])).unwrap();
    assert_eq!((plan.brokers[0].after.replicas, plan.warnings.len()), (2, 0));

    cluster.broker(2).replicas_max = Some(2);
    let plan = cluster.plan(drain(&[3])).unwrap();
    assert_eq!(plan.moves.len(), 10);
    assert!(plan.warnings[0].contains("broker 1 will hold more than its limit of 2 replicas"), "{plan:?}");
}

#[test]
fn spreading_takes_a_broker_down_to_its_limit() {
    let mut cluster = Cluster::new("--").with_topic("t", &[&[1][..], &[2]].repeat(5));
    cluster.broker(1).replicas_max = Some(2);
    cluster.reassign(SPREAD);
    assert_eq!(replicas(&cluster.loads(&cluster.topics)), [2, 8]);
}

#[test]
fn a_fenced_broker_keeps_its_replicas_unless_it_is_drained() {
    let mut cluster = Cluster::new("---").with_topic("t", &[&[1, 2], &[2, 3], &[3, 1]]);
    cluster.broker(3).is_fenced = true;
    let plan = cluster.plan(SPREAD).unwrap();
    assert_eq!(plan.moves, []);
    assert!(plan.notes[0].starts_with("broker 3 is fenced"), "{plan:?}");

    cluster.broker(3).is_drained = true;
    assert_eq!(cluster.reassign(SPREAD).notes, [""; 0]);
    assert_eq!(replicas(&cluster.loads(&cluster.topics)), [3, 3, 0]);
}

#[test]
fn drained_and_cordoned_brokers_are_the_last_resort() {
    let mut cluster = Cluster::new("aabc").with_topic("t", &[&[1]]);
    cluster.broker(3).is_drained = true;
    cluster.broker(4).is_cordoned = true;
    assert_eq!(targets(cluster.plan(factor(2))), [[1, 2]]);
    assert_eq!(cluster.plan(factor(3)).unwrap().notes, ["broker 3 is drained, and this puts it back in use"]);
}

#[test]
fn after_a_cluster_has_grown_everybody_leads_as_much() {
    let mut cluster = Cluster::new("---").with_topic("a", &[&[1][..]; 3]).with_topic("b", &[&[1][..]; 3]);
    cluster.reassign(factor(3));
    let loads = cluster.loads(&cluster.topics);
    assert_eq!((replicas(&loads), leaders(&loads)), (vec![6; 3], vec![2; 3]));
}

#[test]
fn what_is_as_it_is_to_be_does_not_move() {
    let cluster = Cluster::new("---").with_topic("a", &[&[1, 2], &[2, 3]]).with_topic("b", &[&[3]]);
    assert_eq!(targets(cluster.plan(Wanted::default())), [[0; 0]; 0]);
    assert_eq!(targets(cluster.plan(factor(2))), [[3, 1]]);
    assert_eq!(targets(cluster.plan(Wanted { topics: &["a".to_owned()], ..factor(1) })), [[1], [2]]);
}

#[test]
fn who_has_every_record_keeps_its_replica() {
    let mut cluster = Cluster::new("---").with_topic("a", &[&[1, 2, 3], &[1, 2, 3]]);
    for partition in &mut cluster.topics[0].partitions {
        partition.isr = vec![1, 3];
    }
    assert!(targets(cluster.plan(factor(2))).iter().all(|to| !to.contains(&2)));

    cluster.broker(3).is_fenced = true;
    assert!(targets(cluster.plan(factor(2))).iter().all(|to| !to.contains(&3)));
}

#[test]
fn a_broker_that_goes_leaves_its_replicas_to_others() {
    let mut cluster = Cluster::new("----").with_topic("a", &[&[1, 4], &[2, 3], &[4, 2]]);
    let moves = cluster.plan(drain(&[4])).unwrap().moves;
    assert_eq!(moves.iter().map(|one| one.partition).collect::<Vec<_>>(), [0, 2]);
    assert!(moves.iter().all(|one| !one.to.contains(&4) && one.to.len() == 2), "{moves:?}");

    cluster.brokers.truncate(1);
    let error = cluster.plan(drain(&[4])).unwrap_err();
    assert_eq!(error, "topic a cannot have 2 replicas: 1 broker is available; choose another --replication-factor");
    // One that is only away keeps what it has.
    assert_eq!(targets(cluster.plan(drain(&[]))), [[0; 0]; 0]);
}

#[test]
fn what_no_broker_can_be_copied_from_is_stuck() {
    let mut cluster = Cluster::new("---").with_topic("a", &[&[4], &[1, 4], &[4, 1]]);
    cluster.topics[0].partitions[0].leader = -1;
    cluster.topics[0].partitions[2].leader = -1;
    let stuck = |factor| {
        let moves = cluster.plan(Wanted { factor, ..drain(&[4]) }).unwrap().moves;
        moves.iter().filter(|one| one.is_stuck()).map(|one| one.partition).collect::<Vec<_>>()
    };
    assert_eq!(stuck(None), [0, 2]);
    // The last one only loses a replica.
    assert_eq!(stuck(Some(1)), [0]);
}

#[test]
fn the_partitions_of_one_leader_get_different_successors() {
    let cluster = Cluster::new("---").with_topic("a", &[&[1, 2, 3], &[2, 3, 1], &[3, 1, 2], &[1, 2, 3]]);
    assert_eq!(targets(cluster.plan(SPREAD)), [[1, 3, 2]]);
}
