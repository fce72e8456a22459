//! A mirror's states, when the commands of its leaders and its coordinator come late or twice. A snapshot must keep each state.

use stream_metadata::commands::NewTopic;
use stream_metadata::commands::mirror::{
    AlterMirrors, LeaderEvent, LeaderReport, NewMirror, NewMirrorPartition, RejoinPoint, StartMirrors, TopicTransition,
    Transition,
};
use stream_metadata::image::{MirrorPartition, MirrorTopic, SourceObservation};
use stream_metadata::{Command, Reply, TopicImage};
use stream_types::mirror::MirrorState;
use stream_types::{LeaderEpoch, Offset, PartitionIndex, Uuid, WallMillis};

use super::placement::registration;
use super::script::Cluster;

const TOPIC: &str = "events";
const INDEX: PartitionIndex = PartitionIndex(0);
const OBSERVED: SourceObservation = SourceObservation {
    end: Offset(9),
    leader_epoch: LeaderEpoch(7),
    seen_at: WallMillis(2_000),
    complete: Some((WallMillis(1_000), Offset(5))),
};

/// One broker that mirrors one partition.
struct Standby(Cluster);

impl Standby {
    fn new() -> Standby {
        let mut standby = Standby(Cluster::new(1));
        standby.0.run(&Command::RegisterBroker(registration(0, None)));
        standby.start(None);
        standby
    }

    fn start(&mut self, rejoin: Option<RejoinPoint>) {
        let new = NewMirror {
            topic: NewTopic::new(TOPIC, -1, 1),
            existing: rejoin.map(|_| (self.topic().id, Some(self.mirror().epoch))),
            source_topic_id: Uuid([5; 16]),
            partitions: vec![NewMirrorPartition { start_offset: Some(Offset(1)), observed: OBSERVED, rejoin }],
            replaces: None,
        };
        self.alter(AlterMirrors::Start(StartMirrors {
            source_cluster_id: "source".to_owned(),
            all_except: Some(vec!["audit".to_owned()]),
            topics: vec![new],
            ..StartMirrors::default()
        }));
    }

    /// Returns whether the command has changed anything.
    fn alter(&mut self, command: AlterMirrors) -> bool {
        let decision = self.0.run(&Command::AlterMirrors(command));
        assert_eq!(decision.reply, Reply::AlterMirrors(Ok(Vec::new())));
        self.0.check_rebuilt();
        !decision.records.is_empty()
    }

    /// As decided in the current state.
    fn transition(&self, transition: Transition) -> AlterMirrors {
        let epoch = Some(self.mirror().epoch);
        AlterMirrors::Transitions(vec![TopicTransition { topic_id: self.topic().id, epoch, transition }])
    }

    /// As sent by the current leader.
    fn report(&self, event: LeaderEvent) -> AlterMirrors {
        AlterMirrors::Reports(vec![LeaderReport {
            topic_id: self.topic().id,
            partition: INDEX,
            leader_epoch: self.topic().partitions[&INDEX].leader_epoch,
            observed: OBSERVED,
            event: Some(event),
        }])
    }

    fn topic(&self) -> &TopicImage {
        self.0.image.topic(TOPIC).expect("it exists")
    }

    fn mirror(&self) -> &MirrorTopic {
        self.0.image.mirror(self.topic().id).expect("it is a mirror, or was one")
    }

    fn partition(&self) -> MirrorPartition {
        self.0.image.mirror_partition(self.topic().id, INDEX)
    }
}

fn stopped(log_end: i64, is_final: bool) -> LeaderEvent {
    LeaderEvent::Stopped { log_start: Offset(1), log_end: Offset(log_end), is_final }
}

#[test]
fn a_repeated_report_counts_missed_records_once() {
    let mut standby = Standby::new();
    let missed = standby.report(LeaderEvent::Missed { start: Offset(2), end: Offset(5) });

    assert!(standby.alter(missed.clone()));
    assert!(!standby.alter(missed));
    assert_eq!(standby.partition().missed_count, 3);
}

#[test]
fn a_late_command_completes_no_later_promotion() {
    let mut standby = Standby::new();
    let promote = Transition::Promote { deadline: WallMillis(60_000) };
    standby.alter(standby.transition(promote.clone()));
    let late_stop = standby.transition(Transition::Stop { ends: vec![Offset(5)] });
    standby.alter(late_stop.clone());
    let late_report = standby.report(stopped(5, true));

    standby.alter(standby.transition(Transition::Cancel));
    standby.alter(standby.transition(promote));
    assert!(!standby.alter(late_stop));
    standby.alter(standby.transition(Transition::Stop { ends: vec![Offset(9)] }));
    assert!(!standby.alter(late_report));
    assert_eq!(standby.mirror().state, MirrorState::Stopping);

    standby.alter(standby.report(stopped(9, true)));
    assert_eq!(standby.mirror().state, MirrorState::Promoted);
    assert!(!standby.0.image.is_mirroring());
}

#[test]
fn a_failover_keeps_the_end_before_its_markers_and_the_way_back_ignores_its_reports() {
    let mut standby = Standby::new();
    standby.alter(AlterMirrors::MarkGroups { groups: vec!["billing".to_owned()], have_moved: true });
    standby.alter(standby.transition(Transition::Force));
    let before_markers = standby.report(stopped(5, false));
    standby.alter(before_markers.clone());
    standby.alter(standby.report(stopped(7, true)));

    assert!(!standby.alter(before_markers.clone()));
    assert_eq!(standby.mirror().state, MirrorState::Promoted);
    assert_eq!(standby.partition().copied_end, Some(Offset(5)));
    assert_eq!(standby.partition().promotion.map(|promotion| promotion.offset), Some(Offset(7)));

    standby.alter(standby.transition(Transition::Demote));
    standby.start(Some(RejoinPoint { common_end: Offset(8), offset: Offset(8), log_end: Offset(9) }));
    assert!(standby.mirror().is_rejoining);
    standby.alter(standby.transition(Transition::CompleteRejoin));
    assert!(!standby.alter(before_markers));
    assert_eq!(standby.mirror().state, MirrorState::Mirroring);
}
