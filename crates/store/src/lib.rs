//! The object store client, and the tasks that run the state machines of `stream-store-logic` against it.

pub mod archive;
pub mod backup;
pub mod check;
pub mod read;
pub mod scrub;
pub mod tier;

mod archive_owner;
mod checksum;
mod claim;
mod client;
mod concurrent;
mod config;
mod credentials;
mod error;
mod get;
mod link;
mod list;
mod multipart;
mod owner;
mod peers;
mod permissions;
mod resend;
mod retry;
mod root;
mod runtime;
mod status;
mod store;
#[cfg(test)]
mod tests;
mod upload;
mod xml;

pub use claim::{Cluster, ClusterState};
pub use concurrent::Concurrent;
pub use config::{Encryption, Provider, StoreConfig, StoreUrl, check_endpoint};
pub use credentials::{Credentials, CredentialsError};
pub use error::{Cause, StoreError, unless_damaged};
pub use owner::{Claim, Owner};
pub use peers::{Inspection, PeerViews, StoreView};
pub use retry::backoff;
pub use runtime::set_threads;
pub use status::{StoreProblem, Task};
pub use store::{Created, OBJECT_BYTES_MAX, ObjectInfo, PART_BYTES, Store};
pub use upload::Upload;
