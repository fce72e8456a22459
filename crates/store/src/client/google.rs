//! Google Cloud Storage, through its XML API.

use std::sync::Arc;

use object_store::gcp::GoogleCloudStorageBuilder;

use super::tokens::issued_by;
use super::{Api, Connection, Signer, no_credentials};
use crate::{Credentials, StoreConfig};

pub(super) fn connect(config: &StoreConfig, bucket: &str, connection: Connection) -> object_store::Result<Api> {
    let server = config.endpoint.as_deref().unwrap_or("https://storage.googleapis.com");
    let builder = GoogleCloudStorageBuilder::new()
        .with_bucket_name(bucket)
        .with_base_url(server)
        .with_client_options(connection.options)
        .with_retry(connection.retry)
        // Batches belong to the JSON API, and every other request of ours to the XML API.
        .with_disable_bulk_delete(true);
    let builder = match &config.credentials {
        Credentials::ServiceAccount(key) => builder.with_service_account_key(key),
        Credentials::Platform => builder,
        _ => return Err(no_credentials()),
    };

    // With a key, the library signs its own tokens.
    let service = config.credentials.is_platform().then_some("the metadata or OAuth server of Google Cloud");
    let credentials = issued_by(service, Arc::clone(builder.clone().build()?.credentials()));
    let builder = builder.with_credentials(Arc::clone(&credentials)).with_http_connector(connection.shared);
    Ok(Api {
        plain: Arc::new(builder.build()?),
        checksummed: None,
        url: format!("{server}/{bucket}"),
        signer: Signer::Google(credentials),
    })
}
