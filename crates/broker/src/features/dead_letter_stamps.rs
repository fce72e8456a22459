//! The stamp that says who wrote a dead letter (docs/contributors/adr/2027-01-09-dead-letter-stamps.md).
//!
//! - At every level, the leader removes the stamps that a client has set.
//! - From [`STAMPS_LEVEL`], when every node does that, it adds its own, with an id that no client could know before.

use bytes::Bytes;
use stream_client::{LetterWriter, Stamp};
use stream_metadata::MetadataImage;
use stream_metadata::features::{HANZO_VERSION, STAMPS_LEVEL};
use stream_rpc::to_json;
use stream_security::SessionToken;

/// Hexadecimal digits.
const ID_CHARS: usize = 32;

/// The value of the header; `None` while the cluster has no stamps.
pub(crate) fn stamp(image: &MetadataImage, writer: &LetterWriter) -> Option<Bytes> {
    Some(to_json(&Stamp { id: stamp_id(image)?, writer: writer.clone() }))
}

/// What this cluster's stamps contain. It must not be revealed below [`STAMPS_LEVEL`].
pub(crate) fn stamp_id(image: &MetadataImage) -> Option<String> {
    if image.feature_level(HANZO_VERSION) < STAMPS_LEVEL {
        return None;
    }

    // The founding id is random, and no release tells it to clients. The digest keeps it that way.
    let mut id = SessionToken::new(&format!("dead-letter stamps {}", image.founding_id()?)).id();
    id.truncate(ID_CHARS);
    Some(id)
}
