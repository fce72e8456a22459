//! The broker as a systemd service: which directories it uses, and who owns them. Nothing here applies elsewhere.
//!
//! An installed broker never comes back empty:
//! - A state directory that is in use wins over `log.dirs`, which the unit of release 0.7.0 ignored.
//! - The cluster in use is recorded outside its directories. If those are empty later, no new cluster is founded.

mod environment_file;
mod offline;
mod owner;
mod record;
mod state_dir;

use std::fs;
use std::path::{Path, PathBuf};

use stream_broker::offline::data_dir;
use stream_config::{Arguments, Loaded, ServerConfig, Source};

pub use self::offline::{Writes, load_as_service};
use self::owner::Owner;
use self::record::Record;
pub(crate) use self::state_dir::is_in_use;
use self::state_dir::{Content, StateDir};

/// The directories of one installation.
#[derive(Clone, Debug)]
pub struct Service {
    state: StateDir,
    /// Holds the record, and belongs to the service's user. It is beside the state directory, which may be a mount.
    own_dir: PathBuf,
}

/// A configuration with the directories that the service uses.
#[derive(Debug)]
pub struct Resolved {
    /// The configuration and its own warnings.
    pub loaded: Loaded,
    /// Why `log.dirs` is not used, if it is not.
    pub warning: Option<String>,
}

impl Service {
    /// The installation with this state directory.
    pub fn new(state_dir: &Path) -> Service {
        let mut name = state_dir.file_name().unwrap_or_default().to_owned();
        name.push("-service");
        Service { state: StateDir::find(state_dir), own_dir: state_dir.with_file_name(name) }
    }

    /// Loads the configuration, and chooses between `log.dirs` and the state directory. Changes nothing.
    ///
    /// # Errors
    /// When the configuration is invalid, or the record cannot be read.
    pub fn resolve(&self, arguments: &Arguments) -> Result<Resolved, String> {
        let loaded = load(arguments)?;
        let dirs = &loaded.config.log_dirs;
        if has_flag_for_dirs(&loaded.config) || self.state.is_among(dirs) {
            return Ok(Resolved { loaded, warning: None });
        }

        let state = self.state.path().display();
        let has_moved = Record::read(&self.own_dir)?.is_some_and(|record| record.log_dirs == joined(dirs));
        let reason = if *dirs == [Path::new("./data")] {
            None
        } else if dirs.iter().any(|dir| !is_lasting(dir)) {
            Some(format!("the service needs absolute paths outside /tmp and /var/tmp; the data is in {state}"))
        } else if !has_moved && self.state.content() == Content::InUse {
            Some(format!("{state} holds this broker's data; {}", self.steps_to_move(dirs)))
        } else {
            return Ok(Resolved { loaded, warning: None });
        };

        let warning = reason.map(|reason| format!("log.dirs={} is not used, because {reason}", joined(dirs)));
        let in_state = Arguments { data_dir: Some(self.state.path().to_owned()), ..arguments.clone() };
        Ok(Resolved { loaded: load(&in_state)?, warning })
    }

    fn steps_to_move(&self, dirs: &[PathBuf]) -> String {
        if let Some(other) = record::cluster_id(dirs) {
            return format!(
                "log.dirs has data too, of cluster {other}: stop the service, and move the content of the one that \
                 you do not want elsewhere"
            );
        }

        let (state, first) = (shell_word(self.state.path()), shell_word(&dirs[0]));
        format!(
            "to move it, run: systemctl stop hanzo-stream && mkdir -p {first} && find {state}/ -mindepth 1 -maxdepth 1 \
             ! -name lost+found -exec mv -n -t {first} {{}} + && systemctl start hanzo-stream"
        )
    }

    /// Compares the directories with the record. Changes no file.
    ///
    /// # Errors
    /// Why the broker must not start.
    pub fn check(&self, config: &mut ServerConfig) -> Result<(), String> {
        if has_flag_for_dirs(config) && !self.state.is_among(&config.log_dirs) {
            return Ok(());
        }

        let record = Record::read(&self.own_dir)?;
        let found = record::cluster_id(&config.log_dirs);
        let uses_state_dir = self.state.is_among(&config.log_dirs);
        let is_empty =
            (uses_state_dir && self.state.is_marked()) || data_dir::is_new(&*stream_broker::linux_host(), config);

        match (record, found) {
            (Some(record), _) if is_empty => {
                let refusal = record.refusal(&self.own_dir, &config.log_dirs, "is empty");
                // A node of a cluster copies from the others after its disk was replaced.
                if config.is_sole_voter() || (uses_state_dir && self.is_elsewhere(&record)) {
                    return Err(refusal);
                }
                config.founding_refusal = Some(refusal);
                Ok(())
            }
            (Some(record), Some(found)) if record.cluster_id != found => {
                Err(record.refusal(&self.own_dir, &config.log_dirs, &format!("holds cluster {found}")))
            }
            (_, Some(found)) if config.cluster_id.as_ref().is_some_and(|wanted| *wanted != found) => {
                self.refuse_unused_cluster(config, &found)
            }
            _ => Ok(()),
        }
    }

    /// The broker's own error would advise taking the id of the cluster that the installation has founded.
    fn refuse_unused_cluster(&self, config: &ServerConfig, found: &str) -> Result<(), String> {
        if !self.state.is_among(&config.log_dirs) || self.state.content() != Content::Unused {
            return Ok(());
        }

        let state = shell_word(self.state.path());
        Err(format!(
            "{state} holds cluster {found}, which the installation has founded, and which has no topics, users or \
             ACLs; to set it aside and use hanzo.cluster.id, run: systemctl stop hanzo-stream && mv {state}/* \
             $(mktemp -d {state}.unused-XXXX) && rm -f {} && systemctl start hanzo-stream",
            shell_word(&Record::path(&self.own_dir))
        ))
    }

    /// Runs as root before each start: gives the directories to the service's user.
    ///
    /// # Errors
    /// When a directory cannot be changed. What is wrong with the configuration is for the start to report.
    pub fn prepare(&self, arguments: &Arguments) -> Result<(), String> {
        let owner = Owner::of(&self.own_dir)?;
        // First, because the broker reads this directory to come to the same choice.
        self.state.remove_dangling_link()?;
        owner.take_log_dirs(&[self.state.path().to_owned()])?;

        let Ok(Resolved { loaded: Loaded { mut config, .. }, .. }) = self.resolve(arguments) else { return Ok(()) };
        if self.check(&mut config).is_err() {
            return Ok(());
        }

        self.prepare_log_dirs(owner, &config)?;
        owner.take_stores(&config);
        Ok(())
    }

    fn prepare_log_dirs(&self, owner: Owner, config: &ServerConfig) -> Result<(), String> {
        if self.state.is_among(&config.log_dirs) {
            self.reclaim_state_dir()?;
        }
        owner.take_log_dirs(&config.log_dirs)
    }

    /// Whether the recorded cluster has run outside the state directory, and has not been moved there since.
    fn is_elsewhere(&self, record: &Record) -> bool {
        let recorded: Vec<PathBuf> = record.log_dirs.split(',').map(PathBuf::from).collect();
        let found = record::cluster_id(&[self.state.path().to_owned()]);
        !self.state.is_among(&recorded) && found.as_ref() != Some(&record.cluster_id)
    }

    /// Fails if the data is elsewhere: `log.dirs` may be missing by mistake.
    fn reclaim_state_dir(&self) -> Result<(), String> {
        if let Some(record) = Record::read(&self.own_dir)?
            && self.is_elsewhere(&record)
        {
            let Record { cluster_id, log_dirs } = record;
            return Err(format!(
                "this service has run cluster {cluster_id} in {log_dirs}: correct log.dirs; to use {} instead, \
                 delete {}",
                self.state.path().display(),
                Record::path(&self.own_dir).display()
            ));
        }
        self.state.unmark()
    }

    /// Whether the cluster is recorded only once it is in use. Until then, an operator may still give the
    /// installation its data disk.
    pub(crate) fn is_provisional(&self, config: &ServerConfig) -> bool {
        config.is_sole_voter() && self.state.is_among(&config.log_dirs) && !self.state.is_mount()
    }

    /// Records the cluster that these directories hold.
    pub(crate) fn record(&self, log_dirs: &[PathBuf]) -> Result<(), String> {
        let cluster_id = record::cluster_id(log_dirs).ok_or("cannot read meta.properties")?;
        Record { cluster_id, log_dirs: joined(log_dirs) }.write(&self.own_dir)
    }
}

fn load(arguments: &Arguments) -> Result<Loaded, String> {
    stream_broker::load_config(arguments).map_err(|error| error.to_string())
}

/// `--data-dir` and `--set` always win.
fn has_flag_for_dirs(config: &ServerConfig) -> bool {
    matches!(config.source_of("log.dirs"), Source::Flag(_))
}

/// systemd deletes the service's temporary directories whenever it stops, and Kafka's sample has `/tmp/kafka-logs`.
fn is_lasting(dir: &Path) -> bool {
    dir.is_absolute() && !dir.starts_with("/tmp") && !dir.starts_with("/var/tmp")
}

fn shell_word(path: &Path) -> String {
    stream_admin::text::quoted(&path.to_string_lossy())
}

fn joined(dirs: &[PathBuf]) -> String {
    dirs.iter().map(|dir| dir.to_string_lossy()).collect::<Vec<_>>().join(",")
}

/// What cannot be examined counts as present.
fn may_exist(path: &Path) -> bool {
    fs::exists(path).unwrap_or(true)
}

fn cannot(action: &str, path: &Path) -> impl Fn(std::io::Error) -> String + use<> {
    let tried = format!("cannot {action} {}", path.display());
    move |error| format!("{tried}: {error}")
}
