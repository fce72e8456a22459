//! Election by log comparison: the controller together with the brokers' reporters, on one partition with three replicas.

use std::sync::Arc;

use stream_metadata::commands::{
    AlterPartition, CreateTopics, ElectLeaders, ElectionType, FenceBroker, InSyncReplicas, NewTopic, RegisterBroker,
    UnfenceBroker,
};
use stream_metadata::recovery::{LogReporter, compare_logs};
use stream_metadata::{Command, Endpoint, MetadataImage, PartitionImage, SecurityProtocol, features};
use stream_types::recovery::Shutdown::{Clean, Lossless, Lossy, Synced};
use stream_types::recovery::{DirectoryClaim, DiskClaim, LocalLog, LogPosition, RestorePoint, Shutdown};
use stream_types::{LeaderEpoch, NodeId, Offset, PartitionIndex, Uuid};

use super::script::{CLUSTER, Cluster};

const DISK: Uuid = Uuid([b'd'; 16]);
const SPARE_DISK: Uuid = Uuid([b'e'; 16]);

struct Brokers {
    cluster: Cluster,
    starts: u8,
}

impl Brokers {
    fn new(configs: &[(&str, &str)]) -> Brokers {
        Brokers::with_replicas(3, configs)
    }

    fn with_replicas(count: i16, configs: &[(&str, &str)]) -> Brokers {
        let mut brokers = Brokers { cluster: Cluster::new(1), starts: 0 };
        (1..=count.into()).for_each(|id| brokers.start(id, Clean, |_| {}));
        let configs = configs.iter().map(|(key, value)| ((*key).to_owned(), Some((*value).to_owned()))).collect();
        let topics = vec![NewTopic { configs, ..NewTopic::new("orders", 1, count) }];
        brokers.run(&Command::CreateTopics(CreateTopics { topics, validate_only: false }));
        (1..=count.into()).for_each(|id| brokers.report(id, log(-1, 0)));
        brokers
    }

    /// All brokers are down; 2 and 3 were the last to have every committed record.
    fn all_down(configs: &[(&str, &str)]) -> Brokers {
        let mut brokers = Brokers::new(configs);
        (1..=3).for_each(|id| brokers.fence(id));
        brokers
    }

    fn run(&mut self, command: &Command) {
        self.cluster.run(command);
        let image = &self.cluster.image;
        let mut rebuilt = MetadataImage::empty(CLUSTER);
        rebuilt.replay_all(&image.to_records()).expect("a snapshot replays");
        assert_eq!(*image, rebuilt);
    }

    fn epoch(&self, id: i32) -> i64 {
        self.cluster.image.broker(NodeId(id)).map_or(-1, |broker| broker.epoch)
    }

    fn start(&mut self, id: i32, shutdown: Shutdown, damage: impl FnOnce(&mut DirectoryClaim)) {
        let logs = [("orders".to_owned(), [PartitionIndex(0)].into())].into();
        let mut directory = DirectoryClaim {
            id: DISK,
            broker_epoch: Some(self.epoch(id)),
            failed_starts: Vec::new(),
            shutdown,
            is_copy: false,
            logs,
        };
        damage(&mut directory);
        self.starts += 1;
        let (name, host) = ("PLAINTEXT".to_owned(), "localhost".to_owned());
        self.run(&Command::RegisterBroker(RegisterBroker {
            broker_id: NodeId(id),
            cluster_id: CLUSTER.to_owned(),
            incarnation_id: Uuid([self.starts; 16]),
            endpoints: vec![Endpoint { name, host, port: 9092, security_protocol: SecurityProtocol::Plaintext }],
            features: features::supported(),
            rack: None,
            log_dirs: vec![DISK, SPARE_DISK],
            fenced: true,
            is_whole: !matches!(shutdown, Lossy | Synced),
            disks: Some(DiskClaim { directories: vec![directory], ..DiskClaim::default() }),
            authenticates_clients: false,
            replicas_max: None,
        }));
        self.run(&Command::UnfenceBroker(UnfenceBroker { broker_id: NodeId(id), broker_epoch: self.epoch(id) }));
    }

    fn come_back(&mut self, id: i32, shutdown: Shutdown, position: LogPosition) {
        self.start(id, shutdown, |_| {});
        self.report(id, position);
    }

    fn fence(&mut self, id: i32) {
        self.run(&Command::FenceBroker(FenceBroker { broker_id: NodeId(id), broker_epoch: self.epoch(id) }));
    }

    fn report(&mut self, id: i32, position: LogPosition) {
        if let Some(command) = self.prepare_report(id, position) {
            self.run(&command);
        }
    }

    fn prepare_report(&self, id: i32, position: LogPosition) -> Option<Command> {
        self.poll(&mut LogReporter::new(NodeId(id)), id, self.local_log(id, position))
    }

    fn poll(&self, reporter: &mut LogReporter, id: i32, local: LocalLog) -> Option<Command> {
        reporter.poll(&Arc::new(self.cluster.image.clone()), self.epoch(id), 0, |_, _| Some(local)).command
    }

    fn local_log(&self, id: i32, position: LogPosition) -> LocalLog {
        LocalLog {
            directory: Some(DISK),
            position: Some(position),
            leading_epoch: if self.leader() == Some(id) { self.partition().leader_epoch } else { LeaderEpoch::NONE },
            is_following: self.leader().is_some_and(|leader| leader != id),
            is_damaged: false,
            restore_point: None,
        }
    }

    fn report_unreadable(&mut self, id: i32, is_damaged: bool) {
        let local = LocalLog {
            directory: None,
            position: None,
            leading_epoch: LeaderEpoch::NONE,
            is_following: false,
            is_damaged,
            restore_point: None,
        };
        let image = Arc::new(self.cluster.image.clone());
        let polled = LogReporter::new(NodeId(id)).poll(&image, self.epoch(id), 0, |_, _| Some(local));
        self.run(&polled.command.expect("the partition has no leader"));
    }

    fn partition(&self) -> &PartitionImage {
        self.cluster.image.topic("orders").and_then(|topic| topic.partition(PartitionIndex(0))).expect("it was created")
    }

    fn leader(&self) -> Option<i32> {
        self.partition().leader.map(NodeId::get)
    }

    fn awaited(&self) -> Vec<i32> {
        assert_eq!(self.leader(), None);
        let awaited = compare_logs(&self.cluster.image, self.partition()).awaited;
        (1..=4).filter(|id| awaited.contains(&NodeId(*id))).collect()
    }

    fn lost_from(&self) -> Option<i64> {
        self.partition().recovery.loss.map(|loss| loss.end_offset.get())
    }
}

fn log(last_epoch: i32, end_offset: i64) -> LogPosition {
    LogPosition {
        last_epoch: LeaderEpoch(last_epoch),
        end_offset: Offset(end_offset),
        start_offset: Offset::ZERO,
        last_epoch_start: None,
    }
}

#[test]
fn brokers_with_several_directories_assign_their_replicas() {
    assert_eq!(Brokers::new(&[]).partition().directories, [DISK; 3]);
}

#[test]
fn the_most_complete_log_wins() {
    let starting_at = |start, position| LogPosition { start_offset: Offset(start), ..position };
    let cases = [
        ([log(0, 900), log(1, 600), log(1, 500)], 2),
        ([log(0, 600), log(0, 300), log(-1, 0)], 1),
        ([log(0, 300), log(0, 300), starting_at(600, log(-1, 600))], 3),
        ([log(0, 600), starting_at(100, log(0, 600)), log(0, 600)], 2),
        ([log(1, 300), starting_at(600, log(0, 600)), log(1, 300)], 2),
        ([log(0, 650), starting_at(600, log(1, 600)), log(1, 300)], 2),
        // The metadata is older than this log.
        ([log(40, 700), log(0, 600), log(0, 600)], 1),
    ];
    for (logs, winner) in cases {
        let mut brokers = Brokers::all_down(&[]);
        for (id, position) in (1..).zip(logs) {
            assert_eq!(brokers.awaited(), (id..=3).collect::<Vec<_>>());
            brokers.come_back(id, Lossy, position);
        }
        assert_eq!((brokers.leader(), brokers.lost_from()), (Some(winner), None), "{logs:?}");
        assert!(logs.iter().all(|log| log.last_epoch < brokers.partition().leader_epoch));
    }
}

#[test]
fn only_a_verified_clean_shutdown_leads_at_once() {
    let damages: [fn(&mut DirectoryClaim); 4] = [
        |directory| directory.broker_epoch = Some(0),
        |directory| directory.broker_epoch = Some(99),
        |directory| directory.is_copy = true,
        |directory| directory.logs.clear(),
    ];
    for damage in damages {
        let mut brokers = Brokers::all_down(&[]);
        brokers.start(3, Clean, damage);
        brokers.come_back(3, Clean, log(0, 300));
        assert_eq!(brokers.awaited(), [1, 2]);
        brokers.start(2, Clean, |_| {});
        assert_eq!(brokers.leader(), Some(2));
    }
}

#[test]
fn a_restored_broker_invalidates_the_reports_of_offline_replicas() {
    for (is_copy, leader) in [(false, Some(2)), (true, None)] {
        let mut brokers = Brokers::all_down(&[]);
        brokers.come_back(3, Lossy, log(0, 400));
        brokers.fence(3);
        brokers.come_back(1, Lossy, log(0, 200));
        brokers.start(2, Lossy, |directory| directory.is_copy = is_copy);
        brokers.report(1, log(0, 200));
        brokers.report(2, log(0, 400));
        assert_eq!(brokers.leader(), leader);
    }
}

#[test]
fn an_intact_disk_needs_a_second_one() {
    let mut brokers = Brokers::all_down(&[]);
    brokers.come_back(3, Lossless, log(0, 300));
    assert_eq!(brokers.awaited(), [1, 2]);
    brokers.come_back(2, Lossless, log(0, 600));
    assert_eq!((brokers.leader(), brokers.lost_from()), (Some(2), None));
}

/// All have lost their power. These restart in this order, before the controller has fenced the others.
fn after_a_blackout(replicas: i16, restarted: &[i32]) -> Brokers {
    let mut brokers = Brokers::with_replicas(replicas, &[]);
    for id in restarted {
        brokers.start(*id, Synced, |_| {});
    }
    for id in (1..=replicas.into()).filter(|id| !restarted.contains(id)) {
        brokers.fence(id);
    }
    brokers
}

#[test]
fn any_two_of_three_that_had_synced_under_auto_elect_the_longer_log() {
    for [first, second] in [[1, 2], [2, 1], [1, 3], [3, 2]] {
        let mut brokers = after_a_blackout(3, &[first, second]);
        brokers.report(first, log(0, 600));
        assert_eq!(brokers.leader(), None);
        brokers.report(second, log(0, 300));
        assert_eq!((brokers.leader(), brokers.lost_from()), (Some(first), None));
    }
}

#[test]
fn a_replica_that_left_the_isr_earlier_is_no_witness() {
    let mut brokers = Brokers::all_down(&[]);
    brokers.come_back(1, Synced, log(0, 300));
    brokers.come_back(2, Synced, log(0, 300));
    assert_eq!(brokers.awaited(), [3]);
}

#[test]
fn with_four_replicas_only_members_of_the_last_isr_are_witnesses() {
    // Brokers 2 to 4 may have committed without broker 1, and without a sync on broker 3.
    let mut brokers = Brokers::with_replicas(4, &[]);
    brokers.start(1, Synced, |_| {});
    (2..=4).for_each(|id| brokers.fence(id));
    brokers.start(3, Synced, |_| {});
    [1, 3].into_iter().for_each(|id| brokers.report(id, log(0, 300)));
    assert_eq!(brokers.awaited(), [2, 4]);

    brokers.come_back(4, Synced, log(0, 600));
    assert_eq!((brokers.leader(), brokers.lost_from()), (Some(4), None));
}

#[test]
fn a_witness_ends_when_another_replica_joins() {
    let mut brokers = Brokers::new(&[("min.insync.replicas", "1")]);
    brokers.start(1, Synced, |_| {});
    brokers.start(2, Synced, |_| {});

    // Broker 3 has committed alone since, and broker 2 joins before it has synced that.
    let partition = brokers.partition();
    let wanted = InSyncReplicas {
        topic_id: brokers.cluster.image.topic("orders").expect("it was created").id,
        index: PartitionIndex(0),
        leader_epoch: partition.leader_epoch,
        partition_epoch: partition.partition_epoch,
        isr: vec![NodeId(2), NodeId(3)],
        joining: vec![(NodeId(2), brokers.epoch(2))],
        incomplete: None,
        ends_reassignment: false,
    };
    let (broker_id, broker_epoch) = (NodeId(3), brokers.epoch(3));
    brokers.run(&Command::AlterPartition(AlterPartition { broker_id, broker_epoch, partitions: vec![wanted] }));
    assert_eq!(brokers.partition().isr.len(), 2);

    brokers.fence(3);
    brokers.come_back(2, Synced, log(0, 300));
    brokers.report(1, log(0, 300));
    assert_eq!(brokers.awaited(), [3]);
}

#[test]
fn a_damaged_log_is_no_witness() {
    let mut brokers = after_a_blackout(3, &[1, 2]);
    let damaged = LocalLog { is_damaged: true, ..brokers.local_log(1, log(0, 300)) };
    let report = brokers.poll(&mut LogReporter::new(NodeId(1)), 1, damaged).expect("the partition has no leader");
    brokers.run(&report);
    brokers.report(2, log(0, 300));
    assert_eq!(brokers.awaited(), [3]);
}

#[test]
fn the_election_waits_while_one_witness_contradicts_a_best_log_from_outside_the_last_isr() {
    let mut brokers = Brokers::with_replicas(4, &[]);
    (1..=4).for_each(|id| brokers.fence(id));
    brokers.come_back(1, Lossy, LogPosition { last_epoch_start: Some(Offset(90)), ..log(1, 105) });
    brokers.come_back(3, Synced, log(0, 90));
    brokers.come_back(4, Synced, log(0, 100));
    assert_eq!(brokers.awaited(), [2]);
}

#[test]
fn below_level_7_no_disk_is_stored_as_synced() {
    let mut brokers = Brokers::all_down(&[]);
    brokers.cluster.store_level(features::HANZO_VERSION, 6);
    (2..=3).for_each(|id| brokers.come_back(id, Synced, log(0, 300)));
    assert_eq!(brokers.awaited(), [1]);
}

#[test]
fn a_bound_replaces_a_replica_until_that_replicates_again() {
    for (end_offset, has_returned, leader) in [(600, false, Some(3)), (599, false, None), (600, true, None)] {
        let mut brokers = Brokers::new(&[]);
        (1..=2).for_each(|id| brokers.fence(id));
        brokers.report(3, log(0, 600));
        if has_returned {
            brokers.start(1, Clean, |_| {});
            brokers.fence(1);
        }
        brokers.come_back(3, Lossy, log(0, end_offset));
        assert_eq!(brokers.leader(), leader);
    }
}

#[test]
fn an_unclean_election_takes_the_best_running_replica_and_records_the_loss() {
    for is_automatic in ["true", "false"] {
        let mut brokers = Brokers::all_down(&[("unclean.leader.election.enable", is_automatic)]);
        let force = Command::ElectLeaders(ElectLeaders { election: ElectionType::Unclean, partitions: None });
        brokers.start(2, Lossy, |_| {});
        brokers.come_back(1, Lossy, log(0, 300));
        brokers.run(&force);
        assert_eq!(brokers.leader(), None, "broker 2 has not reported yet");
        brokers.report(2, log(0, 500));
        assert_eq!(brokers.leader().is_some(), is_automatic == "true");
        brokers.run(&force);
        assert_eq!((brokers.leader(), brokers.lost_from()), (Some(2), Some(500)));
    }
}

#[test]
fn an_offline_replica_that_reported_a_later_log_start_is_awaited() {
    let mut brokers = Brokers::all_down(&[]);
    brokers.come_back(3, Lossy, LogPosition { start_offset: Offset(40), ..log(0, 100) });
    brokers.fence(3);
    brokers.come_back(1, Lossy, log(0, 100));
    brokers.come_back(2, Lossy, log(0, 100));
    assert_eq!(brokers.awaited(), [3]);
}

#[test]
fn a_replica_does_not_outgrow_its_bound() {
    let mut brokers = Brokers::new(&[]);
    let gets_records = |brokers: &Brokers| brokers.cluster.image.may_replicate_to(brokers.partition(), NodeId(1));
    (1..=2).for_each(|id| brokers.fence(id));
    assert!(!gets_records(&brokers));
    let delayed = brokers.prepare_report(3, log(0, 600)).expect("the leader reports bounds");
    brokers.run(&Command::UnfenceBroker(UnfenceBroker { broker_id: NodeId(1), broker_epoch: brokers.epoch(1) }));
    assert!(gets_records(&brokers));
    brokers.fence(1);
    brokers.run(&delayed);
    assert_eq!(brokers.partition().recovery.of(NodeId(1)).bound, None);
}

#[test]
fn a_winner_is_told_of_the_deletion_that_it_missed() {
    let mut brokers = Brokers::all_down(&[]);
    brokers.come_back(1, Lossy, log(0, 110));
    (2..=3).for_each(|id| brokers.come_back(id, Lossy, LogPosition { start_offset: Offset(40), ..log(0, 100) }));
    let log_start = brokers.partition().recovery.election.map(|election| election.log_start);
    assert_eq!((brokers.leader(), log_start), (Some(1), Some(Offset(40))));
}

#[test]
fn a_later_epoch_loses_if_a_bound_or_two_intact_logs_show_that_it_was_abandoned() {
    let cases = [(Lossless, false, 90, 3), (Lossy, true, 90, 3), (Lossy, false, 90, 1), (Lossless, false, 100, 1)];
    for (shutdown, has_bound, epoch_start, winner) in cases {
        let mut brokers = Brokers::new(&[]);
        (1..=3).for_each(|id| brokers.fence(id));
        brokers.start(3, Clean, |_| {});
        if has_bound {
            brokers.report(3, log(0, 100));
        }
        brokers.fence(3);
        brokers.come_back(1, shutdown, LogPosition { last_epoch_start: Some(Offset(epoch_start)), ..log(1, 105) });
        brokers.come_back(2, shutdown, log(0, 99));
        brokers.come_back(3, shutdown, log(0, 100));
        assert_eq!(brokers.leader(), Some(winner), "{shutdown:?}, {has_bound}, {epoch_start}");
    }
}

#[test]
fn a_damaged_log_is_awaited_only_until_another_member_of_the_last_isr_is_back() {
    let mut brokers = Brokers::all_down(&[]);
    brokers.come_back(1, Lossy, log(0, 5));
    brokers.start(3, Lossy, |_| {});
    brokers.report_unreadable(3, true);
    assert_eq!(brokers.awaited(), [2, 3]);
    brokers.come_back(2, Lossy, log(0, 10));
    brokers.report_unreadable(3, false);
    assert_eq!(brokers.awaited(), [3], "a failed disk can come back");
    brokers.report_unreadable(3, true);
    assert_eq!((brokers.leader(), brokers.lost_from()), (Some(2), None));
}

fn restore_point(last_epoch: i32, offset: i64) -> Option<RestorePoint> {
    Some(RestorePoint { last_epoch: LeaderEpoch(last_epoch), offset: Offset(offset) })
}

#[test]
fn any_replica_reports_its_restore_point_once() {
    for id in 1..=3 {
        let mut brokers = Brokers::new(&[]);
        let local = LocalLog { restore_point: restore_point(0, 5), ..brokers.local_log(id, log(0, 10)) };
        let mut reporter = LogReporter::new(NodeId(id));
        let report = brokers.poll(&mut reporter, id, local).expect("the restore point is new");
        brokers.run(&report);
        assert_eq!(brokers.partition().recovery.restore_point, restore_point(0, 5));
        assert_eq!(brokers.poll(&mut reporter, id, local), None);
    }
}

#[test]
fn an_election_keeps_the_latest_restore_point() {
    let mut brokers = Brokers::all_down(&[]);

    // The last report also completes the election.
    for (id, restore_point) in [(1, restore_point(0, 9)), (2, restore_point(-1, 20)), (3, restore_point(1, 7))] {
        brokers.start(id, Lossy, |_| {});
        let local = LocalLog { restore_point, ..brokers.local_log(id, log(1, 30)) };
        let report = brokers.poll(&mut LogReporter::new(NodeId(id)), id, local).expect("the partition has no leader");
        brokers.run(&report);
    }
    assert!(brokers.leader().is_some());
    assert_eq!(brokers.partition().recovery.restore_point, restore_point(1, 7));

    for outdated_or_damaged in [restore_point(0, 9), restore_point(800, 9)] {
        let local = LocalLog { restore_point: outdated_or_damaged, ..brokers.local_log(1, log(1, 30)) };
        if let Some(report) = brokers.poll(&mut LogReporter::new(NodeId(1)), 1, local) {
            brokers.run(&report);
        }
    }
    assert_eq!(brokers.partition().recovery.restore_point, restore_point(1, 7));
}
