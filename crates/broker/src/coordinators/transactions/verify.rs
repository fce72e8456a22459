//! Before the first batch of a transaction, a partition's leader makes sure that the coordinator knows the partition (KIP-890).

use std::collections::BTreeMap;
use std::time::Duration;

use stream_codec::Str;
use stream_coordinator::TxnProducer;
use stream_coordinator::transaction::{AddPartitions, TxnCommand, TxnReply};
use stream_rpc::{Call, CallError, KafkaRequest, Lane, Peer, Route};
use stream_types::{ErrorCode, TopicPartition};
use stream_wire::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};

use super::{Transactions, by_topic};
use crate::coordinators::shards::TRANSACTIONS_TOPIC;

/// The first version that has TRANSACTION_ABORTABLE.
const ADD_PARTITIONS_VERSION: i16 = 5;
/// The producer's connection waits meanwhile. It retries after that.
const ROUTE: Route = Route { lane: Lane::Verification, timeout: Duration::from_secs(10) };

/// What the coordinator is asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verification {
    /// Whether the client has added the partitions.
    Verify,
    /// To add them for the client: transaction version 2.
    Add,
}

struct VerifyCall {
    add: AddPartitions,
    mode: Verification,
}

impl Transactions {
    /// Asks the transaction's coordinator, on whichever broker. Returns one code for each partition, in their order: that of
    /// AddPartitionsToTxn, with INVALID_PRODUCER_EPOCH for PRODUCER_FENCED, and COORDINATOR_NOT_AVAILABLE if it cannot be reached.
    ///
    /// A partition that passes has no hanging transaction of the producer any more.
    pub(crate) async fn verify(
        &self,
        transactional_id: &Str,
        producer: TxnProducer,
        partitions: Vec<TopicPartition>,
        mode: Verification,
    ) -> Vec<ErrorCode> {
        let mut errors = self.verify_with_coordinator(transactional_id, producer, partitions.clone(), mode).await;
        for (partition, error) in partitions.iter().zip(&mut errors) {
            if error.is_none() && !self.abort_hanging(partition, producer).await {
                *error = ErrorCode::CoordinatorNotAvailable;
            }
        }
        errors
    }

    async fn verify_with_coordinator(
        &self,
        transactional_id: &Str,
        producer: TxnProducer,
        partitions: Vec<TopicPartition>,
        mode: Verification,
    ) -> Vec<ErrorCode> {
        let count = partitions.len();
        if mode == Verification::Verify && !self.is_verification_enabled() {
            return vec![ErrorCode::None; count];
        }
        let add = AddPartitions { transactional_id: transactional_id.clone(), producer, partitions, connection: None };
        let call = VerifyCall { add, mode };
        let local = || async { Ok(self.add_or_verify(call.add.clone(), mode).await) };
        let errors = self.call_coordinator(transactional_id, &call, local).await;
        let errors = errors.unwrap_or_else(|_| vec![ErrorCode::CoordinatorNotAvailable; count]);
        let for_producer = |error| match error {
            ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
            // The coordinator's broker has not seen the new topic yet.
            ErrorCode::OperationNotAttempted | ErrorCode::UnknownTopicOrPartition => ErrorCode::CoordinatorNotAvailable,
            error => error,
        };
        errors.into_iter().map(for_producer).collect()
    }

    /// Asks this broker's coordinator, at the call, about partitions that exist.
    pub(crate) fn add_or_verify(
        &self,
        add: AddPartitions,
        mode: Verification,
    ) -> impl Future<Output = Vec<ErrorCode>> + use<> {
        let (id, count) = (add.transactional_id.clone(), add.partitions.len());
        let command = if mode == Verification::Add { TxnCommand::AddPartitions(add) } else { TxnCommand::Verify(add) };
        let reply = self.coordinator.request(&id, command);
        async move {
            let error = |is_added| if is_added { ErrorCode::None } else { ErrorCode::TransactionAbortable };
            match reply.await {
                Ok(TxnReply::Verified(added)) => added.into_iter().map(error).collect(),
                Ok(_) => vec![ErrorCode::None; count],
                Err(error) => vec![error; count],
            }
        }
    }

    /// Calls the coordinator of a transactional id once; `local` if that is this broker.
    pub(super) async fn call_coordinator<C: Call, F: Future<Output = Result<C::Response, ErrorCode>>>(
        &self,
        transactional_id: &str,
        call: &C,
        local: impl Fn() -> F,
    ) -> Result<C::Response, CallError> {
        let index = self.coordinator.partition_of(transactional_id).ok_or(CallError::NoLeader)?;
        let partition = TopicPartition::new(TRANSACTIONS_TOPIC, index);
        let response = self.context.router.call_leader(&partition, ROUTE, None, call, local);
        tokio::select! {
            response = tokio::time::timeout(ROUTE.timeout, response) => response.unwrap_or(Err(CallError::TimedOut)),
            () = self.context.stopping.requested() => Err(CallError::TimedOut),
        }
    }

    fn is_verification_enabled(&self) -> bool {
        let value =
            self.context.static_config.effective(&self.context.image(), "transaction.partition.verification.enable");
        !value.is_some_and(|value| value.trim().eq_ignore_ascii_case("false"))
    }
}

impl Call for VerifyCall {
    type Response = Vec<ErrorCode>;

    async fn send(&self, peer: Peer<'_>) -> Result<Vec<ErrorCode>, CallError> {
        let VerifyCall { add, mode } = self;
        let transaction = AddPartitionsToTxnTransaction {
            transactional_id: add.transactional_id.clone(),
            producer_id: add.producer.id.get(),
            producer_epoch: add.producer.epoch.get(),
            verify_only: *mode == Verification::Verify,
            topics: by_topic(&add.partitions)
                .map(|(name, partitions)| AddPartitionsToTxnTopic { name, partitions })
                .collect(),
        };
        let request = AddPartitionsToTxnRequest { transactions: vec![transaction], ..Default::default() };
        let response = KafkaRequest { request, version: ADD_PARTITIONS_VERSION }.send(peer).await?;
        if response.error_code == ErrorCode::ClusterAuthorizationFailed.code() {
            tracing::warn!(
                "the coordinator refuses to verify transactions for this broker, whose principal lacks ClusterAction"
            );
        }
        let mut codes = BTreeMap::new();
        for topic in response.results_by_transaction.iter().flat_map(|transaction| &transaction.topic_results) {
            for result in &topic.results_by_partition {
                codes.insert((topic.name.as_str(), result.partition_index), result.partition_error_code);
            }
        }
        let error =
            |one: &TopicPartition| ErrorCode::from_code(*codes.get(&(one.topic.as_str(), one.partition.get()))?);
        let errors: Option<Vec<ErrorCode>> = add.partitions.iter().map(error).collect();
        errors.ok_or_else(|| CallError::rejected(ErrorCode::CoordinatorNotAvailable))
    }
}
