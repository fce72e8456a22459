//! The library's clients, configured against their unsafe defaults. What differs between providers is decided here.
//!
//! An S3 bucket with Object Lock refuses writes without a checksum header, and some servers refuse that header. Their
//! error codes vary, so a write that is rejected as a bad request is tried the other way, and the way that works is
//! remembered. [`crate::checksum`] decides when a cheaper checksum takes the place of both.

mod azure;
mod google;
mod http;
mod s3;
mod tokens;

use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use object_store::aws::{AwsAuthorizer, AwsCredentialProvider};
use object_store::azure::{AzureAuthorizer, AzureCredentialProvider};
use object_store::client::{HttpClient, HttpConnector, HttpRequest, HttpRequestBody};
use object_store::gcp::GcpCredentialProvider;
use object_store::local::LocalFileSystem;
use object_store::multipart::MultipartStore;
use object_store::path::Path;
use object_store::{ClientOptions, ObjectStore, ObjectStoreExt, RetryConfig};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::header::AUTHORIZATION;
use reqwest::{Method, StatusCode};

use crate::checksum::{Checksum, CrcSwitch};
use crate::config::{Provider, StoreConfig, StoreUrl};
use crate::error::STATUS_PREFIX;

#[derive(Clone)]
pub(crate) enum Client {
    Directory(Arc<LocalFileSystem>),
    Bucket(Arc<Bucket>),
}

/// The library's client of any provider.
pub(crate) trait Objects: ObjectStore + MultipartStore {}

impl<T: ObjectStore + MultipartStore> Objects for T {}

pub(crate) struct Bucket {
    api: Api,
    pub(crate) puts_have_checksum: AtomicBool,
    /// Separate, because some servers accept the header in a PUT only.
    pub(crate) parts_have_checksum: AtomicBool,
    pub(crate) crc: CrcSwitch,
    http: HttpClient,
}

struct Api {
    plain: Arc<dyn Objects>,
    /// If the library can send checksums to this provider.
    checksummed: Option<Checksummed>,
    /// The bucket's, for the requests that do not go through the library.
    url: String,
    signer: Signer,
}

/// A client for each [`Checksum`].
struct Checksummed {
    sha256: Arc<dyn Objects>,
    crc64: Arc<dyn Objects>,
    wrong_crc64: Arc<dyn Objects>,
}

enum Signer {
    S3 { credentials: AwsCredentialProvider, region: String },
    Azure { credentials: AzureCredentialProvider, account: String },
    Google(GcpCredentialProvider),
}

/// What the builders of all providers are given.
struct Connection {
    options: ClientOptions,
    retry: RetryConfig,
    /// For the bucket only: a provider of credentials has connection options of its own.
    shared: SharedConnector,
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
            StoreUrl::Bucket { provider, bucket, .. } => {
                Client::Bucket(Arc::new(Bucket::new(config, *provider, bucket)?))
            }
        })
    }

    /// For requests without a checksum.
    pub(crate) fn objects(&self) -> &dyn ObjectStore {
        match self {
            Client::Directory(files) => &**files,
            Client::Bucket(bucket) => &*bucket.api.plain,
        }
    }

    /// Azure may complete a copy after its response, and the library does not report that.
    pub(crate) fn can_copy(&self) -> bool {
        self.azure().is_none()
    }

    /// Whether a range can be counted from the end of an object.
    pub(crate) fn has_suffix_ranges(&self) -> bool {
        self.azure().is_none()
    }

    pub(crate) async fn delete(&self, path: &Path) -> object_store::Result<()> {
        let Some(bucket) = self.azure() else { return self.objects().delete(path).await };

        // The library would send a batch, whose response does not tell a missing container from a missing blob.
        let segments: Vec<String> = path.as_ref().split('/').map(encode).collect();
        bucket.send(Method::DELETE, &format!("/{}", segments.join("/"))).await.map(drop)
    }

    fn azure(&self) -> Option<&Bucket> {
        match self {
            Client::Bucket(bucket) if bucket.provider() == Provider::Azure => Some(bucket),
            _ => None,
        }
    }
}

impl Bucket {
    fn new(config: &StoreConfig, provider: Provider, name: &str) -> object_store::Result<Bucket> {
        // An error means that it is installed already.
        #[expect(deprecated, reason = "the provider of the listeners: see `stream_client::crypto_provider`")]
        let _ = rustls::crypto::ring::default_provider().install_default();
        let is_plain = config.is_plain_http();
        let options = ClientOptions::new()
            .with_allow_http(is_plain)
            .with_no_system_certificates(is_plain && !config.credentials.is_platform())
            .with_timeout_disabled();
        let http = http::connect(is_plain)?;

        let retry = RetryConfig { max_retries: 0, ..RetryConfig::default() };
        let connection = Connection { options, retry, shared: SharedConnector(http.clone()) };
        let api = match provider {
            Provider::S3 => s3::connect(config, name, connection)?,
            Provider::Azure => azure::connect(config, name, connection)?,
            Provider::Google => google::connect(config, name, connection)?,
        };
        Ok(Bucket {
            api,
            puts_have_checksum: AtomicBool::new(true),
            parts_have_checksum: AtomicBool::new(true),
            crc: CrcSwitch::new(config),
            http,
        })
    }

    pub(crate) fn provider(&self) -> Provider {
        match self.api.signer {
            Signer::S3 { .. } => Provider::S3,
            Signer::Azure { .. } => Provider::Azure,
            Signer::Google(_) => Provider::Google,
        }
    }

    pub(crate) fn can_send_checksums(&self) -> bool {
        self.api.checksummed.is_some()
    }

    /// For the next multipart upload, which keeps it to its end.
    pub(crate) fn checksum_of_parts(&self) -> Checksum {
        if self.crc.is_on() {
            return Checksum::Crc64;
        }
        Checksum::sha256_if(self.parts_have_checksum.load(Ordering::Relaxed))
    }

    pub(crate) fn objects(&self, checksum: Checksum) -> Arc<dyn Objects> {
        Arc::clone(match (&self.api.checksummed, checksum) {
            (Some(clients), Checksum::Sha256) => &clients.sha256,
            (Some(clients), Checksum::Crc64) => &clients.crc64,
            (Some(clients), Checksum::WrongCrc64) => &clients.wrong_crc64,
            (None, _) | (_, Checksum::None) => &self.api.plain,
        })
    }

    /// Sends a request without a body. `target` follows the bucket's URL, and is encoded.
    pub(crate) async fn send(&self, method: Method, target: &str) -> object_store::Result<String> {
        let mut request = HttpRequest::new(HttpRequestBody::empty());
        *request.method_mut() = method;
        *request.uri_mut() = format!("{}{target}", self.api.url).parse().map_err(failure)?;
        self.api.signer.sign(&mut request).await?;

        let (head, body) = self.http.execute(request).await.map_err(failure)?.into_parts();
        let body = String::from_utf8_lossy(&body.bytes().await.map_err(failure)?).into_owned();
        if head.status.is_success() {
            return Ok(body);
        }

        // In the form of the library's errors, so that both are classified alike.
        let text = format!("{STATUS_PREFIX}{}: {body}", head.status);
        Err(match head.status {
            StatusCode::NOT_FOUND => object_store::Error::NotFound { path: target.to_owned(), source: text.into() },
            _ => failure(text),
        })
    }
}

impl Signer {
    async fn sign(&self, request: &mut HttpRequest) -> object_store::Result<()> {
        match self {
            Signer::S3 { credentials, region } => {
                AwsAuthorizer::new(&*credentials.get_credential().await?, "s3", region).try_authorize(request, None)
            }
            Signer::Azure { credentials, account } => {
                AzureAuthorizer::new(&*credentials.get_credential().await?, account).try_authorize(request)
            }
            Signer::Google(credentials) => {
                let token = format!("Bearer {}", credentials.get_credential().await?.bearer);
                request.headers_mut().insert(AUTHORIZATION, token.parse().map_err(failure)?);
                Ok(())
            }
        }
    }
}

impl HttpConnector for SharedConnector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(self.0.clone())
    }
}

/// Percent-encodes all but the unreserved characters, as Signature Version 4 requires.
pub(crate) fn encode(text: &str) -> String {
    const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, ENCODED).to_string()
}

pub(crate) fn failure(source: impl Into<Box<dyn Error + Send + Sync>>) -> object_store::Error {
    object_store::Error::Generic { store: "bucket", source: source.into() }
}

/// Without any, the library would contact a metadata service.
fn no_credentials() -> object_store::Error {
    failure("there are no credentials")
}
