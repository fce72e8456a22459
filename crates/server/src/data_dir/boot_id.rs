//! Whether this machine has run since the node's last process: then everything is there that it wrote, synced or not.
//!
//! Linux gives itself a new id whenever it starts. Where the directory was moved to another machine, the id is another one too.

use std::fs;
use std::path::Path;

const OF_MACHINE: &str = "/proc/sys/kernel/random/boot_id";
/// In the directory of the metadata log.
const NOTED: &str = "boot-id";

/// Whether the machine has the id that was noted last.
pub(crate) fn is_known(metadata_dir: &Path) -> bool {
    let read = |path: &Path| fs::read_to_string(path).ok().filter(|id| !id.trim().is_empty());
    read(Path::new(OF_MACHINE)).is_some_and(|id| read(&metadata_dir.join(NOTED)) == Some(id))
}

/// Notes the machine's id. What is not noted only makes the next start more careful.
pub(crate) fn note(metadata_dir: &Path) {
    if is_known(metadata_dir) {
        return;
    }
    let noted = fs::read(OF_MACHINE).and_then(|id| fs::write(metadata_dir.join(NOTED), id));
    if let Err(error) = noted {
        tracing::debug!("cannot record this machine's boot id: {error}");
    }
}
