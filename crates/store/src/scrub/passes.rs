//! The slow passes over the store. Tiered segments and the backup have a loop each, because a pass over a large tier takes days.

use std::time::Duration;

use stream_store_logic::tier::PartitionKey;
use tokio::time::{Instant, sleep};

use super::segments::{SAMPLE_BYTES, Sample};
use super::{Pace, Scrubber};
use crate::tier::Throttle;

/// The store gets this part of the rate: its traffic is slower than a disk, and may be paid for.
const RATE_PART: u64 = 16;
/// Each request counts as this many bytes. By default that allows one a second.
const REQUEST_BYTES: u64 = 512 * 1024;
/// The size of the `.log` object, the index, the state and the sample.
const REQUESTS_PER_SEGMENT: u64 = 4;

/// The rate that both loops share.
pub(super) struct Budget {
    throttle: Throttle,
    bytes_per_second: u64,
}

impl Budget {
    /// Waits until earlier reads are paid for, and charges these.
    pub(super) async fn spend(&self, requests: u64, bytes: u64) {
        let cost = usize::try_from(requests * REQUEST_BYTES + bytes).unwrap_or(usize::MAX);
        self.throttle.acquire(cost, || self.bytes_per_second).await;
    }
}

/// Never ends. The rounds, which choose the samples, begin at `random` so that restarts do not repeat them.
pub(super) async fn run(scrubber: &Scrubber, pace: Pace, random: u64) {
    let budget = Budget { throttle: Throttle::new(), bytes_per_second: pace.0.get() / RATE_PART };
    let first_round = random >> 1;
    sleep(pace.first_pause()).await;
    let tier = async {
        for round in first_round..=u64::MAX {
            sleep(scrubber.tier_pass(pace, &budget, round).await).await;
        }
    };
    let backups = async {
        for round in first_round..=u64::MAX {
            sleep(scrubber.backup_pass(pace, &budget, round).await).await;
        }
    };
    tokio::join!(Box::pin(tier), Box::pin(backups));
}

impl Scrubber {
    /// Returns the pause before the next pass.
    async fn tier_pass(&self, pace: Pace, budget: &Budget, round: u64) -> Duration {
        let mut pending = self.host.led_partitions();
        let first = round % pending.len().max(1) as u64;
        pending.rotate_left(first as usize);
        // A broker that has just restarted may not lead anything yet.
        let pause = if pending.is_empty() { pace.retry_pause() } else { pace.pause() };

        let began = Instant::now();
        loop {
            for key in std::mem::take(&mut pending) {
                if !self.scrub_partition(key, budget, round).await {
                    pending.push(key);
                }
            }
            if pending.is_empty() {
                self.scrub.tier().add_pass();
                return pause;
            }

            // A partition that keeps failing must not cost the others their next pass.
            if began.elapsed() + pace.retry_pause() >= pause {
                return pace.retry_pause();
            }
            sleep(pace.retry_pause()).await;
        }
    }

    /// Returns the pause before the next pass.
    async fn backup_pass(&self, pace: Pace, budget: &Budget, round: u64) -> Duration {
        let has_backup = self.backups.newest().is_some();
        if let Err(error) = self.scrub_backup(budget, round).await {
            // The backups themselves report a store that fails.
            tracing::debug!("the scrub of the backup is interrupted: {error}");
            return pace.retry_pause();
        }

        self.scrub.backup().add_pass();
        if has_backup { pace.pause() } else { pace.retry_pause() }
    }

    /// Only finds damage. `requests` looks at it again, and repairs or reports it. Returns false if the store has failed.
    async fn scrub_partition(&self, key: PartitionKey, budget: &Budget, round: u64) -> bool {
        budget.spend(1, 0).await;
        let Some((range, log_start)) = self.host.source(key).map(|source| (source.range, source.log.log_start()))
        else {
            return true;
        };
        let manifest = match self.load_manifest(key, range).await {
            Ok(manifest) => manifest,
            Err(error) => {
                self.scrub.suspect(key, range.end.plus(-1));
                return error.is_damage();
            }
        };

        for segment in manifest.segments().filter(|segment| segment.end > log_start) {
            budget.spend(REQUESTS_PER_SEGMENT, segment.size.min(SAMPLE_BYTES)).await;
            if let Err(damage) = self.verify(key, segment, Sample::Round(round, log_start)).await {
                self.scrub.suspect(key, damage.offset);
                if !damage.error.is_damage() {
                    return false;
                }
            }
        }
        true
    }
}
