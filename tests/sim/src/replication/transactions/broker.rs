//! The leaders of data and offsets partitions: they verify writes at the coordinator, and append markers.

use stream_codec::batch::BatchBuilder;
use stream_coordinator::transaction::TxnCommand;
use stream_coordinator::{CommitOffsets, CommitPartition, CommitTopic, GroupCommand, GroupReply, TxnGuard, TxnMarker};
use stream_log::{AppendError, AppendOrigin, CheckedBatch};
use stream_partition::{Acks, Append, Outcome, Refusal, TransactionProtocol, Verification};
use stream_types::{ErrorCode, Offset, Sequence};

use super::client::{Request, Step};
use super::oracle::Write;
use super::{BrokerEvent, Caller, Guard, MarkerCall};
use crate::broker::partition::check;
use crate::replication::Replication;
use crate::replication::config::Partition;
use crate::replication::groups::GroupToken;
use crate::replication::process::{Process, Token};
use crate::violation::{Checked, Violation};

impl Replication<'_> {
    pub(in crate::replication) fn handle_transaction_event(
        &mut self,
        process: &mut Process,
        event: BrokerEvent,
    ) -> Checked {
        match event {
            BrokerEvent::Request(request) => match request.step {
                Step::Produce(write) => self.produce_transactionally(process, request, write, None),
                Step::CommitOffset => {
                    self.ask_group(process, GroupCommand::GuardTransaction(request.producer), Caller::Client(request))
                }
                Step::Init | Step::Add(_) | Step::End { .. } => self.ask_coordinator(process, request),
            },
            BrokerEvent::Verify(command, caller) => {
                process.coordinator.shards.handle(self.now(process), 0, command, caller)
            }
            BrokerEvent::Verified(request, guard, error) => match (request.step, guard) {
                (Step::Produce(write), Guard::Log(guard)) => {
                    self.produce_transactionally(process, request, write, Some((guard, error)))
                }
                (_, Guard::Group(guard)) if error == ErrorCode::None => self.commit_offset(process, request, guard),
                _ => self.respond_to_client(&request, Err(error)),
            },
            BrokerEvent::WriteMarker(call, marker) => self.write_marker(process, call, marker),
            BrokerEvent::MarkerWritten(call, error) => self.marker_written(process, call, error),
            BrokerEvent::MarkersTimedOut(attempt) => self.end_attempt(process, attempt),
            BrokerEvent::Read(load) => self.read_transactions(process, *load),
            BrokerEvent::Append(id, append) => return self.append_transactions(process, id, append),
        }
        Ok(())
    }

    fn produce_transactionally(
        &mut self,
        process: &mut Process,
        request: Request,
        write: Write,
        verified: Option<(stream_log::VerificationGuard, ErrorCode)>,
    ) {
        let Some(replica) = process.replicas.get(&write.partition).map(|hosted| &hosted.replica) else {
            return self.respond_to_client(&request, Err(ErrorCode::NotLeaderOrFollower));
        };
        let builder =
            BatchBuilder::new().producer(request.producer.id, request.producer.epoch, Sequence(request.sequence));
        let (mut builder, (key, value)) = (builder.transactional(true), write.record(request.id.client, request.txn));
        builder.push(self.millis as i64, Some(&key), Some(&value), &[]);
        let mut batch = check(builder.build().expect("a small record makes a batch"));
        let protocol =
            if request.is_version_2() { TransactionProtocol::Version2 } else { TransactionProtocol::Abortable };
        if let (Some((guard, ErrorCode::None)), Some(reader)) = (verified, replica.reader())
            && !request.is_version_2()
            && !reader.is_guard_valid(request.producer.id, guard)
        {
            self.trace.outcome("transactions/verification-void");
        }
        let step = match verified {
            None => replica.begin_verification(batch.header(), protocol),
            Some((guard, response)) => replica.end_verification(batch.header(), protocol, guard, response),
        };
        match step {
            Verification::Append(guard) => {
                batch.set_guard(guard);
                self.append_for(process, write.partition, (batch, AppendOrigin::Client), Caller::Client(request));
            }
            Verification::AskCoordinator(guard) => self.verify(process, request, write.partition, Guard::Log(guard)),
            Verification::Reject(error) => self.respond_to_client(&request, Err(error)),
        }
    }

    fn verify(&mut self, process: &Process, request: Request, partition: Partition, guard: Guard) {
        let Some(coordinator) = self.leader_for(process, Partition::Transactions) else {
            return self.respond_to_client(&request, Err(ErrorCode::NotEnoughReplicas));
        };
        let add = request.add(partition);
        let command = if request.is_version_2() { TxnCommand::AddPartitions(add) } else { TxnCommand::Verify(add) };
        let arrival = self.travel_slowly(&[process.node, coordinator.0]);
        self.post(
            arrival,
            coordinator,
            BrokerEvent::Verify(command, Caller::Verifier((process.node, process.life), request, guard)),
        );
    }

    fn commit_offset(&mut self, process: &mut Process, request: Request, guard: TxnGuard) {
        // Nothing tells a late offset of the old protocol from one of the next transaction: docs/transactions.md says so.
        if !request.is_version_2() && self.transactions.clients[request.id.client].txn != request.txn {
            return;
        }
        let partitions = vec![CommitPartition { offset: Offset(request.txn as i64), ..CommitPartition::default() }];
        let topics = vec![CommitTopic { name: Partition::Orders.topic().into(), partitions, ..CommitTopic::default() }];
        let commit = CommitOffsets {
            group_id: request.transactional_id(),
            transaction: Some(guard),
            topics,
            ..CommitOffsets::default()
        };
        self.ask_group(process, GroupCommand::CommitOffsets(commit), Caller::Client(request));
    }

    fn ask_group(&mut self, process: &mut Process, command: GroupCommand, caller: Caller) {
        process.shards.handle(self.now(process), 0, command, GroupToken::Transaction(caller));
    }

    pub(in crate::replication) fn handle_group_reply(
        &mut self,
        process: &mut Process,
        caller: Caller,
        reply: Result<GroupReply, ErrorCode>,
    ) {
        match (caller, reply) {
            (Caller::Marker(call), Ok(GroupReply::WriteMarker(error)) | Err(error)) => {
                self.respond_to_coordinator(process, call, error)
            }
            (Caller::Client(request), Ok(GroupReply::GuardTransaction(Ok(guard)))) if guard.needs_verification => {
                self.verify(process, request, Partition::Offsets0, Guard::Group(guard));
            }
            (Caller::Client(request), Ok(GroupReply::GuardTransaction(Ok(guard)))) => {
                self.commit_offset(process, request, guard)
            }
            (Caller::Client(request), Ok(GroupReply::GuardTransaction(Err(error))) | Err(error)) => {
                self.respond_to_client(&request, Err(error))
            }
            (Caller::Client(request), Ok(GroupReply::CommitOffsets(reply))) => {
                let error = reply.topics[0].partitions[0].error;
                self.respond_to_client(&request, if error == ErrorCode::None { Ok(None) } else { Err(error) });
            }
            other => unreachable!("{other:?}"),
        }
    }

    fn write_marker(&mut self, process: &mut Process, call: MarkerCall, marker: TxnMarker) {
        if call.partition == Partition::Offsets0 {
            return self.ask_group(process, GroupCommand::WriteMarker(marker), Caller::Marker(call));
        }
        if !process.replicas.contains_key(&call.partition) {
            return self.respond_to_coordinator(process, call, ErrorCode::NotLeaderOrFollower);
        }
        let batch = CheckedBatch::marker(marker.stored(), marker.bumps_epoch, self.now(process).wall);
        self.append_for(process, call.partition, (batch, AppendOrigin::Coordinator), Caller::Marker(call));
    }

    fn append_for(
        &mut self,
        process: &mut Process,
        partition: Partition,
        (batch, origin): (CheckedBatch, AppendOrigin),
        caller: Caller,
    ) {
        let append = Append { batch, origin, acks: Acks::All, leader_epoch: None, token: Token::Transaction(caller) };
        let effects = process.replicas[&partition].replica.writer().append(self.now(process), vec![append]);
        self.carry_out(process, partition, effects);
    }

    pub(in crate::replication) fn complete_transactional_append(
        &mut self,
        process: &Process,
        caller: Caller,
        outcome: &Outcome,
    ) -> Checked {
        let error = match outcome {
            Ok(_) => ErrorCode::None,
            Err(Refusal::Log(AppendError::InvalidProducerEpoch { .. })) => ErrorCode::InvalidProducerEpoch,
            Err(Refusal::Log(AppendError::CoordinatorFenced { .. })) => ErrorCode::TransactionCoordinatorFenced,
            Err(Refusal::Log(AppendError::NotInTransaction { .. })) => ErrorCode::InvalidTxnState,
            Err(Refusal::Log(AppendError::TransactionEnded { .. })) => ErrorCode::ConcurrentTransactions,
            Err(Refusal::Log(AppendError::OutOfOrderSequence { .. })) => ErrorCode::OutOfOrderSequenceNumber,
            Err(Refusal::Log(error)) => return Err(Violation(format!("an append failed for {caller:?}: {error}"))),
            Err(_) => ErrorCode::NotLeaderOrFollower,
        };
        match caller {
            Caller::Marker(call) => self.respond_to_coordinator(process, call, error),
            Caller::Client(request) => {
                self.respond_to_client(&request, if error == ErrorCode::None { Ok(None) } else { Err(error) })
            }
            other => unreachable!("{other:?}"),
        }
        Ok(())
    }

    fn respond_to_coordinator(&mut self, process: &Process, call: MarkerCall, error: ErrorCode) {
        let arrival = self.travel(&[process.node, call.sender.0]);
        self.post(arrival, call.sender, BrokerEvent::MarkerWritten(call, error));
    }
}
