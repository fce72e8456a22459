//! Tells a leader at once that syncs of its follower have ended, because commits wait for that.
//!
//! The fetcher's Fetch is usually parked at the leader then, and a connection serves one Fetch at a time. So reports have a connection of
//! their own. They get no response, which would double their cost. If one is lost, the fetch session repeats it, with a delay.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use stream_client::{ClientError, Connection};
use stream_types::{Monotonic, Uuid};
use stream_wire::fetch::{FetchPartition, FetchRequest, FetchTopic};

use super::fetcher::{Fetcher, RECONNECT_BACKOFF, VERSION};
use super::{Key, position};

/// Without responses, a connection that has gone silent would not be noticed. So it gets an empty Fetch this often.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// If the leader is down, the fetcher finds that out sooner, and ends the reports.
const FAILURES_BEFORE_WARNING: u32 = 20;

/// The connection for reports.
struct ReportConnection {
    connection: Connection,
    last_response: Monotonic,
}

impl Fetcher {
    /// Reports until it is dropped, with the connection of the fetch session. A new session begins with every synced offset.
    pub(super) async fn report_syncs(&self, address: &str) -> Infallible {
        let mut connection = None;
        let mut failures = 0_u32;

        loop {
            let mut keys = self.synced.next_report().await;
            while let Err(error) = self.send_report(address, &mut connection, &keys).await {
                // The first failure may only mean that the leader has closed an idle connection.
                if failures > 0 {
                    tokio::time::sleep(RECONNECT_BACKOFF).await;
                }
                failures = failures.saturating_add(1);
                if failures == FAILURES_BEFORE_WARNING {
                    tracing::warn!("cannot report syncs to broker {}, so its commits are late: {error}", self.leader);
                }

                keys.append(&mut self.synced.take_to_report());
            }
            failures = 0;
        }
    }

    /// Leaves the connection in `kept` if it has worked.
    async fn send_report(
        &self,
        address: &str,
        kept: &mut Option<ReportConnection>,
        keys: &BTreeSet<Key>,
    ) -> Result<(), ClientError> {
        let mut link = match kept.take().filter(|link| link.connection.is_usable()) {
            Some(link) => link,
            None => {
                ReportConnection { connection: self.connect(address).await?, last_response: self.clock.monotonic() }
            }
        };
        link.connection.send(&self.report(keys), VERSION).await?;

        if self.clock.monotonic().since(link.last_response) >= CHECK_INTERVAL {
            self.keep_alive(&link.connection).await?;
            link.last_response = self.clock.monotonic();
        }

        *kept = Some(link);
        Ok(())
    }

    fn report(&self, keys: &BTreeSet<Key>) -> FetchRequest {
        let (partitions, _) = self.partitions();
        let mut topics: BTreeMap<Uuid, Vec<FetchPartition>> = BTreeMap::new();
        for key @ &(topic_id, index) in keys {
            let Some(partition) = partitions.get(key) else { continue };
            if let Some(position) = self.settings.next_fetch(self.leader, partition) {
                topics.entry(topic_id).or_default().push(position::to_wire(index, position, 0));
            }
        }

        let topic = |(topic_id, partitions)| FetchTopic { topic_id, partitions, ..FetchTopic::default() };
        FetchRequest {
            is_sync_report: true,
            topics: topics.into_iter().map(topic).collect(),
            replica_state: self.settings.replica_state(),
            ..FetchRequest::default()
        }
    }
}
