//! Requests of one connection take effect in order: each begins when the earlier ones have their responses.
//!
//! Only requests of one [`Pipeline`] overlap. Their handlers queue the whole effect before the next request begins, so all that they
//! share is the wait for a commit.

use stream_wire::api::ApiKey;

/// The first version of AddPartitionsToTxn that only brokers send.
const VERIFICATION_VERSION: i16 = 4;

/// Requests that may be in progress together.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Pipeline {
    /// Batches are queued for their partitions.
    Produce,
    /// Commits and classic heartbeats are queued for their group, and change nothing that the other's response depends on.
    GroupMember,
    /// A node multiplexes independent callers. One that needs an order waits for its response.
    Node,
}

impl Pipeline {
    /// `None` for a request that runs alone.
    pub(super) fn of(api: Option<ApiKey>, version: Option<i16>) -> Option<Pipeline> {
        match api? {
            ApiKey::Produce => Some(Pipeline::Produce),
            ApiKey::OffsetCommit | ApiKey::Heartbeat => Some(Pipeline::GroupMember),
            ApiKey::NodeMessage => Some(Pipeline::Node),
            ApiKey::AddPartitionsToTxn if version? >= VERIFICATION_VERSION => Some(Pipeline::Node),
            _ => None,
        }
    }

    /// Of the request that `frame` begins with.
    pub(super) fn of_frame(frame: &[u8]) -> Option<Pipeline> {
        let (api, rest) = frame.split_first_chunk()?;
        Pipeline::of(ApiKey::from_code(i16::from_be_bytes(*api)), rest.first_chunk().copied().map(i16::from_be_bytes))
    }
}
