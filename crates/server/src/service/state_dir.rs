//! The state directory, `/var/lib/hanzo-stream`. Release 0.7.0 made it a link to `/var/lib/private/hanzo-stream`,
//! where a disk may be mounted. Neither is ever moved.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use stream_broker::offline::data_dir::METADATA_DIR;
use stream_broker::{linux_host, read_metadata};
use stream_metadata::MetadataImage;

use super::{cannot, may_exist};

pub(super) const META_PROPERTIES: &str = "meta.properties";
/// The `meta.properties` of an unused cluster, while the mark has its place.
const UNUSED_META_PROPERTIES: &str = "meta.properties.unused";
/// Releases 0.8.0 and 0.9.0 write this `meta.properties` here when the data is in `log.dirs`.
const MARK: &str = "version=moved\n";

#[derive(Clone, Debug)]
pub(super) struct StateDir(PathBuf);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Content {
    Empty,
    /// The single node that the installation has founded, and nothing else.
    Unused,
    /// One of those two, below the [`MARK`].
    Marked,
    /// Also whatever cannot be read.
    InUse,
}

impl StateDir {
    pub(super) fn find(path: &Path) -> StateDir {
        let public = StateDir(path.to_owned());
        let private = StateDir(path.with_file_name("private").join(path.file_name().unwrap_or_default()));

        // systemd used to recreate a link that was lost.
        let is_link_lost = !path.is_symlink() && private.0.is_dir() && public.content() == Content::Empty;
        if is_link_lost && private.content() == Content::InUse { private } else { public }
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }

    pub(super) fn is_among(&self, dirs: &[PathBuf]) -> bool {
        let real = fs::canonicalize(&self.0).unwrap_or_else(|_| self.0.clone());
        dirs.iter().any(|dir| *dir == self.0 || fs::canonicalize(dir).is_ok_and(|dir| dir == real))
    }

    pub(super) fn is_mount(&self) -> bool {
        let device = |path: &Path| fs::metadata(path).ok().map(|found| found.dev());
        device(&self.0) != self.0.parent().and_then(device)
    }

    /// Cheaper than [`Self::content`], which may replay the metadata log.
    pub(super) fn is_marked(&self) -> bool {
        fs::read_to_string(self.0.join(META_PROPERTIES)).is_ok_and(|text| text.starts_with(MARK))
    }

    pub(super) fn content(&self) -> Content {
        let meta = self.0.join(META_PROPERTIES);
        let metadata_log = self.0.join(METADATA_DIR);
        if self.is_marked() {
            return Content::Marked;
        }

        // Partitions count even if the metadata has lost their topics.
        let mut entries = fs::read_dir(&self.0).into_iter().flatten().flatten();
        if entries.any(|entry| is_partition(&entry.file_name().to_string_lossy())) {
            return Content::InUse;
        }
        if !may_exist(&meta) && !may_exist(&metadata_log) {
            return Content::Empty;
        }

        match read_metadata(&*linux_host(), &metadata_log) {
            Ok(Some(image)) if !is_in_use(&image) => Content::Unused,
            _ => Content::InUse,
        }
    }

    pub(super) fn unmark(&self) -> Result<(), String> {
        if !self.is_marked() {
            return Ok(());
        }

        let meta = self.0.join(META_PROPERTIES);
        let kept = self.0.join(UNUSED_META_PROPERTIES);
        let restored = if kept.exists() { fs::rename(&kept, &meta) } else { fs::remove_file(&meta) };
        restored.map_err(cannot("replace", &meta))
    }

    /// Only systemd's own link. Any other may lead to a disk that is not mounted.
    pub(super) fn remove_dangling_link(&self) -> Result<(), String> {
        if fs::read_link(&self.0).is_ok_and(|target| target.starts_with("private")) && !may_exist(&self.0) {
            fs::remove_file(&self.0).map_err(cannot("remove", &self.0))?;
        }
        Ok(())
    }
}

/// Whether a cluster has anything that a new one would lack.
pub(crate) fn is_in_use(image: &MetadataImage) -> bool {
    let security = image.security();
    image.topics().iter().any(|topic| !topic.is_internal())
        || security.scram.keys().next().is_some()
        || security.acls.values().next().is_some()
        || image.brokers().count() != 1
        || image.controllers().any(|controller| image.broker(controller.id).is_none())
        || image.store_claim() != Default::default()
}

/// Of a topic that is not internal.
fn is_partition(name: &str) -> bool {
    let Some((topic, index)) = name.rsplit_once('-') else { return false };
    index.parse::<u32>().is_ok() && !stream_metadata::image::is_internal_topic(topic)
}
