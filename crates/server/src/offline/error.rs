//! Why an offline command failed.

use std::io;
use std::path::PathBuf;
use std::process::ExitCode;

use stream_broker::offline::restore_log::RestoreError;
use stream_log::LogError;
use stream_metadata::MetadataError;
use stream_quorum::QuorumError;
use stream_store::StoreError;
use stream_types::NodeId;

/// Why an offline command failed.
#[derive(Debug, thiserror::Error)]
pub enum OfflineError {
    /// The command does not apply to these directories.
    #[error("{0}; nothing was changed")]
    Refused(String),
    /// The metadata log cannot be read or written.
    #[error(transparent)]
    Quorum(#[from] QuorumError),
    /// Its records cannot be replayed.
    #[error("the metadata log cannot be replayed: {0}")]
    Metadata(#[from] MetadataError),
    /// A partition's log cannot be read or written.
    #[error(transparent)]
    Log(#[from] LogError),
    /// A journal could not be replayed completely.
    #[error("{0}")]
    Journal(String),
    /// `__consumer_offsets` cannot be read or written.
    #[error("cannot lower committed offsets: {0}")]
    Offsets(String),
    /// `__transaction_state` cannot be read or written.
    #[error("cannot fence transactional producers: {0}")]
    Transactions(String),
    /// A request to the object store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The last backups of a broker need an object that is damaged or missing.
    #[error(
        "{damage}, and the previous backup of broker {node} is not intact either; nothing was changed{}",
        if *.skips_damaged { "" } else { "; --at restores an older one, and --skip-damaged what is left, if the metadata is intact" }
    )]
    NoIntactBackup {
        /// The broker.
        node: NodeId,
        /// What is wrong with its newest backup.
        damage: StoreError,
        /// Whether `--skip-damaged` was given.
        skips_damaged: bool,
    },
    /// `--if-empty` would lose something.
    #[error(
        "{0}; nothing was changed, because --if-empty accepts no loss: run restore without it, first with --dry-run"
    )]
    Incomplete(String),
    /// A dry run has found that a restore would succeed, but with warnings of damage, or of partitions that are missing or far behind.
    #[error("the backup is damaged or incomplete: see the warnings")]
    FailedDryRun,
    /// A log cannot be filled from the object store.
    #[error(transparent)]
    Restore(#[from] RestoreError),
    /// A restore cannot fill the directories.
    #[error("{0}")]
    Write(String),
    /// Files written by root cannot be given to the broker's user.
    #[error("cannot give the files in {} to the directory's owner: {error}", dir.display())]
    Owner {
        /// The log directory.
        dir: PathBuf,
        /// The operating system's error.
        error: io::Error,
    },
}

impl OfflineError {
    /// For a restore that fails once it has taken the store, when "nothing was changed" is no longer true.
    pub(crate) fn after_takeover(self) -> OfflineError {
        let cause = self.to_string().replace("; nothing was changed", "");
        OfflineError::Write(format!("{cause}; the old cluster can no longer write to the store: run restore again"))
    }

    pub(super) fn write(error: impl std::fmt::Display) -> OfflineError {
        OfflineError::Write(error.to_string())
    }

    /// 2 for a refusal, 4 when the storage failed, 5 when a dry run has found a damaged or incomplete backup.
    pub fn exit_code(&self) -> ExitCode {
        ExitCode::from(match self {
            OfflineError::Refused(_) => 2,
            OfflineError::FailedDryRun => 5,
            _ => 4,
        })
    }
}
