//! The batches of a [`LogSlice`], for a reader that sends only some of them.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use stream_codec::batch::BatchHeader;
use stream_types::Offset;

use crate::read::{LogSlice, SlicePart};
use crate::segment::scan::{LOOKUP_CHUNK_BYTES, Scanner, Step};

impl LogSlice {
    /// The headers of its first whole batches, until they have `records_min` records from `from` on. Reads no bodies, and verifies nothing.
    pub fn headers(&self, from: Offset, records_min: u64) -> io::Result<Vec<BatchHeader>> {
        let (mut headers, mut records) = (Vec::new(), 0);
        let mut push = |header: BatchHeader| {
            headers.push(header);
            records += u64::try_from(header.next_offset().0.saturating_sub(from.0).min(header.record_count.into()))
                .unwrap_or(0);
            records < records_min
        };
        // A batch in memory may continue in the next part, but its header is in one.
        let mut next = 0;
        'parts: for part in &self.parts {
            match part {
                SlicePart::Bytes(bytes) => {
                    while next < bytes.len() {
                        let header = BatchHeader::parse(&bytes[next..]).map_err(io::Error::other)?;
                        next += header.size();
                        if !push(header) {
                            break 'parts;
                        }
                    }
                    next -= bytes.len();
                }
                SlicePart::File { file, position, len } => {
                    let mut scanner =
                        Scanner::new(Arc::clone(file), *position, position + *len as u64, LOOKUP_CHUNK_BYTES);
                    while let Step::Batch(header) = scanner.step()?
                        && push(header)
                    {
                        scanner.skip(&header);
                    }
                    break;
                }
            }
        }
        Ok(headers)
    }

    /// These byte ranges of it, without a copy.
    #[must_use]
    pub fn select(&self, ranges: &[Range<usize>]) -> LogSlice {
        let mut selected = LogSlice::default();
        for range in ranges {
            let mut start = 0;
            for part in &self.parts {
                let within = range.start.saturating_sub(start)..range.end.saturating_sub(start).min(part.len());
                start += part.len();
                if !within.is_empty() {
                    selected.len += within.len();
                    selected.parts.push(part.slice(within));
                }
            }
        }
        selected
    }
}

impl SlicePart {
    fn len(&self) -> usize {
        match self {
            SlicePart::Bytes(bytes) => bytes.len(),
            SlicePart::File { len, .. } => *len,
        }
    }

    fn slice(&self, range: Range<usize>) -> SlicePart {
        match self {
            SlicePart::Bytes(bytes) => SlicePart::Bytes(bytes.slice(range)),
            SlicePart::File { file, position, .. } => {
                SlicePart::File { file: Arc::clone(file), position: position + range.start as u64, len: range.len() }
            }
        }
    }
}
