//! The library's clients, configured against their unsafe defaults.
//!
//! A bucket with Object Lock refuses writes without a checksum header, and some servers refuse that header. Their error codes vary,
//! so a write that is rejected as a bad request is tried the other way, and the way that works is remembered.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::client::{HttpClient, HttpConnector, ReqwestConnector};
use object_store::local::LocalFileSystem;
use object_store::{ClientOptions, ObjectStore, RetryConfig};

use crate::config::{Credentials, StoreConfig, StoreUrl};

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

#[derive(Clone)]
pub(crate) enum Client {
    Directory(Arc<LocalFileSystem>),
    Bucket(Arc<Bucket>),
}

pub(crate) struct Bucket {
    plain: AmazonS3,
    checksummed: AmazonS3,
    pub(crate) puts_have_checksum: AtomicBool,
    /// Separate, because some servers accept the header in a PUT only.
    pub(crate) parts_have_checksum: AtomicBool,
    /// For listings, like the next two.
    pub(crate) http: HttpClient,
    pub(crate) endpoint: String,
    pub(crate) region: String,
}

/// Lets clients share their connections and CA certificates.
#[derive(Debug)]
struct SharedConnector(HttpClient);

impl Client {
    /// Reads the CA certificates, or resolves the directory.
    pub(crate) fn new(config: &StoreConfig) -> object_store::Result<Client> {
        Ok(match &config.url {
            // The cleanup removes a directory with its last object.
            StoreUrl::Directory(path) => Client::Directory(Arc::new(
                LocalFileSystem::new_with_prefix(path)?.with_fsync(true).with_automatic_cleanup(true),
            )),
            StoreUrl::S3 { bucket, .. } => Client::Bucket(Arc::new(Bucket::new(config, bucket)?)),
        })
    }

    /// For requests without a checksum.
    pub(crate) fn objects(&self) -> &dyn ObjectStore {
        match self {
            Client::Directory(files) => &**files,
            Client::Bucket(bucket) => &bucket.plain,
        }
    }
}

impl Bucket {
    fn new(config: &StoreConfig, bucket: &str) -> object_store::Result<Bucket> {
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
            .with_client_options(options.clone())
            .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() })
            .with_disable_bulk_delete(true);
        if let Some(endpoint) = &config.endpoint {
            builder = builder.with_endpoint(endpoint);
        }
        if let Some(encryption) = &config.encryption {
            builder = builder.with_config("aws_server_side_encryption".parse()?, &encryption.algorithm);
            if let Some(id) = &encryption.kms_key_id {
                builder = builder.with_config("aws_sse_kms_key_id".parse()?, id);
            }
        }
        // A provider of credentials has connection options of its own.
        let credentials = Arc::clone(with_credentials(builder.clone(), config)?.build()?.credentials());
        let http = ReqwestConnector::default().connect(&options)?;
        let builder = builder.with_credentials(credentials).with_http_connector(SharedConnector(http.clone()));
        let server = config.endpoint.clone().unwrap_or_else(|| format!("https://s3.{}.amazonaws.com", config.region));
        Ok(Bucket {
            plain: builder.clone().build()?,
            // The signature needs the same hash.
            checksummed: builder.with_checksum_algorithm(Checksum::SHA256).build()?,
            puts_have_checksum: AtomicBool::new(true),
            parts_have_checksum: AtomicBool::new(true),
            http,
            endpoint: format!("{server}/{bucket}"),
            region: config.region.clone(),
        })
    }

    pub(crate) fn s3(&self, has_checksum: bool) -> AmazonS3 {
        if has_checksum { self.checksummed.clone() } else { self.plain.clone() }
    }
}

impl HttpConnector for SharedConnector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(self.0.clone())
    }
}

fn with_credentials(mut builder: AmazonS3Builder, config: &StoreConfig) -> object_store::Result<AmazonS3Builder> {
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
    Ok(builder)
}
