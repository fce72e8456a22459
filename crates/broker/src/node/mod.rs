//! One node: how it starts and stops, and what it does with committed metadata. It alone knows all other modules.

mod alter_partition;
mod bind_addresses;
mod capture_process;
mod check;
mod cluster;
mod dir_failures;
mod environment;
mod error;
mod expired_tokens;
mod founding;
mod full_dirs;
mod hung_disk;
mod internal_topics;
mod isolation;
mod load_acls;
mod membership;
mod migrate;
mod notify;
mod open_logs;
mod owned_store;
mod pools;
mod publish;
mod reassigned;
mod recovery_progress;
mod redundant_credentials;
mod register;
mod relocate;
mod remote_ranges;
mod remove_logs;
mod report_logs;
mod run_marker;
mod serve;
mod start;
mod startup_retry;
mod stop;
mod unserved;
mod voter_clocks;

use std::fmt;
use std::sync::Arc;

use futures_util::future::LocalBoxFuture;
use stream_config::ServerConfig;
use stream_metadata::commands::RegisterBroker;
use tokio::task::JoinHandle;

use crate::broker::Broker;
use crate::exporter::http::Health;
use crate::maintenance::Maintenance;
use crate::storage::data_dir::DataDir;

pub use capture_process::serve_capture;
pub use check::{check_data, missing_log_dirs, read_metadata};
pub use environment::{linux_host, load_config};
pub use error::NodeError;
pub use migrate::check_subnet_acls;
pub use notify::notify_systemd;

/// A step of a node's life.
///
/// An `async fn` is compiled by the crate that awaits it, with the tasks that it spawns. Each caller would then compile its own copy of the
/// connection loop, and the binary's would be optimised for size. Behind this box, it is compiled once, here.
pub type NodeFuture<'a, T> = LocalBoxFuture<'a, Result<T, NodeError>>;

/// A broker, a controller, or both. Its life is [`Node::start`], [`Node::register`], [`Node::serve`] and [`Node::stop`].
///
/// Its tasks run on the caller's runtime, which must be multi-threaded. A process can have several nodes, each with its own runtime.
pub struct Node {
    broker: Arc<Broker>,
    /// Holds the locks of the log directories.
    data_dir: DataDir,
    health: Arc<Health>,
    publishing: Option<JoinHandle<publish::Publisher>>,
    /// `None` for a node that is only a controller.
    registration: Option<RegisterBroker>,
    unserved: Option<serve::Unserved>,
    /// Runs while the node serves.
    maintenance: Option<Maintenance>,
}

impl Node {
    /// Its configuration, with the ports that its listeners got.
    pub fn config(&self) -> &ServerConfig {
        &self.broker.config
    }

    /// Whether it is the whole cluster, so that its registration waits for no other node.
    pub fn started_alone(&self) -> bool {
        self.broker.controller.started_alone()
    }

    /// The metadata that the node has applied, and its changes.
    pub fn metadata(&self) -> tokio::sync::watch::Receiver<Arc<stream_metadata::MetadataImage>> {
        self.broker.metadata.changes()
    }
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node").field("id", &self.broker.node_id()).finish_non_exhaustive()
    }
}
