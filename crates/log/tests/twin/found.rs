//! Shrunk cases that hunts have found. Each is too rare for the seeds of an ordinary run.

use stream_disk::memory::Fault::*;
use stream_disk::memory::Loss::*;

use crate::case::Case;
use crate::damage::Damage::*;
use crate::damage::Field::*;
use crate::damage::Harm::*;
use crate::steps::Step::*;
use crate::steps::{Settings, Share, Step};

const PLAIN: Settings = Settings {
    disk_seed: 0,
    index_interval_bytes: 0,
    segment_bytes: 1 << 20,
    is_tiered: false,
    deduplicates: false,
    evicts_producers: false,
    unloads_aborts: false,
};
const TIERED: Settings = Settings { is_tiered: true, ..PLAIN };

fn run(settings: Settings, steps: &[Step]) {
    Case::new(settings, false).run(steps);
}

#[test]
#[rustfmt::skip]
fn a_damaged_epoch_in_a_gap_does_not_contradict_the_tier() {
    run(Settings { disk_seed: 142001, ..TIERED }, &[
        Commit(1), Produce(1), Truncate(Share(72)), Plain(3), Gap, Roll, Produce(0), Tier,
        Damage(File("leader-epoch-checkpoint", Share(96), Flip(Share(74)))), Crash(Everything),
    ]);
}

#[test]
#[rustfmt::skip]
fn the_high_watermark_confirms_no_gap_across_the_recovery_point() {
    let steps = [
        Damage(LoseSegment(Share(67))), Produce(3), Roll, Commit(2), Plain(3), Acknowledge, Inject(Io, 39),
        Damage(Batch(Share(58), BaseOffset(2))),
    ];
    let settings = Settings { disk_seed: 111713, segment_bytes: 400, deduplicates: true, ..PLAIN };
    run(settings, &[&steps[..], &[MoveToOtherDisk]].concat());

    // The repair is interrupted when it has created a segment at the high watermark.
    run(settings, &[&steps[..], &[Inject(Io, 16), MoveToOtherDisk]].concat());
}

#[test]
#[rustfmt::skip]
fn a_batch_does_not_take_the_offset_of_the_damaged_one_before_it() {
    run(Settings { disk_seed: 132406, index_interval_bytes: 200, ..PLAIN }, &[
        Commit(0), Damage(Batch(Share(86), BaseOffset(0))), Produce(1), Abort(2), Commit(2), Plain(2), Produce(0),
        Plain(3), Damage(Batch(Share(70), Magic)), Produce(0), Truncate(Share(54)), Acknowledge, Roll, Inject(Io, 28),
        Produce(2), Damage(Batch(Share(94), Length)), Abort(0), Truncate(Share(52)), Produce(2), Plain(1), Commit(0),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_repair_brings_back_a_producer_that_was_never_evicted() {
    let settings = Settings { index_interval_bytes: 4096, segment_bytes: 400, evicts_producers: true, ..TIERED };
    run(Settings { disk_seed: 252223, ..settings }, &[
        Produce(2), Roll, Plain(1), Plain(3), Commit(2), Damage(LoseSegment(Share(38))), Abort(2), Abort(0), Produce(1),
        Fence(1), Produce(0), Stop, Inject(Io, 10), Damage(LoseAll(".snapshot")), DeleteRecords(Share(10)), Expire,
        Produce(4), DeleteRecords(Share(48)), Produce(2), Roll, Truncate(Share(56)),
    ]);
}

#[test]
#[rustfmt::skip]
fn no_loss_is_accepted_while_the_transactions_of_the_tier_are_unknown() {
    run(Settings { disk_seed: 329209, ..TIERED }, &[
        Produce(0), Roll, Abort(0), Tier, Damage(LoseSegment(Share(29))), Crash(Random), Inject(PowerLoss, 7),
        AcceptLoss,
    ]);
}

#[test]
#[rustfmt::skip]
fn an_accepted_abort_outlives_its_index() {
    run(Settings { disk_seed: 436575, index_interval_bytes: 200, evicts_producers: true, ..PLAIN }, &[
        Produce(2), Roll, Plain(1), Plain(1), Plain(1), Damage(Batch(Share(65), Length)), SegmentCheckpoint,
        Crash(Random), Damage(LoseAll(".txnindex")), Damage(LoseSegment(Share(49))), AcceptLoss, Crash(Nothing),
    ]);
}

#[test]
#[rustfmt::skip]
fn an_accepted_loss_ends_a_transaction_that_began_below_the_log_start() {
    run(Settings { disk_seed: 585822, segment_bytes: 400, deduplicates: true, ..PLAIN }, &[
        Plain(1), Damage(Batch(Share(22), Length)), Abort(1), Stop, Abort(1), Damage(Batch(Share(23), BaseOffset(2))),
        Produce(0), Roll, Produce(1), Abort(1), DeleteRecords(Share(80)), Abort(0), Commit(0),
        Damage(File(".log", Share(71), Remove)), Produce(2), Commit(2), Stop, AcceptLoss,
    ]);
}

#[test]
#[rustfmt::skip]
fn the_scrub_finds_a_last_batch_that_claims_to_end_at_the_log_start() {
    run(Settings { disk_seed: 665088, segment_bytes: 400, ..TIERED }, &[
        Restore, Gap, Damage(Batch(Share(95), Checksummed(73))), Plain(3), Produce(1), Plain(2),
        DeleteRecords(Share(99)), Stop,
    ]);
}

#[test]
#[rustfmt::skip]
fn a_damaged_list_of_holes_names_no_markers() {
    run(Settings { disk_seed: 693240, index_interval_bytes: 200, deduplicates: true, ..PLAIN }, &[
        Produce(0), Produce(1), Commit(1), Abort(0), Acknowledge, Damage(Batch(Share(64), BaseOffset(4))),
        Crash(Everything), Damage(File("hanzo-holes", Share(28), Flip(Share(90)))), Crash(Nothing),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_damaged_base_offset_does_not_hide_that_the_epochs_are_missing() {
    run(Settings { disk_seed: 805054, index_interval_bytes: 4096, deduplicates: true, ..PLAIN }, &[
        Damage(Batch(Share(1), BaseOffset(4))), Produce(0), Restore, Damage(LoseExtent), Restore, Inject(Io, 39),
        Produce(1), DeleteRecords(Share(23)), Roll, Inject(NoSpace, 5), Commit(0), Produce(3), Commit(0), Produce(4),
        Inject(NoSpace, 14), Abort(2), Restore, DeleteRecords(Share(5)), Produce(0), Produce(0),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_damaged_epoch_file_does_not_outweigh_two_batches() {
    run(Settings { disk_seed: 838289, index_interval_bytes: 200, ..PLAIN }, &[
        Plain(3), Commit(1), Abort(2), Roll, Produce(3),
        Damage(File("leader-epoch-checkpoint", Share(8), Flip(Share(50)))), DeleteRecords(Share(38)), FillDisk,
        Crash(Random), Elect, Damage(Batch(Share(34), Epoch(0))), Abort(2), Crash(Random),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_truncated_abort_is_no_evidence_of_what_a_hole_held() {
    run(Settings { disk_seed: 842877, ..TIERED }, &[
        Damage(LoseExtent), Produce(0), Damage(Batch(Share(27), Checksummed(143))), Fence(0), Roll, Expire,
        Truncate(Share(58)), Produce(2), Produce(1), Acknowledge, Commit(0), Crash(Nothing),
    ]);
}

#[test]
#[rustfmt::skip]
fn an_epoch_file_that_a_full_disk_has_refused_is_written_later() {
    run(Settings { disk_seed: 881192, index_interval_bytes: 4096, segment_bytes: 400, deduplicates: true, ..PLAIN }, &[
        FillDisk, Elect, Damage(File("leader-epoch-checkpoint", Share(98), Flip(Share(33)))), Produce(2), Produce(2),
        Stop, Damage(Batch(Share(33), Epoch(0))), Stop,
    ]);
}

#[test]
#[rustfmt::skip]
fn an_interrupted_split_is_finished_before_its_hole_is_filled() {
    run(Settings { disk_seed: 881412, index_interval_bytes: 4096, segment_bytes: 400, ..PLAIN }, &[
        Plain(2), DeleteRecords(Share(95)), Damage(Batch(Share(0), Checksummed(9))), Roll, Acknowledge, Abort(2),
        Inject(Io, 23), Stop,
    ]);
}

#[test]
#[rustfmt::skip]
fn the_epoch_of_a_gap_keeps_no_batch_out_of_an_earlier_hole() {
    run(Settings { disk_seed: 979232, index_interval_bytes: 4096, segment_bytes: 400, ..PLAIN }, &[
        Abort(1), Roll, Restore, Elect, Acknowledge, Plain(2), Produce(1), Gap, Produce(0), Roll, Plain(2), Plain(1),
        Roll, Produce(2), Plain(1), Inject(PowerLoss, 9), Produce(0), Produce(0),
        Damage(File(".log", Share(35), Halve)), Damage(File(".log", Share(89), Remove)), Plain(1), Expire,
        Fill(Share(96), 1),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_lost_epoch_file_is_not_confirmed_by_an_extent_from_before_a_fill() {
    run(Settings { disk_seed: 1241309, deduplicates: true, ..PLAIN }, &[
        Plain(2), Damage(LoseSegment(Share(76))), Plain(3), Stop, Plain(3), DeleteRecords(Share(62)),
        Damage(File("leader-epoch-checkpoint", Share(32), Flip(Share(32)))), Crash(Nothing), DeleteRecords(Share(33)),
        Fill(Share(0), 2), Damage(LoseAll("leader-epoch-checkpoint")), Crash(Nothing),
    ]);
}

#[test]
#[rustfmt::skip]
fn the_high_watermark_confirms_less_than_a_damaged_batch_with_its_checksum() {
    run(Settings { disk_seed: 1280274, index_interval_bytes: 200, ..PLAIN }, &[
        Damage(Batch(Share(78), BaseOffset(0))), Commit(0), Commit(0), Damage(Batch(Share(64), Magic)), Produce(0),
        Abort(2), Fence(0), Inject(PowerLoss, 34), Roll, Plain(1), Acknowledge, Commit(1), Plain(1), Abort(1), Abort(2),
        Produce(0), Plain(1), Produce(1), Damage(LoseSegment(Share(97))), Roll, Abort(1), Produce(2),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_hole_is_listed_before_a_part_of_it_is_filled() {
    run(Settings { disk_seed: 1344133, segment_bytes: 400, deduplicates: true, ..PLAIN }, &[
        Produce(2), Commit(2), Crash(Random), Plain(3), Truncate(Share(72)), Commit(2), Abort(2), Plain(1), Fence(0),
        Crash(Nothing), Roll, FillDisk, Plain(3), Commit(0), Damage(File(".log", Share(26), Remove)), Produce(0),
        Produce(3), Crash(Random), Inject(PowerLoss, 24), Commit(2), Fill(Share(23), 3),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_guessed_last_epoch_does_not_contradict_the_batches_of_a_fill() {
    run(Settings { disk_seed: 1414162, index_interval_bytes: 4096, segment_bytes: 400, ..TIERED }, &[
        Commit(0), Plain(2), Produce(3), Abort(0), Checkpoint, Produce(1), Produce(2), Abort(2), Truncate(Share(60)),
        Inject(Io, 29), Truncate(Share(59)), Damage(Batch(Share(34), Length)), Produce(1), Commit(0),
        Truncate(Share(83)), Fill(Share(80), 2), Damage(File("leader-epoch-checkpoint", Share(75), Flip(Share(9)))),
        Crash(Random),
    ]);
}

#[test]
#[rustfmt::skip]
fn the_tier_has_the_epochs_of_a_lost_first_segment() {
    run(Settings { disk_seed: 1767322, ..TIERED }, &[
        Abort(1), Roll, Tier, Elect, Commit(2), Damage(LoseSegment(Share(15))), Roll, Plain(1), Roll,
        Inject(HalfWritten, 11), Tier, Crash(Nothing),
    ]);
}

#[test]
#[rustfmt::skip]
fn an_extent_from_before_a_fill_confirms_no_epochs() {
    run(Settings { disk_seed: 2240581, index_interval_bytes: 200, ..PLAIN }, &[
        Produce(1), Damage(Batch(Share(39), BaseOffset(2))), Abort(1), Truncate(Share(63)), Produce(3), Fence(1),
        Crash(Nothing), Acknowledge, Inject(NoSpace, 37), Crash(Everything), Plain(1), RepairAll, Crash(Nothing),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_damaged_snapshot_does_not_hide_that_an_epoch_is_missing() {
    run(Settings { disk_seed: 2327649, index_interval_bytes: 4096, ..PLAIN }, &[
        Plain(2), Stop, Roll, Elect, Inject(NoSpace, 37), Plain(3), Plain(3), Plain(2), Abort(2), Commit(1), Commit(1),
        Commit(2), Plain(3), Roll, Damage(LoseExtent), Damage(File(".snapshot", Share(67), Flip(Share(14)))),
        Produce(0), Stop,
    ]);
}

#[test]
#[rustfmt::skip]
fn deleted_batches_have_no_say_in_the_epochs() {
    run(Settings { disk_seed: 2944197, deduplicates: true, ..PLAIN }, &[
        Produce(3), Damage(Batch(Share(58), Epoch(0))), Produce(2), Roll, Produce(0), Abort(0),
        Damage(File(".log", Share(33), Remove)), Checkpoint, Inject(Io, 39), Commit(1), Produce(0), Plain(3),
        DeleteRecords(Share(78)), Commit(0), Stop, Damage(Batch(Share(10), Epoch(0))), Produce(2), Plain(2),
        Inject(PowerLoss, 21), Commit(2), Produce(3), Sync, Commit(0), Damage(Batch(Share(47), BaseOffset(32))),
        Inject(Io, 35), Plain(2), Stop,
    ]);
}

#[test]
#[rustfmt::skip]
fn the_extent_says_where_the_last_batch_ends() {
    run(Settings { disk_seed: 3156121, index_interval_bytes: 4096, segment_bytes: 400, deduplicates: true, ..PLAIN }, &[
        Produce(1), Plain(1), Plain(1), Abort(1), Roll, Produce(2), Plain(2), Damage(LoseSegment(Share(31))),
        Truncate(Share(97)), Abort(1), Damage(Batch(Share(53), Checksummed(38))),
        Damage(Batch(Share(39), BaseOffset(4))), Commit(2), Produce(2), Produce(0),
        Damage(Batch(Share(91), BaseOffset(0))), Damage(Batch(Share(25), Length)), Stop,
    ]);
}

#[test]
#[rustfmt::skip]
fn a_hole_behind_the_tier_keeps_its_confirmed_epochs() {
    run(Settings { disk_seed: 3700894, index_interval_bytes: 4096, deduplicates: true, ..TIERED }, &[
        Commit(2), Roll, Produce(1), Roll, Abort(1), Truncate(Share(70)), Tier, Abort(1), Inject(NoSpaceAtSync, 23),
        Plain(2), Commit(1), Plain(3), Produce(0), Fence(2), Compact, Damage(File(".log", Share(29), Remove)), Stop,
    ]);
}

#[test]
#[rustfmt::skip]
fn a_log_without_records_gets_its_topic_id_back() {
    run(Settings { disk_seed: 3989388, ..PLAIN }, &[
        Abort(0), Abort(2), Stop, Damage(LoseSegment(Share(15))), DeleteRecords(Share(80)), Plain(3), Roll,
        Inject(HalfWritten, 34), Truncate(Share(56)), Inject(Io, 0), Abort(2),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_restored_log_without_its_snapshot_accepts_no_loss_before_it_has_the_tiers_transactions() {
    let settings = Settings { index_interval_bytes: 4096, segment_bytes: 400, evicts_producers: true, ..TIERED };
    run(Settings { disk_seed: 4421811, ..settings }, &[
        Damage(LoseExtent), Plain(3), Produce(0), Produce(2), Restore, Damage(Batch(Share(32), Checksummed(62))), Tier,
        Damage(File(".snapshot", Share(20), Flip(Share(48)))), Crash(Random), AcceptLoss,
        Damage(LoseSegment(Share(86))), Stop,
    ]);
}

#[test]
#[rustfmt::skip]
fn the_aborts_of_a_lost_tail_do_not_outlive_their_offsets() {
    run(Settings { disk_seed: 5039297, index_interval_bytes: 4096, deduplicates: true, ..TIERED }, &[
        Produce(2), Checkpoint, Produce(0), Restore, Inject(Io, 22), Commit(2), Damage(File(".log", Share(1), Remove)),
        Roll, Expire, Damage(File(".log", Share(86), Remove)), Damage(File(".txnindex", Share(33), Flip(Share(11)))),
        Produce(0), Roll, Stop, Damage(Batch(Share(38), Checksummed(164))), Damage(LoseExtent), Crash(Nothing),
    ]);
}

#[test]
#[rustfmt::skip]
fn the_scrub_finds_a_batch_that_claims_to_end_below_the_log_start_before_a_gap() {
    run(Settings { disk_seed: 5337366, index_interval_bytes: 200, deduplicates: true, ..TIERED }, &[
        Produce(1), Plain(2), Abort(2), Roll, Produce(2), DeleteRecords(Share(55)), Plain(1), Commit(2),
        Damage(Batch(Share(15), Checksummed(195))), Gap, Produce(2), Crash(Nothing),
    ]);
}

#[test]
#[rustfmt::skip]
fn an_abort_behind_a_hole_survives_when_the_survey_learns_whose_marker_it_had() {
    run(Settings { disk_seed: 5502802, segment_bytes: 400, deduplicates: true, ..PLAIN }, &[
        Produce(0), Produce(1), Commit(1), Abort(0), Plain(2), Damage(Batch(Share(48), BaseOffset(4))), Plain(3), Stop,
        Roll, Restore, Produce(4), Produce(0), Produce(1), Abort(1), Plain(2), Damage(LoseAll(".snapshot")),
        Crash(Random), Plain(1), Damage(File(".log", Share(53), Halve)), Stop, Damage(Batch(Share(15), BaseOffset(0))),
        Crash(Random),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_lost_txn_index_is_not_forgotten_when_a_full_disk_refuses_to_create_its_replacement() {
    run(Settings { disk_seed: 6032217, segment_bytes: 400, ..TIERED }, &[
        Plain(3), Produce(0), Produce(1), Commit(0), Produce(3), Plain(3), Plain(1), Abort(1), Plain(3), Commit(2),
        MoveToOtherDisk, Commit(0), Produce(1), Abort(1), Plain(1), Crash(Everything), Plain(2), Abort(2), Produce(0),
        Commit(2), Crash(Random), Damage(LoseAll(".txnindex")), Plain(3), Inject(NoSpace, 18), Acknowledge, Produce(1),
        Crash(Everything), Damage(LoseExtent), Crash(Nothing),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_fill_that_begins_below_the_log_start_is_a_repair_since_the_extent() {
    run(Settings { disk_seed: 6390146, index_interval_bytes: 4096, segment_bytes: 400, deduplicates: true, ..PLAIN }, &[
        Plain(3), Produce(0), Damage(File(".log", Share(28), Remove)), Abort(0), DeleteRecords(Share(42)),
        Crash(Random), Damage(File(".txnindex", Share(46), Halve)), Produce(0), Acknowledge, Restore, Crash(Random),
    ]);
}
