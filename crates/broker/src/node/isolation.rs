//! Notices that the other nodes may have gone on without this broker, so that it stops naming itself as a leader.
//!
//! Voters that refuse connections, or whose names do not resolve, are down. If the rest is no majority, no leader can have changed, and
//! this broker serves what it can.

use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::net::{TcpStream, lookup_host};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::broker::Broker;

const INTERVAL: Duration = Duration::from_secs(1);

/// Runs until the broker stops.
pub(super) async fn watch(broker: Arc<Broker>) {
    while broker.stopping.sleep(INTERVAL).await {
        let is_isolated = broker.controller.leaderless_for() >= broker.config.cluster.session_timeout
            && others_may_elect(&broker).await;
        if is_isolated && !broker.is_isolated.load(Ordering::Relaxed) {
            tracing::warn!(
                "this broker is cut off from the controller and may have been fenced: it no longer names itself as the leader of \
                 partitions whose followers have stopped fetching"
            );
        }
        broker.is_isolated.store(is_isolated, Ordering::Relaxed);
    }
}

async fn others_may_elect(broker: &Broker) -> bool {
    let (voters, mut probes) = (broker.controller.voters(), JoinSet::new());
    for (_, address) in voters.iter().filter(|(voter, _)| **voter != broker.node_id()) {
        probes.spawn(timeout(INTERVAL, is_down(address.clone().unwrap_or_default())));
    }
    2 * probes.join_all().await.into_iter().filter(|is_down| *is_down != Ok(true)).count() > voters.len()
}

async fn is_down(address: String) -> bool {
    let Ok(resolved) = lookup_host(address).await else { return true };
    TcpStream::connect(&resolved.collect::<Vec<_>>()[..])
        .await
        .is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
}
