//! Single requests, for what a configuration names.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http_body_util::Full;
use hyper::http::request::Builder;
use hyper::{Method, Request, StatusCode, header};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, PercentEncode, utf8_percent_encode};
use tokio::time::timeout;

use super::{HttpAddress, HttpConnection};
use crate::security::{SecurityError, Tls};

/// Longest time from the look-up of the name to the last byte.
const TIME_MAX: Duration = Duration::from_secs(10);

/// The body that `url` answers with 200. With HTTPS, whom the machine trusts is trusted.
///
/// # Errors
/// What went wrong, in a few words.
pub async fn get(url: &str, bytes_max: usize) -> Result<Bytes, String> {
    match send(url, Request::builder(), Bytes::new(), bytes_max).await? {
        (StatusCode::OK, body) => Ok(body),
        (status, _) => Err(format!("the response is {status}")),
    }
}

/// Posts a form, and returns the response's status and body. `client` is an OAuth client's id and secret (RFC 6749, 2.3.1).
///
/// # Errors
/// Why there is no response.
pub async fn post_form(
    url: &str,
    form: &[(&str, &str)],
    client: Option<(&str, &str)>,
    bytes_max: usize,
) -> Result<(u16, Bytes), String> {
    let mut head =
        Request::builder().method(Method::POST).header(header::CONTENT_TYPE, "application/x-www-form-urlencoded");
    if let Some((id, secret)) = client {
        let login = STANDARD.encode(format!("{}:{}", encode(id), encode(secret)));
        head = head.header(header::AUTHORIZATION, format!("Basic {login}"));
    }
    let (status, body) = send(url, head, encode_form(form).into(), bytes_max).await?;
    Ok((status.as_u16(), body))
}

/// A form's body, or a URL's query.
pub fn encode_form(form: &[(&str, &str)]) -> String {
    let pairs: Vec<String> = form.iter().map(|(name, value)| format!("{}={}", encode(name), encode(value))).collect();
    pairs.join("&")
}

fn encode(text: &str) -> PercentEncode<'_> {
    const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, ENCODED)
}

async fn send(url: &str, head: Builder, body: Bytes, bytes_max: usize) -> Result<(StatusCode, Bytes), String> {
    let address = HttpAddress::parse(url)?;
    let tls = if address.is_tls { Some(machines_tls()?) } else { None };
    let request = head
        .uri(&address.path)
        .header(header::HOST, address.host())
        .header(header::ACCEPT, "application/json")
        .header(header::CONNECTION, "close")
        .body(Full::new(body))
        .map_err(|error| error.to_string())?;
    let response = async {
        let machines = address.resolve().await?;
        HttpConnection::open(&address, &machines, tls, TIME_MAX).await?.ask(request, bytes_max).await
    };
    match timeout(TIME_MAX, response).await {
        Ok(response) => response.map_err(|error| error.to_string()),
        Err(_) => Err(format!("no response in {} s", TIME_MAX.as_secs())),
    }
}

/// Trusts what the machine trusts.
fn machines_tls() -> Result<&'static Tls, String> {
    static TLS: OnceLock<Result<Tls, SecurityError>> = OnceLock::new();
    let read = || Tls::from_properties(&BTreeMap::new(), &mut Vec::new());
    TLS.get_or_init(read).as_ref().map_err(ToString::to_string)
}
