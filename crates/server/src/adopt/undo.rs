//! `hanzo-stream adopt --undo`: the data directory of a stopped node becomes Apache Kafka's again.
//!
//! ```text
//! hanzo-metadata/__cluster_metadata-0.writing/   written, synced, read back
//!   -> __cluster_metadata-0/
//! __cluster_metadata-0.adopted/ -> __cluster_metadata-0/kafka-metadata.old/
//! hanzo-metadata/ -> __cluster_metadata-0/hanzo-metadata.old/        last: from here on the directory is Kafka's
//! ```
//! - Before the last rename the directory is ours: Kafka refuses it, `server` starts on it and loses nothing, and another `--undo`
//!   begins anew with what is in our log by then.
//! - Kafka does not look at the two old logs. The next undo after another adoption removes them.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use stream_disk::memory::MemoryDisk;
use stream_disk::{Disk, DiskLock};
use stream_log::delete::{Mark, marked_as};
use stream_log::set_aside;
use stream_metadata::MetadataImage;
use stream_metadata::adoption::{KafkaMetadata, WayBack};
use stream_partition::dirs::recover;
use stream_quorum::NodeConfig;
use stream_types::{NodeId, TopicPartition, Uuid, WallMillis};

use super::carry_out::{ReadBack, read_back};
use super::error::{AdoptError, io_error};
use super::kafka_files::read_metadata;
use super::state_topics::StateTopics;
use super::survey::{self, KafkaDir};
use super::{ADOPTED_DIR, KAFKA_METADATA_DIR, METADATA_DIR, finish};

/// Kafka's new metadata log while it is being written, inside ours.
const WRITING_DIR: &str = "__cluster_metadata-0.writing";
/// Our metadata log, inside Kafka's new one.
const OURS_OLD: &str = "hanzo-metadata.old";
/// The one that Kafka had before the adoption, beside it.
const KAFKAS_OLD: &str = "kafka-metadata.old";
/// Largest file of our metadata log (bytes): the quorum reads no larger one either.
const FILE_BYTES_MAX: usize = 1024 * 1024 * 1024;

/// What an undo would make of the directories; nothing is changed by looking.
#[derive(Debug)]
pub(crate) struct Undo {
    pub(crate) cluster_id: String,
    pub(crate) node_id: NodeId,
    /// The one with the metadata log first.
    pub(crate) dirs: Vec<KafkaDir>,
    pub(crate) image: MetadataImage,
    pub(crate) state: StateTopics,
    pub(crate) way: WayBack,
    _locks: Vec<Box<dyn DiskLock>>,
}

/// The directory that was given back before, where none of them has a metadata log of ours.
pub(super) fn undone_before(disk: &dyn Disk, paths: &[PathBuf]) -> Option<PathBuf> {
    let has = |path: PathBuf| disk.list(&path).is_ok();
    // The last rename leads from one directory into another: a power loss may keep only its first half, and then our old log is gone.
    let is_undone =
        |dir: &&PathBuf| [OURS_OLD, KAFKAS_OLD].iter().any(|old| has(dir.join(KAFKA_METADATA_DIR).join(old)));
    if paths.iter().any(|dir| has(dir.join(METADATA_DIR))) { None } else { paths.iter().find(is_undone).cloned() }
}

impl Undo {
    /// Looks into every directory, which stays locked as long as the value lives.
    pub(super) fn of(disk: &dyn Disk, paths: &[PathBuf], seed: u64) -> Result<Undo, AdoptError> {
        let has_ours = |path: &PathBuf| disk.list(&path.join(METADATA_DIR)).is_ok();
        let first = paths.iter().position(has_ours).ok_or_else(|| AdoptError::NotOurs { dir: paths[0].clone() })?;
        let mut locks = Vec::new();
        for path in paths {
            locks.extend(survey::lock_existing(disk, path)?);
        }
        let (cluster_id, node_id, mut dirs) = survey::look_into_all(disk, paths)?;
        dirs.swap(0, first);
        let dir = &dirs[0];
        let config = NodeConfig {
            node_id,
            directory_id: dir.id.unwrap_or_default(),
            cluster_id: Some(cluster_id.clone()),
            new_cluster_id: cluster_id.clone(),
            voters: vec![node_id],
        };
        let ReadBack { image, applied, .. } = read_ours(disk, &dir.path, config, seed)?;
        let before = read_kafkas(disk, &dir.path, &cluster_id);
        let mut way = WayBack::decide(&image, node_id, applied, before.as_ref().ok());
        if let Err(reason) = before {
            way.changed
                .push(format!("{reason}: feature levels are set to those that every release since 3.7 supports"));
        }
        judge(&dirs, &image, &mut way);
        let state = StateTopics::read(disk, &dirs)?;
        state.check_way_back(&mut way);
        Ok(Undo { cluster_id, node_id, dirs, image, state, way, _locks: locks })
    }

    /// The log directory that has the metadata log.
    pub(crate) fn metadata_dir(&self) -> &Path {
        &self.dirs[0].path
    }

    /// Gives the directory back. `hand_over` is called with the new metadata log, before Kafka can see it, and its log directory.
    pub(super) fn carry_out(
        &self,
        disk: &Arc<dyn Disk>,
        now: WallMillis,
        hand_over: impl Fn(&Path, &Path) -> io::Result<()>,
    ) -> Result<(), AdoptError> {
        assert!(self.way.refused.is_empty(), "what is refused is not carried out");
        self.recover(disk, now)?;
        let (disk, dir) = (&**disk, self.metadata_dir());
        // An adoption that was broken off before its last step.
        finish(disk, dir)?;
        let (ours, kafkas, adopted) = (dir.join(METADATA_DIR), dir.join(KAFKA_METADATA_DIR), dir.join(ADOPTED_DIR));
        let writing = ours.join(WRITING_DIR);
        self.write(disk, &writing, now)?;
        hand_over(&writing, dir).map_err(io_error("change the owner of", &writing))?;
        // It has to be there for good before it moves: otherwise a power loss may leave neither log.
        disk.sync_dir(&ours).map_err(io_error("sync", &ours))?;
        // What an undo that was broken off has left there, or a Kafka that was started too early.
        remove(disk, &kafkas)?;
        rename(disk, &writing, &kafkas)?;
        disk.sync_dir(dir).map_err(io_error("sync", dir))?;
        if disk.list(&adopted).is_ok() {
            remove(disk, &adopted.join(OURS_OLD))?;
            remove(disk, &adopted.join(KAFKAS_OLD))?;
            rename(disk, &adopted, &kafkas.join(KAFKAS_OLD))?;
            disk.sync_dir(&kafkas).map_err(io_error("sync", &kafkas))?;
            disk.sync_dir(dir).map_err(io_error("sync", dir))?;
        }
        rename(disk, &ours, &kafkas.join(OURS_OLD))?;
        disk.sync_dir(&kafkas).map_err(io_error("sync", &kafkas))?;
        disk.sync_dir(dir).map_err(io_error("sync", dir))
    }

    /// Ends what a crash left half done in the logs: Kafka would read some of it in another way.
    fn recover(&self, disk: &Arc<dyn Disk>, now: WallMillis) -> Result<(), AdoptError> {
        let topic_id = |place: &TopicPartition| {
            let topic = self.image.topic(&place.topic)?;
            topic.partition(place.partition).map(|_| topic.id)
        };
        let broker_epoch = self.image.broker(self.node_id).map_or(-1, |broker| broker.epoch);
        for dir in self.dirs.iter().filter(|dir| !dir.clean) {
            if let Some(damage) = recover(disk, &dir.path, topic_id, broker_epoch, now)?.damage_message(&dir.path) {
                eprintln!("warning: {damage}");
            }
        }
        for (dir, own) in
            self.dirs.iter().flat_map(|dir| [set_aside::DIR, stream_log::hard_links::DIR].map(|own| (&dir.path, own)))
        {
            if disk.list(&dir.join(own)).is_ok() {
                // Kafka refuses to start with a directory that is not named like a partition.
                let id = Uuid(i128::from(now.0).to_be_bytes());
                rename(&**disk, &dir.join(own), &marked_as(&dir.join(format!("{own}-0")), id, Mark::Stray))?;
                disk.sync_dir(dir).map_err(io_error("sync", dir))?;
            }
        }
        Ok(())
    }

    /// Writes Kafka's new metadata log, and reads it as Kafka will.
    fn write(&self, disk: &dyn Disk, writing: &Path, now: WallMillis) -> Result<(), AdoptError> {
        let contradiction = |source| AdoptError::Contradiction { dir: self.metadata_dir().to_owned(), source };
        let wanted = self.way.image(&self.cluster_id).map_err(contradiction)?;
        let snapshot = self.way.snapshot(now).map_err(contradiction)?;
        remove(disk, writing)?;
        disk.create_dir(writing).map_err(io_error("create", writing))?;
        let file = writing.join(self.way.file_name());
        disk.replace(&file, &snapshot).map_err(io_error("write", &file))?;
        let written = disk.read(&file, FILE_BYTES_MAX).map_err(io_error("read", &file))?;
        let mut read = KafkaMetadata::new(&self.cluster_id);
        if read.take_snapshot(written.into(), self.way.end()).is_err() || *read.image() != wanted {
            return Err(AdoptError::Proposal("what was written reads back differently".to_owned()));
        }
        Ok(())
    }
}

/// What the directories and their topics say about going back.
fn judge(dirs: &[KafkaDir], image: &MetadataImage, way: &mut WayBack) {
    for dir in dirs.iter().filter(|dir| !dir.clean) {
        way.changed.push(format!(
            "hanzo-stream did not stop cleanly in {}: its logs are recovered first, and incomplete writes are \
             truncated",
            dir.path.display()
        ));
    }
    for topic in image.topics().iter().filter(|topic| image.is_tiered(&topic.name)) {
        way.refused.push(format!(
            "topic {} keeps records in tiered storage, which Apache Kafka cannot read; delete it, or set \
             remote.storage.enable=false and remote.log.delete.on.disable=true, which deletes those records",
            topic.name
        ));
    }
    let held: BTreeSet<&TopicPartition> = dirs.iter().flat_map(|dir| &dir.partitions).map(|(place, _)| place).collect();
    let all = image.topics().iter().flat_map(|topic| {
        topic.partitions.keys().map(|index| TopicPartition::new(&*topic.name, *index)).collect::<Vec<_>>()
    });
    if let Some(missing) = all.into_iter().find(|place| !held.contains(place)) {
        way.refused.push(format!("{missing} has no directory here; name every one of log.dirs"));
    }
}

/// The metadata as our log has it. A copy in memory is opened: the quorum writes when it starts.
pub(super) fn read_ours(disk: &dyn Disk, dir: &Path, config: NodeConfig, seed: u64) -> Result<ReadBack, AdoptError> {
    let ours = dir.join(METADATA_DIR);
    let copy: Arc<dyn Disk> = Arc::new(MemoryDisk::new(seed));
    let place = Path::new("/").join(METADATA_DIR);
    copy.create_dir(&place).map_err(io_error("copy", &ours))?;
    for entry in disk.list(&ours).map_err(io_error("list", &ours))?.into_iter().filter(|entry| !entry.is_dir) {
        let path = ours.join(&entry.name);
        let bytes = disk.read(&path, FILE_BYTES_MAX).map_err(io_error("read", &path))?;
        copy.replace(&place.join(&entry.name), &bytes).map_err(io_error("copy", &path))?;
    }
    let read = read_back(&copy, &place, config, seed)?;
    if !read.leads {
        let reason =
            "its metadata quorum has other voters, and this node cannot tell what they have committed".to_owned();
        return Err(AdoptError::Kept { dir: dir.to_owned(), reason });
    }
    Ok(read)
}

/// The metadata log that Kafka had before the adoption. Without it there are no levels to go back to; the error says why, for people.
fn read_kafkas(disk: &dyn Disk, dir: &Path, cluster_id: &str) -> Result<KafkaMetadata, String> {
    let name = if disk.list(&dir.join(ADOPTED_DIR)).is_ok() { ADOPTED_DIR } else { KAFKA_METADATA_DIR };
    match read_metadata(disk, dir, name, cluster_id) {
        Ok(read) => Ok(read.metadata),
        Err(_) if disk.list(&dir.join(name)).is_err() => Err(format!("{ADOPTED_DIR} is not there any more")),
        Err(error) => Err(format!("{name} cannot be read ({error})")),
    }
}

/// Removes a directory, if it is there.
fn remove(disk: &dyn Disk, dir: &Path) -> Result<(), AdoptError> {
    if disk.list(dir).is_err() {
        return Ok(());
    }
    disk.remove_dir_all(dir).map_err(io_error("remove", dir))
}

fn rename(disk: &dyn Disk, from: &Path, to: &Path) -> Result<(), AdoptError> {
    disk.rename(from, to).map_err(io_error("rename", from))
}
