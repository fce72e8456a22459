//! Tiered storage: three replicas of one partition with real logs, uploaders and the controller's commit, on the faulty store.
//!
//! Replication and elections are simplified, because the scenario `replication` covers them. Replicas roll at different offsets and
//! see the metadata late. A former leader goes on uploading until it learns of its successor.

mod cluster;
mod oracle;
mod replica;
mod uploads;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use stream_metadata::MetadataImage;
use stream_remote::tier::PartitionKey;
use stream_types::{Monotonic, Now, Offset, PartitionIndex, TieredRange, Uuid, WallMillis};

use crate::random::{Random, Stream};
use crate::schedule::Schedule;
use crate::store::SimStore;
use crate::trace::Trace;
use crate::violation::Checked;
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
}

/// Runs one seed.
pub fn run(seed: u64, trace: &mut Trace) -> Checked {
    let mut random = Random::new(seed, Stream::Workload);
    let config = Config::choose(&mut random);
    trace.note(format_args!("{config:?}"));
    let replicas = (0..REPLICAS).map(|_| Replica::new(&mut random)).collect::<Result<_, _>>()?;
    let mut world = World {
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
    };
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

impl World<'_> {
    fn advance(&mut self, ticks: u64, is_producing: bool) -> Checked {
        for tick in 0..ticks {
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
            if tick % 10 == 0 {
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
