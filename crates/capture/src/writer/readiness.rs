//! The check before a request that spans several partitions. Its sender can only retry it as a whole, so while one partition
//! refuses records, each retry would store those of the others once more.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use stream_client::{CheckPartitions, ClientError};
use stream_types::ErrorCode;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::{WriteError, Writer};

/// How long a request waits for an election or the end of a throttle. The rest of its time is for the commit.
const WAIT_MAX: Duration = Duration::from_secs(3);
const BACKOFF: Duration = Duration::from_millis(250);
/// How long a broker that does not know the check is not asked again. It audits each such request as a denial.
const UNSUPPORTED_BACKOFF: Duration = Duration::from_secs(60);

impl Writer {
    /// Waits briefly until each of the sorted `partitions` has a leader, enough replicas, room and quota. An error that no retry can cure passes:
    /// the write reports it for the records concerned.
    ///
    /// # Errors
    /// The reason of a partition that still refuses records.
    pub(super) async fn await_ready(&self, topic: &str, partitions: &[i32]) -> Result<(), WriteError> {
        let deadline = Instant::now() + WAIT_MAX;
        match self.throttled_until(topic, partitions) {
            Some(end) if end + BACKOFF >= deadline => return Err(WriteError::Throttled),
            Some(end) => sleep_until(end).await,
            None => {}
        }

        let mut last_error = None;
        loop {
            let attempt = Box::pin(self.ask_leaders(topic, partitions, last_error.is_some()));
            let error = match timeout_at(deadline, attempt).await {
                Ok(Err(error)) if is_temporary(&error) => error,
                Ok(_) => return Ok(()),
                Err(_) => {
                    // A broker may hang with its connection open.
                    self.0.reconnect();
                    let timed_out = || ClientError::refused(format!("topic '{topic}'"), ErrorCode::RequestTimedOut);
                    last_error.unwrap_or_else(timed_out)
                }
            };

            if Instant::now() + 2 * BACKOFF >= deadline {
                return Err(WriteError::NotSent(Arc::new(error)));
            }
            last_error = Some(error);
            sleep(BACKOFF).await;
        }
    }

    /// The end of the longest pause that is still running.
    fn throttled_until(&self, topic: &str, partitions: &[i32]) -> Option<Instant> {
        let queues = self.0.queues.lock();
        let ends =
            partitions.iter().filter_map(|partition| queues.get(&(topic.to_owned(), *partition))?.throttled_until);
        ends.max().filter(|end| *end > Instant::now())
    }

    /// Sends one request to each leader, all at once.
    async fn ask_leaders(&self, topic: &str, partitions: &[i32], is_retry: bool) -> Result<(), ClientError> {
        let client = self.client();
        let found = if is_retry { client.topic(topic).await? } else { client.known_topic(topic).await? };

        let mut by_leader = BTreeMap::<i32, Vec<i32>>::new();
        for partition in found.partitions.iter().filter(|found| partitions.binary_search(&found.index).is_ok()) {
            if partition.leader < 0 {
                let what = format!("partition {topic}-{}", partition.index);
                return Err(ClientError::refused(what, ErrorCode::LeaderNotAvailable));
            }
            by_leader.entry(partition.leader).or_default().push(partition.index);
        }

        let mut requests = JoinSet::new();
        for (leader, partitions) in by_leader {
            if self.knows_check(leader) {
                let client = client.clone();
                let request = CheckPartitions { topic: topic.to_owned(), partitions };
                requests.spawn(async move { (leader, client.check_partitions(leader, &request).await) });
            }
        }

        while let Some(Ok((leader, response))) = requests.join_next().await {
            let errors = response.unwrap_or_else(|error| Some(vec![error]));
            let Some(errors) = errors else {
                self.0.unsupported.lock().insert(leader, Instant::now());
                continue;
            };
            if let Some(error) = errors.into_iter().find(is_temporary) {
                return Err(error);
            }
        }
        Ok(())
    }

    fn knows_check(&self, leader: i32) -> bool {
        self.0.unsupported.lock().get(&leader).is_none_or(|since| since.elapsed() >= UNSUPPORTED_BACKOFF)
    }
}

fn is_temporary(error: &ClientError) -> bool {
    error.is_retriable() || error.is_unreachable()
}
