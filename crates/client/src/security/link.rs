//! Connections that are not sockets: a broker's own client talks to it in memory.

use std::fmt;
use std::io;
use std::pin::Pin;
use std::sync::Arc;

use tokio::io::DuplexStream;

type Connecting = Pin<Box<dyn Future<Output = io::Result<DuplexStream>> + Send>>;

/// Connects to the broker at an address.
#[derive(Clone)]
pub struct Link(Arc<dyn Fn(&str) -> Connecting + Send + Sync>);

impl Link {
    /// `connect` gets `HOST:PORT`. The client retries every error but [`io::ErrorKind::Unsupported`].
    pub fn new<F>(connect: impl Fn(&str) -> F + Send + Sync + 'static) -> Link
    where
        F: Future<Output = io::Result<DuplexStream>> + Send + 'static,
    {
        Link(Arc::new(move |address| Box::pin(connect(address))))
    }

    pub(crate) fn connect(&self, address: &str) -> Connecting {
        (self.0)(address)
    }
}

impl fmt::Debug for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Link")
    }
}
