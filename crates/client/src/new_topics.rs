//! Lets a client use the topics and partitions that it has just created.
//!
//! A creation is confirmed before every broker has applied it. Until then a leader or coordinator responds with
//! UNKNOWN_TOPIC_OR_PARTITION, which callers take as final. So the client's next request to each broker waits until that broker has
//! caught up. A broker that the client does not use delays nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use parking_lot::Mutex;
use stream_types::{ErrorCode, Uuid};
use stream_wire::ApiKey;
use stream_wire::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponseTopic};
use tokio::time::Instant;

use crate::connection::Connection;
use crate::error::ClientError;
use crate::retry::Retry;

/// By name.
#[derive(Debug, Default)]
pub(crate) struct NewTopics(Mutex<BTreeMap<String, Expected>>);

#[derive(Debug)]
struct Expected {
    /// Zero if it is not known.
    id: Uuid,
    partitions_min: usize,
    /// Ends the wait for a topic that another client has deleted.
    deadline: Instant,
    /// The addresses of the brokers that have it.
    confirmed_by: BTreeSet<String>,
}

impl NewTopics {
    /// Has requests wait for this topic, during the next `timeout`.
    pub(crate) fn insert(&self, name: &str, id: Uuid, partitions_min: usize, timeout: Duration) {
        let deadline = Instant::now() + timeout;
        self.0.lock().insert(name.to_owned(), Expected { id, partitions_min, deadline, confirmed_by: BTreeSet::new() });
    }

    pub(crate) fn remove(&self, name: &str) {
        self.0.lock().remove(name);
    }

    /// Waits until the connection's broker has them all. If it still lags after `wait`, the caller's own request reports that.
    pub(crate) async fn wait_for_broker(
        &self,
        connection: &Connection,
        wait: Duration,
        request_timeout: Duration,
    ) -> Result<(), ClientError> {
        let address = connection.address();
        let mut retry = Retry::within(wait);
        while let Some(request) = self.request_for(address) {
            let version = connection.version(ApiKey::Metadata, i16::MAX)?;
            let response = Box::pin(connection.call(&request, version, request_timeout)).await?;
            self.confirm(address, &response.topics);
            let lagging = ClientError::refused(address, ErrorCode::LeaderNotAvailable);
            if self.request_for(address).is_none() || Box::pin(retry.after(lagging)).await.is_err() {
                break;
            }
        }
        Ok(())
    }

    /// For the topics that this broker has not confirmed, if there are any.
    fn request_for(&self, address: &str) -> Option<MetadataRequest> {
        let mut by_name = self.0.lock();
        by_name.retain(|_, expected| Instant::now() < expected.deadline);
        let topics: Vec<_> = by_name
            .iter()
            .filter(|(_, expected)| !expected.confirmed_by.contains(address))
            .map(|(name, _)| MetadataRequestTopic { name: Some(name.as_str().into()), ..Default::default() })
            .collect();
        if topics.is_empty() {
            return None;
        }
        Some(MetadataRequest { topics: Some(topics), allow_auto_topic_creation: false, ..Default::default() })
    }

    fn confirm(&self, address: &str, topics: &[MetadataResponseTopic]) {
        let mut by_name = self.0.lock();
        for topic in topics {
            let expected = by_name.get_mut(topic.name.as_deref().unwrap_or_default());
            if let Some(expected) = expected.filter(|expected| !expected.is_ahead_of(topic)) {
                expected.confirmed_by.insert(address.to_owned());
            }
        }
    }
}

impl Expected {
    fn is_ahead_of(&self, found: &MetadataResponseTopic) -> bool {
        if found.error_code != 0 {
            // Waiting does not end other errors, such as a missing permission.
            return found.error_code == ErrorCode::UnknownTopicOrPartition.code();
        }
        let is_predecessor = !self.id.is_zero() && !found.topic_id.is_zero() && found.topic_id != self.id;
        is_predecessor || found.partitions.len() < self.partitions_min
    }
}
