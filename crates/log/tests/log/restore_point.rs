//! A restore point follows its log, and applies only to the batches that were restored.

use std::path::Path;
use std::sync::Arc;

use stream_disk::Disk;
use stream_disk::memory::{Loss, MemoryDisk};
use stream_log::{AppendOrigin, DirHealth, Log, LogCopy};
use stream_types::recovery::RestorePoint;
use stream_types::{LeaderEpoch, Offset, WallMillis};

use crate::support::transactional::{files, replicate};
use crate::support::*;

const POINT: RestorePoint = RestorePoint { last_epoch: EPOCH, offset: Offset(3) };
const LATER_EPOCH: LeaderEpoch = LeaderEpoch(EPOCH.0 + 1_000);

struct Replica {
    memory: MemoryDisk,
    disk: Arc<dyn Disk>,
    dir: &'static Path,
    log: Log,
}

impl Replica {
    fn empty() -> Replica {
        let memory = MemoryDisk::new(1);
        memory.create_dir(Path::new("data")).expect("creates");
        memory.sync_dir(Path::new("")).expect("syncs");

        let disk: Arc<dyn Disk> = Arc::new(memory.clone());
        let dir = Path::new("data/t-0");
        Replica { log: create(&disk, dir, config()), memory, disk, dir }
    }

    /// Producers 0, 1 and 2 have written one record each, at these offsets.
    fn backed_up() -> Replica {
        let mut replica = Replica::empty();
        for producer_id in 0..3 {
            append(&mut replica.log, produced(producer_id, 0, 0, 1));
        }
        replica
    }

    fn restored() -> Replica {
        let replica = Replica::backed_up();
        replica.log.mark_restored().expect("writes the file");
        replica
    }

    fn append_later(&mut self, producer_id: i64) {
        let batch = checked(produced(producer_id, 0, 0, 1));
        self.log.append_one(now(0), LATER_EPOCH, batch, AppendOrigin::Client).expect("appends");
    }

    fn replicate(&mut self, leader: &Replica) {
        let leader = leader.log.reader();
        replicate(&leader, &mut self.log, leader.log_end());
    }

    fn restart(&mut self) {
        self.log.sync_now().expect("syncs");
        self.memory.crash(Loss::Everything);
        self.log = open(&self.disk, self.dir, config(), recovery(false, 0));
    }

    /// The producers that may not skip sequences.
    fn producers(&self) -> Vec<i64> {
        let reader = self.log.reader();
        let mut producers = reader.active_producers();
        producers.retain(|producer| reader.next_sequence(producer.producer_id, producer.producer_epoch).is_some());
        producers.iter().map(|producer| producer.producer_id.get()).collect()
    }

    /// The offset that a batch with this producer, epoch and sequence gets, unless it is rejected.
    fn send(&mut self, producer_id: i64, epoch: i16, sequence: i32) -> Option<i64> {
        let batch = checked(produced(producer_id, epoch, sequence, 1));
        let appended = self.log.append_one(now(0), LATER_EPOCH, batch, AppendOrigin::Client);
        appended.ok().map(|appended| appended.first_offset.get())
    }

    /// Only these producers have to continue their sequences, both now and after a power loss.
    #[track_caller]
    fn assert_producers(&mut self, expected: &[i64]) {
        assert_eq!(self.producers(), expected, "before the restart");
        self.restart();
        assert_eq!(self.producers(), expected, "after the restart");
    }
}

#[test]
fn a_restored_producer_can_retry_its_batch_and_skip_forward_once() {
    for is_restarted in [false, true] {
        let mut replica = Replica::backed_up();
        append(&mut replica.log, produced(3, 0, 50, 1));
        replica.log.mark_restored().expect("writes the file");
        if is_restarted {
            replica.restart();
        }

        assert_eq!(replica.send(1, 0, 0), Some(1), "a retry of a restored batch");
        assert_eq!(replica.send(1, 0, 7), Some(4), "the first gap");
        assert_eq!(replica.send(1, 0, 9), None, "a second gap");
        assert_eq!(replica.send(1, 0, 8), Some(5));
        assert_eq!(replica.send(2, 1, 3), Some(6), "an epoch that began after the backup");
        assert_eq!(replica.send(3, 0, 40), None, "a step back");
    }
}

#[test]
fn a_moved_log_keeps_its_restore_point() {
    let mut replica = Replica::restored();
    replica.append_later(9);

    let mut copy = LogCopy::begin(&replica.disk, "data/copy".into(), Arc::default()).expect("begins");
    copy.complete(&replica.log).expect("copies");
    replica.dir = Path::new("data/u-0");
    replica.log.go_on_in(&copy, replica.dir, &Arc::new(DirHealth::new(|| ()))).expect("moves");

    replica.assert_producers(&[9]);
    assert_eq!(replica.log.reader().restore_point(), Some(POINT));
}

#[test]
fn a_log_that_is_copied_again_keeps_its_restore_point() {
    let mut leader = Replica::restored();
    leader.append_later(9);

    let mut follower = Replica::restored();
    follower.log.truncate_fully(Offset::ZERO, WallMillis(0)).expect("truncates");
    follower.restart();
    follower.replicate(&leader);
    follower.assert_producers(&[9]);
}

#[test]
fn a_follower_can_learn_the_restore_point_before_or_after_the_batches() {
    let mut leader = Replica::restored();
    leader.append_later(9);

    let mut early = Replica::empty();
    early.log.set_restore_point(Some(POINT));
    early.replicate(&leader);
    early.assert_producers(&[9]);

    let mut late = Replica::empty();
    late.replicate(&leader);
    late.log.set_restore_point(Some(POINT));
    late.log.save_restore_point().expect("saves");
    late.assert_producers(&[9]);
}

#[test]
fn a_follower_can_learn_a_promotion_before_or_after_the_batches() {
    let mut leader = Replica::backed_up();
    leader.log.set_promotion_offset(Some(POINT.offset));
    leader.append_later(9);
    assert_eq!(leader.producers(), [9]);

    let mut follower = Replica::empty();
    follower.log.set_promotion_offset(Some(POINT.offset));
    follower.replicate(&leader);
    assert_eq!(follower.producers(), [9]);

    // Its metadata is older than its log after a crash.
    follower.restart();
    follower.log.set_promotion_offset(Some(POINT.offset));
    assert_eq!(follower.producers(), [9]);
}

#[test]
fn later_batches_below_the_restore_point_keep_their_producers() {
    // The winner of an unclean election had only the first restored batch.
    let mut leader = Replica::backed_up();
    leader.log.truncate_to(Offset(1), WallMillis(0)).expect("truncates");
    leader.append_later(9);
    leader.log.set_restore_point(Some(POINT));
    leader.log.save_restore_point().expect("saves");
    leader.assert_producers(&[9]);

    let mut follower = Replica::restored();
    follower.log.truncate_to(Offset(1), WallMillis(0)).expect("truncates");
    follower.replicate(&leader);
    follower.assert_producers(&[9]);

    follower.log.set_restore_point(Some(POINT));
    assert!(!follower.log.reader().has_unsaved_restore_point());
    assert_eq!(files(&follower.disk, follower.dir, ".restored").len(), 1);
}

#[test]
fn later_batches_keep_their_producers_when_they_are_deleted() {
    let mut replica = Replica::empty();
    replica.append_later(8);
    replica.append_later(9);
    replica.log.reader().set_high_watermark(Offset(2));
    replica.log.advance_log_start(Offset(1)).expect("deletes");

    replica.log.set_restore_point(Some(POINT));
    replica.assert_producers(&[8, 9]);
}

#[test]
fn the_empty_file_of_an_older_release_gets_its_epoch_from_the_batches() {
    let mut replica = Replica::backed_up();
    replica.disk.replace(&replica.dir.join("00000000000000000003.restored"), &[]).expect("writes");
    replica.append_later(9);

    replica.restart();
    assert_eq!(replica.log.reader().restore_point(), Some(POINT));
    replica.assert_producers(&[9]);
}
