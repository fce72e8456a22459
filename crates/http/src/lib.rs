//! The HTTP side of the broker: `/metrics`, `/healthz`, `/livez` and `/readyz`, the web console, and the schema registry's REST
//! API. It knows neither brokers nor logs: what it serves it asks of a [`Backend`], a [`Console`](console::Console) and a
//! [`SchemaRegistry`], which the server implements.

mod accept;
mod backend;
mod body;
mod connection;
pub mod console;
mod guard;
mod host;
mod listen;
mod metrics;
mod places;
mod proxy;
mod registry;
mod serve;

pub use backend::{Access, Backend, Caller, Credentials, Readiness, Resource, Tls};
pub use body::BodyCharge;
pub use guard::{challenge, credentials};
pub use listen::{BindError, Sockets, is_not_there_yet, listen, unresolved};
pub use proxy::{Network, forwarded_for};
pub use registry::{Arrival, RegistryRefusal, RegistrySession, SchemaRegistry};
pub use serve::{Site, serve};
