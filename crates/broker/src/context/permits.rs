//! How much expensive work of each kind a broker does at a time.

use std::sync::Arc;

use stream_types::limits;
use stream_types::panics::isolated_fn;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinError;

#[derive(Debug)]
pub(crate) struct Permits {
    /// Threads that validate large batches: one for each CPU.
    pub(crate) batch_validations: PermitPool,
    /// Fetch requests that wait for a disk.
    pub(crate) cold_reads: PermitPool,
    /// Those of followers, which must not queue behind throttled consumers.
    pub(crate) replica_reads: PermitPool,
    /// Threads that read or decompress records for share groups.
    pub(crate) queue_reads: PermitPool,
    /// ListOffsets requests that search segments.
    pub(crate) time_lookups: PermitPool,
    /// Threads that resolve regular expressions and compute assignments.
    pub(crate) assignments: PermitPool,
    /// Threads that measure the lag of share groups.
    pub(crate) share_lag: PermitPool,
    /// Threads that read logs for other brokers.
    pub(crate) peer_reads: PermitPool,
    /// Threads that compute reports for other brokers.
    pub(crate) reports: PermitPool,
    /// Requests for lost records. They wait for `peer_reads` of other brokers, so sharing those could deadlock.
    pub(crate) lost_records: PermitPool,
    /// Requests of `cluster status`, which wait for `reports` of other brokers.
    pub(crate) symptoms: PermitPool,
    /// Requests for retention holds, which do so too.
    pub(crate) holds: PermitPool,
    /// Lists of backups that are in memory for clients.
    pub(crate) backup_listings: PermitPool,
    /// Requests of `mirror status`. A source that hangs delays no change of a mirror.
    pub(crate) mirror_status: PermitPool,
    /// Requests of `mirror verify`, which hold records of the source.
    pub(crate) mirror_verify: PermitPool,
    /// Partitions that are filled from a backup. Each holds one piece in memory.
    pub(crate) refills: PermitPool,
    /// Damaged logs that are surveyed or filled. Each holds one response in memory.
    pub(crate) repairs: PermitPool,
    /// For the requests of `topics erase`, which read whole logs.
    pub(crate) erasures: PermitPool,
    /// Keeps the console from setting a throttle while it is still removing the previous one.
    pub(crate) throttle_changes: PermitPool,
}

impl Permits {
    pub(crate) fn new(cpus: usize) -> Permits {
        let pool = |permits| PermitPool(Arc::new(Semaphore::new(permits)));
        Permits {
            batch_validations: pool(cpus),
            cold_reads: pool(limits::COLD_FETCHES_MAX),
            replica_reads: pool(limits::COLD_FETCHES_MAX),
            queue_reads: pool(limits::COLD_FETCHES_MAX),
            time_lookups: pool(limits::TIME_LOOKUPS_MAX),
            assignments: pool(2),
            share_lag: pool(4),
            peer_reads: pool(4),
            reports: pool(4),
            lost_records: pool(2),
            symptoms: pool(4),
            holds: pool(4),
            backup_listings: pool(2),
            mirror_status: pool(8),
            mirror_verify: pool(4),
            erasures: pool(4),
            refills: pool(4),
            repairs: pool(4),
            throttle_changes: pool(1),
        }
    }
}

/// The permits for one kind of work; cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct PermitPool(Arc<Semaphore>);

impl PermitPool {
    pub(crate) async fn acquire(&self) -> OwnedSemaphorePermit {
        Arc::clone(&self.0).acquire_owned().await.expect("the semaphore is never closed")
    }

    /// Runs a client's `work` on a thread that may block. A panic ends only the work.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, JoinError> {
        let permit = self.acquire().await;
        // The thread owns the permit. Otherwise a client could start any number of them, by disconnecting after each request.
        tokio::task::spawn_blocking(isolated_fn(move || {
            let _permit = permit;
            work()
        }))
        .await
    }
}
