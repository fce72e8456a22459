//! Takes possession of the data directories: one lock each, one `meta.properties` each, all of the same cluster and node.
//!
//! - Whatever is wrong is said before anything is written into a directory that has data.
//! - An empty directory is formatted: its `meta.properties` is there whole or not at all, and durable before anything
//!   else is written beside it.
//! - The metadata log is in whichever directory it is; a new one begins in the first. Partitions without it are refused on a sole
//!   voter: they would be those of an empty cluster. Any other node copies the log again, under a new directory id.
//! - Directories with records or secrets are closed to other users of the machine.
//! - A directory that this node had and does not find is missing: the empty place where its disk should be is left alone. So is one that it
//!   had and cannot read or write, unless that holds the metadata log.
//! - The cluster id is that of the directories; a new cluster takes the one that was given, or a random one. A node that never
//!   joined its cluster accepts another id.

pub(crate) mod boot_id;
mod meta_properties;
mod metadata_log;
mod permissions;
mod unjoined;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use stream_config::{ServerConfig, Source};
use stream_disk::{Disk, DiskLock, is_out_of_descriptors, wait_for_descriptor};
use stream_host::Host;
use stream_partition::KnownDir;
use stream_partition::dirs::known;
use stream_quorum::{LogPresence, log_presence};
use stream_types::{NodeId, Uuid};

use crate::clock;
use meta_properties::MetaProperties;

pub use permissions::{close_to_others, hand_over};

const META_PROPERTIES: &str = "meta.properties";
pub(crate) const LOCK: &str = ".lock";
/// Our metadata log.
pub const METADATA_DIR: &str = "hanzo-metadata";
/// Kafka's.
pub const KAFKA_METADATA_DIR: &str = "__cluster_metadata-0";
/// The name of Kafka's once it is of no more use.
pub const ADOPTED_DIR: &str = "__cluster_metadata-0.adopted";
/// Marks the first log directory while `restore` fills the directories.
pub const RESTORING: &str = "hanzo-restore-incomplete";
/// The advice for a sole voter whose metadata log is damaged or lost.
pub(crate) const RECOVER_METADATA: &str = "`hanzo-stream recover-metadata --dry-run` shows how to restore the metadata beside the partitions, or to accept the loss";
const META_BYTES_MAX: usize = 64 * 1024;

/// The data directories of this process, for as long as the value lives.
#[derive(Debug)]
pub struct DataDir {
    /// The cluster that the directories belong to.
    pub cluster_id: String,
    /// Which of `log_dirs` also holds the metadata log.
    pub(crate) metadata_index: usize,
    /// The id of that directory; it stays for ever.
    pub directory_id: Uuid,
    /// Those that are there, in the order of `log.dirs`; never empty.
    pub log_dirs: Vec<LogDir>,
    /// Those that this node had, and that are not there or have failed.
    pub(crate) missing: Vec<KnownDir>,
    /// The system's error for each of those that has failed, by its path there.
    pub(crate) failures: BTreeMap<PathBuf, String>,
    /// Whether the cluster id was made or taken just now.
    pub(crate) is_new: bool,
    /// Whether the metadata log is lost, and has to be copied from the other nodes.
    copies_metadata: bool,
}

/// One of `log.dirs`.
#[derive(Debug)]
pub struct LogDir {
    /// The directory.
    pub path: PathBuf,
    /// `directory.id` (KIP-858).
    pub id: Uuid,
    /// This node had it before this start.
    pub(crate) is_known: bool,
    _lock: Box<dyn DiskLock>,
}

impl DataDir {
    /// `hanzo-metadata/`.
    pub fn metadata_dir(&self) -> PathBuf {
        self.log_dirs[self.metadata_index].path.join(METADATA_DIR)
    }

    /// The directories that are there, in the order of `log.dirs`.
    pub(crate) fn paths(&self) -> Vec<PathBuf> {
        self.log_dirs.iter().map(|dir| dir.path.clone()).collect()
    }

    /// Their ids.
    pub(crate) fn directory_ids(&self) -> Vec<Uuid> {
        self.log_dirs.iter().map(|dir| dir.id).collect()
    }

    /// Goes on without the directory at `index`, which then counts as missing.
    pub(crate) fn set_failed(&mut self, index: usize, reason: String) {
        assert!(index != self.metadata_index, "a node needs its metadata log");
        let dir = self.log_dirs.remove(index);
        if index < self.metadata_index {
            self.metadata_index -= 1;
        }

        let known = KnownDir::new(dir.id, &dir.path);
        self.failures.insert(known.path.clone(), reason);
        self.missing.push(known);
    }
}

/// Why the data directories cannot be used; the process exits with 2.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    #[error(
        "data directory {} is in use by another process; stop that one, or give this one another with --data-dir",
        dir.display()
    )]
    InUse { dir: PathBuf },
    #[error("cannot {action} data directory {}: {error}; make it writable, or choose another with --data-dir", dir.display())]
    Unusable { dir: PathBuf, action: &'static str, error: io::Error },
    #[error(
        "data directory {} belongs to cluster {found}, not to {wanted}; choose another with --data-dir, or configure \
         cluster {found}",
        dir.display()
    )]
    OtherCluster { dir: PathBuf, found: String, wanted: String },
    #[error(
        "data directory {} belongs to node {found}, not to node {wanted}; choose another with --data-dir, or set node.id={found}",
        dir.display()
    )]
    OtherNode { dir: PathBuf, found: NodeId, wanted: NodeId },
    #[error("data directory {} cannot be trusted: {problem}; restore it, or choose another with --data-dir", dir.display())]
    Suspect { dir: PathBuf, problem: String },
    #[error(
        "data directory {} is that of an Apache Kafka node; 'hanzo-stream adopt' takes it over, or choose another with --data-dir",
        dir.display()
    )]
    ApacheKafka { dir: PathBuf },
    #[error(
        "the metadata log, {METADATA_DIR}, is in none of log.dirs, though they belong to a cluster; partitions: {found}; mount or restore the \
         directory that held it, or list it in log.dirs; if it is lost, {RECOVER_METADATA}"
    )]
    NoMetadataLog { found: String },
    #[error("the metadata log in {} is empty, but there are partitions; {RECOVER_METADATA}", dir.display())]
    EmptyMetadataLog { dir: PathBuf },
    #[error(
        "there is a metadata log, {METADATA_DIR}, in {} and in {}; remove from log.dirs the directory that belongs to \
         another cluster or is an old copy",
        one.display(),
        other.display()
    )]
    TwoMetadataLogs { one: PathBuf, other: PathBuf },
    #[error(
        "zookeeper.connect ({given}) is how brokers of earlier Kafka releases find each other; here, on an empty data directory, each of them \
         would become a cluster of its own: for a single broker add offsets.topic.replication.factor=1, for several add \
         process.roles=broker,controller and controller.quorum.voters=1@HOST:9094,2@HOST:9094,3@HOST:9094"
    )]
    ZooKeeperCluster { given: Source },
    #[error(
        "controller.quorum.voters lists several nodes, and this data directory belongs to no cluster yet: set hanzo.cluster.id to the id that \
         'hanzo-stream cluster status' prints for the cluster that this node joins; for a new cluster to the same text on every node, such as \
         hanzo.cluster.id={example}"
    )]
    UnnamedCluster { example: Uuid },
    #[error("data directory {} holds a restore that has not finished: run `hanzo-stream restore` again", dir.display())]
    Restoring { dir: PathBuf },
}

impl DataDirError {
    /// Whether another process holds a directory, which it may be about to give up.
    pub(crate) fn may_pass(&self) -> bool {
        matches!(self, DataDirError::InUse { .. })
    }
}

/// Locks and checks every directory of `log.dirs`, and formats those that are empty.
///
/// # Errors
/// When a directory cannot be used; directories that have data are unchanged then.
pub(crate) fn open(host: &dyn Host, config: &ServerConfig) -> Result<DataDir, DataDirError> {
    refuse_unfinished_restore(config)?;
    refuse_zookeeper_cluster(host, config)?;
    refuse_unnamed_cluster(host, config)?;
    refuse_empty_log(host, config)?;
    let data_dir = format_dirs(host, config, config.cluster_id.clone(), !config.is_sole_voter())?;
    if data_dir.copies_metadata {
        let dir = data_dir.metadata_dir();
        tracing::warn!(
            "this node has no metadata log: it keeps its partitions, and copies the log from the others into {}",
            dir.display()
        );
        let begun = stream_quorum::begin_copy(host.disk(), &dir);
        begun.map_err(|error| unusable(&dir, "write to")(io::Error::other(error)))?;
    }
    Ok(data_dir)
}

/// As `open`, for this cluster, and without the checks that concern only the start of a broker.
///
/// # Errors
/// When a directory cannot be used.
pub fn format(host: &dyn Host, config: &ServerConfig, cluster_id: Option<String>) -> Result<DataDir, DataDirError> {
    let mut data_dir = format_dirs(host, config, cluster_id, false)?;
    match data_dir.failures.pop_first() {
        Some((dir, reason)) => Err(unusable(&dir, "use")(io::Error::other(reason))),
        None => Ok(data_dir),
    }
}

fn format_dirs(
    host: &dyn Host,
    config: &ServerConfig,
    cluster_id: Option<String>,
    has_peers: bool,
) -> Result<DataDir, DataDirError> {
    let wanted = Wanted { node_id: config.node_id, cluster_id, dirs: config.log_dirs.clone(), has_peers };
    let data_dir = open_on(&*host.disk(), &wanted, &mut || Uuid::from_random(clock::random_16()))?;
    let log_dir = &data_dir.log_dirs[data_dir.metadata_index].path;
    permissions::create_metadata_dir(host, log_dir).map_err(unusable(log_dir, "create the metadata log in"))?;
    for dir in &data_dir.log_dirs {
        close_to_others(&dir.path);
    }
    Ok(data_dir)
}

/// Whether [`open`] would find the metadata log, or may begin one; changes nothing, and needs no lock.
///
/// # Errors
/// When it would not.
pub(crate) fn look_for_metadata(host: &dyn Host, config: &ServerConfig) -> Result<(), DataDirError> {
    refuse_unfinished_restore(config)?;
    refuse_empty_log(host, config)?;
    let is_copied = !config.is_sole_voter() && metadata_log::place_for_copy(&*host.disk(), &config.log_dirs).is_some();
    if is_copied { Ok(()) } else { locate_metadata(host, config) }
}

/// Whether the directories of a node that has joined a cluster have the configured ids; needs no lock.
///
/// # Errors
/// When they belong to another node or cluster.
pub(crate) fn verify_ids(host: &dyn Host, config: &ServerConfig) -> Result<(), DataDirError> {
    let disk = &*host.disk();
    let Ok(Some(holder)) = metadata_log::find(disk, &config.log_dirs) else { return Ok(()) };
    if log_presence(disk, &config.log_dirs[holder].join(METADATA_DIR)) == LogPresence::Absent {
        return Ok(());
    }

    let metas: Vec<_> = config.log_dirs.iter().filter_map(|dir| Some((dir, read_meta(disk, dir).ok()??))).collect();
    check(config.node_id, config.cluster_id.clone(), metas.iter().map(|(dir, meta)| (*dir, meta))).map(drop)
}

/// As `look_for_metadata`, also during a restore.
///
/// # Errors
/// When the metadata log is missing or ambiguous.
pub fn locate_metadata(host: &dyn Host, config: &ServerConfig) -> Result<(), DataDirError> {
    metadata_log::find(&*host.disk(), &config.log_dirs)?;
    refuse_zookeeper_cluster(host, config)?;
    refuse_unnamed_cluster(host, config)
}

/// Log directories that this node had and that are not there now; needs no lock.
pub fn missing(host: &dyn Host, config: &ServerConfig) -> Vec<PathBuf> {
    let Ok(Some(holder)) = metadata_log::find(&*host.disk(), &config.log_dirs) else { return Vec::new() };
    let known = known::read(&*host.disk(), &config.log_dirs[holder]).unwrap_or_default();
    let id = |dir: &PathBuf| read_meta(&*host.disk(), dir).ok()??.directory_id;
    let here: Vec<Uuid> = config.log_dirs.iter().filter_map(id).collect();
    known.into_iter().filter(|known| !here.contains(&known.id)).map(|known| known.path).collect()
}

/// Whether the directories belong to no cluster yet; needs no lock.
pub fn is_new(host: &dyn Host, config: &ServerConfig) -> bool {
    matches!(metadata_log::find(&*host.disk(), &config.log_dirs), Ok(None))
}

/// As [`is_new`], and also after a start that formatted the directories and never joined a cluster.
pub(crate) fn has_no_cluster(host: &dyn Host, config: &ServerConfig) -> bool {
    let disk = &*host.disk();
    match metadata_log::find(disk, &config.log_dirs) {
        Ok(Some(holder)) => {
            log_presence(disk, &config.log_dirs[holder].join(METADATA_DIR)) == LogPresence::Absent
                && metadata_log::place_for_copy(disk, &config.log_dirs).is_none()
        }
        Ok(None) => true,
        Err(_) => false,
    }
}

fn refuse_unfinished_restore(config: &ServerConfig) -> Result<(), DataDirError> {
    match config.log_dirs.iter().find(|dir| dir.join(RESTORING).exists()) {
        Some(dir) => Err(DataDirError::Restoring { dir: dir.clone() }),
        None => Ok(()),
    }
}

/// A sole voter would found a new cluster, in which every partition is a stray.
fn refuse_empty_log(host: &dyn Host, config: &ServerConfig) -> Result<(), DataDirError> {
    let lost = config.is_sole_voter().then(|| metadata_log::place_for_copy(&*host.disk(), &config.log_dirs)).flatten();
    match lost.map(|index| config.log_dirs[index].join(METADATA_DIR)) {
        Some(dir) if wait_for_descriptor(|| host.disk().list(&dir)).is_ok() => {
            Err(DataDirError::EmptyMetadataLog { dir })
        }
        _ => Ok(()),
    }
}

fn refuse_zookeeper_cluster(host: &dyn Host, config: &ServerConfig) -> Result<(), DataDirError> {
    match config.waits_for_zookeeper() {
        Some(given) if is_new(host, config) => Err(DataDirError::ZooKeeperCluster { given }),
        _ => Ok(()),
    }
}

/// Each node would make an id of its own, and then not know the others.
fn refuse_unnamed_cluster(host: &dyn Host, config: &ServerConfig) -> Result<(), DataDirError> {
    if config.is_sole_voter() || config.cluster_id.is_some() || !is_new(host, config) {
        return Ok(());
    }
    Err(DataDirError::UnnamedCluster { example: Uuid::from_random(clock::random_16()) })
}

/// What the configuration asks for.
#[derive(Debug)]
struct Wanted {
    node_id: NodeId,
    cluster_id: Option<String>,
    dirs: Vec<PathBuf>,
    /// Other nodes have the metadata log too.
    has_peers: bool,
}

/// A directory that is locked and, unless it has to be formatted, identified.
#[derive(Debug)]
struct Candidate {
    path: PathBuf,
    lock: Box<dyn DiskLock>,
    meta: Option<MetaProperties>,
}

impl Candidate {
    fn directory_id(&self) -> Option<Uuid> {
        self.meta.as_ref()?.directory_id
    }
}

/// The directories that can be used, and the others as in [`DataDir`].
struct Inspected {
    candidates: Vec<Candidate>,
    missing: Vec<KnownDir>,
    failures: BTreeMap<PathBuf, String>,
}

fn open_on(disk: &dyn Disk, wanted: &Wanted, new_id: &mut dyn FnMut() -> Uuid) -> Result<DataDir, DataDirError> {
    let copy = wanted.has_peers.then(|| metadata_log::place_for_copy(disk, &wanted.dirs)).flatten();
    let holder = copy.map_or_else(|| metadata_log::find(disk, &wanted.dirs), |index| Ok(Some(index)));
    let known = match &holder {
        Ok(Some(index)) => {
            let dir = &wanted.dirs[*index];
            known::read(disk, dir).map_err(unusable(dir, "read hanzo-log-dirs of"))?
        }
        _ => Vec::new(),
    };
    // Directories that have data are looked at before anything is made of an empty place.
    let (blank, filled): (Vec<_>, Vec<_>) = wanted.dirs.iter().partition(|dir| is_blank(disk, dir));
    // A metadata log that seems lost may be in the very directory that cannot be read.
    let is_needed = |dir: &Path| copy.is_some() || matches!(holder, Ok(Some(index)) if wanted.dirs[index] == dir);
    let Inspected { mut candidates, mut missing, failures } = inspect_all(disk, &filled, &known, is_needed)?;
    if holder.is_ok() {
        unjoined::accept_cluster_id(disk, wanted, &known, &mut candidates)?;
    }
    let metas = candidates.iter().filter_map(|candidate| Some((&candidate.path, candidate.meta.as_ref()?)));
    let cluster = check(wanted.node_id, wanted.cluster_id.clone(), metas)?;
    let metadata_index = holder?.unwrap_or(0);
    if let Some(dir) = copy.map(|index| &wanted.dirs[index]) {
        // A crash may have come after it got a new id.
        missing.retain(|missing| missing.path != known::one_line(dir));
        candidates
            .iter_mut()
            .filter(|candidate| candidate.path == *dir)
            .try_for_each(|holder| renew_id(disk, holder, new_id()))?;
    }
    for dir in blank {
        let place = known::one_line(dir);
        if !missing.iter().any(|missing| missing.path == place) {
            candidates.push(make(disk, dir)?);
        }
    }
    let is_new = cluster.is_none();
    let cluster_id = cluster.or_else(|| wanted.cluster_id.clone()).unwrap_or_else(|| new_id().to_string());
    let mut log_dirs = Vec::new();
    for path in &wanted.dirs {
        let Some(index) = candidates.iter().position(|candidate| candidate.path == *path) else { continue };
        let Candidate { path, lock, meta } = candidates.swap_remove(index);
        let id = match meta.as_ref().and_then(|meta| meta.directory_id) {
            Some(id) => id,
            None => {
                let id = new_id();
                let meta =
                    MetaProperties { cluster_id: cluster_id.clone(), node_id: wanted.node_id, directory_id: Some(id) };
                disk.replace(&path.join(META_PROPERTIES), meta.to_text().as_bytes())
                    .map_err(unusable(&path, "format"))?;
                id
            }
        };
        let is_known = known.iter().any(|known| known.id == id);
        log_dirs.push(LogDir { path, id, is_known, _lock: lock });
    }
    let holder = &wanted.dirs[metadata_index];
    let metadata_index = log_dirs.iter().position(|dir| dir.path == *holder).unwrap_or(0);
    let here = log_dirs.iter().map(|dir| KnownDir::new(dir.id, &dir.path));
    let now_known: Vec<KnownDir> = here.chain(missing.iter().cloned()).collect();
    // A single directory has nothing to be missed from.
    if now_known != known && now_known.len() > 1 {
        known::write(disk, holder, &now_known).map_err(unusable(holder, "write hanzo-log-dirs of"))?;
    }
    let directory_id = log_dirs[metadata_index].id;
    let copies_metadata = copy.is_some();
    Ok(DataDir { cluster_id, metadata_index, directory_id, log_dirs, missing, failures, is_new, copies_metadata })
}

/// Inspects the directories that are not blank. One that fails counts as missing if the node had a disk there, and can start without it.
fn inspect_all(
    disk: &dyn Disk,
    dirs: &[&PathBuf],
    known: &[KnownDir],
    is_needed: impl Fn(&Path) -> bool,
) -> Result<Inspected, DataDirError> {
    let mut candidates = Vec::new();
    let mut failed = Vec::new();
    for dir in dirs {
        match inspect(disk, dir) {
            Err(DataDirError::Unusable { dir, action, error })
                if !is_needed(&dir) && !is_out_of_descriptors(&error) =>
            {
                failed.push((dir, action, error));
            }
            inspected => candidates.push(inspected?),
        }
    }

    let is_there = |known: &KnownDir| candidates.iter().any(|candidate| candidate.directory_id() == Some(known.id));
    let missing: Vec<KnownDir> = known.iter().filter(|known| !is_there(known)).cloned().collect();

    let mut failures = BTreeMap::new();
    for (dir, action, error) in failed {
        // Only a directory that is missing keeps its partitions from restarting empty.
        let path = known::one_line(&dir);
        if !missing.iter().any(|missing| missing.path == path) {
            return Err(DataDirError::Unusable { dir, action, error });
        }
        failures.insert(path, format!("cannot {action} the directory: {error}"));
    }
    Ok(Inspected { candidates, missing, failures })
}

/// The id of the metadata log's directory is that of a voter, whose votes are lost.
fn renew_id(disk: &dyn Disk, holder: &mut Candidate, id: Uuid) -> Result<(), DataDirError> {
    let Some(meta) = holder.meta.as_mut().filter(|meta| meta.directory_id.is_some()) else { return Ok(()) };
    replace_property(disk, &holder.path, "directory.id", &id.to_string())?;
    meta.directory_id = Some(id);
    Ok(())
}

/// Changes one key of `meta.properties`. The other lines stay, because one may guard a journal.
fn replace_property(disk: &dyn Disk, dir: &Path, key: &str, value: &str) -> Result<(), DataDirError> {
    let path = dir.join(META_PROPERTIES);
    let text = disk.read(&path, META_BYTES_MAX).map_err(unusable(dir, "read meta.properties of"))?;
    let text = String::from_utf8_lossy(&text);
    let kept: String =
        text.lines().filter(|line| !line.trim_start().starts_with(key)).flat_map(|line| [line, "\n"]).collect();
    let value = value.replace('\\', "\\\\");
    disk.replace(&path, format!("{kept}{key}={value}\n").as_bytes()).map_err(unusable(dir, "format"))
}

/// Whether there is nothing of a node in this directory, which need not exist.
fn is_blank(disk: &dyn Disk, dir: &Path) -> bool {
    match disk.list(dir) {
        Ok(entries) => !entries.iter().any(|entry| {
            entry.name == META_PROPERTIES || entry.is_dir && (entry.name == METADATA_DIR || is_partition(&entry.name))
        }),
        Err(error) => error.kind() == io::ErrorKind::NotFound,
    }
}

/// Creates the directory if there is none, and takes it.
fn make(disk: &dyn Disk, dir: &Path) -> Result<Candidate, DataDirError> {
    stream_disk::create_dir_durably(disk, dir).map_err(unusable(dir, "create"))?;
    inspect(disk, dir)
}

/// Locks a directory and reads what it says about itself.
fn inspect(disk: &dyn Disk, dir: &Path) -> Result<Candidate, DataDirError> {
    let entries = disk.list(dir).map_err(unusable(dir, "list"))?;
    let lock = disk.lock(&dir.join(LOCK)).map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => DataDirError::InUse { dir: dir.to_owned() },
        _ => unusable(dir, "lock")(error),
    })?;
    let suspect = |problem| DataDirError::Suspect { dir: dir.to_owned(), problem };
    let meta = read_meta(disk, dir)?;
    let has = |name: &str| entries.iter().any(|entry| entry.is_dir && entry.name == name);
    if has(KAFKA_METADATA_DIR) && !has(METADATA_DIR) {
        return Err(DataDirError::ApacheKafka { dir: dir.to_owned() });
    }
    let log = entries.iter().find(|entry| entry.is_dir && (entry.name == METADATA_DIR || is_partition(&entry.name)));
    if let (None, Some(log)) = (&meta, log) {
        return Err(suspect(format!("it holds {} but no meta.properties", log.name.escape_debug())));
    }
    Ok(Candidate { path: dir.to_owned(), lock, meta })
}

/// What a directory says about itself, if anything.
fn read_meta(disk: &dyn Disk, dir: &Path) -> Result<Option<MetaProperties>, DataDirError> {
    match disk.read(&dir.join(META_PROPERTIES), META_BYTES_MAX) {
        Ok(bytes) => {
            let meta = MetaProperties::parse(&bytes);
            meta.map(Some).map_err(|problem| DataDirError::Suspect { dir: dir.to_owned(), problem })
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(unusable(dir, "read meta.properties of")(error)),
    }
}

fn is_partition(name: &str) -> bool {
    name.rsplit_once('-').is_some_and(|(topic, number)| !topic.is_empty() && number.parse::<u32>().is_ok())
}

/// Whether all directories are of this node and of one cluster, which is returned if there is one.
fn check<'a>(
    node_id: NodeId,
    mut cluster_id: Option<String>,
    metas: impl Iterator<Item = (&'a PathBuf, &'a MetaProperties)>,
) -> Result<Option<String>, DataDirError> {
    let mut directory_ids: Vec<Uuid> = Vec::new();
    let mut formatted = false;
    for (path, meta) in metas {
        formatted = true;
        match &cluster_id {
            Some(wanted) if *wanted != meta.cluster_id => {
                let (found, wanted) = (meta.cluster_id.clone(), wanted.clone());
                return Err(DataDirError::OtherCluster { dir: path.clone(), found, wanted });
            }
            _ => cluster_id = Some(meta.cluster_id.clone()),
        }
        if meta.node_id != node_id {
            return Err(DataDirError::OtherNode { dir: path.clone(), found: meta.node_id, wanted: node_id });
        }
        if let Some(id) = meta.directory_id {
            if directory_ids.contains(&id) {
                let problem = format!("its directory.id {id} is also that of another directory");
                return Err(DataDirError::Suspect { dir: path.clone(), problem });
            }
            directory_ids.push(id);
        }
    }
    Ok(cluster_id.filter(|_| formatted))
}

fn unusable(dir: &Path, action: &'static str) -> impl FnOnce(io::Error) -> DataDirError {
    move |error| DataDirError::Unusable { dir: dir.to_owned(), action, error }
}

#[cfg(test)]
mod tests;
