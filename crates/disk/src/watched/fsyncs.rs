//! Gives a failed fsync to everyone who depends on it.
//!
//! The kernel reports a write error once, and calls the pages clean. The next fsync of that file then succeeds although
//! the data is lost, on whichever thread it runs. So:
//!
//! - A failure sticks to the file's contents. It outlasts a reopening and follows a rename, because it is kept by
//!   [`FileId`]. It ends when the file is emptied by `create`, or loses its last name.
//! - An fsync that the kernel has confirmed waits for the other fsyncs of that file that have started by then. One of
//!   them may have taken its error. Later ones cannot have, so they delay nobody.
//! - A volume sync stands for an fsync of every file, and follows both rules for all of them.
//!
//! An fsync does not wait for a volume sync, which leaves each file's error in the kernel. Failures end with the
//! process: the next start writes the unsynced records again.

use std::collections::BTreeMap;
use std::io;

use parking_lot::{Condvar, Mutex};

use crate::{DiskFile, FileId};

/// What is synced.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Target {
    File(FileId),
    Volume,
}

/// The running and the failed fsyncs of one log directory.
#[derive(Debug, Default)]
pub(super) struct Fsyncs {
    state: Mutex<State>,
    returned: Condvar,
}

#[derive(Debug, Default)]
struct State {
    /// How many have started, which is the number of the newest.
    started: u64,
    /// Those that are in the kernel.
    running: Vec<Fsync>,
    failed: BTreeMap<Target, EarlierFailure>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Fsync {
    number: u64,
    target: Target,
}

/// The error of a sync whose data another fsync may have dropped. It is never a lack of space, because freeing some
/// would not bring the data back.
#[derive(Clone, Debug, thiserror::Error)]
#[error("an earlier fsync failed: {cause}")]
struct EarlierFailure {
    number: u64,
    cause: String,
}

/// Whether the error is that of another fsync. After a volume sync, that may have been of an unrelated file.
pub fn is_earlier_failure(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|source| source.is::<EarlierFailure>())
}

impl Fsyncs {
    /// Runs `sync`, and succeeds only if no fsync of the target's contents has failed, or still may.
    pub(super) fn run(&self, target: Target, sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let mut state = self.state.lock();
        state.started += 1;
        let fsync = Fsync { number: state.started, target };
        state.running.push(fsync);
        drop(state);

        let result = sync();

        // Under one lock, so that no waiter sees this fsync gone and its failure not yet there.
        let mut state = self.state.lock();
        state.running.retain(|running| *running != fsync);
        if let Err(error) = &result {
            state.failed.insert(target, EarlierFailure { number: fsync.number, cause: error.to_string() });
        }
        self.returned.notify_all();
        result?;

        let newest = state.started;
        let overlaps = |other: &Fsync| other.number <= newest && target.covers(other.target);
        self.returned.wait_while(&mut state, |state| state.running.iter().any(overlaps));

        match state.failed.iter().find(|(failed, _)| target.covers(**failed)) {
            Some((_, failure)) => Err(io::Error::other(failure.clone())),
            None => Ok(()),
        }
    }

    pub(super) fn has_failures(&self) -> bool {
        !self.state.lock().failed.is_empty()
    }

    /// The failed fsync that sticks to this file, if there is one.
    pub(super) fn failure_of(&self, file: &dyn DiskFile) -> Option<Fsync> {
        let target = Target::File(file.id().ok()?);
        let number = self.state.lock().failed.get(&target)?.number;
        Some(Fsync { number, target })
    }

    /// Ends a failure, because its contents are gone.
    pub(super) fn forget(&self, fsync: Fsync) {
        // A new file may have taken the id of a removed one, and have a failure of its own by now.
        self.state.lock().failed.retain(|_, failure| failure.number != fsync.number);
    }
}

impl Target {
    fn covers(self, other: Target) -> bool {
        self == Target::Volume || self == other
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::thread;

    use super::*;

    const FILE: Target = Target::File(FileId { device: 0, inode: 1 });
    const OTHER_FILE: Target = Target::File(FileId { device: 0, inode: 2 });

    /// The result of a sync of `fast`, which the kernel confirms while one of `slow` runs. That then ends with `end`.
    fn overlap(slow: Target, end: io::Result<()>, fast: Target) -> io::Result<()> {
        let fsyncs = &Fsyncs::default();
        let (finish, finished) = mpsc::channel();
        let wait_until_only_slow_runs = |started| {
            let is_reached = |state: &State| state.started == started && state.running.len() == 1;
            while !is_reached(&fsyncs.state.lock()) {
                thread::yield_now();
            }
        };

        thread::scope(|scope| {
            scope.spawn(move || fsyncs.run(slow, || finished.recv().unwrap()));
            wait_until_only_slow_runs(1);
            let fast = scope.spawn(move || fsyncs.run(fast, || Ok(())));
            wait_until_only_slow_runs(2);

            finish.send(end).unwrap();
            fast.join().unwrap()
        })
    }

    #[test]
    fn a_sync_has_the_outcome_of_one_that_overlaps_it() {
        for (slow, fast) in [(FILE, FILE), (FILE, Target::Volume), (Target::Volume, Target::Volume)] {
            let error = overlap(slow, Err(io::ErrorKind::StorageFull.into()), fast).unwrap_err();
            assert!(is_earlier_failure(&error), "{slow:?}, {fast:?}: {error}");
            overlap(slow, Ok(()), fast).unwrap();
        }
    }

    #[test]
    fn an_fsync_waits_neither_for_another_file_nor_for_the_volume() {
        let fsyncs = Fsyncs::default();
        for slow in [OTHER_FILE, Target::Volume] {
            fsyncs.run(slow, || fsyncs.run(FILE, || Ok(()))).unwrap();
        }
    }
}
