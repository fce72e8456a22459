//! Checks a registering broker's claims about its disks against the metadata.

use stream_types::recovery::{DirectoryClaim, DiskClaim, Shutdown};
use stream_types::{PartitionIndex, Uuid};

use crate::image::{BrokerRegistration, DiskState};

/// The directory that holds a partition's log. Of several copies, the one in the `assigned` directory counts, or else the oldest.
pub(crate) fn directory_claim<'a>(
    claim: &'a DiskClaim,
    topic: &str,
    index: PartitionIndex,
    assigned: Option<Uuid>,
) -> Option<&'a DirectoryClaim> {
    let holders = claim.directories.iter().filter(|dir| dir.logs.get(topic).is_some_and(|logs| logs.contains(&index)));
    holders.min_by_key(|dir| (Some(dir.id) != assigned, dir.broker_epoch))
}

/// How far the logs in a directory are trusted. `previous` is the registration of the broker's previous process.
pub(crate) fn disk_state(directory: &DirectoryClaim, previous: Option<&BrokerRegistration>) -> DiskState {
    let (Some(epoch), Some(previous)) = (directory.broker_epoch, previous) else { return DiskState::Unverified };
    if epoch != previous.epoch {
        // A directory that was offline has missed an epoch but no write. One that is ahead means that the metadata was restored.
        let went_back = epoch < previous.epoch && previous.log_dirs.contains(&directory.id);
        // A process that crashed right after its registration has used up an epoch too.
        let was_failed_start = !directory.is_copy && directory.failed_starts.contains(&previous.incarnation_id);
        return if went_back && !was_failed_start { DiskState::Stale } else { DiskState::Unverified };
    }
    match (directory.shutdown, directory.is_copy) {
        (Shutdown::Clean, false) => DiskState::Current,
        (Shutdown::Lossless, false) => DiskState::Intact,
        (Shutdown::Synced, false) => DiskState::Synced,
        // The epoch of a clean copy also matches when the metadata comes from the same backup.
        (Shutdown::Clean, true) | (Shutdown::Lossy, false) => DiskState::Unverified,
        (Shutdown::Lossless | Shutdown::Synced | Shutdown::Lossy, true) => DiskState::Stale,
    }
}
