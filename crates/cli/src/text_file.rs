//! Text files as people save them: UTF-8 with or without a byte order mark, or UTF-16 with one, as PowerShell's `>` writes.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use stream_client::properties;

/// The text of a file, without its mark.
pub fn read(path: &Path) -> io::Result<String> {
    decode(&std::fs::read(path)?)
}

/// The same of a file that has at most so many bytes.
pub(crate) fn read_at_most(path: &Path, bytes_max: u64) -> io::Result<String> {
    let mut bytes = Vec::new();
    // One byte more shows that there is more.
    File::open(path)?.take(bytes_max + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > bytes_max {
        return Err(io::Error::other(format!("it has more than {bytes_max} bytes")));
    }
    decode(&bytes)
}

fn decode(bytes: &[u8]) -> io::Result<String> {
    let text = match bytes {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => properties::decode(bytes).map_err(io::Error::other)?,
        _ => str::from_utf8(bytes).map_err(|_| io::Error::other("it is not UTF-8"))?.into(),
    };
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_is_no_text() {
        for bytes in [&b"a,b\n"[..], b"\xef\xbb\xbfa,b\n", b"\xff\xfea\0,\0b\0\n\0"] {
            assert_eq!(decode(bytes).unwrap(), "a,b\n", "{bytes:?}");
        }
        assert_eq!(decode(b"caf\xe9").unwrap_err().to_string(), "it is not UTF-8");
    }
}
