//! DeleteRecords.

use std::collections::BTreeMap;

use stream_types::ErrorCode;
use stream_wire::delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};

use super::describe_configs::ConfigResource;
use crate::client::{Client, Target};
use crate::error::ClientError;
use crate::metadata::Topic;

impl Client {
    /// Deletes the records of a partition that are before an offset (-1: all there are), and says where it begins then.
    ///
    /// # Errors
    /// Kafka's error for the partition, or when its leader does not answer in time.
    pub async fn delete_records(&self, topic: &str, partition: i32, before: i64) -> Result<i64, ClientError> {
        self.on_leader(topic, partition, |leader| self.delete_records_on(leader, topic, partition, before)).await
    }

    /// Deletes the records of the topic's partitions before `ends`, or all, with one request for each leader. Returns the new start of
    /// each, or its error.
    pub async fn delete_all_records(
        &self,
        topic: &Topic,
        ends: Option<&BTreeMap<i32, i64>>,
    ) -> BTreeMap<i32, Result<i64, ClientError>> {
        let name = topic.name.as_str();
        let end = |index: i32| ends.map_or(-1, |ends| ends.get(&index).copied().unwrap_or(0));
        let mut by_leader: BTreeMap<i32, Vec<DeleteRecordsPartition>> = BTreeMap::new();
        for partition in &topic.partitions {
            let all = DeleteRecordsPartition { partition_index: partition.index, offset: end(partition.index) };
            by_leader.entry(partition.leader).or_default().push(all);
        }
        let (mut results, mut violation) = (BTreeMap::new(), None);
        for (leader, partitions) in by_leader {
            let indexes: Vec<i32> = partitions.iter().map(|partition| partition.partition_index).collect();
            let topics = vec![DeleteRecordsTopic { name: name.into(), partitions }];
            let request = DeleteRecordsRequest { topics, timeout_ms: self.timeout_ms() };
            let response = match self.call(Target::Leader(leader), &request).await {
                Ok(response) => response,
                Err(error) if error.is_retriable() => {
                    results.extend(self.delete_on_successors(name, indexes, end).await);
                    continue;
                }
                Err(error) => {
                    results.extend(indexes.into_iter().map(|index| (index, Err(error.clone()))));
                    continue;
                }
            };

            let mut moved = Vec::new();
            for result in response.topics.into_iter().flat_map(|topic| topic.partitions) {
                let index = result.partition_index;
                let is_violation = result.error_code == ErrorCode::PolicyViolation.code();
                if is_violation && violation.is_none() {
                    violation = Some(self.violated_policy(name).await);
                }
                let reason = violation.filter(|_| is_violation);
                match ClientError::check(format!("partition {name}-{index}"), result.error_code, reason) {
                    Err(error) if error.is_stale_metadata() => moved.push(index),
                    checked => _ = results.insert(index, checked.map(|()| result.low_watermark)),
                }
            }
            results.extend(self.delete_on_successors(name, moved, end).await);
        }
        results
    }

    /// For the partitions that a leader has lost. Once one of them has no successor in time, the others get its error.
    async fn delete_on_successors(
        &self,
        topic: &str,
        partitions: Vec<i32>,
        end: impl Fn(i32) -> i64,
    ) -> Vec<(i32, Result<i64, ClientError>)> {
        let mut results: Vec<(i32, Result<i64, ClientError>)> = Vec::new();
        for index in partitions {
            let result = match results.last() {
                Some((_, Err(error))) if error.is_retriable() => Err(error.clone()),
                _ => self.delete_records(topic, index, end(index)).await,
            };
            results.push((index, result));
        }
        results
    }

    /// The cause of a POLICY_VIOLATION, which has no message in the response.
    async fn violated_policy(&self, topic: &str) -> &'static str {
        let entries = self.describe_configs(&ConfigResource::topic(topic), false).await.unwrap_or_default();
        let protection = entries.iter().find(|entry| entry.name == "hanzo.deletion.protection");
        if protection
            .and_then(|entry| entry.value.as_deref())
            .is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
        {
            return "its topic has hanzo.deletion.protection=true";
        }
        match entries.into_iter().find(|entry| entry.name == "cleanup.policy").and_then(|entry| entry.value) {
            Some(policy) if policy.contains("delete") => "it has records that are not archived yet",
            Some(_) => "its cleanup.policy does not include delete",
            // The user may lack DescribeConfigs.
            None => {
                "it has hanzo.deletion.protection, its cleanup.policy does not include delete, or it has records that \
                 are not archived yet"
            }
        }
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
        let response = self.call(Target::Leader(leader), &request).await?;
        let result = response.topics.into_iter().flat_map(|topic| topic.partitions).next().unwrap_or_default();
        ClientError::check(&what, result.error_code, None)?;
        Ok(result.low_watermark)
    }
}
