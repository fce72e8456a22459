//! The sizes of the pools that limit a busy broker, from the cores and the memory that the process may use.
//!
//! `num.io.threads` has no say: configurations copy Kafka's 8, which suits neither one core nor 64.

/// Up to so many threads of a kind need only the cores.
const SMALL_POOL: usize = 4;
const POOL_MAX: usize = 16;
/// A further thread needs so much of the machine: it has its own arena in the allocator, and buffers to decompress.
const BYTES_PER_THREAD: u64 = 256 * 1024 * 1024;

const CORES_PER_FETCHER: usize = 8;
/// Each fetcher holds a response of up to `replica.fetch.response.max.bytes` from each leader.
const BYTES_PER_FETCHER: u64 = 2 * 1024 * 1024 * 1024;
const AUTOMATIC_FETCHERS_MAX: usize = 4;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct PoolSizes {
    pub(super) append_threads: usize,
    pub(super) store_threads: usize,
    /// For each leader, unless `num.replica.fetchers` is higher.
    pub(super) fetchers: usize,
}

impl PoolSizes {
    pub(super) fn of(cores: usize, memory_bytes: u64) -> PoolSizes {
        let fitting = |bytes_each: u64| usize::try_from(memory_bytes / bytes_each).unwrap_or(usize::MAX);

        // The connections' threads need about as much CPU as either pool.
        let large_pool = (cores / 2).min(fitting(BYTES_PER_THREAD)).min(POOL_MAX);
        let threads = cores.min(SMALL_POOL).max(large_pool);

        PoolSizes {
            append_threads: threads,
            // One may be busy with a large object, while a claim or a heartbeat is due.
            store_threads: threads.max(2),
            fetchers: (cores / CORES_PER_FETCHER).min(fitting(BYTES_PER_FETCHER)).clamp(1, AUTOMATIC_FETCHERS_MAX),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pools_grow_only_with_both_cores_and_memory() {
        for (cores, gibibytes, expected) in [
            (1, 64, [1, 2, 1]),
            (2, 64, [2, 2, 1]),
            (4, 0, [4, 4, 1]),
            (8, 16, [4, 4, 1]),
            (16, 32, [8, 8, 2]),
            (32, 64, [16, 16, 4]),
            (32, 2, [8, 8, 1]),
            (32, 0, [4, 4, 1]),
            (256, 1024, [16, 16, 4]),
        ] {
            let PoolSizes { append_threads, store_threads, fetchers } = PoolSizes::of(cores, gibibytes << 30);
            assert_eq!([append_threads, store_threads, fetchers], expected, "{cores} cores, {gibibytes} GiB");
        }
    }
}
