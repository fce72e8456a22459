//! Three brokers replicate data and offsets partitions, while faults strike and an operator works on the cluster.
//!
//! Brokers and controller are the production state machines. This module gives them what `server` does: disks, clocks, a network and
//! a scheduler. The controller is a separate quorum of one that fails over; the scenario `cluster` covers Raft.
//!
//! `oracle`, `audit` and `passed_over` list the invariants. The scenario `transactions` adds the module of that name, and
//! `combined` adds `voters` and `tiering`. `guarantees` adds `dedup` and `hold`. `queues` adds its module to `transactions`.

mod audit;
mod config;
mod consumers;
mod control;
mod dedup;
mod faults;
mod fetch;
mod groups;
mod hold;
mod machine;
mod maintenance;
mod membership;
mod operator;
mod oracle;
mod passed_over;
mod process;
mod producer;
mod publish;
mod queues;
mod reassigned;
mod storage_faults;
mod stream_threads;
mod tiering;
mod transactions;
mod voters;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Arguments;

use stream_metadata::controller::FenceBroker;
use stream_types::{LeaderEpoch, NodeId, Now, Offset, TieredRange};

use crate::clock::Clock;
use crate::random::{Random, Stream};
use crate::schedule::Schedule;
use crate::store::SimStore;
use crate::trace::Trace;
use crate::violation::{Checked, Violation, promise};
use config::{Config, NODES, Partition};
use control::Control;
use faults::Exit;
use groups::{Group, MEMBERS};
use machine::Machine;
use membership::ControllerRequest;
use oracle::History;
use process::{Process, ProcessEvent};
use producer::{BatchId, Producer};
use queues::{MemberEvent, Members};
use tiering::StoreToken;
use transactions::{ClientEvent, Workload};
use voters::{VoterEvent, Voters};

pub use transactions::OUTCOMES as TRANSACTION_OUTCOMES;

pub use consumers::CONSUMER_OUTCOMES;
pub use dedup::GUARANTEE_OUTCOMES;
pub use queues::OUTCOMES as QUEUE_OUTCOMES;
pub use storage_faults::STORAGE_OUTCOMES;
pub use stream_threads::STREAMS_OUTCOMES;
pub use tiering::COMBINED_OUTCOMES;

/// What the scenario aims for; a test demands that each is reached.
pub const OUTCOMES: &[&str] = &[
    "replication/acknowledged",
    "replication/all-stopped",
    "replication/compaction",
    "replication/controlled-shutdown",
    "replication/controller-failed",
    "replication/coordinator-loaded",
    "replication/cut-off",
    "replication/disk-replaced",
    "replication/files-restored",
    "replication/flush-Always",
    "replication/flush-Auto",
    "replication/flush-Never",
    "replication/journal-replayed",
    "replication/killed",
    "replication/logs-compared",
    "replication/logs-lost",
    "replication/missed-tombstones",
    "replication/offsets-committed",
    "replication/power-loss",
    "replication/reassignment-pending",
    "replication/records-deleted",
    "replication/records-lost",
    "replication/records-set-aside",
    "replication/rejected-before-append",
    "replication/relocation",
    "replication/repaired",
    "replication/replica-kept",
    "replication/replica-removed",
    "replication/retention",
    "replication/truncated",
    "replication/unclean-election",
    "replication/volume-restored",
];

/// How long faults strike, in virtual time.
const STORM_MILLIS: u64 = 14_000;
/// How long the cluster may take to recover afterwards.
const RECOVERY_MILLIS: u64 = 30_000;
const REQUEST_TIMEOUT_MILLIS: u64 = 300;

#[derive(Debug)]
enum Event {
    Start {
        node: NodeId,
    },
    Process {
        node: NodeId,
        life: u64,
        event: ProcessEvent,
    },
    Controller(Box<ControllerRequest>),
    Fence(FenceBroker),
    ElectController,
    Voter(VoterEvent),
    PollStore,
    Produce,
    ProduceIdempotently,
    ProduceResponse {
        id: BatchId,
        is_stored: bool,
    },
    WakeMember {
        shard: usize,
        number: usize,
    },
    WakeNamedGroup,
    Transaction(ClientEvent),
    Member(MemberEvent),
    Operate,
    Fault,
    /// Follows a broker's return closely.
    KillLeader,
    SetClock,
}

/// The simulated world. Arrays are indexed by partition unless stated.
#[derive(Debug)]
pub struct Replication<'a> {
    config: Config,
    trace: &'a mut Trace,
    schedule: Schedule<Event>,
    millis: u64,
    is_storm: bool,
    /// Whether clients begin new work.
    has_load: bool,
    control: Control,
    control_clock: Clock,
    /// They decide in place of the quorum of one.
    voters: Option<Voters>,
    store: SimStore<StoreToken>,
    audited_range: Option<TieredRange>,
    /// By node.
    machines: [Machine; NODES.len()],
    producer: Producer,
    transactions: Workload,
    members: Members,
    /// By coordinator shard.
    groups: [Group; Partition::OFFSETS.len()],
    /// The newest leaders that clients know.
    client_metadata: [(LeaderEpoch, Option<NodeId>); Partition::ALL.len()],
    histories: [History; Partition::ALL.len()],
    isr_changed_at: [u64; Partition::ALL.len()],
    /// What was committed when a reassignment began to add this replica.
    adding_since: BTreeMap<(Partition, NodeId), Offset>,
    /// Partitions whose metadata or high watermark the current event has changed.
    changed: Vec<Partition>,
    /// Partitions that have yet to serve a client after the storm.
    unserved: BTreeSet<Partition>,
    /// Whether the current event may have destroyed a copy of a committed record.
    has_destroyed_data: bool,
    has_had_disaster: bool,
    last_power_loss: u64,
    /// The next offset that the group of `hold` reads.
    named_group_offset: Offset,
    network_random: Random,
    fault_random: Random,
    operator_random: Random,
    clock_random: Random,
    control_random: Random,
    workload_random: Random,
    client_random: Random,
}

impl<'a> Replication<'a> {
    /// Three brokers that have not started.
    pub fn new(seed: u64, has_transactions: bool, trace: &'a mut Trace) -> Replication<'a> {
        let mut operator_random = Random::new(seed, Stream::Operator);
        let mut clock_random = Random::new(seed, Stream::Clocks);
        let config = Config::choose(&mut operator_random, has_transactions);
        let machines = NODES
            .map(|node| Machine::new(node, config.log_dir_count, &mut operator_random, Clock::new(&mut clock_random)));
        Replication {
            config,
            trace,
            schedule: Schedule::new(Random::new(seed, Stream::Scheduler)),
            millis: 0,
            is_storm: true,
            has_load: true,
            control: Control::new(Random::new(seed, Stream::Machines), config, &machines),
            control_clock: Clock::new(&mut clock_random),
            voters: None,
            store: SimStore::new(seed),
            audited_range: None,
            machines,
            producer: Producer::default(),
            transactions: Workload::new(seed),
            members: Members::default(),
            groups: Partition::OFFSETS.map(|_| Group::new()),
            client_metadata: Partition::ALL.map(|_| (LeaderEpoch::NONE, None)),
            histories: Partition::ALL.map(History::new),
            isr_changed_at: Partition::ALL.map(|_| 0),
            adding_since: BTreeMap::new(),
            changed: Vec::new(),
            unserved: BTreeSet::new(),
            has_destroyed_data: false,
            has_had_disaster: false,
            last_power_loss: 0,
            named_group_offset: Offset::ZERO,
            network_random: Random::new(seed, Stream::Network),
            fault_random: Random::new(seed, Stream::Disk),
            operator_random,
            clock_random,
            control_random: Random::new(seed, Stream::Controllers),
            workload_random: Random::new(seed, Stream::Workload),
            client_random: Random::new(seed, Stream::Client),
        }
    }

    /// The scenario `combined`. It has only the faults that may lose no committed record.
    pub fn with_raft_and_tiering(mut self, seed: u64) -> Result<Replication<'a>, Violation> {
        self.config = Config { is_combined: true, has_disasters: false, ..self.config };
        let commands = control::first_commands(self.config, &self.machines);
        let (voters, image) = Voters::found(Random::new(seed, Stream::Machines), commands)?;
        self.control.hand_over(image);
        self.voters = Some(voters);
        self.schedule.at(0, Event::Voter(VoterEvent::Tick));
        self.schedule.at(0, Event::PollStore);
        Ok(self)
    }

    /// The scenario `queues`. The world must have transactions.
    pub fn with_queue(mut self, seed: u64) -> Replication<'a> {
        self.config.queue = Some(*self.operator_random.pick(&[Partition::Orders, Partition::Ledger]));
        self.control = Control::new(Random::new(seed, Stream::Machines), self.config, &self.machines);
        self.schedule.at(100, Event::Member(MemberEvent::Fetch));
        self
    }

    /// Runs the storm, waits for the recovery, and audits every replica.
    pub fn run(&mut self) -> Checked {
        self.trace.note(format_args!("{:?}", self.config));
        self.trace.outcome(&format!("replication/flush-{:?}", self.config.flush_policy));
        NODES.into_iter().for_each(|node| self.schedule.at(0, Event::Start { node }));
        for shard in 0..self.groups.len() {
            (0..MEMBERS).for_each(|number| self.schedule.at(100, Event::WakeMember { shard, number }));
        }
        for event in [Event::Produce, Event::ProduceIdempotently, Event::SetClock] {
            self.schedule.at(100, event);
        }
        [Event::Fault, Event::Operate].into_iter().for_each(|event| self.schedule.at(800, event));
        if self.config.has_transactions {
            self.start_transactions();
        }
        self.run_until(STORM_MILLIS)?;
        self.is_storm = false;
        self.note(format_args!("the faults stop"));
        self.wait_out(|world| {
            let is_down = |machine: &&Machine| machine.serving().is_none() || machine.cut_until > world.millis;
            world.machines.iter().find(is_down).map(|machine| format!("broker {} has not registered", machine.node))
        })?;
        self.unserved = self.config.partitions().iter().copied().collect();
        self.wait_out(Self::outage)?;
        self.wait_out(Self::unsettled_stream_threads)?;
        self.wait_out(Self::unsettled_consumers)?;
        self.has_load = false;
        self.wait_out(Self::backlog)?;
        if self.config.has_transactions {
            self.wait_out(|world| world.open_transaction().or_else(|| world.backlog()))?;
            self.audit_transactions()?;
        }
        if self.config.queue.is_some() {
            self.wait_out(|world| world.unfinished_records().or_else(|| world.backlog()))?;
            self.audit_queue()?;
        }
        if self.config.is_combined {
            self.wait_out(|world| world.upload_backlog().or_else(|| world.backlog()))?;
        }
        if self.config.has_guarantees {
            self.wait_out(|world| world.unread_by_named_group().or_else(|| world.backlog()))?;
        }
        self.audit_replicas()
    }

    fn wait_out(&mut self, problem: impl Fn(&Self) -> Option<String>) -> Checked {
        while let Some(problem) = problem(self) {
            promise!(self.millis < STORM_MILLIS + RECOVERY_MILLIS, "long after the last fault, {problem}");
            self.run_until(self.millis + 200)?;
        }
        Ok(())
    }

    fn run_until(&mut self, end: u64) -> Checked {
        while let Some((millis, event)) = self.schedule.next_before(end) {
            self.millis = self.millis.max(millis);
            self.dispatch(event)?;
            self.audit_step()?;
        }
        self.millis = self.millis.max(end);
        Ok(())
    }

    fn dispatch(&mut self, event: Event) -> Checked {
        match event {
            Event::Start { node } => self.start(node)?,
            Event::Process { node, life, event } => self.deliver(node, life, event)?,
            Event::Controller(request) => self.handle_controller_request(&request),
            Event::Fence(command) => self.fence(command),
            Event::ElectController => self.elect_controller()?,
            Event::Voter(event) => self.handle_voter_event(event)?,
            Event::PollStore => self.poll_store()?,
            Event::Produce | Event::WakeMember { .. } if !self.has_load => {}
            Event::Produce => self.produce(),
            Event::ProduceIdempotently => self.produce_idempotently(),
            Event::ProduceResponse { id, is_stored } => self.producer.handle_response(self.millis, id, is_stored),
            Event::WakeMember { shard, number } => self.wake_member(shard, number),
            Event::WakeNamedGroup => self.wake_named_group()?,
            Event::Transaction(event) => self.handle_client_event(event)?,
            Event::Member(event) => self.handle_member_event(event),
            Event::Operate | Event::Fault | Event::KillLeader if !self.is_storm => {}
            Event::Operate => self.operate()?,
            Event::Fault => self.inject_fault(),
            Event::KillLeader => self.kill_leader(),
            Event::SetClock if self.config.has_guarantees => {}
            Event::SetClock => {
                self.schedule.at(self.millis + self.clock_random.between(500, 5_000), Event::SetClock);
                let index = self.clock_random.below(NODES.len() as u64) as usize;
                self.machines[index].clock.set(&mut self.clock_random);
                self.trace.outcome("clock/set");
            }
        }
        Ok(())
    }

    fn deliver(&mut self, node: NodeId, life: u64, event: ProcessEvent) -> Checked {
        let Some(mut process) = self.machine_mut(node).process.take_if(|process| process.life == life) else {
            return Ok(());
        };
        let mut result = self.handle(&mut process, event);
        let stops = process.may_stop;
        if stops && result.is_ok() {
            result = self.close_logs(&mut process);
        }
        self.machine_mut(node).process = Some(process);
        if !self.machine(node).disk.has_power() {
            // The process did not live to see the error.
            self.end_process(node, Exit::PowerLoss);
            return Ok(());
        }
        if self.machine(node).disk.has_failed_sync() {
            self.trace.outcome("storage/sync-failed");
            self.end_process(node, Exit::Kill);
            return Ok(());
        }
        if stops {
            self.end_process(node, Exit::ControlledShutdown);
        }
        result
    }

    /// When a message that is sent now between these brokers arrives; `None` if it is lost.
    fn travel(&mut self, ends: &[NodeId]) -> Option<u64> {
        let is_cut = ends.iter().any(|node| self.machine(*node).cut_until > self.millis);
        let is_lost = self.is_storm && self.network_random.chance(15);
        let delay_max = if self.is_storm && self.network_random.chance(25) { 400 } else { 4 };
        let delay = self.network_random.between(1, delay_max);
        (!is_cut && !is_lost).then_some(self.millis + delay)
    }

    /// Sends a request to the process that serves on `node` now.
    fn send(&mut self, node: NodeId, ends: &[NodeId], event: ProcessEvent) {
        if let (Some(arrival), Some(process)) = (self.travel(ends), self.machine(node).serving()) {
            self.schedule.at(arrival, Event::Process { node, life: process.life, event });
        }
    }

    fn after(&mut self, delay: u64, process: &Process, event: ProcessEvent) {
        self.schedule.at(self.millis + delay, Event::Process { node: process.node, life: process.life, event });
    }

    /// Clients refresh their metadata now and then, from any broker, and ignore older leader epochs.
    fn find_leader(&mut self, partition: Partition) -> Option<NodeId> {
        let known = &mut self.client_metadata[partition as usize];
        if self.workload_random.chance(500)
            && let Some(process) = self.workload_random.pick(&self.machines).serving()
        {
            let state = partition.state(&process.image);
            *known = (state.leader_epoch, state.leader).max(*known);
        }
        known.1
    }

    fn now(&self, process: &Process) -> Now {
        self.machine(process.node).clock.now(self.millis)
    }

    fn machine(&self, node: NodeId) -> &Machine {
        &self.machines[node.get() as usize - 1]
    }

    fn machine_mut(&mut self, node: NodeId) -> &mut Machine {
        &mut self.machines[node.get() as usize - 1]
    }

    fn history(&self, partition: Partition) -> &History {
        &self.histories[partition as usize]
    }

    fn history_mut(&mut self, partition: Partition) -> &mut History {
        &mut self.histories[partition as usize]
    }

    fn note(&mut self, line: Arguments<'_>) {
        self.trace.note(format_args!("{} {line}", self.millis));
    }
}
