//! HTTP for what is not Kafka: a schema registry, with the TLS settings of Kafka's clients, and identity providers.

pub(crate) mod address;
mod endpoint;
mod request;

use bytes::Bytes;
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder, Response};

pub(crate) use address::HttpAddress;
pub use address::check_confidential;
pub(crate) use endpoint::{Endpoint, EndpointError};
pub use request::{check_proxy, encode_form, get, post_form};

/// Some firewalls refuse a request without one.
const USER_AGENT: &str = concat!("hanzo-stream/", env!("CARGO_PKG_VERSION"));

/// A client that follows no redirect and ignores the environment's proxies. Either could send a secret elsewhere.
fn client_builder(tls: rustls::ClientConfig) -> ClientBuilder {
    let builder = Client::builder().no_proxy().redirect(Policy::none()).referer(false);
    builder.user_agent(USER_AGENT).tls_backend_preconfigured(tls)
}

/// `None` if the body has more than `bytes_max` bytes.
async fn read_body(mut response: Response, bytes_max: usize) -> reqwest::Result<Option<Bytes>> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        if body.len() + chunk.len() > bytes_max {
            return Ok(None);
        }
        body.extend_from_slice(&chunk);
    }
    Ok(Some(body.into()))
}
