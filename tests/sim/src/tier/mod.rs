//! Tiered storage: three replicas of one partition with real logs, uploaders and the controller's commit, on the faulty store.
//!
//! Replication and elections are simplified, because tests/embedded covers them. Replicas roll at different offsets and
//! see the metadata late. A former leader goes on uploading until it learns of its successor.

mod cluster;
mod oracle;
mod replica;
mod uploads;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use stream_metadata::MetadataImage;
use stream_store_logic::tier::PartitionKey;
use stream_types::{Monotonic, Now, Offset, PartitionIndex, TieredRange, Uuid, WallMillis};

use crate::random::{Random, Stream};
use crate::schedule::Schedule;
use crate::store::SimStore;
use crate::store::twins::{self, Twin};
use crate::trace::Trace;
use crate::violation::{Checked, Violation};
use replica::Replica;
use uploads::{Message, Token};

/// What the seeds have to reach.
pub const OUTCOMES: &[&str] = &[
    "tier/committed",
    "tier/commit-refused",
    "tier/commit-response-lost",
    "tier/rest-of-a-segment",
    "tier/page",
    "tier/expired",
    "tier/cut-back",
    "tier/local-deletion",
    "tier/replica-starts-from-the-tier",
    "tier/object-deleted",
    "tier/crash",
    "tier/topic-removed",
];

const KEY: PartitionKey = PartitionKey { topic_id: Uuid([9; 16]), partition: PartitionIndex(0) };
const REPLICAS: usize = 3;
const TICK: u64 = 100;
const FAULTY_TICKS: u64 = 1_500;
/// Longer than any late write of the store, and than three backups.
const CALM_TICKS: u64 = 250;
/// Of every other seed.
const BACKUP_RETENTION: u64 = 15_000;
const SETTLING_ROUNDS_MAX: usize = 20;

#[derive(Clone, Copy, Debug)]
struct Config {
    retention_ms: Option<i64>,
    retention_bytes: Option<u64>,
    copy_lag_ms: i64,
    page_segments: usize,
    has_archive: bool,
    has_backups: bool,
    has_unclean_elections: bool,
}

impl Config {
    fn choose(random: &mut Random) -> Config {
        let has_unclean_elections = random.chance(350);
        Config {
            retention_ms: *random.pick(&[None, None, Some(40_000)]),
            retention_bytes: *random.pick(&[None, None, Some(6_000)]),
            copy_lag_ms: *random.pick(&[0, 0, 2_000]),
            page_segments: *random.pick(&[1, 3, 8]),
            has_archive: !has_unclean_elections && random.chance(500),
            has_backups: random.chance(500),
            has_unclean_elections,
        }
    }
}

struct World<'a> {
    trace: &'a mut Trace,
    random: Random,
    config: Config,
    millis: u64,
    is_faulty: bool,
    /// Every version of the metadata.
    images: Vec<Arc<MetadataImage>>,
    replicas: Vec<Replica>,
    leader: usize,
    store: SimStore<Token>,
    messages: Schedule<Message>,
    /// The committed batches by base offset.
    history: BTreeMap<Offset, Bytes>,
    /// The records from here on must be readable.
    floor: Offset,
    archived: Offset,
    /// The images of completed backups, as indexes.
    backups: Vec<usize>,
    /// With it, every image of this period counts as a kept backup.
    backup_retention: Option<u64>,
    /// When each image was committed.
    image_times: Vec<u64>,
}

/// Runs one seed.
pub fn run(seed: u64, trace: &mut Trace) -> Checked {
    run_alone(new_world(seed, trace, (seed % 2 == 1).then_some(BACKUP_RETENTION))?)?;
    if !seed.is_multiple_of(4) {
        return Ok(());
    }
    let retention = Some(twins::RETENTION);
    twins::run(seed, [new_world(seed, trace, retention)?, new_world(seed, &mut Trace::new(false), retention)?])
}

fn new_world(seed: u64, trace: &mut Trace, backup_retention: Option<u64>) -> Result<World<'_>, Violation> {
    let mut random = Random::new(seed, Stream::Workload);
    let config = Config::choose(&mut random);
    trace.note(format_args!("{config:?}"));
    let replicas = (0..REPLICAS).map(|_| Replica::new(&mut random)).collect::<Result<_, _>>()?;
    Ok(World {
        trace,
        random,
        config,
        millis: 0,
        is_faulty: true,
        images: vec![Arc::new(cluster::first_image())],
        replicas,
        leader: 0,
        store: SimStore::new(seed),
        messages: Schedule::new(Random::new(seed, Stream::Network)),
        history: BTreeMap::new(),
        floor: Offset::ZERO,
        archived: Offset::ZERO,
        backups: Vec::new(),
        backup_retention,
        image_times: vec![0],
    })
}

fn run_alone(mut world: World<'_>) -> Checked {
    world.advance(FAULTY_TICKS, true)?;
    world.is_faulty = false;
    world.store.heal();
    world.advance(2 * CALM_TICKS, true)?;
    for _ in 0..SETTLING_ROUNDS_MAX {
        world.advance(CALM_TICKS, false)?;
        if world.check_settled().is_ok() {
            break;
        }
    }
    world.check_settled()?;
    world.remove_topic()
}

impl Twin for World<'_> {
    type Token = Token;
    const TICK: u64 = TICK;
    const ALONE: u64 = 2 * twins::RETENTION;

    fn store(&mut self) -> (&mut SimStore<Token>, &mut Trace) {
        (&mut self.store, self.trace)
    }

    /// Both twins must be able to read their records, but only the writer has backups.
    fn step(&mut self, is_writer: bool) -> Checked {
        if !is_writer {
            (self.config.has_backups, self.backup_retention, self.backups) = (false, None, Vec::new());
        }
        self.advance(1, true)
    }

    fn restart(&mut self, random: Random) -> Checked {
        self.random = random;
        for index in 0..REPLICAS {
            let now = self.now().wall;
            self.replicas[index].crash(now)?;
            self.see(index, self.images.len() - 1);
        }
        // A restart begins a new leader epoch.
        self.replicas[self.leader].cut_off_until = 0;
        self.elect(self.leader)
    }

    fn needed(&self) -> Result<BTreeSet<String>, Violation> {
        let Some(range) = self.committed() else { return Ok(BTreeSet::new()) };
        let manifest = self.load(range)?;
        let segments = manifest.segments().flat_map(|one| [KEY.log(&one.id), KEY.index(&one.id), KEY.state(&one.id)]);
        Ok(segments.chain([KEY.manifest(&range.manifest)]).collect())
    }
}

impl World<'_> {
    /// The index of the image in the oldest kept backup.
    fn oldest_backup(&self) -> Option<usize> {
        let from = self.millis.saturating_sub(self.backup_retention?);
        Some(self.image_times.partition_point(|time| *time <= from) - 1)
    }

    fn advance(&mut self, ticks: u64, is_producing: bool) -> Checked {
        for _ in 0..ticks {
            self.millis += TICK;
            if self.is_faulty {
                self.inject_faults()?;
            }
            if is_producing {
                self.work()?;
            }
            for index in 0..REPLICAS {
                self.maintain(index)?;
                self.step_uploader(index)?;
            }
            self.deliver()?;
            if self.millis % (10 * TICK) == TICK {
                self.check()?;
            }
        }
        Ok(())
    }

    fn now(&self) -> Now {
        Now { monotonic: Monotonic::from_millis(self.millis), wall: WallMillis(self.millis as i64) }
    }

    fn image(&self) -> &Arc<MetadataImage> {
        self.images.last().expect("there is a first image")
    }

    fn committed(&self) -> Option<TieredRange> {
        self.image().tiered(KEY.topic_id, KEY.partition)
    }

    fn note(&mut self, text: std::fmt::Arguments<'_>) {
        self.trace.note(format_args!("{} {text}", self.millis));
    }
}
