//! The I/O of the transaction coordinator, which has one partition.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use stream_coordinator::transaction::{
    AddPartitions, ClientConnection, EndTxn, InitProducer, MarkersWritten, TransactionConfig, Transactions, TxnCommand,
    TxnReply, WriteMarkers,
};
use stream_coordinator::{Effects, Load, LoadId, Notice, Shards, TxnProducer};
use stream_log::ReadBound;
use stream_types::{ErrorCode, LeaderEpoch, ProducerId};

use super::client::{Request, Step, TRANSACTION_TIMEOUT_MILLIS};
use super::{BrokerEvent, Caller, MarkerCall};
use crate::replication::Replication;
use crate::replication::config::Partition;
use crate::replication::groups::{LOAD_CHUNK_BYTES, log_state};
use crate::replication::process::Process;
use crate::replication::storage_faults::has_met_damage;
use crate::violation::{Checked, promise};

/// Longer than a marker travels. The broker's connection keeps a retry behind the marker that it repeats.
const MARKER_TIMEOUT_MILLIS: u64 = 450;

pub(super) type Machine = Transactions<Caller>;

#[derive(Debug)]
pub(in crate::replication) struct Coordinator {
    pub(in crate::replication) shards: Shards<Machine>,
    /// Requests for markers that wait for some of their results.
    attempts: BTreeMap<u64, Attempt>,
    last_attempt: u64,
}

#[derive(Debug)]
struct Attempt {
    id: LoadId,
    partition_count: usize,
    written: MarkersWritten,
}

impl Coordinator {
    pub(in crate::replication) fn new() -> Coordinator {
        let config = Arc::new(TransactionConfig {
            timeout_max_ms: TRANSACTION_TIMEOUT_MILLIS,
            wait_max: Duration::from_millis(100),
            id_expiration: Duration::from_secs(7 * 24 * 3600),
            expiration_check_interval: Duration::from_secs(2),
        });
        let shards = Shards::new(move || Transactions::new(Arc::clone(&config)));
        Coordinator { shards, attempts: BTreeMap::new(), last_attempt: 0 }
    }
}

impl Replication<'_> {
    pub(super) fn ask_coordinator(&mut self, process: &mut Process, request: Request) {
        let (transactional_id, producer) = (request.transactional_id(), request.producer);
        let opened = self.machine(process.node).clock.now(request.connection.opened).monotonic;
        let connection = ClientConnection { id: request.connection.id, opened };
        self.transactions.last_producer_id += 1;
        let spare_id = Some(ProducerId(self.transactions.last_producer_id));
        let command = match request.step {
            Step::Init => {
                let producer = Some(producer).filter(|producer| *producer != TxnProducer::NONE);
                TxnCommand::InitProducer(InitProducer {
                    transactional_id,
                    timeout_ms: TRANSACTION_TIMEOUT_MILLIS,
                    producer,
                    spare_id,
                })
            }
            Step::Add(partition) => {
                TxnCommand::AddPartitions(AddPartitions { connection: Some(connection), ..request.add(partition) })
            }
            Step::End { is_commit } => {
                let bumps_epoch = request.is_version_2();
                TxnCommand::End(EndTxn {
                    transactional_id,
                    producer,
                    is_commit,
                    bumps_epoch,
                    spare_id,
                    connection,
                    is_sent_once: false,
                })
            }
            Step::Produce(_) | Step::CommitOffset => unreachable!("the leaders of other partitions serve these"),
        };
        process.coordinator.shards.handle(self.now(process), 0, command, Caller::Client(request));
    }

    pub(in crate::replication) fn poll_transactions(&mut self, process: &mut Process) -> Checked {
        let (now, address) = (self.now(process), (process.node, process.life));
        process.coordinator.shards.tick(now);
        let Effects { reads, appends, requests, replies, notices, events } =
            process.coordinator.shards.poll(now, |_| log_state(process.replicas.get(&Partition::Transactions)));
        events.iter().for_each(|event| self.note(format_args!("{event}")));
        for (_, notice) in notices {
            if has_met_damage(process, Partition::Transactions, &notice) {
                continue;
            }
            promise!(
                matches!(notice, Notice::Loaded { .. }),
                "the transaction coordinator on broker {}: {notice:?}",
                process.node
            );
            self.trace.outcome("transactions/coordinator-loaded");
        }
        let reads = reads.into_iter().map(|load| BrokerEvent::Read(Box::new(load)));
        for event in reads.chain(appends.into_iter().map(|(id, append)| BrokerEvent::Append(id, append))) {
            let delay = self.schedule.random().below(8);
            self.post(Some(self.millis + delay), address, event);
        }
        for (id, epoch, request) in requests {
            self.send_markers(process, id, epoch, request);
        }
        for (caller, reply) in replies {
            let response = match reply {
                Ok(TxnReply::Initialized(producer) | TxnReply::Ended(producer)) => Ok(Some(producer)),
                Ok(TxnReply::Verified(added)) if added != [true] => Err(ErrorCode::TransactionAbortable),
                Ok(TxnReply::Rejected(error)) | Err(error) => Err(error),
                Ok(_) => Ok(None),
            };
            match caller {
                Caller::Client(request) => self.respond_to_client(&request, response),
                Caller::Verifier(verifier, request, guard) => {
                    let arrival = self.travel_slowly(&[process.node, verifier.0]);
                    self.post(
                        arrival,
                        verifier,
                        BrokerEvent::Verified(request, guard, response.err().unwrap_or(ErrorCode::None)),
                    );
                }
                Caller::Marker(_) | Caller::Nobody => {}
            }
        }
        Ok(())
    }

    fn send_markers(&mut self, process: &mut Process, id: LoadId, epoch: LeaderEpoch, request: WriteMarkers) {
        process.coordinator.last_attempt += 1;
        let (sender, attempt, marker) =
            ((process.node, process.life), process.coordinator.last_attempt, request.marker(epoch));
        self.note(format_args!("broker {} sends {marker:?} to {:?}", process.node, request.partitions));
        if request.failures > 0 {
            self.trace.outcome("transactions/marker-retried");
        }
        for partition in Partition::ALL.into_iter().filter(|partition| request.partitions.contains(&partition.id())) {
            if let Some(leader) = self.leader_for(process, partition) {
                let arrival = self.travel(&[process.node, leader.0]);
                self.post(arrival, leader, BrokerEvent::WriteMarker(MarkerCall { sender, attempt, partition }, marker));
            }
        }
        self.post(Some(self.millis + MARKER_TIMEOUT_MILLIS), sender, BrokerEvent::MarkersTimedOut(attempt));
        let written = MarkersWritten { transactional_id: request.transactional_id, results: Vec::new() };
        process
            .coordinator
            .attempts
            .insert(attempt, Attempt { id, partition_count: request.partitions.len(), written });
    }

    pub(super) fn marker_written(&mut self, process: &mut Process, call: MarkerCall, error: ErrorCode) {
        let Some(attempt) = process.coordinator.attempts.get_mut(&call.attempt) else { return };
        attempt.written.results.push((call.partition.id(), error));
        if attempt.written.results.len() == attempt.partition_count {
            self.end_attempt(process, call.attempt);
        }
    }

    pub(super) fn end_attempt(&mut self, process: &mut Process, attempt: u64) {
        if let Some(Attempt { id, written, .. }) = process.coordinator.attempts.remove(&attempt) {
            process.coordinator.shards.responded(
                self.now(process),
                id,
                TxnCommand::MarkersWritten(written),
                Caller::Nobody,
            );
        }
    }

    pub(super) fn read_transactions(&self, process: &mut Process, mut load: Load<Machine>) {
        let Some(hosted) = process.replicas.get(&Partition::Transactions) else { return };
        load.read(|offset| hosted.reader().read_intact(offset, LOAD_CHUNK_BYTES, ReadBound::LogEnd));
        process.coordinator.shards.read_finished(self.now(process), load);
    }

    pub(super) fn append_transactions(
        &mut self,
        process: &mut Process,
        id: LoadId,
        append: stream_coordinator::Append,
    ) -> Checked {
        let base_offset = self.append_for_shard(process, Partition::Transactions, id, append);
        let is_expected =
            base_offset.is_none_or(|offset| process.coordinator.shards.appended(self.now(process), id, offset));
        promise!(
            is_expected,
            "the log on broker {} has records that its transaction coordinator does not know",
            process.node
        );
        Ok(())
    }
}
