//! Whether the process that is registered with this broker's id still runs.
//!
//! The controller cannot tell: a copy of a node responds to its heartbeats too. So the broker that it refuses asks the registered one.

use std::time::Duration;

use bytes::Bytes;
use stream_client::Connection;
use tokio::time::timeout;

use crate::broker::Broker;
use crate::broker_links::address_of;

/// The kind of NodeMessage. The request has the cluster id; the response is one byte, 1 if the sender has the receiver's id too.
pub(crate) const MESSAGE_KIND: i8 = 75;
/// A process that is silent for longer is replaced, and exits when it learns that.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// The address at which it responds.
pub(crate) async fn find(broker: &Broker) -> Option<String> {
    let image = broker.image();
    let address = address_of(&image, broker.node_id(), &broker.config.inter_broker_listener_name).ok()?;
    let request = async {
        let connection =
            Connection::open(&address, "hanzo-stream-broker", &broker.config.cluster.broker_security, WAIT_MAX).await?;
        connection
            .node_message(broker.node_id().get(), MESSAGE_KIND, image.cluster_id().to_owned().into(), WAIT_MAX)
            .await
    };
    let response = timeout(WAIT_MAX, request).await.ok()?.ok()?;
    (response[..] == [1]).then_some(address)
}

pub(crate) fn respond(broker: &Broker, sender: i32, cluster_id: &[u8]) -> Bytes {
    Bytes::from(vec![u8::from(
        sender == broker.node_id().get() && cluster_id == broker.image().cluster_id().as_bytes(),
    )])
}
