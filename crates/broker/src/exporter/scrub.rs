//! The progress of the scrub. It has no samples while the scrub is off.

use super::families::{Families, Kind};
use crate::broker::Broker;

/// The bytes and the passes of each target.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct ScrubMetrics(Vec<(&'static str, u64, u64)>);

impl ScrubMetrics {
    pub(super) fn take(broker: &Broker) -> ScrubMetrics {
        let mut targets = Vec::new();
        if broker.config.disk.scrub_bytes_per_second.is_some() {
            targets.push(("logs", &*broker.metrics.scrubbed));
            if broker.store.client.is_some() {
                targets.extend([("tier", broker.store.scrub.tier()), ("backup", broker.store.scrub.backup())]);
            }
        }
        ScrubMetrics(targets.into_iter().map(|(name, done)| (name, done.bytes(), done.passes())).collect())
    }

    pub(super) fn write(&self, families: &mut Families) {
        let help = "Bytes of batches that the scrub has verified, by target.";
        let mut family = families.family("hanzo_scrub_bytes_total", Kind::Counter, help);
        self.0.iter().for_each(|(target, bytes, _)| family.integer(&[("target", target)], *bytes));
        let help = "Completed passes of the scrub, by target.";
        let mut family = families.family("hanzo_scrub_passes_total", Kind::Counter, help);
        self.0.iter().for_each(|(target, _, passes)| family.integer(&[("target", target)], *passes));
    }
}
