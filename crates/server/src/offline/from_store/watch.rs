//! Keeps a restore from taking the store of a cluster that still runs. Even an idle broker writes once in each backup interval.

use std::collections::BTreeMap;
use std::time::Duration;

use stream_client::clock::Clock;
use stream_config::ServerConfig;
use stream_metadata::MetadataImage;
use stream_metadata::config_def::StaticConfig;
use stream_remote::backup::{Latest, Writer};
use stream_store::backup::heartbeats;
use stream_store::{Store, StoreError};

use super::downloads::print_progress;
use crate::offline::error::OfflineError;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Watch {
    clock: Clock,
    seen: BTreeMap<Writer, Latest>,
}

/// Also if the configuration of the restore lacks tiered storage. At least a second, because a backup takes time too.
pub(super) fn two_intervals(config: &ServerConfig) -> Duration {
    let config = StaticConfig::new(config.node_id, config.static_config());
    let millis = config.effective_number(&MetadataImage::default(), "hanzo.backup.interval.ms").unwrap_or(0);
    Duration::from_millis(millis.unsigned_abs()).saturating_mul(2).max(POLL_INTERVAL)
}

impl Watch {
    pub(super) async fn begin(store: &Store) -> Result<Watch, StoreError> {
        let seen = heartbeats(store).await?;
        Ok(Watch { clock: Clock::start(), seen })
    }

    /// Waits until no backup has appeared for `period` since the beginning.
    pub(super) async fn finish(self, store: &Store, period: Duration) -> Result<(), OfflineError> {
        let remaining = || period.saturating_sub(self.clock.monotonic().since(Default::default()));
        if remaining() > 2 * POLL_INTERVAL {
            let seconds = remaining().as_secs();
            print_progress(&format!("watching for {seconds} s that no broker still takes backups; --force skips this"));
        }
        loop {
            let left = remaining();
            if let Some((writer, _)) =
                heartbeats(store).await?.iter().find(|(writer, latest)| self.seen.get(writer) != Some(latest))
            {
                return Err(OfflineError::Refused(format!(
                    "the cluster is running: broker {} has just written a backup to {}. Stop it first, rehearse with --clone, or take \
                     the store from it with --force",
                    writer.node,
                    store.url()
                )));
            }
            if left.is_zero() {
                return Ok(());
            }
            tokio::time::sleep(left.min(POLL_INTERVAL)).await;
        }
    }
}
