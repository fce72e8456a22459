//! Requests to the leader of one partition.

use stream_types::ErrorCode;

use crate::client::Client;
use crate::error::ClientError;

impl Client {
    /// Runs `attempt` with the id of the partition's leader, and again with the new leader while it fails with a retriable error.
    pub(crate) async fn on_leader<T, F: Future<Output = Result<T, ClientError>>>(
        &self,
        topic: &str,
        partition: i32,
        attempt: impl Fn(i32) -> F,
    ) -> Result<T, ClientError> {
        let mut retry = self.retry();
        loop {
            let result = match self.leader_of(topic, partition).await {
                Ok(leader) => attempt(leader).await,
                Err(error) => Err(error),
            };
            let error = match result {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            if error.is_stale_metadata() {
                self.forget_topic(topic);
            }
            retry.after(error).await?;
        }
    }

    async fn leader_of(&self, topic: &str, partition: i32) -> Result<i32, ClientError> {
        let refused = |code| ClientError::refused(format!("partition {topic}-{partition}"), code);
        match self.known_topic(topic).await?.partition(partition) {
            None => Err(refused(ErrorCode::UnknownTopicOrPartition)),
            Some(found) if found.leader < 0 => Err(refused(ErrorCode::LeaderNotAvailable)),
            Some(found) => Ok(found.leader),
        }
    }
}
