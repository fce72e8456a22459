//! Calls between the nodes of a cluster.
//!
//! A call is a row of `stream_wire::node_message::MessageKind`, a type that implements [`NodeRequest`], and an arm of the broker's
//! NodeMessage handler. [`Router`] sends it to a broker, to several, or to a partition's leader. [`quorum`] carries the metadata
//! quorum's traffic, which cannot depend on committed metadata.

mod address;
mod backoff;
mod error;
mod pool;
mod request;
mod router;

pub mod quorum;
pub mod stopping;

pub use address::{address_of, join_address, split_address};
pub use backoff::Backoff;
pub use error::CallError;
pub use pool::{ClientId, Lane, connect};
pub use request::{Call, Content, KafkaRequest, NodeRequest, Peer, from_json, to_json};
pub use router::{Route, Router, RouterSettings, leader_of};
pub use stream_client::NodeIdentity;
