//! Faults of real files. Only a `file://` object store has any.

use std::ffi::{CStr, OsStr};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::Duration;

use crate::threads::{self, Wait, with_state};

const HANG_POLL: Duration = Duration::from_millis(50);

/// What happens to a thread that opens or removes a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FileFault {
    /// One call in so many gets `EIO`.
    Fails { one_in: u64 },
    /// The call takes effect when the fault ends, even if its caller has given up.
    Hangs,
    /// Each call waits up to so long, so concurrent ones change their order. It then meets the fault of that time.
    Delays { longest: Duration },
}

/// Applies the fault of this path, if it has one.
pub(crate) fn access(path: &CStr) -> io::Result<()> {
    let path = Path::new(OsStr::from_bytes(path.to_bytes()));
    let mut was_delayed = false;
    loop {
        let fault = with_state(|state| {
            let (_, fault) = state.file_fault.as_ref().filter(|(dir, _)| path.starts_with(dir))?;
            Some((*fault, state.now))
        });
        match fault.flatten() {
            Some((FileFault::Hangs, now)) => _ = threads::wait(Wait::Time, now + HANG_POLL),
            Some((FileFault::Delays { longest }, now)) if !was_delayed => {
                was_delayed = true;
                let delay = with_state(|state| state.random.up_to(longest)).unwrap_or_default();
                _ = threads::wait(Wait::Time, now + delay);
            }
            Some((FileFault::Fails { one_in }, _)) if with_state(|state| state.random.one_in(one_in)) == Some(true) => {
                return Err(io::Error::from_raw_os_error(libc::EIO));
            }
            _ => return Ok(()),
        }
    }
}
