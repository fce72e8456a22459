//! A broker's requests to the controller, from its registration to its controlled shutdown.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use stream_log::MemoryBudget;
use stream_metadata::controller::{
    AlterPartition, FenceBroker, InSyncReplicas, RegisterBroker, ShutDownBroker, UnfenceBroker,
};
use stream_metadata::recovery::LogReporter;
use stream_metadata::{Command, Reply};
use stream_partition::{EarlyRejections, RunFacts, Shared};
use stream_remote::tier::Outcome;
use stream_replica::{FlushPolicy, IsrDecision, IsrEffects, IsrProposal, IsrProposer};
use stream_types::{ErrorCode, LeaderEpoch, NodeId};

use super::config::{NODES, Partition};
use super::control::registration;
use super::process::{Hosted, Process, ProcessEvent};
use super::tiering::TierEvent;
use super::{Event, REQUEST_TIMEOUT_MILLIS, Replication, groups};
use crate::journal;
use crate::violation::{Checked, Violation};

/// `replica.lag.time.max.ms`
const REPLICA_LAG_MAX: Duration = Duration::from_millis(400);
const TICK_MILLIS: u64 = 100;

/// Which request a process waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Purpose {
    Register,
    AlterPartition,
    ShutDown,
    CommitManifest(LeaderEpoch),
}

/// A command on its way to the controller.
#[derive(Clone, Debug)]
pub(super) struct ControllerRequest {
    node: NodeId,
    life: u64,
    command: Command,
    /// `None` if the broker learns the result from an image.
    purpose: Option<Purpose>,
}

impl Replication<'_> {
    pub(super) fn start(&mut self, node: NodeId) -> Checked {
        let (millis, flush_policy, seed) = (self.millis, self.config.flush_policy, self.control_random.draw());
        let machine = self.machine_mut(node);
        if machine.process.is_some() || millis < machine.down_until {
            return Ok(());
        }
        machine.life += 1;
        machine.clock.restart(millis);
        let disk = Arc::new(machine.disk.clone());
        let shared = Shared { node_id: node, flush_policy, disk, memory: MemoryBudget::new(1 << 20) };
        let file_ids = machine.directories.iter().map(|dir| dir.file_id).collect();
        let trash = Arc::default();
        let mut process = Box::new(Process {
            node,
            life: machine.life,
            broker_epoch: -1,
            run: RunFacts { syncs_every_write: flush_policy == FlushPolicy::Always, file_ids, mount_ids: Vec::new() },
            dirs: machine.load_dirs(&shared.disk, Arc::clone(&trash))?,
            shared,
            trash,
            image: Arc::default(),
            image_version: None,
            replicas: BTreeMap::new(),
            unopened: BTreeMap::new(),
            has_checkpointed: false,
            early_rejections: EarlyRejections::default(),
            proposer: IsrProposer::new(REPLICA_LAG_MAX),
            reporter: LogReporter::new(node),
            shards: groups::shards(seed),
            coordinator: super::transactions::Coordinator::new(),
            share: super::queues::ShareHost::new(),
            fetchers: BTreeMap::new(),
            completed: Vec::new(),
            uploads: None,
            may_stop: false,
        });
        machine.directories.iter_mut().for_each(|dir| dir.is_known = true);
        let stored = machine.directories[0].image_version;
        self.note(format_args!("broker {node} starts"));
        if journal::start(&process.dirs, self.config.journal_bytes, seed, self.machine(process.node).has_damaged_files)
        {
            self.trace.outcome("replication/journal-replayed");
        }
        if let Some(version) = stored {
            self.apply_image(&mut process, version)?;
        }
        if let Some(voters) = &mut self.voters {
            voters.start(node)?;
        }
        self.register(&process);
        self.machine_mut(node).process = Some(process);
        Ok(())
    }

    fn register(&mut self, process: &Process) {
        let machine = self.machine(process.node);
        let claim = process.dirs.claim(&process.run, machine.directories[0].boot_id == Some(machine.boot_id));
        let command = RegisterBroker { is_whole: claim.is_whole, disks: Some(claim), ..registration(machine) };
        self.submit(process, Command::RegisterBroker(command), Some(Purpose::Register));
    }

    fn registered(&mut self, process: &mut Process, broker_epoch: i64) -> Checked {
        process.broker_epoch = broker_epoch;
        process.dirs.registered(&process.run, broker_epoch);
        let machine = self.machine_mut(process.node);
        machine.directories[0].boot_id = Some(machine.boot_id);
        machine.has_lost_records = false;
        machine.durable_ends.clear();
        process.dirs.set_unknown_aside(&HashSet::new(), |topic_id, _| topic_id != stream_types::Uuid::ZERO)?;
        for leader in NODES.into_iter().filter(|leader| *leader != process.node) {
            self.after(1, process, ProcessEvent::SendFetch { leader });
        }
        self.after(1, process, ProcessEvent::Tick);
        self.after(TICK_MILLIS, process, ProcessEvent::Maintain);
        self.schedule_checkpoint(process);
        if self.config.is_combined {
            self.after(1, process, TierEvent::Step.into());
        }
        if self.fault_random.chance(150) {
            self.schedule.at(self.millis + self.fault_random.between(6, 60), Event::KillLeader);
        }
        Ok(())
    }

    pub(super) fn tick(&mut self, process: &mut Process) -> Checked {
        self.after(TICK_MILLIS, process, ProcessEvent::Tick);
        process.shards.tick(self.now(process));
        if process.image.broker(process.node).is_some_and(|broker| broker.fenced) {
            let command = UnfenceBroker { broker_id: process.node, broker_epoch: process.broker_epoch };
            self.submit(process, Command::UnfenceBroker(command), None);
        }
        self.find_damage(process);
        self.repair(process)?;
        self.confirm_reassigned(process)?;
        self.poll_reporter(process)
    }

    pub(super) fn poll_reporter(&mut self, process: &mut Process) -> Checked {
        let Process { reporter, image, dirs, replicas, unopened, broker_epoch, .. } = process;
        let polled = reporter.poll(image, *broker_epoch, dirs.moves(), |topic_id, index| {
            let mut all = replicas
                .values()
                .map(|hosted| &hosted.replica)
                .chain(unopened.values().map(|unopened| &unopened.replica));
            all.find(|replica| (replica.topic_id, replica.id.partition) == (topic_id, index))
                .map(|replica| dirs.local_log(replica, replica.reader().is_none()))
        });
        if polled.checkpoint {
            process.write_checkpoints()?;
        }
        if let Some(command) = polled.command {
            self.submit(process, command, None);
        }
        Ok(())
    }

    pub(super) fn poll_proposer(&mut self, process: &mut Process) {
        let now = self.now(process).monotonic;
        let Process { proposer, image, replicas, .. } = process;
        let registered = |node| image.broker(node).filter(|broker| broker.is_active()).map(|broker| broker.epoch);
        let find = |key| replicas.iter().find(|(_, hosted)| hosted.key() == key);
        let review = |key| {
            find(key)
                .map_or(IsrDecision::Keep, |(_, hosted)| hosted.replica.review_isr(now, REPLICA_LAG_MAX, registered))
        };
        let IsrEffects { sync, request } = proposer.poll(now, || replicas.values().map(Hosted::key).collect(), review);
        let sync: Vec<Partition> = sync.into_iter().filter_map(find).map(|(partition, _)| *partition).collect();
        sync.into_iter().for_each(|partition| self.begin_sync(process, partition));
        let mut partitions = Vec::new();
        for ((topic_id, index), IsrProposal { isr, joining, incomplete, leader_epoch, partition_epoch, .. }) in request
        {
            partitions.push(InSyncReplicas {
                topic_id,
                index,
                leader_epoch,
                partition_epoch,
                isr,
                joining,
                incomplete,
            });
        }
        if !partitions.is_empty() {
            let command = AlterPartition { broker_id: process.node, broker_epoch: process.broker_epoch, partitions };
            self.submit(process, Command::AlterPartition(command), Some(Purpose::AlterPartition));
        }
    }

    pub(super) fn request_shutdown(&mut self, process: &Process) {
        let command = ShutDownBroker { broker_id: process.node, broker_epoch: process.broker_epoch };
        self.submit(process, Command::ShutDownBroker(command), Some(Purpose::ShutDown));
    }

    /// Sends a command, which may be lost, or arrive a second time much later.
    pub(super) fn submit(&mut self, process: &Process, command: Command, purpose: Option<Purpose>) {
        let request = ControllerRequest { node: process.node, life: process.life, command, purpose };
        let Some(arrival) = self.travel(&[process.node]) else { return self.respond(&request, None) };
        if self.is_storm && self.network_random.chance(30) {
            let duplicate = ControllerRequest { purpose: None, ..request.clone() };
            self.schedule.at(arrival + self.network_random.between(100, 2_500), Event::Controller(Box::new(duplicate)));
        }
        self.schedule.at(arrival, Event::Controller(Box::new(request)));
    }

    pub(super) fn handle_controller_request(&mut self, request: &ControllerRequest) {
        // A registration does not stay in the network for as long as its broker takes to restart.
        if matches!(request.command, Command::RegisterBroker(_)) && self.machine(request.node).life != request.life {
            return;
        }
        if self.voters.is_some() {
            self.propose(&request.command, Some(request));
            return;
        }
        let failure = self.next_controller_failure();
        let reply = self.decide(&request.command, failure);
        self.respond(request, reply);
    }

    pub(super) fn respond(&mut self, request: &ControllerRequest, reply: Option<Reply>) {
        let ControllerRequest { node, life, purpose: Some(purpose), .. } = *request else { return };
        let (at, response) = match reply.zip(self.travel(&[node])) {
            Some((reply, arrival)) => (arrival, Some(Box::new((reply, self.control.version())))),
            None => (self.millis + REQUEST_TIMEOUT_MILLIS, None),
        };
        self.schedule
            .at(at, Event::Process { node, life, event: ProcessEvent::ControllerResponse { purpose, response } });
    }

    /// A broker applies the image that holds a change before it sees the response.
    pub(super) fn handle_response(
        &mut self,
        process: &mut Process,
        purpose: Purpose,
        response: Option<(Reply, usize)>,
    ) -> Checked {
        if let Some((_, version)) = response {
            self.apply_image(process, version)?;
        }
        match (purpose, response) {
            (Purpose::Register, Some((Reply::RegisterBroker(Ok(epoch)), _))) => self.registered(process, epoch)?,
            (Purpose::Register, Some((Reply::RegisterBroker(Err(error)), _)))
                if error.code == ErrorCode::DuplicateBrokerRegistration =>
            {
                // The registered process does not respond.
                let broker_epoch = process.image.broker(process.node).map_or(-1, |previous| previous.epoch);
                self.submit(process, Command::FenceBroker(FenceBroker { broker_id: process.node, broker_epoch }), None);
                self.register(process);
            }
            (Purpose::Register, Some((reply, _))) => return Err(Violation(format!("registration failed: {reply:?}"))),
            (Purpose::Register, None) => self.register(process),
            (Purpose::AlterPartition, Some(_)) => process.proposer.responded(),
            (Purpose::AlterPartition, None) => process.proposer.request_failed(self.now(process).monotonic),
            (Purpose::CommitManifest(epoch), response) => {
                let (outcome, name) = match response {
                    Some((Reply::CommitManifest(Ok(_)), _)) => (Outcome::Done, "combined/committed"),
                    Some(_) => (Outcome::Refused, "combined/commit-refused"),
                    None => (Outcome::Failed, "combined/commit-unknown"),
                };
                self.trace.outcome(name);
                self.complete_upload_step(process, epoch, outcome);
            }
            (Purpose::ShutDown, _) => {
                process.shards.stop();
                process.may_stop = true;
            }
        }
        Ok(())
    }
}
