//! Transactional producers. Each has one request in flight. After a timeout it repeats the request on a new connection, while the
//! first may still arrive, or gives its transaction up. Even clients use transaction version 2, odd ones the old protocol.

use std::collections::{BTreeMap, VecDeque};

use stream_codec::Str;
use stream_coordinator::TxnProducer;
use stream_types::{ErrorCode, NodeId};

use super::oracle::{Outcome, TxnNumber, Write};
use super::{BrokerEvent, ClientEvent};
use crate::replication::config::Partition;
use crate::replication::{Event, REQUEST_TIMEOUT_MILLIS, Replication};
use crate::violation::{Checked, Violation};

pub(super) const TRANSACTION_TIMEOUT_MILLIS: i32 = 2_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Step {
    Init,
    /// The old protocol only.
    Add(Partition),
    Produce(Write),
    CommitOffset,
    End {
        is_commit: bool,
    },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::replication) struct RequestId {
    pub(super) client: usize,
    number: u64,
}

#[derive(Clone, Copy, Debug)]
pub(in crate::replication) struct Request {
    pub(super) id: RequestId,
    pub(super) step: Step,
    pub(super) txn: TxnNumber,
    pub(super) producer: TxnProducer,
    pub(super) sequence: i32,
    pub(super) connection: Connection,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Connection {
    pub(super) id: u64,
    pub(super) opened: u64,
}

#[derive(Debug)]
pub(super) struct Client {
    last_request: RequestId,
    producer: TxnProducer,
    pub(super) txn: TxnNumber,
    steps: VecDeque<Step>,
    sequences: BTreeMap<Partition, i32>,
    /// By process.
    connections: BTreeMap<(NodeId, u64), Connection>,
    /// Where the last request went, and when, until it has a response.
    in_flight: Option<((NodeId, u64), u64)>,
    paused_until: u64,
}

impl Request {
    pub(super) fn transactional_id(&self) -> Str {
        name(self.id.client)
    }

    pub(super) fn is_version_2(&self) -> bool {
        is_version_2(self.id.client)
    }
}

/// A client's transactional id and group.
pub(super) fn name(client: usize) -> Str {
    format!("client-{client}").into()
}

fn is_version_2(client: usize) -> bool {
    client.is_multiple_of(2)
}

impl Step {
    fn served_by(self) -> Partition {
        match self {
            Step::Init | Step::Add(_) | Step::End { .. } => Partition::Transactions,
            Step::Produce(write) => write.partition,
            Step::CommitOffset => Partition::Offsets0,
        }
    }
}

impl Client {
    pub(super) fn new(client: usize) -> Client {
        Client {
            last_request: RequestId { client, number: 0 },
            producer: TxnProducer::NONE,
            txn: 0,
            steps: [Step::Init].into(),
            sequences: BTreeMap::new(),
            connections: BTreeMap::new(),
            in_flight: None,
            paused_until: 0,
        }
    }
}

impl Replication<'_> {
    pub(super) fn wake_client(&mut self, number: usize) {
        if !self.has_load {
            return;
        }
        let pause = self.transactions.random.between(2, 12);
        self.schedule.at(self.millis + pause, Event::Transaction(ClientEvent::Wake(number)));
        let client = &mut self.transactions.clients[number];
        if let Some((process, _)) = client.in_flight.take_if(|(_, sent)| self.millis > *sent + REQUEST_TIMEOUT_MILLIS) {
            client.connections.remove(&process);
            client.last_request.number += 1;
            if matches!(client.steps[0], Step::Produce(_) | Step::CommitOffset) && self.transactions.random.chance(500)
            {
                // A batch with an unknown outcome needs a new epoch, which the old protocol has to ask for.
                client.steps = [Step::End { is_commit: false }].into();
                client.steps.extend((!is_version_2(number)).then_some(Step::Init));
            }
        }
        if client.in_flight.is_some() || self.millis < client.paused_until {
            return;
        }
        if client.steps.is_empty() {
            self.plan_transaction(number);
        }
        self.send_step(number);
    }

    fn plan_transaction(&mut self, number: usize) {
        let super::Workload { clients, oracle, random, .. } = &mut self.transactions;
        // A key is used for a short time only, so that compaction keeps records of old transactions.
        let key = self.millis / 300 + random.below(2);
        let mut partitions = vec![Partition::Ledger];
        partitions.extend(
            (0..random.below(3)).map(|_| *random.pick(&[Partition::Ledger, Partition::Balances, Partition::Balances])),
        );
        let turn = random.below(partitions.len() as u64) as usize;
        partitions.rotate_left(turn);
        let writes: Vec<Write> =
            partitions.into_iter().enumerate().map(|(index, partition)| Write { partition, key, index }).collect();
        let has_offset = random.chance(400);
        let client = &mut clients[number];
        for step in writes.iter().copied().map(Step::Produce).chain(has_offset.then_some(Step::CommitOffset)) {
            let add = Step::Add(step.served_by());
            client.steps.extend((!is_version_2(number) && !client.steps.contains(&add)).then_some(add));
            client.steps.push_back(step);
        }
        client.steps.push_back(Step::End { is_commit: random.chance(700) });
        client.txn = oracle.begin(number, writes, has_offset);
    }

    fn send_step(&mut self, number: usize) {
        let step = self.transactions.clients[number].steps[0];
        let leader = self.find_leader(step.served_by());
        let Some(process) = self.address(leader) else { return };
        let super::Workload { clients, oracle, last_connection, .. } = &mut self.transactions;
        let client = &mut clients[number];
        let connection = *client.connections.entry(process).or_insert_with(|| {
            *last_connection += 1;
            Connection { id: *last_connection, opened: self.millis }
        });
        if step == (Step::End { is_commit: true }) {
            oracle.decide(client.txn, Outcome::Unknown);
        }
        client.last_request.number += 1;
        client.in_flight = Some((process, self.millis));
        let sequence = client.sequences.get(&step.served_by()).copied().unwrap_or(0);
        let request =
            Request { id: client.last_request, step, txn: client.txn, producer: client.producer, sequence, connection };
        self.note(format_args!("broker {} is sent {request:?}", process.0));
        let arrival = self.travel_slowly(&[]);
        self.post(arrival, process, BrokerEvent::Request(request));
    }

    pub(super) fn respond_to_client(&mut self, request: &Request, response: Result<Option<TxnProducer>, ErrorCode>) {
        let is_late = self.transactions.clients[request.id.client].txn != request.txn;
        if is_late && matches!(request.step, Step::End { .. }) && response == Err(ErrorCode::ConcurrentTransactions) {
            self.trace.outcome("transactions/late-end-rejected");
        }
        if let Some(arrival) = self.travel(&[]) {
            self.schedule.at(arrival, Event::Transaction(ClientEvent::Response(request.id, response)));
        }
    }

    pub(super) fn handle_client_response(
        &mut self,
        id: RequestId,
        response: Result<Option<TxnProducer>, ErrorCode>,
    ) -> Checked {
        if self.transactions.clients[id.client].last_request != id {
            return Ok(());
        }
        self.note(format_args!("{id:?} gets {response:?}"));
        let client = &mut self.transactions.clients[id.client];
        client.in_flight = None;
        match response {
            Ok(producer) => self.complete_step(id.client, producer),
            Err(
                ErrorCode::ConcurrentTransactions
                | ErrorCode::CoordinatorLoadInProgress
                | ErrorCode::CoordinatorNotAvailable
                | ErrorCode::NotCoordinator
                | ErrorCode::NotEnoughReplicas
                | ErrorCode::NotLeaderOrFollower,
            ) => client.paused_until = self.millis + 20,
            Err(
                error @ (ErrorCode::ProducerFenced
                | ErrorCode::InvalidProducerEpoch
                | ErrorCode::InvalidProducerIdMapping
                | ErrorCode::InvalidTxnState
                | ErrorCode::TransactionAbortable),
            ) => self.start_over(id.client, error),
            Err(error) => {
                return Err(Violation(format!("client {} was told {error} for {:?}", id.client, client.steps[0])));
            }
        }
        Ok(())
    }

    fn complete_step(&mut self, number: usize, producer: Option<TxnProducer>) {
        let super::Workload { clients, oracle, random, .. } = &mut self.transactions;
        let client = &mut clients[number];
        if let Some(producer) = producer.filter(|producer| *producer != client.producer) {
            client.producer = producer;
            client.sequences.clear();
        }
        match client.steps.pop_front().expect("a response is to a step") {
            Step::Produce(write) => *client.sequences.entry(write.partition).or_default() += 1,
            Step::End { is_commit: true } => {
                oracle.decide(client.txn, Outcome::Committed);
                let outcomes = ["transactions/committed-old-protocol", "transactions/committed-version-2"];
                self.trace.outcome(outcomes[usize::from(is_version_2(number))]);
                self.unserved.remove(&Partition::Transactions);
                oracle.partitions(client.txn).for_each(|partition| _ = self.unserved.remove(&partition));
            }
            Step::End { is_commit: false } => self.trace.outcome("transactions/aborted"),
            Step::Init | Step::Add(_) | Step::CommitOffset => {}
        }
        if self.is_storm && random.chance(3) {
            client.paused_until = self.millis + random.between(1_000, 3_000);
        } else if self.is_storm && random.chance(10) {
            // The process is replaced.
            (client.producer, client.steps) = (TxnProducer::NONE, [Step::Init].into());
        }
    }

    /// The client asks for a new epoch, or as a new producer if that has failed.
    fn start_over(&mut self, number: usize, error: ErrorCode) {
        let client = &mut self.transactions.clients[number];
        match (client.steps[0], error) {
            (Step::Init, _) => client.producer = TxnProducer::NONE,
            (Step::End { is_commit: true }, ErrorCode::InvalidTxnState) => {
                self.transactions.oracle.decide(client.txn, Outcome::Aborted)
            }
            (Step::End { is_commit: true }, _) => self.trace.outcome("transactions/unknown-outcome"),
            _ => self.trace.outcome("transactions/fenced"),
        }
        client.steps = [Step::Init].into();
    }
}
