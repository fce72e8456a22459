//! Has a broker validate records against their topics' schemas without storing them. Not an API of Apache Kafka.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stream_wire::node_message::MessageKind;

use crate::client::Client;
use crate::error::ClientError;

/// Records for one topic.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TrialBatch {
    pub topic: String,
    /// An uncompressed batch, in base64.
    batch: String,
}

/// What validation would make of a batch.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TrialResult {
    /// The topic accepts every record.
    NotValidated,
    /// The user may not write the topic, or the broker is not sure to have the current schemas.
    Unknown,
    /// Why all records would be rejected.
    Rejected(String),
    /// The path and the error of each invalid record, by its index.
    Faults(BTreeMap<i32, (String, String)>),
}

impl TrialBatch {
    /// The records of one request.
    pub const RECORDS_MAX: usize = 1000;

    /// `batch` is not compressed.
    pub fn new(topic: &str, batch: &[u8]) -> TrialBatch {
        TrialBatch { topic: topic.to_owned(), batch: STANDARD.encode(batch) }
    }

    /// The batch; `None` if it is not base64.
    pub fn bytes(&self) -> Option<Bytes> {
        STANDARD.decode(&self.batch).ok().map(Bytes::from)
    }
}

impl Client {
    /// One result for each batch.
    ///
    /// # Errors
    /// If no broker responds, or it does not know this request.
    pub async fn validate_records(&self, batches: &[TrialBatch]) -> Result<Vec<TrialResult>, ClientError> {
        let content = serde_json::to_vec(batches).expect("texts can be written");
        let wait = self.config().request_timeout;
        Box::pin(self.json_message::<Vec<TrialResult>>(MessageKind::ValidateRecords, content, wait)).await
    }
}
