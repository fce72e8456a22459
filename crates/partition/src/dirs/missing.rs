//! Log directories that this node had and cannot use at startup: a disk that has failed or is not mounted, or one that was taken off `log.dirs`.
//!
//! Which partitions were in them is not known, but it follows: a topic of the metadata log whose partition is in no directory that is
//! there. It stays offline until every missing directory is back after a restart, or is given up. Topics that are created meanwhile
//! begin in the directories that are there.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use stream_disk::Disk;
use stream_types::ErrorCode;

use super::known::{self, KnownDir};

/// What is missing, and since when it matters.
#[derive(Debug)]
pub(super) struct MissingDirs {
    /// The list of all directories stands here.
    holder: PathBuf,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    here: Vec<KnownDir>,
    missing: Vec<KnownDir>,
    /// Every topic that there was before this start has been placed: others are new.
    has_all_old: bool,
}

/// Why a missing directory was not given up; for people.
#[derive(Debug, thiserror::Error)]
pub enum GiveUpError {
    /// There is nothing to give up.
    #[error("no log directory is missing")]
    NoneMissing,
    /// It is no missing one.
    #[error("log directory {} is present: only a missing one can be abandoned; missing: {missing}", dir.display())]
    IsThere {
        /// The requested directory.
        dir: PathBuf,
        /// Those that are missing.
        missing: String,
    },
    /// It is not in the list of known directories.
    #[error("there is no missing log directory {}; missing: {missing}", dir.display())]
    Unknown {
        /// The requested directory.
        dir: PathBuf,
        /// Those that are missing.
        missing: String,
    },
    /// The loss of its sole replicas cannot be recorded now.
    #[error("the controller has not recorded the loss of its partitions ({}); the directory is still missing, retry", .0.name())]
    Controller(ErrorCode),
    /// The disk refused.
    #[error("the list of log directories could not be written: {0}")]
    Unwritten(#[from] std::io::Error),
}

impl MissingDirs {
    pub(super) fn new(holder: PathBuf, here: Vec<KnownDir>, missing: Vec<KnownDir>) -> MissingDirs {
        let state = State { here, missing, has_all_old: false };
        MissingDirs { holder, state: Mutex::new(state) }
    }

    /// Where they were.
    pub(super) fn paths(&self) -> Vec<PathBuf> {
        self.state.lock().missing.iter().map(|dir| dir.path.clone()).collect()
    }

    /// Why a partition that no present directory has must not restart empty; `None` if it may.
    pub(super) fn may_hold(&self) -> Option<Arc<str>> {
        let state = self.state.lock();
        if state.has_all_old || state.missing.is_empty() {
            return None;
        }
        Some(format!("its log is in a log directory that is missing: {}", names(&state.missing)).into())
    }

    /// From now on what has no log is new.
    pub(super) fn every_old_is_placed(&self) {
        self.state.lock().has_all_old = true;
    }

    /// Forgets the directory that was at `dir`; whether it would, if `validate_only`.
    pub(super) fn give_up(&self, disk: &dyn Disk, dir: &Path, validate_only: bool) -> Result<(), GiveUpError> {
        let mut state = self.state.lock();
        let is_it = |known: &KnownDir| known.path == dir;
        if state.missing.is_empty() {
            return Err(GiveUpError::NoneMissing);
        }
        let missing = names(&state.missing);
        if !state.missing.iter().any(is_it) {
            let dir = dir.to_owned();
            let is_there = state.here.iter().any(|known| known.path == dir);
            return Err(if is_there {
                GiveUpError::IsThere { dir, missing }
            } else {
                GiveUpError::Unknown { dir, missing }
            });
        }
        if validate_only {
            return Ok(());
        }
        let left: Vec<KnownDir> = state.missing.iter().filter(|known| !is_it(known)).cloned().collect();
        let all: Vec<KnownDir> = state.here.iter().chain(&left).cloned().collect();
        known::write(disk, &self.holder, &all)?;
        state.missing = left;
        Ok(())
    }
}

fn names(dirs: &[KnownDir]) -> String {
    dirs.iter().map(|dir| dir.path.display().to_string()).collect::<Vec<_>>().join(", ")
}
