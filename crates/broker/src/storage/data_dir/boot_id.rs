//! Whether this machine has run since the node's last process: then everything is there that it wrote, synced or not.
//!
//! Linux gives itself a new id whenever it starts. Where the directory was moved to another machine, the id is another one too.

use std::path::Path;

use stream_host::Host;

/// In the directory of the metadata log.
const NOTED: &str = "boot-id";

/// Whether the machine has the id that was noted last.
pub(crate) fn is_known(host: &dyn Host, metadata_dir: &Path) -> bool {
    host.boot_id()
        .is_some_and(|id| host.disk().read(&metadata_dir.join(NOTED), id.len()).is_ok_and(|noted| noted == id))
}

/// Notes the machine's id, without a sync. What is not noted only makes the next start more careful.
pub(crate) fn note(host: &dyn Host, metadata_dir: &Path) {
    let Some(id) = host.boot_id().filter(|_| !is_known(host, metadata_dir)) else { return };
    if let Err(error) = host.disk().create(&metadata_dir.join(NOTED)).and_then(|file| file.write_at(&id, 0)) {
        tracing::debug!("cannot record this machine's boot id: {error}");
    }
}
