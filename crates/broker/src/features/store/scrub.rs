//! Gives the scrub of `stream_store::scrub` this broker's tiered partitions.

use std::sync::Arc;

use stream_store::Store;
use stream_store::read::Source;
use stream_store::scrub::{self, Pace, ScrubHost};
use stream_store_logic::tier::PartitionKey;
use stream_types::WallMillis;

use super::StoreState;
use crate::clock;

struct Host(Arc<StoreState>);

/// Local retention needs the task also where there are no passes: with the scrub off, and in a clone.
pub(super) fn start(state: &Arc<StoreState>, store: &Store) {
    let context = &state.context;
    let pace = context.config.disk.scrub_bytes_per_second.filter(|_| !context.image().is_clone()).map(Pace);
    let host = Host(Arc::clone(state));
    let task = scrub::run(host, store.clone(), state.scrub.clone(), state.backups.clone(), pace, clock::random_u64());
    super::spawn(context, store, task);
}

impl ScrubHost for Host {
    fn now(&self) -> WallMillis {
        self.0.context.clock.wall()
    }

    fn led_partitions(&self) -> Vec<PartitionKey> {
        let context = &self.0.context;
        let is_led =
            |key: &PartitionKey| context.partitions.get(key.topic_id, key.partition).is_some_and(|it| it.is_leading());
        let image = context.image();
        image
            .tiered_partitions()
            .map(|(topic_id, partition, _)| PartitionKey { topic_id, partition })
            .filter(is_led)
            .collect()
    }

    fn source(&self, key: PartitionKey) -> Option<Source> {
        let partition = self.0.context.partitions.get(key.topic_id, key.partition)?;
        self.0.remote_reads.source(&self.0.context.image(), &partition).map(|(_, source)| source)
    }
}
