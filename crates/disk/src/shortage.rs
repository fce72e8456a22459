//! Errors that say that there was too little of something, which may be there again later.

use std::io;

/// Whether space, quota or descriptors have run out.
pub fn is_no_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) || is_out_of_descriptors(error)
}

/// Whether this process, or the machine, may open no more files.
pub fn is_out_of_descriptors(error: &io::Error) -> bool {
    /// EMFILE and ENFILE.
    const TOO_MANY_OPEN_FILES: [i32; 2] = [24, 23];
    error.raw_os_error().is_some_and(|code| TOO_MANY_OPEN_FILES.contains(&code))
}
