//! Amazon S3, and the servers that are compatible with it.

use std::sync::Arc;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::client::HttpClient;

use super::http::Damaging;
use super::tokens::issued_by;
use super::{Api, Checksummed, Connection, SharedConnector, Signer, no_credentials};
use crate::{Credentials, StoreConfig};

/// The variables that `hanzo.store.credentials=platform` reads. `AmazonS3Builder::from_env` would also take the endpoint,
/// and options such as disabling conditional writes.
const PLATFORM_VARIABLES: [(&str, AmazonS3ConfigKey); 8] = [
    ("AWS_WEB_IDENTITY_TOKEN_FILE", AmazonS3ConfigKey::WebIdentityTokenFile),
    ("AWS_ROLE_ARN", AmazonS3ConfigKey::RoleArn),
    ("AWS_ROLE_SESSION_NAME", AmazonS3ConfigKey::RoleSessionName),
    ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", AmazonS3ConfigKey::ContainerCredentialsRelativeUri),
    ("AWS_CONTAINER_CREDENTIALS_FULL_URI", AmazonS3ConfigKey::ContainerCredentialsFullUri),
    ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", AmazonS3ConfigKey::ContainerAuthorizationTokenFile),
    ("AWS_ENDPOINT_URL_STS", AmazonS3ConfigKey::StsEndpoint),
    ("AWS_EC2_METADATA_SERVICE_ENDPOINT", AmazonS3ConfigKey::MetadataEndpoint),
];

pub(super) fn connect(config: &StoreConfig, bucket: &str, connection: Connection) -> object_store::Result<Api> {
    let mut builder = AmazonS3Builder::new()
        .with_bucket_name(bucket)
        .with_region(&config.region)
        .with_client_options(connection.options)
        .with_retry(connection.retry)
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

    let identified = with_credentials(builder.clone(), config)?;
    let service = config.credentials.is_platform().then(|| token_service(&identified));
    let credentials = issued_by(service, Arc::clone(identified.build()?.credentials()));
    let damaging = SharedConnector(HttpClient::new(Damaging(connection.shared.0.clone())));
    let builder = builder.with_credentials(Arc::clone(&credentials)).with_http_connector(connection.shared);

    let crc64 = builder.clone().with_checksum_algorithm(Checksum::CRC64NVME).with_unsigned_payload(true);
    let checksummed = Checksummed {
        // The signature needs the same hash.
        sha256: Arc::new(builder.clone().with_checksum_algorithm(Checksum::SHA256).build()?),
        crc64: Arc::new(crc64.clone().build()?),
        wrong_crc64: Arc::new(crc64.with_http_connector(damaging).build()?),
    };

    let server = config.endpoint.clone().unwrap_or_else(|| format!("https://s3.{}.amazonaws.com", config.region));
    Ok(Api {
        plain: Arc::new(builder.build()?),
        checksummed: Some(checksummed),
        url: format!("{server}/{bucket}"),
        signer: Signer::S3 { credentials, region: config.region.clone() },
    })
}

/// The one that the library chooses.
fn token_service(builder: &AmazonS3Builder) -> &'static str {
    let has = |key| builder.get_config_value(&key).is_some();
    if has(AmazonS3ConfigKey::WebIdentityTokenFile) && has(AmazonS3ConfigKey::RoleArn) {
        "AWS STS"
    } else if has(AmazonS3ConfigKey::ContainerCredentialsRelativeUri) {
        "the credentials endpoint of ECS"
    } else if has(AmazonS3ConfigKey::ContainerCredentialsFullUri)
        && has(AmazonS3ConfigKey::ContainerAuthorizationTokenFile)
    {
        "the EKS Pod Identity agent"
    } else {
        "the instance metadata service of EC2"
    }
}

fn with_credentials(mut builder: AmazonS3Builder, config: &StoreConfig) -> object_store::Result<AmazonS3Builder> {
    match &config.credentials {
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
        _ => return Err(no_credentials()),
    }
    Ok(builder)
}
