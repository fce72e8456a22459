//! What proves that a cluster is the writer of its object store. `stream_store_logic::claim` has the protocol.

use serde::{Deserialize, Serialize};

/// One link in a chain that the metadata log and the object store both record. The default precedes the first claim.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct StoreClaim {
    /// Counts the claims of a generation.
    pub sequence: u64,
    /// Random, so that two copies of a cluster make different claims.
    pub token: u64,
    /// The token of the claim before it.
    pub previous: u64,
}

impl StoreClaim {
    /// The claim that follows this one.
    #[must_use]
    pub fn next(self, token: u64) -> StoreClaim {
        StoreClaim { sequence: self.sequence.saturating_add(1), token, previous: self.token }
    }
}
