//! ListTransactions, DescribeTransactions, and InitProducerId to fence a producer: transactions as their coordinators see them (KIP-664).

use stream_types::ErrorCode;
use stream_wire::describe_transactions::{DescribeTransactionsRequest, DescribeTransactionsResponse};
use stream_wire::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use stream_wire::list_transactions::ListTransactionsRequest;

use super::find_coordinator::{CoordinatorKey, transaction_name};
use crate::client::{Client, Target};
use crate::error::ClientError;

/// The transaction timeout that fencing leaves behind (milliseconds). No transaction ever runs with it.
const FENCING_TIMEOUT_MS: i32 = 1_000;

/// Which transactional ids to list; the default is all.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TransactionFilter {
    /// Only those in these states, such as `Ongoing`.
    pub states: Vec<&'static str>,
    /// Only those with these producer ids.
    pub producer_ids: Vec<i64>,
    /// Only those whose transaction began longer ago than this (milliseconds).
    pub duration_ms: Option<i64>,
    /// Only those that match this regular expression.
    pub pattern: Option<String>,
}

/// A transactional id in a list.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ListedTransaction {
    /// The id.
    pub transactional_id: String,
    /// The broker that coordinates it.
    pub coordinator: i32,
    /// Its current producer id.
    pub producer_id: i64,
    /// `Ongoing`, `CompleteCommit`...
    pub state: String,
}

/// A transactional id and its latest transaction.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DescribedTransaction {
    /// The id.
    pub transactional_id: String,
    /// The broker that coordinates it.
    pub coordinator: i32,
    /// Its current producer id.
    pub producer_id: i64,
    /// Its current producer epoch.
    pub producer_epoch: i16,
    /// `Ongoing`, `CompleteCommit`...
    pub state: String,
    /// The producer's `transaction.timeout.ms`.
    pub timeout_ms: i32,
    /// When the transaction began (milliseconds since 1970), if there has been one.
    pub start_time_ms: Option<i64>,
    /// The partitions that await its marker, sorted.
    pub partitions: Vec<(String, i32)>,
}

impl DescribedTransaction {
    /// The states of a transaction that has begun and is not complete.
    pub const OPEN_STATES: [&str; 4] = ["Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence"];

    /// Whether a transaction has begun and is not complete.
    pub fn is_open(&self) -> bool {
        Self::OPEN_STATES.contains(&self.state.as_str())
    }
}

impl Client {
    /// The transactional ids that the client may describe, of every broker, sorted.
    ///
    /// # Errors
    /// Kafka's error of a broker, or when one does not respond in time.
    pub async fn list_transactions(&self, filter: &TransactionFilter) -> Result<Vec<ListedTransaction>, ClientError> {
        let request = ListTransactionsRequest {
            state_filters: filter.states.iter().map(|state| (*state).into()).collect(),
            producer_id_filters: filter.producer_ids.clone(),
            duration_filter: filter.duration_ms.unwrap_or(-1),
            transactional_id_pattern: filter.pattern.as_deref().map(Into::into),
        };
        self.refresh_brokers().await?;
        let mut listed = Vec::new();
        for broker in self.brokers() {
            let mut retry = self.retry();
            let response = loop {
                let response = self.call(Target::Node(broker.id), &request).await?;
                match ClientError::check(format!("transactions of broker {}", broker.id), response.error_code, None) {
                    Ok(()) => break response,
                    Err(error) => retry.after(error).await?,
                }
            };
            listed.extend(response.transaction_states.into_iter().map(|found| ListedTransaction {
                transactional_id: found.transactional_id.to_string(),
                coordinator: broker.id,
                producer_id: found.producer_id,
                state: found.transaction_state.to_string(),
            }));
        }
        listed.sort();
        Ok(listed)
    }

    /// One transactional id.
    ///
    /// # Errors
    /// Kafka's error for the id, or when its coordinator does not respond in time.
    pub async fn describe_transaction(&self, id: &str) -> Result<DescribedTransaction, ClientError> {
        let request = |_| DescribeTransactionsRequest { transactional_ids: vec![id.into()] };
        let check = |response: &DescribeTransactionsResponse| {
            let code = response.transaction_states.first().map(|found| found.error_code);
            ClientError::check(transaction_name(id), code.unwrap_or(ErrorCode::TransactionalIdNotFound.code()), None)
        };
        let (coordinator, response) =
            self.call_coordinator_of(CoordinatorKey::Transaction(id), i16::MAX, request, check).await?;
        let found = response.transaction_states.into_iter().next().unwrap_or_default();
        let mut partitions = Vec::new();
        for topic in found.topics {
            partitions.extend(topic.partitions.iter().map(|partition| (topic.topic.to_string(), *partition)));
        }
        partitions.sort();
        Ok(DescribedTransaction {
            transactional_id: id.to_owned(),
            coordinator,
            producer_id: found.producer_id,
            producer_epoch: found.producer_epoch,
            state: found.transaction_state.to_string(),
            timeout_ms: found.transaction_timeout_ms,
            start_time_ms: Some(found.transaction_start_time_ms).filter(|start| *start >= 0),
            partitions,
        })
    }

    /// Fences the producer of a transactional id, and returns once its coordinator has ended its transaction: an ongoing one is aborted.
    ///
    /// # Errors
    /// Kafka's error for the id, or when the transaction does not end in time.
    pub async fn fence_producer(&self, id: &str) -> Result<(), ClientError> {
        let request = |_| InitProducerIdRequest {
            transactional_id: Some(id.into()),
            transaction_timeout_ms: FENCING_TIMEOUT_MS,
            ..InitProducerIdRequest::default()
        };
        let check =
            |response: &InitProducerIdResponse| ClientError::check(transaction_name(id), response.error_code, None);
        self.call_coordinator_of(CoordinatorKey::Transaction(id), i16::MAX, request, check).await.map(|_| ())
    }
}
