//! Drives the write-ahead journals of a broker as the server's threads do. They hold a few rounds only, so that laps are frequent.
//!
//! Invariant: no crash makes a journal look damaged.

use std::io;
use std::sync::Arc;

use stream_log::journal::JournalConfig;
use stream_log::{LogError, SyncWork};
use stream_partition::{LogDirs, Replica};

/// Values of `hanzo.journal.bytes`. The first turns the journal off.
pub(crate) const SIZES: [u64; 4] = [0, 16 << 10, 28 << 10, 64 << 10];

/// Checks the replay and turns the journals on.
pub(crate) fn start(dirs: &LogDirs, bytes_max: u64, id: u64, has_damaged_files: bool) {
    for (dir, replayed) in dirs.replayed().filter(|_| !has_damaged_files) {
        assert_eq!(replayed.damage_message(dir), None);
    }
    dirs.enable_journals(JournalConfig { bytes_max, disk_reserve_bytes: 0, id });
}

/// Whether two syncs wait for the same journal.
pub(crate) fn share_a_round(work: &SyncWork, other: &SyncWork) -> bool {
    work.journal().zip(other.journal()).is_some_and(|(journal, other)| Arc::ptr_eq(journal, other))
}

/// Runs the syncs of one round, each with the key of its replica. What no journal takes syncs its own files.
pub(crate) fn run_round<'a, Key: Copy, Token: 'a>(
    mut round: Vec<(Key, SyncWork)>,
    replica: impl Fn(Key) -> &'a Replica<Token>,
) -> Vec<(Key, SyncWork, io::Result<()>)> {
    let taken = match round.first().and_then(|(_, work)| work.journal().cloned()) {
        Some(journal) => {
            round.iter_mut().for_each(|(key, work)| replica(*key).extend_sync(work));
            let mut committed = Vec::new();
            journal.commit(round.iter().map(|(_, work)| work), &mut committed).map(|()| committed)
        }
        None => Ok(vec![false; round.len()]),
    };
    let mut results = Vec::new();
    for (index, (key, work)) in round.into_iter().enumerate() {
        let result = match &taken {
            Ok(taken) if taken[index] => Ok(()),
            Ok(_) => work.run(),
            Err(error) => Err(io::Error::other(error.clone())),
        };
        results.push((key, work, result));
    }
    results
}

/// Creates the files, or frees space in them.
pub(crate) fn maintain(dirs: &LogDirs) -> Result<(), LogError> {
    dirs.journals().filter(|journal| journal.needs_maintenance()).try_for_each(|journal| journal.maintain())
}

/// The periodic checkpoint.
pub(crate) fn checkpoint(dirs: &LogDirs) -> Result<(), LogError> {
    dirs.journals().try_for_each(|journal| journal.checkpoint())
}
