//! The requests of `hanzo-stream mirror`, which are not APIs of Apache Kafka, and a connection for a mirror's fetcher.

use std::sync::Arc;

use bytes::Bytes;
use stream_wire::node_message::MessageKind;

use crate::{Client, ClientError, Connection, Target};

impl Client {
    /// Sends one of the mirror's kinds of NodeMessage once, and returns the content of the response.
    ///
    /// # Errors
    /// As [`Client::findings`].
    pub async fn mirror_request(
        &self,
        target: Target,
        kind: MessageKind,
        content: Bytes,
    ) -> Result<Bytes, ClientError> {
        self.connect(target).await?.node_message(kind, content, self.config().request_timeout).await
    }

    /// The connection to a broker, for a caller that has to know when it ends.
    ///
    /// # Errors
    /// When it cannot be opened.
    pub async fn connect(&self, target: Target) -> Result<Arc<Connection>, ClientError> {
        self.connection(target, self.config().timeout).await
    }
}
