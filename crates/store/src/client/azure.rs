//! Azure Blob Storage.

use std::sync::Arc;

use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};

use super::tokens::issued_by;
use super::{Api, Connection, Signer, no_credentials};
use crate::{Credentials, StoreConfig};

/// The first four make a workload identity. Without them the library asks for a managed identity.
const PLATFORM_VARIABLES: [(&str, AzureConfigKey); 5] = [
    ("AZURE_CLIENT_ID", AzureConfigKey::ClientId),
    ("AZURE_TENANT_ID", AzureConfigKey::AuthorityId),
    ("AZURE_FEDERATED_TOKEN_FILE", AzureConfigKey::FederatedTokenFile),
    ("AZURE_AUTHORITY_HOST", AzureConfigKey::AuthorityHost),
    ("IDENTITY_ENDPOINT", AzureConfigKey::MsiEndpoint),
];

pub(super) fn connect(config: &StoreConfig, container: &str, connection: Connection) -> object_store::Result<Api> {
    let Credentials::Account { name: account, key } = &config.credentials else { return Err(no_credentials()) };
    let server = account_url(config.endpoint.as_deref(), account);
    let mut builder = MicrosoftAzureBuilder::new()
        .with_account(account)
        .with_container_name(container)
        .with_endpoint(server.clone())
        .with_client_options(connection.options)
        .with_retry(connection.retry);

    if let Some(key) = key {
        builder = builder.with_access_key(key);
    } else {
        for (name, key) in PLATFORM_VARIABLES {
            if let Ok(value) = std::env::var(name) {
                // AKS ends the authority's address with a slash, and the library adds another.
                builder = builder.with_config(key, value.trim_end_matches('/'));
            }
        }
    }

    let service = key.is_none().then(|| token_service(&builder));
    let credentials = issued_by(service, Arc::clone(builder.clone().build()?.credentials()));
    let builder = builder.with_credentials(Arc::clone(&credentials)).with_http_connector(connection.shared);
    Ok(Api {
        plain: Arc::new(builder.build()?),
        checksummed: None,
        url: format!("{server}/{container}"),
        signer: Signer::Azure { credentials, account: account.clone() },
    })
}

/// The one that the library chooses.
fn token_service(builder: &MicrosoftAzureBuilder) -> &'static str {
    let workload_identity = [AzureConfigKey::ClientId, AzureConfigKey::AuthorityId, AzureConfigKey::FederatedTokenFile];
    if workload_identity.iter().all(|key| builder.get_config_value(key).is_some()) {
        "Microsoft Entra ID"
    } else {
        "the managed identity endpoint of Azure"
    }
}

/// Azure's clouds have the account in the host name, and its emulator has it in the path.
fn account_url(endpoint: Option<&str>, account: &str) -> String {
    match endpoint {
        None => format!("https://{account}.blob.core.windows.net"),
        Some(endpoint) if endpoint.contains(&format!("://{account}.")) => endpoint.to_owned(),
        Some(endpoint) => format!("{endpoint}/{account}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_account_is_named_once() {
        assert_eq!(account_url(None, "logs"), "https://logs.blob.core.windows.net");
        assert_eq!(account_url(Some("https://logs.blob.example"), "logs"), "https://logs.blob.example");
        assert_eq!(account_url(Some("http://127.0.0.1:10000"), "logs"), "http://127.0.0.1:10000/logs");
    }
}
