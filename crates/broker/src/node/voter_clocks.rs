//! Reads the voters' clocks, so that a broker whose own is far ahead expires nothing by time (`stream_replication::VoterClocks`).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stream_replication::ClockCheck;
use stream_types::{NodeId, WallMillis};
use stream_wire::node_message::MessageKind;
use tokio::task::JoinSet;

use crate::broker::Broker;

const INTERVAL: Duration = Duration::from_secs(10);
/// While retention is suspended.
const RETRY_BACKOFF: Duration = Duration::from_millis(500);
const WAIT_MAX: Duration = Duration::from_secs(2);

/// Runs until the broker stops.
pub(super) async fn watch(broker: Arc<Broker>) {
    let mut was_ahead = false;
    loop {
        let mut requests = JoinSet::new();
        for voter in broker.controller.voters().into_keys().filter(|voter| *voter != broker.node_id()) {
            requests.spawn(read(Arc::clone(&broker), voter));
        }
        requests.join_all().await;
        let check = broker.clock_check();
        broker.group_metadata.set_may_expire(check == ClockCheck::Agrees);
        match (check, std::mem::replace(&mut was_ahead, matches!(check, ClockCheck::Ahead { .. }))) {
            (ClockCheck::Ahead { lead_ms }, false) => tracing::warn!(
                "this broker's clock is {} minutes ahead of most voters': retention by time is suspended here until it is corrected",
                lead_ms / 60_000
            ),
            (ClockCheck::Agrees, true) => tracing::info!("this broker's clock agrees with the voters' again"),
            _ => {}
        }
        if !broker.stopping.sleep(if check == ClockCheck::Agrees { INTERVAL } else { RETRY_BACKOFF }).await {
            return;
        }
    }
}

async fn read(broker: Arc<Broker>, voter: NodeId) {
    let Ok(content) = broker.controller.call_node(voter, MessageKind::Clock, Bytes::new(), WAIT_MAX).await else {
        return;
    };
    let Ok(bytes) = <[u8; 8]>::try_from(&content[..]) else { return };

    let wall = WallMillis(i64::from_be_bytes(bytes));
    broker.voter_clocks.lock().record(broker.clock.now(), voter, wall);
}
