//! Turns the bytes of a user's file into text. Parsers take that text, and know nothing of encodings.

use std::borrow::Cow;
use std::{fmt, io};

use encoding_rs::{Encoding, UTF_8};

/// Bytes that are not valid in the encoding of their file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MalformedText {
    /// The encoding that its byte order mark announces.
    announced: Option<&'static Encoding>,
}

/// Decodes UTF-8, or the UTF-16 that a byte order mark announces, as PowerShell's `>` writes it. The mark is dropped.
///
/// # Errors
/// For malformed bytes. Replacing them would silently change a password or a name.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, MalformedText> {
    let (text, _, is_malformed) = UTF_8.decode(bytes);
    if is_malformed {
        return Err(MalformedText { announced: Encoding::for_bom(bytes).map(|(encoding, _)| encoding) });
    }
    Ok(text)
}

impl MalformedText {
    /// Whether the file names its own encoding.
    pub fn has_byte_order_mark(self) -> bool {
        self.announced.is_some()
    }
}

impl fmt::Display for MalformedText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "it is not valid {}; save it as UTF-8", self.announced.unwrap_or(UTF_8).name())
    }
}

impl std::error::Error for MalformedText {}

impl From<MalformedText> for io::Error {
    fn from(error: MalformedText) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_selects_the_encoding() {
        for bytes in [&b"a\xc3\xa9"[..], b"\xef\xbb\xbfa\xc3\xa9", b"\xff\xfea\0\xe9\0", b"\xfe\xff\0a\0\xe9"] {
            assert_eq!(decode(bytes).unwrap(), "aé", "{bytes:?}");
        }
    }

    #[test]
    fn malformed_bytes_are_refused() {
        for (bytes, name) in [(&b"caf\xe9"[..], "UTF-8"), (b"\xff\xfea", "UTF-16LE"), (b"\xfe\xff\xd8\0", "UTF-16BE")] {
            assert_eq!(decode(bytes).unwrap_err().to_string(), format!("it is not valid {name}; save it as UTF-8"));
        }
    }
}
