//! What the controller's thread passes to the publisher (`node/publish.rs`).

use std::sync::Arc;

use stream_controller::Parked;
use stream_metadata::MetadataImage;

use super::mailbox::{Decided, ReplyTo};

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
            // The caller's connection may be gone; the change is committed all the same.
            let _ = token.send(Ok(Decided { reply, index: index as i64 }));
        }
    }
}
