//! Giving up the records that a damaged partition has lost. Not an API of Apache Kafka.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use stream_types::ErrorCode;
use stream_wire::node_message::MessageKind;

use crate::client::{Client, Target};
use crate::error::ClientError;

/// The leader asks every other copy first, and may rewrite a segment.
const TIMEOUT: Duration = Duration::from_secs(600);

/// The request, for one replica.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AcceptLoss {
    /// The topic's name.
    pub topic: String,
    /// The partition's number.
    pub partition: i32,
    /// Only report.
    pub dry_run: bool,
    /// Also if there are obstacles.
    pub force: bool,
    /// A follower gives up committed records that its leader lacks.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub truncates: bool,
}

/// What a replica has given up, or would.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LossReport {
    /// Only the leader gives up holes, or a sole replica that is about to lead.
    pub is_leader: bool,
    /// The offsets that no copy has offered. Of a follower: those of its committed records that the leader lacks.
    pub holes: Vec<LostOffsets>,
    /// The lost beginnings that the log start has passed already.
    pub beginnings: Vec<LostOffsets>,
    /// Why the holes are given up only by force: for example, a replica that has not answered.
    pub obstacles: Vec<String>,
    /// Tiered offsets whose objects are missing. They are not given up, so that the objects can be put back.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unreadable: Vec<LostOffsets>,
    /// The earlier manifest that takes the place of a lost one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub earlier_manifest: Option<String>,
    /// What is wrong in the object store, and what to do, for people.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// Why the request was not carried out.
    pub refusal: Option<String>,
}

/// Consecutive offsets that are lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostOffsets {
    /// The first.
    pub first: i64,
    /// The last.
    pub last: i64,
    /// What becomes of each transaction whose marker may have been there, for people.
    pub transactions: Vec<String>,
}

impl Client {
    /// Sends the request to the replica on `broker`.
    ///
    /// # Errors
    /// As [`Client::findings`].
    pub async fn accept_loss(&self, broker: i32, request: &AcceptLoss) -> Result<LossReport, ClientError> {
        let connection = self.connection(Target::Node(broker), self.config().timeout).await?;
        let content = serde_json::to_vec(request).unwrap_or_default();
        let response = connection.node_message(MessageKind::AcceptLoss, content.into(), TIMEOUT).await?;
        serde_json::from_slice(&response)
            .map_err(|_| ClientError::refused("a malformed report", ErrorCode::UnknownServerError))
    }
}
