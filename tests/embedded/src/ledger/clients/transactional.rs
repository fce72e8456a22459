//! One instance of a transactional producer, in the protocol of KIP-890 or in the older one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use bytes::Bytes;
use stream_codec::Str;
use stream_codec::batch::BatchBuilder;
use stream_types::{ErrorCode, ProducerEpoch, ProducerId, Sequence};
use stream_wire::add_offsets_to_txn::AddOffsetsToTxnRequest;
use stream_wire::add_partitions_to_txn::{AddPartitionsToTxnRequest, AddPartitionsToTxnTopic};
use stream_wire::end_txn::EndTxnRequest;
use stream_wire::init_producer_id::InitProducerIdRequest;
use stream_wire::produce::{ProduceRequest, ProduceResponse};
use stream_wire::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};

use super::commits::{Commit, FENCED_MEMBER};
use super::link::{GROUP_COORDINATOR, Link, RetryLimit, Route, TRANSACTION_COORDINATOR, tolerate};
use crate::ledger::{Fault, Run};
use crate::produce_request;

/// A stalled producer exceeds this one.
pub(super) const SHORT_TIMEOUT_MS: u64 = 1_500;
/// No run lasts this long, so a transaction that hangs is not ended by it.
pub(super) const LONG_TIMEOUT_MS: u64 = 600_000;

/// After one of these the transaction cannot commit, and the application starts a new producer.
const FENCED: [ErrorCode; 4] = [
    ErrorCode::ProducerFenced,
    ErrorCode::InvalidProducerEpoch,
    ErrorCode::InvalidTxnState,
    ErrorCode::TransactionAbortable,
];

/// A batch has reached its retry limit, so its transaction has to be aborted.
pub(super) const GIVEN_UP: ErrorCode = ErrorCode::RequestTimedOut;

pub(super) struct Transactional<'a> {
    pub(super) link: Link<'a>,
    transactional_id: Str,
    producer_id: i64,
    producer_epoch: i16,
    timeout: Duration,
    pub(super) is_old_protocol: bool,
    /// For batches. Real clients retry the coordinator's errors for longer.
    pub(super) retry_limit: Option<RetryLimit>,
    /// By a successor, or by a delayed copy of its own InitProducerId.
    pub(super) may_be_fenced: bool,
    /// The next ones.
    sequences: BTreeMap<Route, i32>,
    /// The partition of the last batch.
    last_route: Option<Route>,
    /// The partitions in which an aborted batch may have the next sequence.
    reused: BTreeSet<Route>,
    /// Of the open transaction.
    partitions: BTreeSet<Route>,
    began: Instant,
}

impl<'a> Transactional<'a> {
    /// Fences the earlier producers with this id, and ends their transaction.
    pub(super) async fn init(run: &'a Run, transactional_id: &str, timeout_ms: u64) -> Transactional<'a> {
        let mut link = Link::new(run);
        let request = InitProducerIdRequest {
            transactional_id: Some(transactional_id.into()),
            transaction_timeout_ms: timeout_ms as i32,
            ..Default::default()
        };
        let (error, response) = link.call(TRANSACTION_COORDINATOR, 4, &request, |it| it.error_code).await;
        let _ = tolerate("InitProducerId", error, &[]);
        Transactional {
            may_be_fenced: link.timeouts > 0,
            link,
            transactional_id: transactional_id.into(),
            producer_id: response.producer_id,
            producer_epoch: response.producer_epoch,
            timeout: Duration::from_millis(timeout_ms),
            // The manual lists how delayed requests can tear its transactions.
            is_old_protocol: run.plan.settings.has_old_transactions && !run.plan.delays_requests(),
            retry_limit: None,
            sequences: BTreeMap::new(),
            last_route: None,
            reused: BTreeSet::new(),
            partitions: BTreeSet::new(),
            began: Instant::now(),
        }
    }

    /// The next batch, for one record.
    pub(super) fn batch(&mut self, route: Route) -> BatchBuilder {
        self.last_route = Some(route);
        let next = self.sequences.entry(route).or_default();
        *next += 1;
        BatchBuilder::new()
            .producer(ProducerId(self.producer_id), ProducerEpoch(self.producer_epoch), Sequence(*next - 1))
            .transactional(true)
    }

    /// Gives the last batch's sequence to the next one, as librdkafka does when it aborts before the acknowledgement.
    pub(super) fn reuse_last_sequence(&mut self) {
        let Some(route) = self.last_route.take() else { return };
        self.sequences.entry(route).and_modify(|next| *next -= 1);
        self.reused.insert(route);
    }

    /// Returns the batch's offset.
    pub(super) async fn send(&mut self, route: Route, batch: &Bytes) -> Result<i64, ErrorCode> {
        if self.add(route) && self.is_old_protocol {
            let request = AddPartitionsToTxnRequest {
                v3_and_below_transactional_id: self.transactional_id.clone(),
                v3_and_below_producer_id: self.producer_id,
                v3_and_below_producer_epoch: self.producer_epoch,
                v3_and_below_topics: vec![AddPartitionsToTxnTopic { name: route.0.into(), partitions: vec![route.1] }],
                ..Default::default()
            };
            let added = self.link.call(TRANSACTION_COORDINATOR, 3, &request, |it| {
                it.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
            });
            let (error, _) = added.await;
            self.check("AddPartitionsToTxn", error)?;
        }
        let transactional_id = Some(self.transactional_id.clone());
        let request = ProduceRequest { transactional_id, ..produce_request(route.0, route.1, batch) };
        let version = if self.is_old_protocol { 9 } else { 12 };
        let error_code = |it: &ProduceResponse| it.responses[0].partition_responses[0].error_code;
        let (error, response) = match self.retry_limit {
            Some(limit) => Box::pin(self.link.call_with_limit(limit, route, version, &request, error_code))
                .await
                .ok_or(GIVEN_UP)?,
            None => self.link.call(route, version, &request, error_code).await,
        };

        if self.reused.remove(&route) && error == ErrorCode::UnknownProducerId {
            self.link.run.reach("reused sequence");
            return Err(error);
        }

        let result = &response.responses[0].partition_responses[0];
        self.check(&format!("Produce to {route:?} ({:?})", result.error_message), error).map(|()| result.base_offset)
    }

    pub(super) async fn send_offset(&mut self, commit: &Commit<'_>) -> Result<(), ErrorCode> {
        if self.add(GROUP_COORDINATOR) && self.is_old_protocol {
            let request = AddOffsetsToTxnRequest {
                transactional_id: self.transactional_id.clone(),
                producer_id: self.producer_id,
                producer_epoch: self.producer_epoch,
                group_id: commit.group.into(),
            };
            let (error, _) = self.link.call(TRANSACTION_COORDINATOR, 3, &request, |it| it.error_code).await;
            self.check("AddOffsetsToTxn", error)?;
        }
        let partitions = vec![TxnOffsetCommitRequestPartition {
            partition_index: commit.route.1,
            committed_offset: commit.offset,
            committed_metadata: Some(commit.metadata.into()),
            ..Default::default()
        }];
        let request = TxnOffsetCommitRequest {
            transactional_id: self.transactional_id.clone(),
            group_id: commit.group.into(),
            producer_id: self.producer_id,
            producer_epoch: self.producer_epoch,
            generation_id: commit.generation,
            member_id: commit.member_id.into(),
            topics: vec![TxnOffsetCommitRequestTopic { name: commit.route.0.into(), partitions, ..Default::default() }],
            ..Default::default()
        };
        let version = if self.is_old_protocol { 3 } else { 5 };
        let (error, _) =
            self.link.call(GROUP_COORDINATOR, version, &request, |it| it.topics[0].partitions[0].error_code).await;
        if FENCED_MEMBER.contains(&error) && !commit.member_id.is_empty() {
            self.link.run.reach("fenced member");
            return Err(error);
        }
        self.check("TxnOffsetCommit", error)
    }

    pub(super) async fn end(&mut self, committed: bool) -> Result<(), ErrorCode> {
        let request = EndTxnRequest {
            transactional_id: self.transactional_id.clone(),
            producer_id: self.producer_id,
            producer_epoch: self.producer_epoch,
            committed,
        };
        let version = if self.is_old_protocol { 3 } else { 5 };
        let (error, response) = self.link.call(TRANSACTION_COORDINATOR, version, &request, |it| it.error_code).await;
        self.check("EndTxn", error)?;
        self.partitions.clear();
        self.last_route = None;
        if !self.is_old_protocol {
            self.producer_epoch = response.producer_epoch;
            self.sequences.clear();
        }
        Ok(())
    }

    /// Whether the partition is new in this transaction.
    fn add(&mut self, route: Route) -> bool {
        if self.partitions.is_empty() {
            self.began = Instant::now();
        }
        self.partitions.insert(route)
    }

    /// The broker may fence a producer only for a cause that the test knows.
    fn check(&self, api: &str, error: ErrorCode) -> Result<(), ErrorCode> {
        let run = self.link.run;
        // A new coordinator measures the timeout with its wall clock.
        let is_late = self.began.elapsed() >= self.timeout || run.plan.meets(Fault::WrongClock);
        let handled: &[ErrorCode] = if self.may_be_fenced || is_late { &FENCED } else { &[] };
        tolerate(api, error, handled)
            .inspect_err(|_| run.reach(if self.may_be_fenced { "fenced producer" } else { "timed-out transaction" }))
    }
}
