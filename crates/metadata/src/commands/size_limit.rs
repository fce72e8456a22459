//! The limit of the metadata's size (`hanzo.metadata.max.bytes`).
//!
//! Every node holds all metadata, and one that cannot load it cannot start. So a client's request that would take the metadata above
//! the limit is refused. Whatever does not grow it passes, also above the limit. Replay never checks, so neither does a start, an
//! adoption or a restore. The commands of the nodes themselves take no room.

use stream_codec::stored::metadata::DelegationTokenRecord;
use stream_types::{ErrorCode, NodeId};

use super::{ApiError, Controller};
use crate::image::token_bytes;
use crate::record::MetadataRecord;

/// The broker key of the limit.
pub const METADATA_BYTES_MAX_KEY: &str = "hanzo.metadata.max.bytes";

/// The lowest limit among the nodes of the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SizeLimit {
    /// The node that has it.
    pub node: NodeId,
    /// Its `hanzo.metadata.max.bytes`.
    pub bytes_max: u64,
}

/// The size of the metadata with the parts of one command that were accepted so far.
#[derive(Clone, Copy)]
pub(super) struct SizeRoom {
    bytes: u64,
}

impl Controller {
    /// Without a limit, the metadata may have any size.
    #[must_use]
    pub fn with_size_limit(self, size_limit: Option<SizeLimit>) -> Controller {
        Controller { size_limit, ..self }
    }

    pub(super) fn size_room(&self) -> SizeRoom {
        SizeRoom { bytes: self.image.size_bytes() as u64 }
    }

    /// Counts the records of one topic, resource, user or ACL, unless they would take the metadata above its limit.
    pub(super) fn take_room(&self, room: &mut SizeRoom, records: &[MetadataRecord]) -> Result<(), ApiError> {
        let Some(SizeLimit { node, bytes_max }) = self.size_limit else { return Ok(()) };

        let growth = self.image.growth(records) as i64;
        let bytes = room.bytes.saturating_add_signed(growth);
        if growth > 0 && bytes > bytes_max {
            let message = format!(
                "the metadata would take {bytes} bytes, and node {node} has a limit of {bytes_max} ({METADATA_BYTES_MAX_KEY}): \
                 delete unused topics, configurations, ACLs, quotas or users, or give that node more memory"
            );
            return Err(ApiError::new(ErrorCode::PolicyViolation, message));
        }

        room.bytes = bytes;
        Ok(())
    }

    /// Any user may create delegation tokens. They get only half of the limit, so that they cannot stop the administrators.
    pub(super) fn check_token_room(&self, token: &DelegationTokenRecord) -> Result<(), ApiError> {
        let Some(SizeLimit { node, bytes_max }) = self.size_limit else { return Ok(()) };

        let bytes: usize = self.image.security().tokens.values().chain([token]).map(token_bytes).sum();
        if bytes as u64 > bytes_max / 2 {
            let message = format!(
                "delegation tokens may take half of the {bytes_max} bytes that node {node} has for metadata \
                 ({METADATA_BYTES_MAX_KEY}): expire unused ones, or give that node more memory"
            );
            return Err(ApiError::new(ErrorCode::PolicyViolation, message));
        }
        self.take_room(&mut self.size_room(), &[token.clone().into()])
    }
}
