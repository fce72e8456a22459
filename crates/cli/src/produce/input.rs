//! Files as `produce` takes them: as one value, or as lines that an editor has saved.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use bytes::Bytes;

use crate::error::{CliError, Tried};

/// The default of `socket.request.max.bytes`. A broker closes the connection on a larger request, without an error.
const VALUE_BYTES_MAX: u64 = 100 * 1024 * 1024;
const UTF8_BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// Every byte of a file, or of standard input for `-`.
pub(super) fn read_value(path: &Path) -> Result<Bytes, CliError> {
    let tried = || format!("reading --value-file {}", path.display());
    let source: Box<dyn Read> =
        if path == Path::new("-") { Box::new(io::stdin()) } else { Box::new(File::open(path).tried(tried)?) };

    let mut value = Vec::new();
    source.take(VALUE_BYTES_MAX).read_to_end(&mut value).tried(tried)?;
    if value.len() as u64 == VALUE_BYTES_MAX {
        return Err(CliError::refused(tried(), format!("a record must have less than {VALUE_BYTES_MAX} bytes")));
    }
    Ok(value.into())
}

/// The first line without its byte order mark. Warns of UTF-16, and refuses it where it would corrupt every key.
pub(super) fn without_byte_order_mark(line: &Bytes, has_keys: bool) -> Result<Bytes, CliError> {
    if matches!(line[..], [0xff, 0xfe, ..] | [0xfe, 0xff, ..]) && line.contains(&0) {
        let problem = "standard input looks like UTF-16; convert it with 'iconv -f UTF-16 -t UTF-8'";
        if has_keys {
            return Err(CliError::usage(problem));
        }
        eprintln!("hanzo-stream: warning: {problem}");
    }

    let start = if line.starts_with(UTF8_BYTE_ORDER_MARK) { UTF8_BYTE_ORDER_MARK.len() } else { 0 };
    Ok(line.slice(start..))
}

/// For input without any line feed.
pub(super) fn warn_of_carriage_returns(input: &[u8]) {
    if input.contains(&b'\r') {
        eprintln!(
            "hanzo-stream: warning: standard input has only CR line ends, so it is read as one line; convert it with \
             tr '\\r' '\\n', or send it unchanged with --value-file -"
        );
    }
}
