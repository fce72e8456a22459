//! One bucket or directory: the library's client, configured against its unsafe defaults, and the deadline of a request.

use std::fmt;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::local::LocalFileSystem;
use object_store::{ClientOptions, ObjectStore, RetryConfig};

use crate::config::{Credentials, StoreConfig, StoreUrl};
use crate::error::StoreError;
use crate::owner::OWNER_KEY;
use crate::runtime::Scoped;
use crate::store::PART_BYTES;

/// Below the 20 seconds after which S3 closes an idle connection.
const IDLE_CONNECTION_MAX: Duration = Duration::from_secs(15);
/// The variables that `hanzo.store.credentials=platform` reads. `AmazonS3Builder::from_env` would also take the endpoint,
/// and options such as disabling conditional writes.
const PLATFORM_VARIABLES: [(&str, AmazonS3ConfigKey); 6] = [
    ("AWS_WEB_IDENTITY_TOKEN_FILE", AmazonS3ConfigKey::WebIdentityTokenFile),
    ("AWS_ROLE_ARN", AmazonS3ConfigKey::RoleArn),
    ("AWS_ROLE_SESSION_NAME", AmazonS3ConfigKey::RoleSessionName),
    ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", AmazonS3ConfigKey::ContainerCredentialsRelativeUri),
    ("AWS_CONTAINER_CREDENTIALS_FULL_URI", AmazonS3ConfigKey::ContainerCredentialsFullUri),
    ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", AmazonS3ConfigKey::ContainerAuthorizationTokenFile),
];

pub(crate) struct Root {
    pub(crate) config: StoreConfig,
    client: OnceLock<Arc<dyn ObjectStore>>,
    /// Whether the create-if-absent check has passed.
    pub(crate) honours_create: AtomicBool,
    /// An object that was seen here and is never deleted. A directory without it is an empty mount point, or was created
    /// again by the library.
    pub(crate) marker: OnceLock<&'static str>,
}

impl Root {
    pub(crate) fn new(config: StoreConfig) -> Arc<Root> {
        Arc::new(Root {
            config,
            client: OnceLock::new(),
            honours_create: AtomicBool::new(false),
            marker: OnceLock::new(),
        })
    }

    pub(crate) fn url(&self) -> String {
        self.config.url.to_string()
    }

    pub(crate) fn is_directory(&self) -> bool {
        matches!(self.config.url, StoreUrl::Directory(_))
    }

    /// Builds the client on first use, which reads the CA certificates or resolves the directory.
    pub(crate) async fn client(&self) -> Result<Arc<dyn ObjectStore>, StoreError> {
        if let Some(client) = self.client.get() {
            return Ok(Arc::clone(client));
        }
        self.check_directory().await?;
        let config = self.config.clone();
        let client = self.wait(0, Scoped::spawn_blocking(async move { build(&config) })).await?;
        let client = client.map_err(|error| self.classify(&error, None))?;
        Ok(Arc::clone(self.client.get_or_init(|| client)))
    }

    /// Runs a request that transfers `bytes` on the store's runtime. The outer error is the deadline's.
    pub(crate) fn run<T: Send + 'static>(
        &self,
        bytes: u64,
        request: impl Future<Output = T> + Send + 'static,
    ) -> impl Future<Output = Result<T, StoreError>> {
        self.wait(bytes, Scoped::spawn(request))
    }

    /// The timer is the caller's, so the deadline holds even if the store's threads are blocked.
    pub(crate) async fn wait<T: Send + 'static>(&self, bytes: u64, task: Scoped<T>) -> Result<T, StoreError> {
        let parts = u32::try_from(bytes.div_ceil(PART_BYTES as u64)).unwrap_or(u32::MAX);
        let timeout = self.config.request_timeout.saturating_mul(parts.max(1));
        match tokio::time::timeout(timeout, task.join()).await {
            Ok(Ok(output)) => Ok(output),
            Ok(Err(_)) => Err(StoreError::Unavailable { url: self.url(), reason: "the client failed".to_owned() }),
            Err(_) => Err(StoreError::Timeout { url: self.url(), timeout }),
        }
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
        Err(error) => Err(StoreError::Unavailable { url, reason: error.to_string() }),
    }
}

fn build(config: &StoreConfig) -> object_store::Result<Arc<dyn ObjectStore>> {
    let bucket = match &config.url {
        StoreUrl::Directory(path) => {
            // The cleanup removes a directory with its last object.
            return Ok(Arc::new(LocalFileSystem::new_with_prefix(path)?.with_fsync(true).with_automatic_cleanup(true)));
        }
        StoreUrl::S3 { bucket, .. } => bucket,
    };
    // An error means that it is installed already.
    let _ = rustls::crypto::ring::default_provider().install_default();
    let is_plain = config.endpoint.as_ref().is_some_and(|endpoint| endpoint.starts_with("http://"));
    let options = ClientOptions::new()
        .with_allow_http(is_plain)
        .with_no_system_certificates(is_plain && config.credentials != Credentials::Platform)
        .with_timeout_disabled()
        .with_pool_idle_timeout(IDLE_CONNECTION_MAX);
    let mut builder = AmazonS3Builder::new()
        .with_bucket_name(bucket)
        .with_region(&config.region)
        .with_client_options(options)
        .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() })
        .with_disable_bulk_delete(true);
    if let Some(endpoint) = &config.endpoint {
        builder = builder.with_endpoint(endpoint);
    }
    match &config.credentials {
        // Without keys the library would contact the instance metadata service.
        Credentials::None => {
            return Err(object_store::Error::Generic { store: "S3", source: "there are no credentials".into() });
        }
        Credentials::Keys { access_key_id, secret_access_key, session_token } => {
            builder = builder.with_access_key_id(access_key_id).with_secret_access_key(secret_access_key);
            if let Some(token) = session_token {
                builder = builder.with_token(token);
            }
        }
        Credentials::Platform => {
            for (name, key) in PLATFORM_VARIABLES {
                if let Ok(value) = std::env::var(name) {
                    builder = builder.with_config(key, value);
                }
            }
        }
    }
    Ok(Arc::new(builder.build()?))
}
