//! What can happen to a log, and how a seed chooses from it. Every step is valid after any other.

use stream_disk::memory::{Fault, Loss};

use crate::damage::{Damage, FILE_KINDS, Field, Harm};
use crate::support::transactional::Workload;

const STEPS: usize = 40;
/// The ids of the transactional producers are below this, and the next two are only idempotent.
pub const TRANSACTIONAL_PRODUCERS: i64 = 3;
pub const PRODUCERS: i64 = TRANSACTIONAL_PRODUCERS + 2;

pub const PRODUCERS_KEPT: usize = 3;

/// What stays the same during a case.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    pub disk_seed: u64,
    pub index_interval_bytes: u32,
    pub segment_bytes: u64,
    /// A tiered log is never compacted.
    pub is_tiered: bool,
    pub deduplicates: bool,
    /// The log has memory for only [`PRODUCERS_KEPT`].
    pub evicts_producers: bool,
    /// The aborts of closed segments leave memory after every step, however few they are.
    pub unloads_aborts: bool,
}

/// Chooses one of a list, whatever its length is when the step runs (percent).
#[derive(Clone, Copy, Debug)]
pub struct Share(pub usize);

impl Share {
    pub fn of<T>(self, items: &[T]) -> Option<&T> {
        items.get(items.len() * self.0 / 100)
    }
}

#[derive(Clone, Copy, Debug)]
pub enum Step {
    /// A batch of so many records without a producer.
    Plain(i32),
    Produce(i64),
    Commit(i64),
    Abort(i64),
    /// An abort marker with the producer's next epoch.
    Fence(i64),
    /// The next batch follows a gap, as on a mirror.
    Gap,
    Elect,
    /// An election loses the batches from this one on.
    Truncate(Share),
    Roll,
    Sync,
    /// Syncs only what an acknowledgement waits for, and writes the recovery point. Closed files wait.
    Acknowledge,
    /// Syncs the closed files that wait, and writes the recovery point.
    SyncClosed,
    Checkpoint,
    SegmentCheckpoint,
    DeleteRecords(Share),
    Expire,
    /// Sets `cleanup.policy=compact`, and compacts.
    Compact,
    StopCompacting,
    /// Uploads the closed segments, and deletes them from the disk.
    Tier,
    /// The log was restored from a backup, which its producers are ahead of.
    Restore,
    MoveToOtherDisk,
    /// So many operations of the disk from now.
    Inject(Fault, u64),
    /// Takes effect while the log is closed next.
    Damage(Damage),
    Stop,
    Crash(Loss),
    /// The disk is full during the next start.
    FillDisk,
    /// Fills one hole from the twin, with at most so many batches.
    Fill(Share, usize),
    RepairAll,
    /// Of the first hole, as `cluster accept-loss` begins.
    AcceptLoss,
}

type Draw = fn(&mut Workload) -> Step;

/// Every case has these.
const WRITES: &[Draw] = &[
    |random| Step::Plain(1 + random.below(3) as i32),
    |random| Step::Produce(random.below(PRODUCERS as u64) as i64),
    |random| Step::Produce(transactional(random)),
    |random| Step::Commit(transactional(random)),
    |random| Step::Abort(transactional(random)),
    |_| Step::Roll,
];

const OPERATIONS: &[Draw] = &[
    |random| Step::Fence(transactional(random)),
    |_| Step::Gap,
    |_| Step::Elect,
    |random| Step::Truncate(Share(50 + random.below(50) as usize)),
    |_| Step::Sync,
    |_| Step::Acknowledge,
    |_| Step::Acknowledge,
    |_| Step::SyncClosed,
    |_| Step::Checkpoint,
    |_| Step::SegmentCheckpoint,
    |random| Step::DeleteRecords(share(random)),
    |_| Step::Expire,
    |_| Step::Compact,
    |_| Step::StopCompacting,
    |_| Step::Tier,
    |_| Step::Restore,
    |_| Step::MoveToOtherDisk,
    |_| Step::Stop,
    |_| Step::Stop,
    |_| Step::Crash(Loss::Nothing),
    |random| Step::Crash(pick(random, &[Loss::Everything, Loss::Random])),
    |random| Step::Inject(Fault::PowerLoss, random.below(40)),
    |random| Step::Inject(pick(random, &[Fault::NoSpace, Fault::HalfWritten, Fault::NoSpaceAtSync]), random.below(40)),
    |_| Step::FillDisk,
];

const FAULTS: &[Draw] = &[
    |random| Step::Inject(Fault::Io, random.below(40)),
    |random| Step::Damage(Damage::Batch(share(random), Field::Checksummed(random.below(200) as usize))),
    |random| Step::Damage(Damage::Batch(share(random), pick(random, &[Field::Magic, Field::Length]))),
    |random| Step::Damage(Damage::Batch(share(random), Field::BaseOffset(pick(random, &[0, 2, 4, 32])))),
    |random| Step::Damage(Damage::Batch(share(random), Field::Epoch(pick(random, &[0, 16])))),
    |random| Step::Damage(Damage::LoseSegment(share(random))),
    |random| Step::Damage(Damage::File(".log", share(random), pick(random, &[Harm::Remove, Harm::Halve]))),
    |random| Step::Damage(Damage::File(pick(random, FILE_KINDS), share(random), harm(random))),
    |random| Step::Damage(Damage::File(pick(random, FILE_KINDS), share(random), harm(random))),
    |random| Step::Damage(Damage::LoseAll(pick(random, FILE_KINDS))),
    |_| Step::Damage(Damage::LoseAll(".snapshot")),
    |_| Step::Damage(Damage::LoseExtent),
    |random| Step::Fill(share(random), 1 + random.below(4) as usize),
    |_| Step::RepairAll,
    |_| Step::AcceptLoss,
];

/// A `plain` case has only the faults that every operator meets: crashes, power loss and full disks.
pub fn draw(seed: u64, is_plain: bool) -> (Settings, Vec<Step>) {
    let random = &mut Workload::new(seed);
    let settings = Settings {
        disk_seed: seed,
        index_interval_bytes: pick(random, &[0, 200, 4096]),
        segment_bytes: pick(random, &[400, 1 << 20]),
        is_tiered: random.below(4) == 0,
        deduplicates: random.below(4) == 0,
        evicts_producers: seed % 4 == 3,
        unloads_aborts: seed.is_multiple_of(3),
    };

    // Features mask each other, so a case has about half of the kinds.
    let faults = if is_plain { &[] } else { FAULTS };
    let mut kinds: Vec<Draw> = OPERATIONS.iter().chain(faults).copied().filter(|_| random.below(2) == 0).collect();
    kinds.push(WRITES[0]);

    let mut steps = Vec::new();
    for _ in 0..STEPS {
        let kinds = if random.below(2) == 0 { WRITES } else { &kinds };
        steps.push(pick(random, kinds)(random));
    }
    steps.push(pick(random, &[Step::Stop, Step::Crash(Loss::Nothing), Step::Crash(Loss::Random)]));
    (settings, steps)
}

fn pick<T: Copy>(random: &mut Workload, items: &[T]) -> T {
    items[random.below(items.len() as u64) as usize]
}

fn share(random: &mut Workload) -> Share {
    Share(random.below(100) as usize)
}

fn transactional(random: &mut Workload) -> i64 {
    random.below(TRANSACTIONAL_PRODUCERS as u64) as i64
}

fn harm(random: &mut Workload) -> Harm {
    let flip = Harm::Flip(share(random));
    pick(random, &[Harm::Remove, Harm::Halve, flip, flip])
}
