//! The quorum of the scenario `combined`: each broker's process is also a voter, and shares its crashes, power losses and network.
//!
//! `cluster::oracle` checks Raft. The metadata log has a disk of its own, which the operator leaves alone.

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use stream_controller::{QuorumController, Turn};
use stream_log::disk::memory::{Loss, MemoryDisk};
use stream_metadata::config_def::StaticConfig;
use stream_metadata::{Command, MetadataImage};
use stream_quorum::{Node, NodeConfig};
use stream_types::{Monotonic, NodeId, Now, Uuid, WallMillis};

use super::config::NODES;
use super::control::SNAPSHOT_ENTRIES;
use super::faults::Exit;
use super::membership::ControllerRequest;
use super::{Event, REQUEST_TIMEOUT_MILLIS, Replication};
use crate::cluster::oracle::Oracle;
use crate::cluster::{self, CLUSTER, DIR};
use crate::random::Random;
use crate::violation::{Checked, Violation, promise};

/// The voters' clocks run this much faster, because the scenario's other timeouts are a fraction of the real ones too.
const CLOCK_RATE: u64 = 5;
const TICK_MILLIS: u64 = 10;
/// The time in which the cluster is founded, before the scenario begins.
const FOUNDING_MILLIS: u64 = 2_000;

#[derive(Debug)]
pub(super) enum VoterEvent {
    Tick,
    Message { from: NodeId, to: NodeId, bytes: Bytes },
    Timeout { token: u64 },
}

#[derive(Debug)]
pub(super) struct Voters {
    disks: BTreeMap<NodeId, MemoryDisk>,
    running: BTreeMap<NodeId, QuorumController<u64>>,
    oracle: Oracle,
    random: Random,
    /// The requests that wait for their commit, by token.
    pending: BTreeMap<u64, ControllerRequest>,
    last_token: u64,
    /// The entry of the newest image that brokers can get.
    published: u64,
}

impl Voters {
    /// Founds a cluster and commits `commands`, without faults.
    pub(super) fn found(
        mut random: Random,
        mut commands: Vec<Command>,
    ) -> Result<(Voters, Arc<MetadataImage>), Violation> {
        let disks = NODES.map(|node| (node, cluster::formatted(random.draw()))).into();
        let (running, oracle, pending) = Default::default();
        let mut voters = Voters { disks, running, oracle, random, pending, last_token: 0, published: 0 };
        NODES.into_iter().try_for_each(|node| voters.start(node))?;
        for now in (0..FOUNDING_MILLIS).step_by(TICK_MILLIS as usize).map(clock) {
            for voter in voters.running.values_mut() {
                voter.tick(now);
                if voter.leading().is_some() && !commands.is_empty() {
                    voter.decide(now, &mut voters.random, commands.remove(0), 0);
                }
            }
            let mut due = VecDeque::from(NODES);
            while let Some(from) = due.pop_front() {
                for (to, bytes) in voters.advance(from, now)?.into_iter().flat_map(|turn| turn.messages) {
                    voters.receive(from, to, bytes)?;
                    due.push_back(to);
                }
            }
        }
        promise!(commands.is_empty(), "the voters elect no leader");
        let image = voters.take_newer_image(NODES[0]).expect("the commands are committed");
        Ok((voters, image))
    }

    pub(super) fn start(&mut self, node_id: NodeId) -> Checked {
        if self.running.contains_key(&node_id) {
            return Ok(());
        }
        let config = NodeConfig {
            node_id,
            directory_id: Uuid([node_id.get() as u8; 16]),
            voters: NODES.to_vec(),
            cluster_id: Some(CLUSTER.to_owned()),
            new_cluster_id: CLUSTER.to_owned(),
        };
        let node = Node::open(Arc::new(self.disks[&node_id].clone()), Path::new(DIR), config, self.random.draw());
        let node = node.map_err(|error| Violation(format!("voter {node_id} cannot start: {error}")))?;
        let keys = [("remote.log.storage.system.enable".to_owned(), "true".to_owned())];
        let config = Arc::new(StaticConfig::new(node_id, keys.into()));
        self.running
            .insert(node_id, QuorumController::new(node, MetadataImage::empty(CLUSTER), config, SNAPSHOT_ENTRIES));
        Ok(())
    }

    pub(super) fn stop(&mut self, node: NodeId, exit: Exit) {
        self.running.remove(&node);
        if exit == Exit::PowerLoss {
            self.disks[&node].crash(Loss::Random);
        }
    }

    fn receive(&mut self, from: NodeId, to: NodeId, bytes: Bytes) -> Checked {
        let Some(voter) = self.running.get_mut(&to) else { return Ok(()) };
        voter.step(from, bytes).map_err(|error| Violation(format!("voter {to} refuses a message of {from}: {error}")))
    }

    fn advance(&mut self, node: NodeId, now: Now) -> Result<Vec<Turn<u64>>, Violation> {
        let mut turns: Vec<Turn<u64>> = Vec::new();
        while let Some(voter) = self.running.get_mut(&node).filter(|_| turns.last().is_none_or(|turn| !turn.is_idle)) {
            let before = voter.committed_index();
            let turn = voter
                .advance(now, &mut self.random)
                .map_err(|error| Violation(format!("voter {node} stops: {error}")))?;
            self.oracle.check_turn(node, before, voter, &turn)?;
            turns.push(turn);
        }
        Ok(turns)
    }

    fn take_newer_image(&mut self, node: NodeId) -> Option<Arc<MetadataImage>> {
        let voter = self.running.get(&node).filter(|voter| voter.committed_index() > self.published)?;
        self.published = voter.committed_index();
        Some(Arc::clone(voter.committed()))
    }
}

impl Replication<'_> {
    /// Gives a command to a voter that takes itself for the leader, if there is one.
    pub(super) fn propose(&mut self, command: &Command, request: Option<&ControllerRequest>) -> bool {
        let (now, deadline) = (clock(FOUNDING_MILLIS + self.millis), self.millis + REQUEST_TIMEOUT_MILLIS);
        let voters = self.voters.as_mut().expect("the scenario has voters");
        voters.last_token += 1;
        let token = voters.last_token;
        voters.pending.extend(request.map(|request| (token, request.clone())));
        self.schedule.at(deadline, Event::Voter(VoterEvent::Timeout { token }));
        let mut leaders: Vec<_> = voters.running.values_mut().filter(|voter| voter.leading().is_some()).collect();
        if leaders.is_empty() {
            self.trace.outcome("combined/no-controller");
            return false;
        }
        let chosen = voters.random.below(leaders.len() as u64) as usize;
        leaders[chosen].decide(now, &mut voters.random, command.clone(), token);
        true
    }

    pub(super) fn handle_voter_event(&mut self, event: VoterEvent) -> Checked {
        let now = clock(FOUNDING_MILLIS + self.millis);
        match event {
            VoterEvent::Tick => {
                self.schedule.at(self.millis + TICK_MILLIS, Event::Voter(VoterEvent::Tick));
                self.voters().running.values_mut().for_each(|voter| voter.tick(now));
                NODES.into_iter().try_for_each(|node| self.advance_voter(node, now))
            }
            VoterEvent::Message { from, to, bytes } => {
                self.voters().receive(from, to, bytes)?;
                self.advance_voter(to, now)
            }
            VoterEvent::Timeout { token } => {
                if let Some(request) = self.voters().pending.remove(&token) {
                    self.respond(&request, None);
                }
                Ok(())
            }
        }
    }

    fn advance_voter(&mut self, from: NodeId, now: Now) -> Checked {
        let turns = self.voters().advance(from, now)?;
        if let Some(image) = self.voters().take_newer_image(from) {
            self.publish_image(image);
        }
        for turn in turns {
            if let Some(leadership) = turn.leadership {
                self.note(format_args!("voter {from}: {leadership:?}"));
            }
            if !turn.refused.is_empty() {
                self.trace.outcome("combined/decision-lost-with-leadership");
            }
            for parked in turn.replies {
                if let Some(request) = self.voters().pending.remove(&parked.token) {
                    self.respond(&request, Some(parked.reply));
                }
            }
            for (to, bytes) in turn.messages {
                if let Some(arrival) = self.travel(&[from, to]) {
                    self.schedule.at(arrival, Event::Voter(VoterEvent::Message { from, to, bytes }));
                }
            }
        }
        Ok(())
    }

    fn voters(&mut self) -> &mut Voters {
        self.voters.as_mut().expect("the scenario has voters")
    }
}

fn clock(millis: u64) -> Now {
    Now { monotonic: Monotonic::from_millis(millis * CLOCK_RATE), wall: WallMillis(millis as i64) }
}
