//! Sends the controller the changes that `InternalTopicGrowth` plans. Brokers do this, because the replication factor is in their
//! configuration.

use std::sync::Arc;
use std::time::Duration;

use stream_metadata::commands::InternalTopicGrowth;
use stream_metadata::{Command, Reply};

use crate::broker::Broker;

const INTERVAL: Duration = Duration::from_secs(1);

/// Runs until the broker stops. `is_new`: this is the first start with its data directory.
pub(super) async fn grow(broker: Arc<Broker>, is_new: bool) {
    let replication_factor = usize::try_from(broker.config.offsets.replication_factor).unwrap_or(1);
    let mut growth = InternalTopicGrowth::new(replication_factor, &broker.image(), is_new.then(|| broker.node_id()))
        .with_share_state(usize::try_from(broker.config.share_state.replication_factor).unwrap_or(1))
        .with_transactions(usize::try_from(broker.config.transactions.replication_factor).unwrap_or(1));
    while broker.stopping.sleep(INTERVAL).await {
        let image = broker.image();
        let Some(command) = growth.poll(&image) else { continue };
        if let Ok(Reply::GrowInternalTopics(count)) =
            broker.controller.submit(Command::GrowInternalTopics(command)).await
        {
            growth.completed(&image);
            if count > 0 {
                tracing::info!("{count} partitions of internal topics get replicas on other brokers");
            }
        }
    }
}
