//! A log with damaged ranges is filled from an intact copy, or gives them up, whatever happens on the way.

use std::path::Path;
use std::sync::Arc;

use stream_codec::batch::{BatchBuilder, BatchIter};
use stream_disk::Disk;
use stream_disk::memory::{Fault, Loss, MemoryDisk};
use stream_log::{
    AbortedTransaction, AppendOrigin, FillError, Isolation, Log, LogConfig, LogError, LogReader, ReadBound, Recovery,
    RepairPlan, SetAsideReason, TransactionFate,
};
use stream_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, WallMillis};

use crate::support::transactional::{Record, Workload, consume, end, transactional, verified, write};
use crate::support::*;

const DIR: &str = "data/t-0";
const NOTHING: std::ops::Range<Offset> = Offset::ZERO..Offset::ZERO;

struct Replica {
    memory: MemoryDisk,
    disk: Arc<dyn Disk>,
    log: Log,
}

impl Replica {
    fn new(seed: u64) -> Replica {
        let memory = MemoryDisk::new(seed);
        memory.create_dir(Path::new("data")).and_then(|()| memory.sync_dir(Path::new(""))).expect("creates");
        let disk: Arc<dyn Disk> = Arc::new(memory.clone());
        Replica { log: create(&disk, Path::new(DIR), config()), memory, disk }
    }

    /// Three segments of interleaved transactions. The same seed gives the same log.
    fn with_workload(seed: u64) -> (Replica, Workload) {
        let (mut replica, mut workload) = (Replica::new(seed), Workload::new(seed));
        for segment in 0..3 {
            if segment > 0 {
                replica.log.roll_now(WallMillis(0)).expect("rolls");
            }
            workload.run(&mut replica.log, 15).expect("appends");
        }
        replica.commit();
        (replica, workload)
    }

    fn commit(&mut self) {
        self.log.sync_now().expect("syncs");
        self.log.reader().set_high_watermark(self.log.reader().log_end());
    }

    /// Changes the byte that is `back` before the end of the batch at `offset`.
    fn flip(&self, offset: i64, back: u64) {
        for path in self.log.reader().segment_paths() {
            let (bytes, mut position) = (self.disk.read(&path, 1 << 20).expect("reads"), 0);
            while let Ok(header) = stream_codec::batch::BatchHeader::parse(&bytes[position..]) {
                position += header.size();
                if header.base_offset.0 == offset {
                    let (file, at) = (self.disk.open(&path).expect("opens"), position as u64 - back);
                    return file
                        .write_at(&[bytes[at as usize] ^ 1], at)
                        .and_then(|()| file.sync_data())
                        .expect("writes");
                }
            }
        }
    }

    /// As a broker starts after a crash.
    fn restart(&mut self, recovery: Recovery) -> Result<(), LogError> {
        let open = || Log::open(Arc::clone(&self.disk), Path::new(DIR), TOPIC_ID, config(), recovery, WallMillis(0));
        self.log = open().or_else(|_| {
            RepairPlan::of(Arc::clone(&self.disk), Path::new(DIR), recovery)?
                .isolate(TOPIC_ID, SetAsideReason::Damaged)?;
            open()
        })?;
        self.log.reader().set_high_watermark(recovery.high_watermark);
        Ok(())
    }

    fn recovery(&self, has_checkpoint: bool) -> Recovery {
        let (reader, end) = (self.log.reader(), self.log.reader().log_end());
        let known = Recovery { recovery_point: end, extent: Some(reader.extent()), ..Recovery::default() };
        Recovery { high_watermark: end, ..if has_checkpoint { known } else { Recovery::default() } }
    }

    fn isolate(&mut self) -> Result<(), LogError> {
        while self.log.isolate(&self.log.reader().survey_all()?, WallMillis(0))? == Isolation::Outdated {}
        Ok(())
    }

    /// One batch at a time, and the last hole first.
    fn fill_from(&mut self, source: &LogReader) -> Result<(), LogError> {
        self.isolate()?;
        while let Some(hole) = self.log.reader().holes().pop() {
            let mut fill = self.log.begin_fill(hole.offsets.start)?;
            match fill.append(&source.read_for_repair(hole.offsets, 1).expect("it is intact")) {
                Err(FillError::Disk(error)) => return Err(error.into()),
                appended => appended.expect("they are the log's"),
            }
            assert!(self.log.install(&fill, WallMillis(0))?);
        }
        Ok(())
    }

    fn assert_same_as(&self, intact: &LogReader, context: &str) {
        let reader = self.log.reader();
        let batches = |reader| -> Vec<_> {
            read_all(reader, Offset::ZERO, 1 << 20, ReadBound::LogEnd).iter().map(|it| it.bytes().clone()).collect()
        };
        assert_eq!(batches(&reader), batches(intact), "{context}");
        assert_eq!(reader.last_stable_offset(), intact.last_stable_offset(), "{context}");
        assert_eq!(consume(&reader, Offset::ZERO, 1), consume(intact, Offset::ZERO, 1), "{context}");
        for id in intact.active_producers().iter().map(|producer| producer.producer_id) {
            let next = |reader: &LogReader| reader.next_sequence(id, ProducerEpoch(0));
            assert_eq!(next(&reader), next(intact), "{context}");
        }
    }
}

#[test]
fn a_filled_log_is_as_if_nothing_had_happened() {
    for seed in 0..60 * seeds() {
        let (intact, _) = Replica::with_workload(seed);
        let (mut replica, mut random) = Replica::with_workload(seed);
        let end = replica.log.reader().log_end().0 as u64;
        // Recovery may set a bad last batch above the recovery point aside.
        let recovery = replica.recovery(seed % 3 != 0);
        let mut offsets =
            [random.below(end - 1), random.below(end - 1), if seed % 3 == 0 { 0 } else { random.below(end) }];
        offsets.sort_by_key(|offset| std::cmp::Reverse(*offset));
        for (index, offset) in offsets.iter().enumerate().filter(|(index, it)| !offsets[..*index].contains(it)) {
            replica.flip(*offset as i64, 1 + random.below(if index == 0 { 10 } else { 45 }));
        }
        if seed % 2 == 0 {
            replica.isolate().expect("isolates");
        }
        if seed % 4 != 0 {
            replica.memory.crash(Loss::Nothing);
            replica.restart(recovery).expect("opens");
        }
        replica.fill_from(&intact.log.reader()).expect("fills");
        replica.assert_same_as(&intact.log.reader(), &format!("seed {seed}"));
        replica.commit();
        replica.memory.crash(Loss::Everything);
        replica.restart(recovery).expect("opens");
        replica.assert_same_as(&intact.log.reader(), &format!("seed {seed}, after a restart"));
    }
}

#[test]
fn a_power_loss_at_any_step_of_a_repair_costs_no_batch() {
    let (intact, _) = Replica::with_workload(7);
    let end = intact.log.reader().log_end().0;
    for step in 0.. {
        let (mut replica, _) = Replica::with_workload(7);
        let recovery = replica.recovery(true);
        let damaged = [end - 1, end - 5, 8, 3];
        damaged.iter().for_each(|offset| replica.flip(*offset, 1));
        replica.memory.inject(replica.memory.operations() + step, Fault::PowerLoss);
        let is_done = replica.fill_from(&intact.log.reader()).is_ok();
        replica.memory.crash(Loss::Random);
        if replica.restart(recovery).and_then(|()| replica.isolate()).is_err() {
            // The power loss was still to come.
            assert!(is_done, "step {step}");
            break;
        }
        let holes = replica.log.reader().holes();
        let mut missing = holes.iter().flat_map(|hole| hole.offsets.start.0..hole.offsets.end.0);
        assert!(missing.all(|offset| damaged.contains(&offset)), "step {step}: {holes:?}");
        replica.fill_from(&intact.log.reader()).expect("fills");
        replica.assert_same_as(&intact.log.reader(), &format!("step {step}"));
        if is_done {
            break;
        }
    }
}

#[test]
fn a_disk_that_fills_up_at_any_step_only_delays_a_repair() {
    const LARGE: u64 = 1 << 30;
    let (intact, _) = Replica::with_workload(7);
    for room in (0..).step_by(30) {
        let (mut replica, _) = Replica::with_workload(7);
        [40, 8].iter().for_each(|offset| replica.flip(*offset, 1));
        replica.memory.set_capacity(Some(LARGE));
        let used = LARGE - replica.disk.free_bytes(Path::new(DIR)).expect("it has a capacity");
        replica.memory.set_capacity(Some(used + room));
        let Err(error) = replica.fill_from(&intact.log.reader()) else { break };
        assert!(error.is_no_space() && replica.log.reader().offline().is_none(), "{room} bytes: {error}");
        replica.memory.set_capacity(None);
        replica.fill_from(&intact.log.reader()).expect("fills");
        replica.assert_same_as(&intact.log.reader(), &format!("{room} bytes"));
    }
}

#[test]
fn a_repair_without_room_waits_and_does_not_fill_the_disk_again() {
    const LARGE: u64 = 1 << 30;
    const MIB: u64 = 1 << 20;
    let config = LogConfig { segment_bytes_max: LARGE, disk_reserve_bytes: MIB, ..config() };
    let [mut replica, intact] = [0, 1].map(|seed| {
        let mut replica = Replica::new(seed);
        replica.log.set_config(config.clone());
        for _ in 0..8 {
            let mut batch = BatchBuilder::new();
            batch.push(1000, None, Some(&vec![7; MIB as usize / 2]), &[]);
            append(&mut replica.log, batch.build().expect("builds"));
        }
        replica.log.roll_now(WallMillis(0)).expect("rolls");
        append(&mut replica.log, records("last", 1, 1000));
        replica.commit();
        replica
    });
    let recovery = replica.recovery(true);
    replica.disk.remove(&replica.log.reader().segment_paths()[0]).expect("removes");
    replica.restart(recovery).expect("opens");
    replica.log.set_config(config);
    replica.memory.set_capacity(Some(LARGE));
    let used = LARGE - replica.disk.free_bytes(Path::new(DIR)).expect("it has a capacity");
    replica.memory.set_capacity(Some(used + 3 * MIB));
    let attempt = |replica: &Replica| {
        let mut fill = replica.log.begin_fill(Offset::ZERO).expect("begins");
        let refusal = (0..8).map(Offset).find_map(|offset| {
            fill.append(&intact.log.reader().read_for_repair(offset..offset.plus(1), 1).expect("reads")).err()
        });
        (fill.offsets().end, replica.disk.free_bytes(Path::new(DIR)), refusal.map(|error| error.to_string()))
    };
    let (staged, free, refusal) = attempt(&replica);
    assert!(staged > Offset::ZERO && free >= Some(MIB), "the reserve stays free: {free:?}");
    assert!(refusal.as_ref().is_some_and(|text| text.contains("it waits until at least")), "{refusal:?}");
    let (staged, _, repeated) = attempt(&replica);
    assert_eq!((staged, repeated), (Offset::ZERO, refusal), "nothing is written until there is more room");
    replica.memory.set_capacity(Some(used + 16 * MIB));
    assert_eq!(attempt(&replica).0, Offset(8));
}

#[test]
fn without_any_index_a_hole_shows_no_aborted_record() {
    for seed in 0..60 * seeds() {
        let (intact, _) = Replica::with_workload(seed);
        let (mut replica, mut random) = Replica::with_workload(seed);
        let (reader, end) = (replica.log.reader(), replica.log.reader().log_end());
        let recovery = replica.recovery(true);
        let second = &reader.segment_paths()[1];
        match seed % 2 {
            0 => replica.disk.remove(second).expect("removes"),
            _ => replica.flip(random.below(end.0 as u64 - 1) as i64, 1),
        }
        for file in replica.disk.list(Path::new(DIR)).expect("lists") {
            if file.name.ends_with("index") || (seed % 3 == 0 && file.name.ends_with(".snapshot")) {
                replica.disk.remove(&Path::new(DIR).join(file.name)).expect("removes");
            }
        }
        replica.restart(recovery).and_then(|()| replica.isolate()).expect("opens");
        let (reader, intact_reader) = (replica.log.reader(), intact.log.reader());
        for offset in (0..intact_reader.last_stable_offset().0).map(Offset) {
            let Ok((slice, aborted)) = reader.read_committed(offset, 1, true) else { continue };
            let Some(Ok(batch)) = BatchIter::new(slice.to_bytes().expect("reads")).next() else { continue };
            let is_in = |aborted: &[AbortedTransaction]| aborted.iter().any(|it| it.contains(batch.header()));
            let is_aborted = is_in(&intact_reader.aborted_between(offset, offset.plus(1)).expect("readable"));
            let is_right = is_in(&aborted) == is_aborted || batch.header().attributes.is_control();
            assert!(is_right, "seed {seed}: offset {offset} is aborted: {is_aborted}; {:?}", reader.holes());
        }
        replica.fill_from(&intact_reader).expect("fills");
        replica.assert_same_as(&intact_reader, &format!("seed {seed}"));
    }
}

#[test]
fn batches_of_another_leader_epoch_are_not_spliced_in() {
    let (mut replica, mut other) = (Replica::new(0), Replica::new(0));
    for _ in 0..3 {
        append(&mut replica.log, records("own", 1, 1000));
        let (epoch, batch) = (LeaderEpoch(EPOCH.0 + 1), checked(records("other", 1, 1000)));
        other.log.append_one(now(0), epoch, batch, stream_log::AppendOrigin::Client).expect("appends");
    }
    replica.flip(1, 1);
    replica.isolate().expect("isolates");
    let foreign = other.log.reader().read_for_repair(Offset(1)..Offset(2), 1).expect("reads");
    let appended = replica.log.begin_fill(Offset(1)).expect("begins").append(&foreign);
    assert!(matches!(appended, Err(FillError::Mismatch(_))), "{appended:?}");
}

/// Producer 1 ends a transaction at offset 2, while one of producer 2 is open. Both commit what follows.
fn with_damaged_marker(is_commit: bool, is_indexed: bool, back: u64) -> Replica {
    let mut replica = Replica::new(0);
    write(&mut replica.log, 1, "first", None)
        .and_then(|_| write(&mut replica.log, 2, "spanning", None))
        .expect("writes");
    end(&mut replica.log, 1, is_commit).and_then(|_| write(&mut replica.log, 1, "second", None)).expect("writes");
    end(&mut replica.log, 1, true).and_then(|_| end(&mut replica.log, 2, true)).expect("writes");
    if is_indexed {
        replica.log.roll_now(WallMillis(0)).expect("rolls");
    }
    replica.commit();
    replica.flip(2, back);
    replica
}

fn keys(records: &[Record]) -> Vec<&str> {
    records.iter().map(|(_, key, _)| key.as_str()).collect()
}

#[test]
fn only_evidence_about_a_transaction_decides_it_offline() {
    use TransactionFate::{Aborted, StaysAborted};
    for (is_commit, is_indexed, fate) in [(false, true, StaysAborted), (false, false, Aborted), (true, true, Aborted)] {
        let mut replica = with_damaged_marker(is_commit, is_indexed, 1);
        let recovery = replica.recovery(true);
        let plan = RepairPlan::of(Arc::clone(&replica.disk), Path::new(DIR), recovery).expect("reads");
        let named: Vec<_> =
            plan.losses[0].transactions.iter().map(|it| (it.transaction.producer_id, it.fate)).collect();
        assert_eq!(named, [(ProducerId(1), fate)]);
        plan.run(TOPIC_ID, &NOTHING).expect("repairs");
        replica.restart(recovery).expect("opens");
        for max_bytes in [1, 1 << 20] {
            assert_eq!(keys(&consume(&replica.log.reader(), Offset::ZERO, max_bytes)), ["spanning", "second"]);
        }
    }
}

#[test]
fn no_flipped_bit_in_a_marker_makes_it_that_of_another_transaction() {
    const MARKER_BYTES: u64 = 78;
    // The leader epoch is corrected, and costs no batch.
    for back in (1..=MARKER_BYTES).filter(|back| !(12..16).contains(&(MARKER_BYTES - back))) {
        let mut replica = with_damaged_marker(false, false, back);
        let recovery = replica.recovery(true);
        let plan = RepairPlan::of(Arc::clone(&replica.disk), Path::new(DIR), recovery).expect("reads");
        let fates: Vec<_> =
            plan.losses[0].transactions.iter().map(|it| (it.transaction.producer_id, it.fate)).collect();
        assert_eq!(fates, [(ProducerId(1), TransactionFate::Aborted)], "{back} bytes before its end");
        plan.run(TOPIC_ID, &NOTHING).expect("repairs");
        replica.restart(recovery).expect("opens");
        assert_eq!(keys(&consume(&replica.log.reader(), Offset::ZERO, 1)), ["spanning", "second"]);
    }
}

#[test]
fn a_producer_continues_after_its_lost_batches_also_after_a_crash() {
    let mut replica = Replica::new(1);
    write(&mut replica.log, 1, "lost", None).expect("appends");
    replica.log.roll_now(WallMillis(0)).expect("rolls");
    end(&mut replica.log, 1, true).expect("appends");
    replica.commit();
    replica.flip(0, 1);
    replica.isolate().expect("isolates");
    let hole = replica.log.reader().holes().pop().expect("the batch is missing");
    assert!(replica.log.accept_loss(&hole, &[], WallMillis(0)).expect("accepts"));
    replica.commit();
    replica.memory.crash(Loss::Everything);
    replica.restart(replica.recovery(true)).expect("opens");

    let next = verified(&replica.log.reader(), transactional(1, 0, 1, "next", None), false);
    let appended = replica.log.append_one(now(0), EPOCH, next, AppendOrigin::Client).expect("it continues");
    assert_eq!(appended.first_offset, Offset(2));
}

#[test]
fn an_accepted_loss_never_shows_an_aborted_record() {
    for seed in 0..60 * seeds() {
        let (intact, _) = Replica::with_workload(seed);
        let (mut replica, mut random) = Replica::with_workload(seed);
        let (recovery, offset) = (replica.recovery(true), random.below(replica.log.reader().log_end().0 as u64) as i64);
        replica.flip(offset, 1 + random.below(40));
        if seed % 2 == 0 {
            replica.restart(recovery).expect("opens");
        }
        replica.isolate().expect("isolates");
        let [hole] = &replica.log.reader().holes()[..] else { panic!("seed {seed}: one hole") };
        let lost = replica.log.lost_transactions(hole).expect("reads");
        assert!(replica.log.accept_loss(hole, &lost, WallMillis(0)).expect("fills"));
        let (committed, read) =
            (consume(&intact.log.reader(), Offset::ZERO, 1), consume(&replica.log.reader(), Offset::ZERO, 1));
        let stable = intact.log.reader().last_stable_offset().0;
        assert!(read.iter().all(|record| record.0 >= stable || committed.contains(record)), "seed {seed}: {lost:?}");
        let is_named =
            |at: i64| at == offset || lost.iter().any(|it| (it.transaction.first_offset.0..offset).contains(&at));
        assert!(committed.iter().all(|record| read.contains(record) || is_named(record.0)), "seed {seed}: {lost:?}");
    }
}
