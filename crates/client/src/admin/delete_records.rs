//! DeleteRecords.

use stream_wire::delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};

use crate::client::{Client, Target};
use crate::error::ClientError;

impl Client {
    /// Deletes the records of a partition that are before an offset (-1: all there are), and says where it begins then.
    ///
    /// # Errors
    /// Kafka's error for the partition, or when its leader does not answer in time.
    pub async fn delete_records(&self, topic: &str, partition: i32, before: i64) -> Result<i64, ClientError> {
        self.on_leader(topic, partition, |leader| self.delete_records_on(leader, topic, partition, before)).await
    }

    async fn delete_records_on(
        &self,
        leader: i32,
        topic: &str,
        partition: i32,
        before: i64,
    ) -> Result<i64, ClientError> {
        let what = format!("partition {topic}-{partition}");
        let partitions = vec![DeleteRecordsPartition { partition_index: partition, offset: before }];
        let topics = vec![DeleteRecordsTopic { name: topic.into(), partitions }];
        let request = DeleteRecordsRequest { topics, timeout_ms: self.timeout_ms() };
        let response = self.call(Target::Node(leader), &request).await?;
        let result = response.topics.into_iter().flat_map(|topic| topic.partitions).next().unwrap_or_default();
        ClientError::check(&what, result.error_code, None)?;
        Ok(result.low_watermark)
    }
}
