//! CreatePartitions.

use stream_types::Uuid;
use stream_wire::create_partitions::{CreatePartitionsAssignment, CreatePartitionsRequest, CreatePartitionsTopic};

use crate::client::{Client, Target};
use crate::error::ClientError;

impl Client {
    /// Gives a topic more partitions, up to `count` in all; `assignments` are the replicas of each new one, or empty.
    ///
    /// # Errors
    /// Kafka's error for the topic, or when no broker answers in time.
    pub async fn create_partitions(
        &self,
        topic: &str,
        count: i32,
        assignments: &[Vec<i32>],
    ) -> Result<(), ClientError> {
        let assignment = |brokers: &Vec<i32>| CreatePartitionsAssignment { broker_ids: brokers.clone() };
        let chosen = (!assignments.is_empty()).then(|| assignments.iter().map(assignment).collect());
        self.request_partitions(CreatePartitionsTopic { name: topic.into(), count, assignments: chosen }, false)
            .await?;
        self.note_created(topic, Uuid::ZERO, count.try_into().unwrap_or(0));
        Ok(())
    }

    /// Asks whether [`Client::create_partitions`] would succeed, and changes nothing.
    ///
    /// # Errors
    /// The same.
    pub async fn validate_partitions(&self, topic: &str, count: i32) -> Result<(), ClientError> {
        self.request_partitions(CreatePartitionsTopic { name: topic.into(), count, assignments: None }, true).await
    }

    async fn request_partitions(&self, topic: CreatePartitionsTopic, validate_only: bool) -> Result<(), ClientError> {
        let what = format!("topic '{}'", topic.name.as_str());
        let request = CreatePartitionsRequest { topics: vec![topic], timeout_ms: self.timeout_ms(), validate_only };
        let mut retry = self.retry();
        loop {
            let response = self.call(Target::Any, &request).await?;
            let result = response.results.into_iter().next().unwrap_or_default();
            match ClientError::check(what.as_str(), result.error_code, result.error_message.as_deref()) {
                Ok(()) => return Ok(()),
                Err(error) => {
                    retry.after_mutation(error, response.throttle_time_ms, self.config().request_timeout).await?;
                }
            }
        }
    }
}
