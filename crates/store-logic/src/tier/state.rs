//! `.state` objects: what a new replica needs to continue the log after a segment.

use bytes::{BufMut, Bytes};
use stream_log::EpochStart;

use super::SegmentId;
use super::frame::{self, FormatError};

const KIND: &[u8; 4] = b"HZTS";

/// The state of a log at the end of a remote segment.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SegmentState {
    /// The leader epochs from the log start on.
    pub epochs: Vec<EpochStart>,
    /// The content of the producer `.snapshot` file.
    pub producers: Bytes,
}

impl SegmentState {
    /// The object.
    pub fn encode(&self, id: &SegmentId) -> Bytes {
        let write_body = |out: &mut Vec<u8>| {
            frame::write_id(out, id);
            frame::write_list(out, &self.epochs, frame::write_epoch);
            out.put_slice(&self.producers);
        };
        frame::seal(KIND, write_body).0
    }

    /// Reads the state after the segment `id`. The log validates the epochs and producers when it takes them over.
    pub fn decode(object: &[u8], id: &SegmentId) -> Result<SegmentState, FormatError> {
        let mut decoder = frame::open_of_segment(KIND, object, id)?;
        let epochs = frame::read_list(&mut decoder, frame::read_epoch)?;
        Ok(SegmentState { epochs, producers: decoder.rest() })
    }
}
