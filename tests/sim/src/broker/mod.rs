//! One broker of partition logs, leaders and the group coordinator on a disk that loses power at any operation, with
//! idempotent producers, a consumer and group members whose connections break.

mod config;
mod exhaustive;
mod faults;
pub(crate) mod groups;
mod host;
pub(crate) mod judge;
pub(crate) mod link;
mod maintain;
pub(crate) mod member;
pub(crate) mod oracle;
pub(crate) mod partition;
mod producer;
mod requests;

use std::collections::BTreeMap;

use stream_coordinator::{GroupCommand, GroupReply};
use stream_disk::memory::{Fault, Loss, MemoryDisk};
use stream_log::LogError;
use stream_types::{ErrorCode, Now, Offset};

use crate::clock::Clock;
use crate::random::{Random, Stream};
use crate::schedule::Schedule;
use crate::trace::Trace;
use crate::violation::{Checked, Violation, promise};
pub use config::Config;
pub use exhaustive::{Workload, every_workload, run_workload};
use host::{DATA_PARTITIONS, Host, Metadata};
pub use judge::OUTCOMES;
use member::Member;
use oracle::Oracle;
use producer::{Batch, Producer};

/// The process ends: its disk failed it.
#[derive(Clone, Debug)]
pub(crate) struct Down {
    reason: String,
    /// It cannot start: too little space, or too few descriptors.
    lacks_room: bool,
}

impl Down {
    pub(crate) fn new(reason: impl ToString) -> Down {
        Down { reason: reason.to_string(), lacks_room: false }
    }
}

impl<E: Into<LogError>> From<E> for Down {
    fn from(error: E) -> Down {
        let error = error.into();
        Down { reason: error.to_string(), lacks_room: error.is_no_space() }
    }
}

/// Why a batch was refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Refusal {
    OutOfOrder,
    NoSpace,
    /// The topic is deleted.
    Deleted,
}

/// An answer that may leave.
#[derive(Clone, Debug)]
pub(crate) enum Released {
    Produce {
        token: u64,
        result: Result<Offset, Refusal>,
    },
    Group {
        token: u64,
        reply: GroupReply,
    },
    /// The coordinator is not there, or not yet.
    Refused {
        token: u64,
        error: ErrorCode,
    },
}

impl Released {
    fn token(&self) -> u64 {
        let (Released::Produce { token, .. } | Released::Group { token, .. } | Released::Refused { token, .. }) = self;
        *token
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Client {
    Producer(usize),
    Member(usize),
    Consumer,
}

#[derive(Debug)]
enum Event {
    Wake(Client),
    Arrive {
        token: u64,
        life: u64,
    },
    Reply {
        token: u64,
        answer: Released,
    },
    Write {
        index: usize,
        life: u64,
    },
    Sync {
        index: usize,
        life: u64,
    },
    GroupAppend {
        life: u64,
    },
    GroupTick {
        life: u64,
    },
    Maintenance,
    MaintainJournals,
    DiskFault,
    /// Somebody sets the wall clock.
    SetClock,
    /// There is space again, and descriptors.
    Plenty,
    Start,
}

/// A request that is on its way, or waits, or whose reply is on its way.
#[derive(Debug)]
struct Request {
    client: Client,
    connection: u64,
    ask: Ask,
}

#[derive(Debug)]
enum Ask {
    Produce { batch: Batch, incarnation: u8 },
    Group { generation: i32, member_id: String, command: Box<GroupCommand> },
}

/// The simulated world.
#[derive(Debug)]
pub struct Broker {
    config: Config,
    disk: MemoryDisk,
    metadata: Metadata,
    host: Option<Host>,
    /// Counts starts.
    life: u64,
    /// An error of the disk was injected since the last crash.
    is_disk_bad: bool,
    /// The disk is full, or the process may open no more files.
    is_short: bool,
    producers: Vec<Producer>,
    members: Vec<Member>,
    consumed: Vec<Offset>,
    requests: BTreeMap<u64, Request>,
    next_token: u64,
    oracle: Oracle,
    schedule: Schedule<Event>,
    syncs_scheduled: Vec<bool>,
    millis: u64,
    clock: Clock,
    clock_random: Random,
    is_storm: bool,
    network_random: Random,
    disk_random: Random,
    workload_random: Random,
    machine_random: Random,
}

impl Broker {
    /// A broker on an empty disk, which has not started.
    pub fn new(seed: u64, config: Config) -> Broker {
        let mut disk_random = Random::new(seed, Stream::Disk);
        let mut clock_random = Random::new(seed, Stream::Clocks);
        let producer = |number: usize| Producer::new(number as i64 + 1, number % DATA_PARTITIONS);
        let member = |number: usize| Member::new(format!("member-{number}"));
        Broker {
            disk: host::formatted(disk_random.draw()),
            metadata: Metadata::default(),
            host: None,
            life: 0,
            is_disk_bad: false,
            is_short: false,
            producers: (0..3).map(producer).collect(),
            members: (0..config.members).map(member).collect(),
            consumed: vec![Offset::ZERO; DATA_PARTITIONS],
            requests: BTreeMap::new(),
            next_token: 0,
            oracle: Oracle::default(),
            schedule: Schedule::new(Random::new(seed, Stream::Scheduler)),
            syncs_scheduled: vec![false; DATA_PARTITIONS + 1],
            millis: 0,
            clock: Clock::new(&mut clock_random),
            clock_random,
            is_storm: true,
            network_random: Random::new(seed, Stream::Network),
            disk_random,
            workload_random: Random::new(seed, Stream::Workload),
            machine_random: Random::new(seed, Stream::Machines),
            config,
        }
    }

    /// Runs the storm, lets everybody finish, and looks once more after a last power loss.
    pub fn run(&mut self, trace: &mut Trace) -> Checked {
        self.schedule.at(0, Event::Start);
        for client in self.clients() {
            self.schedule.at(1, Event::Wake(client));
        }
        self.schedule.at(50, Event::Maintenance);
        self.schedule.at(100, Event::SetClock);
        self.schedule_fault();
        self.until(self.config.storm_millis, trace)?;
        self.is_storm = false;
        self.end_shortage();
        let deadline = self.millis + 60_000;
        while !(self.host.is_some() && self.producers.iter().all(Producer::is_done)) {
            promise!(self.millis < deadline, "a minute after the last fault producers still wait");
            self.until(self.millis + 200, trace)?;
        }
        self.audit(trace)?;
        self.crash(Loss::Everything, trace);
        self.until(self.millis + 10_000, trace)?;
        self.audit(trace)?;
        let has_groups = self.host.as_ref().is_some_and(|host| host.groups().answers());
        promise!(has_groups, "ten seconds after a start the groups have no coordinator");
        trace.note(format_args!("{} records acknowledged", self.oracle.acknowledged_count()));
        Ok(())
    }

    fn clients(&self) -> Vec<Client> {
        let producers = (0..self.producers.len()).map(Client::Producer);
        producers.chain((0..self.members.len()).map(Client::Member)).chain([Client::Consumer]).collect()
    }

    fn until(&mut self, end: u64, trace: &mut Trace) -> Checked {
        while let Some((millis, event)) = self.schedule.next_before(end) {
            self.millis = self.millis.max(millis);
            self.happen(event, trace)?;
        }
        self.millis = self.millis.max(end);
        Ok(())
    }

    fn now(&self) -> Now {
        self.clock.now(self.millis)
    }

    fn happen(&mut self, event: Event, trace: &mut Trace) -> Checked {
        let life = self.life;
        match event {
            Event::Wake(client) => {
                let after = self.workload_random.between(5, 100);
                self.schedule.at(self.millis + after, Event::Wake(client));
                self.wake(client, trace)
            }
            Event::Arrive { token, life: sent_to } if sent_to == life => self.arrive(token, trace),
            Event::Reply { token, answer } => {
                self.hear(token, &answer);
                Ok(())
            }
            Event::Write { index, life: sent_to } if sent_to == life => {
                self.with_host(trace, |host, now| host.write(now, index))
            }
            Event::Sync { index, life: begun_in } if begun_in == life => {
                self.syncs_scheduled[index] = false;
                let after = self.schedule.random().between(1, 4 * self.config.sync_max);
                self.schedule.at(self.millis + after, Event::MaintainJournals);
                self.with_host(trace, |host, now| host.finish_sync(now, index))
            }
            Event::GroupAppend { life: asked_in } if asked_in == life => {
                self.with_host(trace, |host, now| host.append_group_records(now))
            }
            Event::GroupTick { life: asked_in } if asked_in == life => {
                self.with_host(trace, |host, now| {
                    host.tick_groups(now);
                    Ok(())
                })?;
                self.schedule_group_tick();
                Ok(())
            }
            Event::MaintainJournals => self.with_host(trace, |host, _| host.maintain_journals()),
            Event::Maintenance => {
                let after = self.workload_random.between(20, 500);
                self.schedule.at(self.millis + after, Event::Maintenance);
                self.maintain(trace)
            }
            Event::DiskFault if self.is_storm => self.disk_fault(trace),
            Event::SetClock => {
                self.schedule.at(self.millis + self.clock_random.between(500, 5_000), Event::SetClock);
                self.clock.set(&mut self.clock_random);
                trace.outcome("clock/set");
                Ok(())
            }
            Event::Plenty => {
                self.end_shortage();
                Ok(())
            }
            Event::Start if self.host.is_none() => self.start(trace),
            // Of an earlier life.
            _ => Ok(()),
        }
    }

    /// Works with the process, if there is one, and does what follows.
    fn with_host(&mut self, trace: &mut Trace, work: impl FnOnce(&mut Host, Now) -> Result<(), Down>) -> Checked {
        let now = self.now();
        let Some(host) = &mut self.host else { return Ok(()) };
        let worked = work(host, now);
        let released = host.take_released();
        self.release(released, trace)?;
        match worked {
            Ok(()) => {
                self.schedule_work();
                Ok(())
            }
            Err(down) => self.down(&down, trace),
        }
    }

    /// The process gave up: that is right when its disk failed it, and only then.
    fn down(&mut self, down: &Down, trace: &mut Trace) -> Checked {
        let is_excused = self.is_disk_bad || !self.disk.has_power() || (down.lacks_room && self.is_short);
        promise!(is_excused, "the broker stopped although its disk does what it should: {}", down.reason);
        self.crash(Loss::Random, trace);
        Ok(())
    }

    /// Syncs that have begun end some time later; so do appends of the coordinator's records.
    fn schedule_work(&mut self) {
        let Some(host) = &self.host else { return };
        let life = self.life;
        for (index, partition) in host.partitions().iter().enumerate() {
            if partition.has_gathered() {
                // What comes meanwhile is written together.
                let after = self.schedule.random().below(3);
                self.schedule.at(self.millis + after, Event::Write { index, life });
            }
            if partition.is_syncing() && !self.syncs_scheduled[index] {
                self.syncs_scheduled[index] = true;
                let after = self.schedule.random().between(1, self.config.sync_max);
                self.schedule.at(self.millis + after, Event::Sync { index, life });
            }
        }
        if host.groups().has_records() {
            let after = self.schedule.random().below(4);
            self.schedule.at(self.millis + after, Event::GroupAppend { life });
        }
    }

    fn schedule_group_tick(&mut self) {
        let Some(host) = &self.host else { return };
        let soon = self.millis + 200;
        let deadline = host.groups().next_deadline().map_or(soon, |deadline| self.clock.when(deadline).min(soon));
        let event = Event::GroupTick { life: self.life };
        self.schedule.at(deadline.max(self.millis + 1), event);
    }

    fn start(&mut self, trace: &mut Trace) -> Checked {
        self.life += 1;
        self.clock.restart(self.millis);
        self.syncs_scheduled = vec![false; DATA_PARTITIONS + 1];
        let seed = self.machine_random.draw();
        if self.is_storm && self.disk_random.chance(200) {
            let operation = self.disk.operations() + self.disk_random.below(30);
            self.disk.inject(operation, Fault::PowerLoss);
        }
        let mut started =
            Host::start(&self.disk, &self.metadata, self.config.journal_bytes, self.life, seed, self.now());
        if self.machine_random.chance(200)
            && let Ok(host) = started
        {
            started = self.start_twice(host, seed)?;
        }
        match started {
            Ok(host) => {
                trace.note(format_args!("{} start, life {}", self.millis, self.life));
                if host.has_replayed {
                    trace.outcome("broker/journal-replayed");
                }
                self.host = Some(host);
                self.audit_if_powered(trace)?;
                self.with_host(trace, |_, _| Ok(()))?;
                self.schedule_group_tick();
                Ok(())
            }
            Err(down) => {
                trace.outcome("broker/recovery-cut-short");
                self.down(&down, trace)
            }
        }
    }

    /// Started, and killed at once: what is there must be what was there.
    fn start_twice(&mut self, host: Host, seed: u64) -> Result<Result<Host, Down>, Violation> {
        let before = if self.disk.has_power() { Some(self.oracle.audit(&host)?) } else { None };
        drop(host);
        self.life += 1;
        self.clock.restart(self.millis);
        let started = Host::start(&self.disk, &self.metadata, self.config.journal_bytes, self.life, seed, self.now());
        if let (Some(before), Ok(host)) = (before, &started)
            && self.disk.has_power()
        {
            promise!(before == self.oracle.audit(host)?, "a second recovery found something else");
        }
        Ok(started)
    }

    fn audit_if_powered(&self, trace: &mut Trace) -> Checked {
        if self.disk.has_power() { self.audit(trace) } else { Ok(()) }
    }

    fn audit(&self, trace: &mut Trace) -> Checked {
        let Some(host) = &self.host else { return Err(Violation("the broker does not start".to_owned())) };
        for (partition, found) in self.oracle.audit(host)?.iter().enumerate() {
            trace.note(format_args!("{} partition {partition} has {} records", self.millis, found.len()));
        }
        Ok(())
    }
}
