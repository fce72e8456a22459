//! Reads a user's text file, in the encodings of [`text::decode`].

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

use stream_types::text;

/// The text of a file.
pub fn read(path: &Path) -> io::Result<String> {
    Ok(text::decode(&fs::read(path)?)?.into_owned())
}

/// The text of a file that has at most `bytes_max` bytes.
pub fn read_at_most(path: &Path, bytes_max: u64) -> io::Result<String> {
    read_from(File::open(path)?, bytes_max)
}

/// The text of an open file or a pipe. More than `bytes_max` bytes are [`io::ErrorKind::FileTooLarge`].
pub fn read_from(source: impl Read, bytes_max: u64) -> io::Result<String> {
    // One byte more shows that there is more.
    let mut bytes = Vec::new();
    source.take(bytes_max + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > bytes_max {
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, format!("it has more than {bytes_max} bytes")));
    }

    Ok(text::decode(&bytes)?.into_owned())
}
