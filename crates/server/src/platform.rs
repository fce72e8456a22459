//! What the process and the offline commands use of Linux alone, each with its fallback.
#![cfg_attr(not(target_os = "linux"), allow(unused))]

use std::fs::{self, File, OpenOptions};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::process::Command;

use stream_types::platform::uses_fallbacks;

/// A private file without a name, on the volume of `dir`.
pub(crate) fn unnamed_file(dir: &Path) -> Option<File> {
    #[cfg(target_os = "linux")]
    if !uses_fallbacks() {
        let flags = rustix::fs::OFlags::TMPFILE.bits().cast_signed();
        return OpenOptions::new().read(true).write(true).mode(0o600).custom_flags(flags).open(dir).ok();
    }
    // A named file could outlast a crash, and the next restore would refuse the directory as not empty.
    None
}

/// Whether the process was started with SIGHUP ignored, as by `nohup`. Call it before installing a handler.
pub(crate) fn ignores_hang_up() -> bool {
    if uses_fallbacks() {
        // A child inherits an ignored signal, so this shell survives only in that case.
        return Command::new("/bin/sh").args(["-c", "kill -HUP $$"]).status().is_ok_and(|status| status.success());
    }

    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    // One bit for each signal; SIGHUP is the first.
    ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).is_some_and(|mask| mask & 1 != 0)
}
