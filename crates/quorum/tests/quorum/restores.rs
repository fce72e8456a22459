//! Disks that go back in time, and a quorum that is recovered from its last voter.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use stream_quorum::OfflineLog;
use stream_types::NodeId;

use crate::support::crash_disk::CrashDisk;
use crate::support::{Cluster, DIR};

const ALL: [i32; 3] = [1, 2, 3];

fn started(seed: u64, nodes: &[i32], voters: &[i32]) -> Cluster {
    println!("seed {seed}");
    let mut cluster = Cluster::new(seed);
    cluster.expects_restores = true;
    nodes.iter().for_each(|id| cluster.start(*id, voters));
    cluster.until("all voters", |cluster| cluster.is_settled(voters));
    write(&mut cluster, 3);
    cluster
}

fn write(cluster: &mut Cluster, entries: u64) {
    cluster.until("a leader", |cluster| cluster.leader().is_some());
    (0..entries).for_each(|_| cluster.propose());
    cluster.run(1_500);
}

fn back_up(cluster: &mut Cluster, id: i32) -> CrashDisk {
    let mut copy = cluster.members[&NodeId(id)].disk.clone();
    copy.crash(&mut cluster.random);
    copy
}

fn stop(cluster: &mut Cluster, ids: &[i32]) {
    for id in ids.iter().copied().map(NodeId) {
        cluster.crash(id);
        cluster.members.get_mut(&id).unwrap().down_until = u64::MAX;
    }
    cluster.run(200);
}

fn start_from(cluster: &mut Cluster, id: i32, disk: CrashDisk) {
    let member = cluster.members.get_mut(&NodeId(id)).unwrap();
    (member.disk, member.down_until) = (disk, 0);
    cluster.open(NodeId(id));
}

fn until_all_have_the_state_of(cluster: &mut Cluster, id: i32) {
    let state = cluster.members[&NodeId(id)].state.clone();
    cluster.until("one history", |cluster| {
        let mut members = cluster.members.values();
        members.all(|member| member.state == state && member.node.as_ref().is_some_and(|node| !node.is_rejoining()))
    });
}

#[test]
fn a_voter_restored_into_a_running_quorum_catches_up_and_votes_again() {
    for seed in 0..10 {
        let mut cluster = started(seed, &ALL, &ALL);
        let backup = back_up(&mut cluster, 2);
        write(&mut cluster, 5);
        stop(&mut cluster, &[2]);
        start_from(&mut cluster, 2, backup);
        cluster.until("it has everything", |cluster| cluster.is_settled(&ALL));
        stop(&mut cluster, &[1]);
        write(&mut cluster, 1);
        assert_eq!(cluster.committed.len(), 9);
    }
}

#[test]
fn the_newest_of_three_backups_wins_although_it_starts_last() {
    for seed in 0..12 {
        let mut cluster = started(seed, &ALL, &ALL);
        let mut order = ALL;
        order.rotate_left(seed as usize % 3);
        let backups = order.map(|id| {
            write(&mut cluster, 2);
            back_up(&mut cluster, id)
        });
        stop(&mut cluster, &ALL);
        for (id, backup) in order.into_iter().zip(backups) {
            start_from(&mut cluster, id, backup);
            cluster.run(2_500);
        }
        cluster.until("all have everything", |cluster| cluster.is_settled(&ALL));
    }
}

#[test]
fn a_voter_that_returns_after_the_others_moved_on_takes_their_history() {
    for seed in 0..24 {
        let mut cluster = started(seed, &ALL, &ALL);
        let backups = [1, 2].map(|id| back_up(&mut cluster, id));
        // Each cold start without node 1 gives the abandoned history a much later term.
        for _ in 0..seed % 3 {
            stop(&mut cluster, &ALL);
            for id in [2, 3] {
                let disk = back_up(&mut cluster, id);
                start_from(&mut cluster, id, disk);
            }
            write(&mut cluster, 2);
        }
        write(&mut cluster, 5);
        stop(&mut cluster, &ALL);
        cluster.has_forked = true;
        (1..).zip(backups).for_each(|(id, backup)| start_from(&mut cluster, id, backup));
        write(&mut cluster, 1 + seed);
        let newest = back_up(&mut cluster, 3);
        start_from(&mut cluster, 3, newest);
        until_all_have_the_state_of(&mut cluster, 1);
    }
}

#[test]
fn an_observer_follows_a_sole_voter_that_was_restored() {
    for seed in 0..10 {
        let mut cluster = started(seed, &[1, 7], &[1]);
        let backups = [1, 1].map(|id| back_up(&mut cluster, id));
        cluster.has_forked = true;
        for backup in backups {
            stop(&mut cluster, &[1]);
            start_from(&mut cluster, 1, backup);
            write(&mut cluster, 4);
            until_all_have_the_state_of(&mut cluster, 1);
        }
    }
}

#[test]
fn former_voters_rejoin_a_recovered_quorum_only_when_empty() {
    let mut cluster = started(1, &ALL, &ALL);
    stop(&mut cluster, &ALL);
    cluster.has_forked = true;
    let disk = back_up(&mut cluster, 3);
    let log = OfflineLog::read(Arc::new(disk.clone()), Path::new(DIR), 1).unwrap().unwrap();
    assert_eq!((log.contents.len(), log.other_voters()), (3, vec![NodeId(1), NodeId(2)]));
    log.replace_as_sole_voter(Bytes::new()).unwrap();
    start_from(&mut cluster, 3, disk);
    write(&mut cluster, 2);
    for id in [1, 2].map(NodeId) {
        cluster.open(id);
    }
    cluster.until("both stop", |cluster| cluster.members.values().filter(|member| member.node.is_some()).count() == 1);
    for id in [1, 2] {
        cluster.start(id, &ALL);
    }
    until_all_have_the_state_of(&mut cluster, 3);
    cluster.until("three voters", |cluster| cluster.status(NodeId(3)).voters.len() == 3);
}

#[test]
fn a_running_majority_ignores_a_needless_recovery() {
    for seed in 0..5 {
        let mut cluster = started(seed, &ALL, &ALL);
        stop(&mut cluster, &[3]);
        cluster.has_forked = true;
        let disk = back_up(&mut cluster, 3);
        let log = OfflineLog::read(Arc::new(disk.clone()), Path::new(DIR), 1).unwrap().unwrap();
        log.replace_as_sole_voter(Bytes::new()).unwrap();
        start_from(&mut cluster, 3, disk);
        cluster.run(20_000);
        let leaders = [1, 2].map(|id| cluster.status(NodeId(id)).leader);
        assert!(leaders[0] == leaders[1] && matches!(leaders[0], Some(NodeId(1 | 2))), "{leaders:?}");
    }
}

#[test]
fn expecting_restores_loses_nothing_in_a_storm() {
    for seed in 300..304 {
        let mut cluster = started(seed, &[1, 2, 3, 7], &ALL);
        cluster.faults = crate::cluster::HARSH;
        for _ in 0..300 {
            cluster.propose();
            cluster.run(200);
            assert!(
                cluster.members.values().filter_map(|member| member.node.as_ref()).all(|node| !node.is_rejoining())
            );
        }
        cluster.faults = Default::default();
        cluster.until("agreement after the storm", |cluster| cluster.is_settled(&ALL));
    }
}

#[test]
fn the_leader_knows_the_feature_level_of_nodes_that_respond() {
    let mut cluster = started(1, &ALL, &ALL);
    cluster.node(NodeId(2)).set_supported_level(1);
    cluster.run(1_000);
    assert_eq!([2, 3].map(|id| cluster.node(NodeId(1)).supported_level(NodeId(id))), [Some(1), Some(0)]);
    stop(&mut cluster, &[2]);
    cluster.run(3_000);
    assert_eq!(cluster.node(NodeId(1)).supported_level(NodeId(2)), None);
}

#[test]
fn an_unlisted_voter_gets_its_vote_back_after_a_wipe() {
    let mut cluster = started(1, &[1, 2, 3, 4], &ALL);
    cluster.until("an observer", |cluster| cluster.status(NodeId(1)).observers.len() == 1);
    let added = cluster.node(NodeId(4)).replica();
    cluster.node(NodeId(1)).promote(&[added]).unwrap();
    cluster.until("four voters", |cluster| cluster.is_settled(&[1, 2, 3, 4]));
    cluster.start(4, &[1, 2, 3, 4]);
    let wiped = cluster.node(NodeId(4)).replica();
    cluster.until("the new disk votes", |cluster| {
        cluster.status(NodeId(1)).voters.iter().any(|voter| voter.replica == wiped)
    });
}
