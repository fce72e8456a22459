//! Keeps a restore from taking the store of a cluster that still runs. Even an idle broker writes once in each period.

use std::time::Duration;

use stream_client::clock::Clock;
use stream_config::ServerConfig;
use stream_metadata::MetadataImage;
use stream_metadata::config_def::StaticConfig;
use stream_store::Store;
use stream_store::backup::{SignsOfLife, signs_of_life};

use super::downloads::print_progress;
use crate::offline::error::OfflineError;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A broker whose last round is this much older than the newest of all has left the cluster, whatever its period
/// (milliseconds).
const GONE_MS: i64 = 600_000;

#[derive(Debug)]
pub(super) struct Watch {
    clock: Clock,
    seen: SignsOfLife,
}

/// Also if the configuration of the restore lacks tiered storage. At least a second, because a backup takes time too.
pub(super) fn two_intervals(config: &ServerConfig) -> Duration {
    let config = StaticConfig::new(config.node_id, config.static_config());
    let millis = config.effective_number(&MetadataImage::default(), "hanzo.backup.interval.ms").unwrap_or(0);
    Duration::from_millis(millis.unsigned_abs()).saturating_mul(2).max(POLL_INTERVAL)
}

impl Watch {
    pub(super) fn begin(seen: SignsOfLife) -> Watch {
        Watch { clock: Clock::start(), seen }
    }

    /// Two of the longest period that the brokers of the last generation have recorded. Release 0.4.0 records none.
    fn two_periods(&self, unrecorded: Duration) -> Duration {
        let generation = self.seen.keys().next_back().map(|writer| writer.generation);
        let signs = self.seen.iter().filter(|(writer, _)| Some(writer.generation) == generation).map(|(_, sign)| sign);
        let newest = signs.clone().filter_map(|sign| Some(sign.latest?.time.0)).max().unwrap_or(0);

        let periods = signs.filter_map(|sign| {
            let period_ms =
                sign.latest.map_or(sign.heartbeat.map(|heartbeat| heartbeat.period_ms), |latest| latest.period_ms);
            let wait = period_ms.map_or(unrecorded, |millis| Duration::from_millis(millis).saturating_mul(2));
            let silence = sign.latest.map_or(0, |latest| newest.saturating_sub(latest.time.0));
            (i128::from(silence) <= i128::from(GONE_MS) + wait.as_millis() as i128).then_some(wait)
        });
        periods.max().unwrap_or(unrecorded).max(POLL_INTERVAL)
    }

    /// Waits until no broker has written for two periods since the beginning.
    pub(super) async fn finish(self, store: &Store, unrecorded: Duration) -> Result<(), OfflineError> {
        let period = self.two_periods(unrecorded);
        let remaining = || period.saturating_sub(self.clock.monotonic().since(Default::default()));
        if remaining() > 2 * POLL_INTERVAL {
            let seconds = remaining().as_secs();
            print_progress(&format!("watching for {seconds} s that no broker still takes backups; --force skips this"));
        }

        loop {
            // Taken before the store is read, so that the last read begins after the whole period.
            let left = remaining();
            let signs = signs_of_life(store).await?;
            if let Some((writer, _)) = signs.iter().find(|(writer, sign)| self.seen.get(writer) != Some(sign)) {
                return Err(OfflineError::Refused(format!(
                    "the cluster is running: broker {} has just written a backup to {}. Stop it first, rehearse with \
                     --clone, or take the store from it with --force",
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
