//! `hanzo-stream adopt`: the data directory of a stopped Apache Kafka node becomes ours.
//!
//! ```text
//! __cluster_metadata-0/hanzo-metadata.adopting/   written, synced, read back
//!   -> hanzo-metadata/                            one rename: from here on the directory is ours
//! __cluster_metadata-0/ -> __cluster_metadata-0.adopted/    last
//! ```
//! - Before the first rename the directory is Kafka's and Kafka starts on it; what is left of a broken attempt lies where
//!   Kafka does not look, and the next attempt removes it. After it, Kafka refuses the directory, and whichever of
//!   `adopt` and `server` comes next does the second rename.
//! - Partitions are left as they are: our files are Kafka's.
//!
//! `undo` is the way back.

mod at_start;
mod carry_out;
mod error;
mod kafka_files;
mod report;
mod retention;
mod state_topics;
mod survey;
#[cfg(test)]
mod tests;
mod undo;

use std::path::PathBuf;
use std::process::ExitCode;

use stream_disk::Disk;
use stream_disk::file::FileDisk;
use stream_disk::watched::WatchedDisk;
use stream_types::WallMillis;

pub(crate) use at_start::adopt_at_start;
use carry_out::finish;
pub(crate) use carry_out::found_quorum;
pub(crate) use error::AdoptError;
pub use report::ReportFormat;
use retention::Forecast;
pub(crate) use retention::end_check as end_retention_check;
pub(crate) use state_topics::{each_record, read_share_states};
use survey::Survey;
use undo::Undo;

use stream_broker::offline::data_dir::{ADOPTED_DIR, KAFKA_METADATA_DIR, METADATA_DIR, close_to_others, hand_over};
use stream_client::clock;
use stream_config::{Arguments, Loaded, ServerConfig, Warning};

use crate::offline::give_to_owner;

/// Ours while it is being written, inside Kafka's.
const ADOPTING_DIR: &str = "hanzo-metadata.adopting";

const EXIT_REFUSED: u8 = 2;
const EXIT_STORAGE: u8 = 4;

/// What `adopt` was asked for.
#[derive(Debug, Clone)]
pub struct AdoptArguments {
    /// Every log directory of the node.
    pub dirs: Vec<PathBuf>,
    /// Only say what would be done.
    pub dry_run: bool,
    /// Give the directories back to Apache Kafka.
    pub undo: bool,
    /// The node's own configuration, for what this broker does otherwise with it.
    pub config: Option<PathBuf>,
    /// How to say it.
    pub format: ReportFormat,
}

/// Looks at the directory, says what is there, and adopts it unless that was not asked for or cannot be.
pub fn run(arguments: &AdoptArguments) -> ExitCode {
    match if arguments.undo { undo(arguments) } else { adopt(arguments) } {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("hanzo-stream: {error}");
            ExitCode::from(if error.is_storage() { EXIT_STORAGE } else { EXIT_REFUSED })
        }
    }
}

fn adopt(arguments: &AdoptArguments) -> Result<(), AdoptError> {
    let disk = WatchedDisk::over(FileDisk);
    if let Some(dir) = survey::adopted_before(&*disk, &arguments.dirs)? {
        return already_adopted(&*disk, arguments, dir);
    }
    let survey = Survey::of(&*disk, &arguments.dirs)?;
    let refused = survey.adoption.refused.first().cloned();
    let adopts = refused.is_none() && !arguments.dry_run;
    let loaded = (arguments.dry_run && refused.is_none()).then(|| {
        stream_broker::load_config(&Arguments { config_file: arguments.config.clone(), ..Arguments::default() })
    });
    // Without a file, nobody said that the environment is the node's.
    let named = loaded.as_ref().filter(|_| arguments.config.is_some());
    let forecast =
        named.and_then(|loaded| loaded.as_ref().ok()).map(|loaded| forecast(&*disk, &survey, &loaded.config));
    report::print(&survey, forecast.transpose()?.as_ref(), arguments.format, adopts).map_err(AdoptError::Output)?;
    if let Some(reason) = refused {
        return Err(AdoptError::Refused { dir: survey.metadata_dir().to_owned(), reason });
    }
    if let Some(Err(error)) = named {
        eprintln!("hanzo-stream: warning: the broker would not start: {error}");
    }
    for Loaded { config, warnings } in named.into_iter().flatten() {
        let unknown = warnings.iter().filter(|warning| matches!(warning, Warning::Unknown { .. }));
        unknown.for_each(|warning| eprintln!("hanzo-stream: warning: {warning}"));
        if let Some(warning) = at_start::other_log_dirs(&survey, config) {
            eprintln!("hanzo-stream: warning: {warning}");
        }
        if let Some(reason) = at_start::mismatch(&survey, config) {
            eprintln!("hanzo-stream: warning: the broker would not start: {reason}");
        }
    }
    for warning in loaded.iter().flatten().flat_map(|loaded| stream_broker::client_warnings(&loaded.config)) {
        eprintln!("hanzo-stream: warning: {warning}");
    }
    if adopts {
        carry_out::carry_out(&disk, &survey, clock::random_u64())?;
        close_to_others(survey.metadata_dir());
        report::print_done(&survey, arguments.format).map_err(AdoptError::Output)?;
    }
    Ok(())
}

fn undo(arguments: &AdoptArguments) -> Result<(), AdoptError> {
    let AdoptArguments { dirs, dry_run, format, .. } = arguments;
    if let Some(dir) = undo::undone_before(&FileDisk, dirs) {
        return report::print_undone_before(&dir, *format).map_err(AdoptError::Output);
    }
    let undo = Undo::of(&FileDisk, dirs, clock::random_u64())?;
    let refused = undo.way.refused.first().cloned();
    let goes_back = refused.is_none() && !dry_run;
    report::print_undo(&undo, *format, false, goes_back).map_err(AdoptError::Output)?;
    if let Some(reason) = refused {
        return Err(AdoptError::Kept { dir: undo.metadata_dir().to_owned(), reason });
    }
    if goes_back {
        let disk = WatchedDisk::over(FileDisk);
        undo.carry_out(&disk, WallMillis(clock::wall_millis()), hand_over)?;

        // Kafka could not read what root has written while it recovered the logs.
        for dir in dirs {
            give_to_owner(dir).map_err(error::io_error("change the owner of", dir))?;
        }

        report::print_undo(&undo, *format, true, false).map_err(AdoptError::Output)?;
    }
    Ok(())
}

fn forecast(disk: &dyn Disk, survey: &Survey, config: &ServerConfig) -> Result<Forecast, AdoptError> {
    Forecast::of(disk, &survey.dirs, survey.read.metadata.image(), config, survey.stopped())
}

/// A second time is a success that changes nothing, but for the last step if a crash came before it.
fn already_adopted(disk: &dyn Disk, arguments: &AdoptArguments, dir: PathBuf) -> Result<(), AdoptError> {
    if !arguments.dry_run {
        let _lock = survey::lock(disk, &dir)?;
        finish(disk, &dir)?;
    }
    report::print_adopted_before(&dir, arguments.format).map_err(AdoptError::Output)
}
