//! One bucket or directory: its client, its link, and the timeout of a request.

use std::fmt;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use tokio::task::JoinError;

use crate::client::Client;
use crate::config::{StoreConfig, StoreUrl};
use crate::error::StoreError;
use crate::link::{Link, Progress};
use crate::owner::OWNER_KEY;
use crate::retry::Activity;
use crate::runtime::Scoped;
use crate::store::PART_BYTES;

pub(crate) struct Root {
    pub(crate) config: StoreConfig,
    client: OnceLock<Client>,
    /// Whether the create-if-absent check has passed.
    pub(crate) honours_create: AtomicBool,
    /// An object that was seen here and is never deleted. A directory without it is an empty mount point, or was created
    /// again by the library.
    pub(crate) marker: OnceLock<&'static str>,
    /// Of requests to a bucket.
    pub(crate) successes: Activity,
    pub(crate) link: Link,
}

impl Root {
    pub(crate) fn new(config: StoreConfig) -> Arc<Root> {
        Arc::new(Root {
            config,
            client: OnceLock::new(),
            honours_create: AtomicBool::new(false),
            marker: OnceLock::new(),
            successes: Activity::new(),
            link: Link::new(),
        })
    }

    pub(crate) fn url(&self) -> String {
        self.config.url.to_string()
    }

    pub(crate) fn is_directory(&self) -> bool {
        matches!(self.config.url, StoreUrl::Directory(_))
    }

    /// Builds the client on first use, which reads the CA certificates or resolves the directory.
    pub(crate) async fn client(&self) -> Result<Client, StoreError> {
        if let Some(client) = self.client.get() {
            return Ok(client.clone());
        }
        self.check_directory().await?;
        let config = self.config.clone();
        let client = self.wait(0, Scoped::spawn_blocking(async move { Client::new(&config) })).await?;
        let client = client.map_err(|error| self.classify(&error, None))?;
        Ok(self.client.get_or_init(|| client).clone())
    }

    /// Runs a request on the store's runtime. The outer error is the timeout's.
    ///
    /// A request to a bucket may take any time while it moves. A file system shows no progress, so there the timeout
    /// is a deadline, which grows with the `bytes` to transfer.
    pub(crate) fn run<T: Send + 'static>(
        &self,
        bytes: u64,
        request: impl Future<Output = T> + Send + 'static,
    ) -> impl Future<Output = Result<T, StoreError>> {
        let progress = Progress::current();
        let task = Scoped::spawn(progress.track(request));

        async move {
            if self.is_directory() {
                self.wait(bytes, task).await
            } else {
                self.wait_while_moving(&progress, task).await
            }
        }
    }

    /// The timer is the caller's, so the deadline holds even if the store's threads are blocked.
    pub(crate) async fn wait<T: Send + 'static>(&self, bytes: u64, task: Scoped<T>) -> Result<T, StoreError> {
        let parts = u32::try_from(bytes.div_ceil(PART_BYTES as u64)).unwrap_or(u32::MAX);
        let timeout = self.config.request_timeout.saturating_mul(parts.max(1));
        match tokio::time::timeout(timeout, task.join()).await {
            Ok(joined) => self.output(joined),
            Err(_) => Err(StoreError::Timeout { url: self.url(), timeout }),
        }
    }

    async fn wait_while_moving<T: Send + 'static>(
        &self,
        progress: &Progress,
        task: Scoped<T>,
    ) -> Result<T, StoreError> {
        let timeout = self.config.request_timeout;
        tokio::select! {
            biased;
            joined = task.join() => self.output(joined),
            () = Box::pin(progress.silence(&self.link.up, timeout)) => {
                Err(StoreError::Timeout { url: self.url(), timeout })
            }
        }
    }

    fn output<T>(&self, joined: Result<T, JoinError>) -> Result<T, StoreError> {
        joined.map_err(|_| StoreError::unavailable(self.url(), "the client failed"))
    }

    pub(crate) fn classify(&self, error: &object_store::Error, key: Option<&str>) -> StoreError {
        StoreError::classify(error, self.url(), key)
    }

    /// Fails if the directory of a `file://` store is gone. The library would list nothing, and create it again.
    pub(crate) async fn check_directory(&self) -> Result<(), StoreError> {
        let StoreUrl::Directory(path) = &self.config.url else { return Ok(()) };
        let (path, marker, url) = (path.clone(), self.marker.get().copied(), self.url());
        self.wait(0, Scoped::spawn_blocking(async move { check_directory(&path, marker, url) })).await?
    }
}

impl fmt::Debug for Root {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The library's client would print the access key.
        self.config.fmt(f)
    }
}

fn check_directory(path: &Path, marker: Option<&str>, url: String) -> Result<(), StoreError> {
    match path.join(marker.unwrap_or(".")).try_exists() {
        Ok(true) => Ok(()),
        Ok(false) if marker == Some(OWNER_KEY) && path.is_dir() => Err(StoreError::OwnerMissing { url }),
        Ok(false) => Err(StoreError::NoDirectory { url }),
        Err(error) => Err(StoreError::unavailable(url, error)),
    }
}
