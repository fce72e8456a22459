//! The modes of the files and directories that the process creates.

use rustix::fs::Mode;
use rustix::process::umask;

/// Adds all permissions of other users to the umask, which also reaches what the store's library creates. The group keeps what the
/// inherited umask leaves it, because Kubernetes gives a volume to a group (`fsGroup`).
pub fn close_new_files_to_others() {
    // A umask can be read only by setting one.
    let inherited = umask(Mode::RWXG | Mode::RWXO);
    umask(inherited | Mode::RWXO);
}
