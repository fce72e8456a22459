//! The HTTP side of the broker: listeners, `/metrics`, `/healthz`, `/livez` and `/readyz`, and the schema registry's REST API.
//! It knows neither brokers nor logs: it gets what it serves from a [`Backend`], a [`SchemaRegistry`] and the console's [`Pages`].

mod accept;
mod backend;
mod body;
mod connection;
mod guard;
mod host;
mod listen;
mod metrics;
mod places;
mod proxy;
mod registry;
mod serve;

pub use accept::Peer;
pub use backend::{Access, Backend, Caller, Credentials, Readiness, Resource, Tls};
pub use body::{BodyCharge, BodyError, BodyLimits};
pub use guard::{challenge, credentials, retry_later};
pub use host::{Route, without_port};
pub use listen::{BindError, Sockets, is_not_there_yet, listen, unresolved};
pub use places::Ticket;
pub use proxy::{Forwarded, Network, forwarded_for};
pub use registry::query::percent_decode;
pub use registry::{Arrival, RegistryRefusal, RegistrySession, SchemaRegistry};
pub use serve::{Pages, Site, serve};
