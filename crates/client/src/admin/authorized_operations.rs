//! What this client may do (KIP-430). A result of `None` means that the broker does not tell.

use stream_security::acl::Operation;
use stream_types::ErrorCode;
use stream_wire::ApiKey;
use stream_wire::describe_cluster::DescribeClusterRequest;
use stream_wire::describe_transactions::DescribeTransactionsRequest;
use stream_wire::metadata::{MetadataRequest, MetadataRequestTopic};
use stream_wire::node_message::MessageKind;

use crate::client::{Client, Target};
use crate::error::ClientError;

/// A transactional id that only an ACL for all ids is likely to match.
const UNUSED_TRANSACTIONAL_ID: &str = "~any-transactional-id";

impl Client {
    /// Whether the client may do this to the cluster.
    pub async fn may_on_cluster(&self, operation: Operation) -> Option<bool> {
        if !self.offers(ApiKey::DescribeCluster).await.ok()? {
            return None;
        }

        let request = DescribeClusterRequest { include_cluster_authorized_operations: true, ..Default::default() };
        includes(self.call(Target::Any, &request).await.ok()?.cluster_authorized_operations, operation)
    }

    /// Whether no ACL hides a transactional id from the client.
    ///
    /// # Errors
    /// When no broker responds in time.
    pub async fn sees_all_transactions(&self) -> Result<bool, ClientError> {
        let wait = self.config().request_timeout;
        match self.json_message::<bool>(MessageKind::SeesAllTransactions, Vec::new(), wait).await {
            Err(error) if error.is_unknown_node_message() => self.may_describe_unused_transactional_id().await,
            result => result,
        }
    }

    /// For Apache Kafka and 0.9.0, which authorize an id before they look for its coordinator. It misses an ACL that denies single ids.
    async fn may_describe_unused_transactional_id(&self) -> Result<bool, ClientError> {
        let request = DescribeTransactionsRequest { transactional_ids: vec![UNUSED_TRANSACTIONAL_ID.into()] };
        let response = self.call(Target::Any, &request).await?;
        let denied = ErrorCode::TransactionalIdAuthorizationFailed.code();
        Ok(response.transaction_states.first().is_some_and(|state| state.error_code != denied))
    }

    /// Whether the client may do this to the topic, which need not exist.
    pub async fn may_on_topic(&self, operation: Operation, topic: &str) -> Option<bool> {
        let request = MetadataRequest {
            topics: Some(vec![MetadataRequestTopic { name: Some(topic.into()), ..Default::default() }]),
            allow_auto_topic_creation: false,
            include_topic_authorized_operations: true,
            ..Default::default()
        };
        includes(self.call(Target::Any, &request).await.ok()?.topics.first()?.topic_authorized_operations, operation)
    }
}

/// Without Describe a client gets no bits, or `i32::MIN`, whatever else it may do.
fn includes(bits: i32, operation: Operation) -> Option<bool> {
    (bits > 0).then_some(bits & 1 << operation.code() != 0)
}
