//! The resource limits of the process.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// `OPEN_MAX` of macOS, where the hard limit reads as unlimited although it is not. Linux always reports a number.
const OPEN_FILES_IF_UNLIMITED: u64 = 10_240;

/// A core would hold passwords and keys. 1 instead of 0: the kernel then hands none to a program either.
pub(super) fn leave_no_core() {
    let limit = getrlimit(Resource::Core);
    let most = limit.maximum.map_or(1, |maximum| maximum.min(1));
    if let Err(error) = setrlimit(Resource::Core, Rlimit { current: Some(most), maximum: Some(most) }) {
        tracing::warn!("cannot turn core dumps off: {error}");
    }
}

/// Every connection and open segment is a descriptor: take what the system allows, and let logs know how much that is.
pub(super) fn raise_file_limit() {
    let limit = getrlimit(Resource::Nofile);
    let wanted = limit.maximum.unwrap_or(OPEN_FILES_IF_UNLIMITED);
    if limit.current.is_some_and(|current| current < wanted) {
        // The soft limit stays as it is where the system says no.
        let _ = setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum: limit.maximum });
    }
    if let Some(count) = getrlimit(Resource::Nofile).current {
        stream_disk::limit_descriptors(usize::try_from(count).unwrap_or(usize::MAX));
    }
}
