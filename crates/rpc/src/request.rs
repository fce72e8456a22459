//! What can be sent to another node, and how it is encoded.

use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use stream_client::Connection;
use stream_types::{ErrorCode, NodeId};
use stream_wire::node_message::{MessageKind, NodeMessageRequest};

use crate::CallError;

/// The content of a NodeMessage, or of its response. Its encoding is a promise to every release.
pub trait Content: Sized {
    /// The bytes on the wire.
    fn encode(&self) -> Bytes;

    /// `None` if `content` is malformed.
    fn decode(content: Bytes) -> Option<Self>;
}

/// A request that travels in a NodeMessage.
pub trait NodeRequest: Content + Sync {
    /// Its row in the table.
    const KIND: MessageKind;
    /// What a successful response has.
    type Response: Content + Send;
}

/// Anything that a [`crate::Router`] can send: a [`NodeRequest`], a [`KafkaRequest`], or a sequence of them.
pub trait Call: Sync {
    /// The result of a successful call.
    type Response: Send;

    /// Sends it once.
    fn send(&self, peer: Peer<'_>) -> impl Future<Output = Result<Self::Response, CallError>> + Send;
}

/// A connection to another node, for the duration of one call.
#[derive(Clone, Copy, Debug)]
pub struct Peer<'a> {
    /// To the node's listener.
    pub connection: &'a Connection,
    /// This node.
    pub sender: NodeId,
    /// For each response.
    pub timeout: Duration,
}

/// A request of Kafka's protocol.
#[derive(Debug)]
pub struct KafkaRequest<R> {
    /// The body.
    pub request: R,
    /// One that every release serves.
    pub version: i16,
}

impl Peer<'_> {
    /// Sends a NodeMessage, and returns the content of its response.
    ///
    /// # Errors
    /// [`CallError::Unsupported`] for INVALID_REQUEST, with which every release rejects an unknown kind.
    pub async fn node_message(self, kind: MessageKind, content: Bytes) -> Result<Bytes, CallError> {
        let request =
            NodeMessageRequest { sender_id: self.sender.get(), kind: kind.code(), content, ..Default::default() };
        let response = self.connection.call(&request, 0, self.timeout).await?;
        match ErrorCode::from_code(response.error_code).unwrap_or(ErrorCode::UnknownServerError) {
            ErrorCode::None => Ok(response.content),
            ErrorCode::InvalidRequest => Err(CallError::Unsupported),
            code => Err(CallError::Rejected(code, String::from_utf8_lossy(&response.content).into_owned())),
        }
    }
}

impl<R: NodeRequest> Call for R {
    type Response = R::Response;

    async fn send(&self, peer: Peer<'_>) -> Result<R::Response, CallError> {
        let content = peer.node_message(R::KIND, self.encode()).await?;
        let malformed = || CallError::Rejected(ErrorCode::UnknownServerError, "its response is malformed".to_owned());
        R::Response::decode(content).ok_or_else(malformed)
    }
}

impl<R: stream_wire::Request<Response: Send> + Sync> Call for KafkaRequest<R> {
    type Response = R::Response;

    async fn send(&self, peer: Peer<'_>) -> Result<R::Response, CallError> {
        Ok(peer.connection.call(&self.request, self.version, peer.timeout).await?)
    }
}

/// For `json_content!`. What JSON cannot express becomes empty content, which no receiver decodes.
pub fn to_json(value: &impl Serialize) -> Bytes {
    let json = serde_json::to_vec(value).inspect_err(|error| tracing::error!("cannot encode a node message: {error}"));
    json.unwrap_or_default().into()
}

/// For `json_content!`.
pub fn from_json<T: DeserializeOwned>(content: &[u8]) -> Option<T> {
    serde_json::from_slice(content).ok()
}

/// Implements [`Content`] as JSON. Field names are then part of the protocol.
#[macro_export]
macro_rules! json_content {
    ($($type:ty),+) => {$(
        impl $crate::Content for $type {
            fn encode(&self) -> bytes::Bytes {
                $crate::to_json(self)
            }

            fn decode(content: bytes::Bytes) -> Option<Self> {
                $crate::from_json(&content)
            }
        }
    )+};
}

impl<T: Serialize + DeserializeOwned> Content for Vec<T> {
    fn encode(&self) -> Bytes {
        to_json(self)
    }

    fn decode(content: Bytes) -> Option<Self> {
        from_json(&content)
    }
}

impl Content for () {
    fn encode(&self) -> Bytes {
        Bytes::new()
    }

    fn decode(_: Bytes) -> Option<()> {
        Some(())
    }
}

impl Content for bool {
    fn encode(&self) -> Bytes {
        Bytes::from(vec![u8::from(*self)])
    }

    fn decode(content: Bytes) -> Option<bool> {
        Some(*content.first()? == 1)
    }
}

impl Content for Bytes {
    fn encode(&self) -> Bytes {
        self.clone()
    }

    fn decode(content: Bytes) -> Option<Bytes> {
        Some(content)
    }
}
