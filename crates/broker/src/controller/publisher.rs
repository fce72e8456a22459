//! Committed images become what this broker works with: partitions open, then the image is
//! visible, then replies leave.

use std::sync::Arc;

use stream_controller::Parked;
use stream_metadata::MetadataImage;

use super::driver::{Decided, ReplyTo};

/// A committed image and the replies that waited for it.
#[derive(Debug)]
pub(crate) struct Published {
    pub(crate) image: Arc<MetadataImage>,
    /// Raft index of the newest entry in the image.
    pub(crate) offset: i64,
    pub(crate) replies: Vec<Parked<ReplyTo>>,
}

impl Published {
    /// Sends the replies that waited for this image.
    pub(crate) fn release(self) {
        for Parked { reply, token, index } in self.replies {
            // The caller's connection may be gone; the change stands.
            let _ = token.send(Ok(Decided { reply, index: index as i64 }));
        }
    }
}
