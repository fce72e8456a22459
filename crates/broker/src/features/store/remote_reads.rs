//! The broker's reader of tiered segments, with its settings and its share of `hanzo.memory.bytes`.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use stream_log::LogReader;
use stream_metadata::MetadataImage;
use stream_metadata::config_def::StaticConfig;
use stream_store::Store;
use stream_store::read::{Charge, ReadMemory, ReadStats, RemoteReader, Source};
use stream_store::scrub::Scrub;
use stream_store_logic::tier::PartitionKey;
use stream_types::PartitionIndex;

use crate::net::Memory;
use crate::storage::partitions::Partition;

/// Has no reader without an object store.
#[derive(Debug, Default)]
pub(crate) struct RemoteReads {
    reader: Option<RemoteReader>,
    fetch_wait_ms: AtomicU64,
    lookup_timeout_ms: AtomicU64,
}

/// The size of a partition that has tiered segments.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TieredSize {
    pub(crate) remote_bytes: u64,
    /// Both tiers, without the local segments that are uploaded.
    pub(crate) total_bytes: u64,
}

impl RemoteReads {
    pub(crate) fn new(
        store: Option<&Store>,
        scrub: &Scrub,
        memory: &Arc<Memory>,
        config: &StaticConfig,
    ) -> RemoteReads {
        let reader =
            store.map(|store| RemoteReader::new(store.clone(), scrub.clone(), Arc::new(Budget(Arc::clone(memory)))));
        let reads = RemoteReads { reader, ..RemoteReads::default() };

        // The static values apply until there is a metadata image.
        reads.configure(config, &MetadataImage::empty(""));
        reads
    }

    /// Applies the dynamic keys.
    pub(crate) fn configure(&self, config: &StaticConfig, image: &MetadataImage) {
        let Some(reader) = &self.reader else { return };
        let number = |key| config.effective_number(image, key).map_or(0, i64::unsigned_abs);
        self.fetch_wait_ms.store(number("remote.fetch.max.wait.ms"), Ordering::Relaxed);
        self.lookup_timeout_ms.store(number("remote.list.offsets.request.timeout.ms"), Ordering::Relaxed);

        let rate = number("remote.log.manager.fetch.max.bytes.per.second");
        let is_limited = rate < i64::MAX.unsigned_abs();
        reader.set_rate(is_limited.then_some(rate));
    }

    /// `None` if the partition has no committed segments, or its log is not open.
    pub(crate) fn source(&self, image: &MetadataImage, partition: &Partition) -> Option<(&RemoteReader, Source)> {
        let key = PartitionKey { topic_id: partition.topic_id, partition: partition.id.partition };
        let reader = self.reader.as_ref()?;
        let range = image.tiered(key.topic_id, key.partition)?;
        Some((reader, Source { key, range, name: partition.id.to_string(), log: Arc::clone(partition.reader()?) }))
    }

    pub(crate) fn reader(&self) -> Option<&RemoteReader> {
        self.reader.as_ref()
    }

    pub(crate) fn stats(&self) -> ReadStats {
        self.reader.as_ref().map(RemoteReader::stats).unwrap_or_default()
    }

    /// `remote.fetch.max.wait.ms`
    pub(crate) fn fetch_wait(&self) -> Duration {
        Duration::from_millis(self.fetch_wait_ms.load(Ordering::Relaxed))
    }

    /// `remote.list.offsets.request.timeout.ms`, at most what a request can name.
    pub(crate) fn lookup_timeout(&self) -> Duration {
        Duration::from_millis(self.lookup_timeout_ms.load(Ordering::Relaxed).min(i32::MAX.unsigned_abs().into()))
    }
}

impl TieredSize {
    /// From memory; `None` without tiered segments.
    pub(crate) fn of(image: &MetadataImage, log: &LogReader, partition: PartitionIndex) -> Option<TieredSize> {
        let range = image.tiered(log.topic_id(), partition).filter(|range| range.bytes > 0)?;
        Some(TieredSize {
            remote_bytes: range.bytes,
            total_bytes: range.bytes.saturating_add(log.bytes_from(range.end)),
        })
    }
}

#[derive(Debug)]
struct Budget(Arc<Memory>);

impl ReadMemory for Budget {
    fn bytes_max(&self) -> usize {
        self.0.budget().bytes_max()
    }

    fn charge(&self, bytes: usize) -> Charge {
        Box::new(self.0.reserve_for_download(bytes))
    }

    fn is_short(&self) -> bool {
        self.0.is_exhausted() || self.0.has_waiters()
    }

    fn room_to_decompress(&self) -> Pin<Box<dyn Future<Output = Charge> + Send>> {
        let memory = Arc::clone(&self.0);
        Box::pin(async move { Box::new(memory.reserve_for_decompression().await) as Charge })
    }
}
