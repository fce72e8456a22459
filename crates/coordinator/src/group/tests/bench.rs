//! A shard with its log and clocks, as the broker drives it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use stream_types::{Monotonic, Now, Offset, WallMillis};

use super::cluster::Cluster;
use super::invariants;
use crate::{CoordinatorRecord, GroupCommand, GroupConfig, Groups, Machine, Step, StepKind};

/// A token is the number of its command.
pub(super) type Token = u32;

/// What takes one offset of the log: a record, or a marker, which has none.
#[derive(Clone, Debug)]
pub(super) struct Entry(StepKind, Option<CoordinatorRecord>);

impl Entry {
    fn replay(&self, groups: &mut Groups<Token>, offset: Offset) {
        match self {
            Entry(StepKind::Marker(marker), _) => groups.replay_marker(offset, *marker),
            Entry(StepKind::Transactional(producer), Some(record)) => {
                groups.replay_transactional(offset, *producer, &record.key, record.value.as_ref()).unwrap();
            }
            Entry(_, Some(record)) => groups.replay(offset, &record.key, record.value.as_ref()).unwrap(),
            Entry(_, None) => unreachable!("only a marker has no record"),
        }
    }
}

pub(super) struct Bench {
    pub(super) config: Arc<GroupConfig>,
    pub(super) shard: Groups<Token>,
    pub(super) cluster: Arc<Cluster>,
    pub(super) now: Now,
    /// A replica that only replays.
    mirror: Groups<Token>,
    /// What was replayed.
    pub(super) log: Vec<Entry>,
    /// What was proposed and not replayed yet.
    held: VecDeque<Entry>,
    pub(super) holds: bool,
    next_token: Token,
    loads: u64,
}

pub(super) fn config() -> GroupConfig {
    GroupConfig {
        session_timeout_min: Duration::from_secs(6),
        session_timeout_max: Duration::from_secs(1800),
        initial_rebalance_delay: Duration::from_secs(3),
        size_max: 1000,
        offset_metadata_bytes_max: 16,
        offsets_retention: None,
        offsets_retention_check_interval: Duration::from_secs(600),
    }
}

impl Bench {
    pub(super) fn new(config: GroupConfig, seed: u64) -> Self {
        let config = Arc::new(config);
        let now = Now { monotonic: Monotonic::from_millis(0), wall: WallMillis(1_700_000_000_000) };
        let cluster = Arc::new(Cluster::default());
        let mut shard = Groups::new(config.clone(), seed).with_metadata(cluster.clone());
        let mirror = Groups::new(config.clone(), seed);
        assert!(shard.loaded(now).is_empty());
        Bench {
            config,
            shard,
            mirror,
            cluster,
            now,
            log: Vec::new(),
            held: VecDeque::new(),
            holds: false,
            next_token: 0,
            loads: seed,
        }
    }

    pub(super) fn handle(&mut self, command: GroupCommand) -> (Token, Step<Token>) {
        self.next_token += 1;
        let token = self.next_token;
        let step = self.shard.handle(self.now, command, token);
        self.take_in(&step);
        (token, step)
    }

    /// Lets time pass until the next deadline or `until`, whichever is first.
    pub(super) fn pass_until(&mut self, until: Monotonic) -> Step<Token> {
        let next = self.shard.next_deadline().filter(|deadline| *deadline < until).unwrap_or(until);
        let passed = next.since(self.now.monotonic);
        self.now.monotonic = self.now.monotonic.plus(passed);
        self.now.wall.0 += i64::try_from(passed.as_millis()).unwrap();
        let step = self.shard.tick(self.now);
        self.take_in(&step);
        step
    }

    pub(super) fn release(&mut self) {
        self.holds = false;
        self.replay_held();
        self.check();
    }

    /// Another broker, or this one after a restart, reads the log.
    pub(super) fn reload(&mut self) -> Step<Token> {
        self.held.clear();
        self.loads += 1;
        self.shard = self.rebuilt();
        invariants::check_durable(&self.shard, &self.mirror);
        let step = self.shard.loaded(self.now);
        self.take_in(&step);
        step
    }

    /// Records that another program wrote. They count after the next reload.
    pub(super) fn append_unseen(&mut self, records: Vec<Entry>) {
        self.log.extend(records);
        self.mirror = self.rebuilt();
    }

    /// Compacts the first `count` records. Tombstones among them go too if `drops_tombstones`.
    pub(super) fn compact(&mut self, count: usize, drops_tombstones: bool) {
        let tail = self.log.split_off(count);
        let mut keys = std::collections::BTreeSet::new();
        self.log.reverse();
        let mut is_kept = |record: &CoordinatorRecord| {
            keys.insert(record.key.clone()) && (record.value.is_some() || !drops_tombstones)
        };
        self.log.retain(|entry| entry.1.as_ref().is_none_or(&mut is_kept));
        self.log.reverse();
        self.log.extend(tail);
    }

    fn take_in(&mut self, step: &Step<Token>) {
        self.held.extend(step.records.iter().map(|record| Entry(step.kind, Some(record.clone()))));
        if matches!(step.kind, StepKind::Marker(_)) {
            self.held.push_back(Entry(step.kind, None));
        }
        if !self.holds {
            self.replay_held();
        }
        self.check();
    }

    fn replay_held(&mut self) {
        for record in self.held.drain(..) {
            let offset = Offset(i64::try_from(self.log.len()).unwrap());
            record.replay(&mut self.shard, offset);
            record.replay(&mut self.mirror, offset);
            self.log.push(record);
        }
    }

    fn rebuilt(&self) -> Groups<Token> {
        let mut rebuilt = Groups::new(self.config.clone(), self.loads);
        if self.cluster.is_enabled() {
            rebuilt = rebuilt.with_metadata(self.cluster.clone());
        }
        for (position, record) in self.log.iter().enumerate() {
            let offset = Offset(i64::try_from(position).unwrap());
            record.replay(&mut rebuilt, offset);
        }
        rebuilt
    }

    fn check(&self) {
        invariants::check_durable(&self.shard, &self.mirror);
        invariants::check_groups(&self.shard, self.held.is_empty());
    }
}
