//! Transactions, in the scenario of that name: producers of both protocols write to two partitions and commit an offset.
//!
//! `client` has the producers, `broker` and `coordinator` give the production machines what the handlers of `server` do, and `oracle`
//! lists the invariants.

mod broker;
mod client;
mod coordinator;
mod oracle;

use stream_coordinator::transaction::{AddPartitions, TxnCommand};
use stream_coordinator::{Load, LoadId, TxnGuard, TxnMarker, TxnProducer};
use stream_log::VerificationGuard;
use stream_types::{ErrorCode, NodeId};

use super::config::Partition;
use super::process::{Process, ProcessEvent};
use super::{Event, Replication};
use crate::random::{Random, Stream};
use crate::violation::Checked;
use client::{Client, Request, RequestId};
use oracle::Oracle;

pub(super) use coordinator::Coordinator;

/// What the scenario aims for; a test demands that each is reached.
pub const OUTCOMES: &[&str] = &[
    "transactions/aborted",
    "transactions/committed-old-protocol",
    "transactions/committed-version-2",
    "transactions/coordinator-loaded",
    "transactions/fenced",
    "transactions/late-end-rejected",
    "transactions/marker-retried",
    "transactions/read-from-follower",
    "transactions/unknown-outcome",
    "transactions/verification-void",
];

const CLIENTS: usize = 6;

/// The clients of the scenario, and what they have done.
#[derive(Debug)]
pub(super) struct Workload {
    clients: [Client; CLIENTS],
    oracle: Oracle,
    last_producer_id: i64,
    last_connection: u64,
    random: Random,
}

/// What happens outside the brokers.
#[derive(Debug)]
pub(super) enum ClientEvent {
    Wake(usize),
    Response(RequestId, Result<Option<TxnProducer>, ErrorCode>),
    Read,
}

/// What happens to one process.
#[derive(Debug)]
pub(super) enum BrokerEvent {
    Request(Request),
    /// A partition's leader asks the coordinator.
    Verify(TxnCommand, Caller),
    Verified(Request, Guard, ErrorCode),
    WriteMarker(MarkerCall, TxnMarker),
    MarkerWritten(MarkerCall, ErrorCode),
    MarkersTimedOut(u64),
    Read(Box<Load<coordinator::Machine>>),
    Append(LoadId, stream_coordinator::Append),
}

/// What a write holds while it is verified.
#[derive(Clone, Copy, Debug)]
pub(super) enum Guard {
    Log(VerificationGuard),
    Group(TxnGuard),
}

/// One marker of one attempt of a coordinator's process.
#[derive(Clone, Copy, Debug)]
pub(super) struct MarkerCall {
    sender: (NodeId, u64),
    attempt: u64,
    partition: Partition,
}

/// Who waits for a coordinator's reply, or for an append.
#[derive(Debug)]
pub(super) enum Caller {
    Client(Request),
    /// The process that verifies this request.
    Verifier((NodeId, u64), Request, Guard),
    Marker(MarkerCall),
    Nobody,
}

impl Workload {
    pub(super) fn new(seed: u64) -> Workload {
        Workload {
            clients: std::array::from_fn(Client::new),
            oracle: Oracle::default(),
            // The idempotent producers have the ids below.
            last_producer_id: 1_000_000,
            last_connection: 0,
            random: Random::new(seed, Stream::Transactions),
        }
    }
}

impl Replication<'_> {
    pub(super) fn start_transactions(&mut self) {
        for event in (0..CLIENTS).map(ClientEvent::Wake).chain([ClientEvent::Read]) {
            self.schedule.at(100, Event::Transaction(event));
        }
    }

    pub(super) fn handle_client_event(&mut self, event: ClientEvent) -> Checked {
        match event {
            ClientEvent::Wake(client) => self.wake_client(client),
            ClientEvent::Response(id, response) => return self.handle_client_response(id, response),
            ClientEvent::Read => return self.read_committed(),
        }
        Ok(())
    }

    /// As [`Replication::travel`], but some messages take longer than a whole transaction.
    pub(super) fn travel_slowly(&mut self, ends: &[NodeId]) -> Option<u64> {
        let random = &mut self.transactions.random;
        let delay = if self.is_storm && random.chance(30) { random.between(200, 900) } else { 0 };
        self.travel(ends).map(|arrival| arrival + delay)
    }

    fn post(&mut self, arrival: Option<u64>, (node, life): (NodeId, u64), event: BrokerEvent) {
        if let Some(arrival) = arrival {
            self.schedule.at(arrival, Event::Process { node, life, event: ProcessEvent::Transaction(Box::new(event)) });
        }
    }

    /// The process that serves on `node` now.
    fn address(&self, node: Option<NodeId>) -> Option<(NodeId, u64)> {
        self.machine(node?).serving().map(|process| (process.node, process.life))
    }

    /// The leader of a partition, according to a process that is handling an event, and so is not on its machine.
    pub(super) fn leader_for(&self, process: &Process, partition: Partition) -> Option<(NodeId, u64)> {
        let leader = partition.state(&process.image).leader;
        if leader == Some(process.node) { Some((process.node, process.life)) } else { self.address(leader) }
    }
}

impl Request {
    fn add(&self, partition: Partition) -> AddPartitions {
        let (transactional_id, producer) = (self.transactional_id(), self.producer);
        AddPartitions { transactional_id, producer, partitions: vec![partition.id()], connection: None }
    }
}
