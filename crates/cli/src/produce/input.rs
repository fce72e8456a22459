//! Files as `produce` takes them: as one value, or as lines that an editor has saved.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use bytes::Bytes;
use encoding_rs::{Encoding, UTF_8};

use crate::error::{CliError, Tried};

/// The default of `socket.request.max.bytes`. A broker closes the connection on a larger request, without an error.
const VALUE_BYTES_MAX: u64 = 100 * 1024 * 1024;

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

/// The first line without a UTF-8 byte order mark. Lines are split as bytes, which breaks UTF-16. So that gets a
/// warning, or an error if the line `is_parsed`.
pub(super) fn without_byte_order_mark(line: &Bytes, is_parsed: bool) -> Result<Bytes, CliError> {
    let Some((encoding, mark_len)) = Encoding::for_bom(line) else { return Ok(line.clone()) };
    if encoding == UTF_8 {
        return Ok(line.slice(mark_len..));
    }

    let problem = "standard input looks like UTF-16; convert it with 'iconv -f UTF-16 -t UTF-8'";
    if is_parsed {
        return Err(CliError::usage(problem));
    }
    eprintln!("hanzo-stream: warning: {problem}");
    Ok(line.clone())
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
