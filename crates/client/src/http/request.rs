//! Single requests to an identity provider, bounded in size and time.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::OnceLock;
use std::time::Duration;

use bytes::Bytes;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, PercentEncode, utf8_percent_encode};
use reqwest::redirect::Policy;
use reqwest::{Client, Proxy, RequestBuilder, StatusCode, Url, header};

use super::{HttpAddress, client_builder, read_body};
use crate::security::{SecurityError, Tls};

/// Longest time from the look-up of the name to the last byte.
const TIME_MAX: Duration = Duration::from_secs(10);
const REDIRECTS_MAX: usize = 5;

/// The body with which `url` responds with 200, after redirects. With HTTPS, whom the machine trusts is trusted.
///
/// # Errors
/// What went wrong, in a few words.
pub async fn get(url: &str, proxy: Option<&str>, bytes_max: usize) -> Result<Bytes, String> {
    let redirects = Policy::custom(|attempt| match refuse_redirect(attempt.previous(), attempt.url()) {
        Some(reason) => attempt.error(reason),
        None => attempt.follow(),
    });
    match send(client(url, proxy, redirects)?.get(url), bytes_max).await? {
        (StatusCode::OK, body) => Ok(body),
        (status, _) => Err(format!("the response is {status}")),
    }
}

/// Posts a form, and returns the response's status and body. `login` is an OAuth client's id and secret (RFC 6749, 2.3.1). It follows no
/// redirect, which would send the secret elsewhere.
///
/// # Errors
/// Why there is no response.
pub async fn post_form(
    url: &str,
    proxy: Option<&str>,
    form: &[(&str, &str)],
    login: Option<(&str, &str)>,
    bytes_max: usize,
) -> Result<(u16, Bytes), String> {
    let mut request = client(url, proxy, Policy::none())?.post(url);
    request = request.header(header::CONTENT_TYPE, "application/x-www-form-urlencoded").body(encode_form(form));
    if let Some((id, secret)) = login {
        request = request.basic_auth(encode(id), Some(encode(secret)));
    }
    let (status, body) = send(request, bytes_max).await?;
    Ok((status.as_u16(), body))
}

/// Checks the address of a proxy.
///
/// # Errors
/// What is wrong, without the address.
pub fn check_proxy(url: &str) -> Result<(), &'static str> {
    HttpAddress::parse(url).map(drop)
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

fn refuse_redirect(previous: &[Url], next: &Url) -> Option<&'static str> {
    if previous.len() > REDIRECTS_MAX {
        return Some("it redirects too often");
    }
    let leaves_tls = next.scheme() != "https" && previous.iter().any(|url| url.scheme() == "https");
    leaves_tls.then_some("it redirects from https to http")
}

fn client(url: &str, proxy: Option<&str>, redirects: Policy) -> Result<Client, String> {
    // A machine without trusted certificates can still reach a provider over plain HTTP.
    let tls = match machines_tls() {
        Err(_) if !HttpAddress::parse(url)?.is_tls => Tls::trusting_nobody(),
        tls => tls?.config(),
    };
    let mut builder = client_builder(tls).redirect(redirects);
    if let Some(proxy) = proxy {
        builder = builder.proxy(Proxy::all(proxy).map_err(cause)?);
    }
    builder.timeout(TIME_MAX).build().map_err(cause)
}

async fn send(request: RequestBuilder, bytes_max: usize) -> Result<(StatusCode, Bytes), String> {
    let response = request.header(header::ACCEPT, "application/json").send().await.map_err(cause)?;
    let status = response.status();
    let body = read_body(response, bytes_max).await.map_err(cause)?;
    Ok((status, body.ok_or_else(|| format!("the response has more than {bytes_max} bytes"))?))
}

/// The innermost error: the outer ones only say that a request has failed.
fn cause(error: reqwest::Error) -> String {
    if error.is_timeout() {
        return format!("no response in {} s", TIME_MAX.as_secs());
    }
    let error = error.without_url();
    let innermost = std::iter::successors(Some(&error as &dyn Error), |error| (*error).source()).last();
    innermost.map(ToString::to_string).unwrap_or_default()
}

/// Trusts what the machine trusts.
fn machines_tls() -> Result<&'static Tls, String> {
    static TLS: OnceLock<Result<Tls, SecurityError>> = OnceLock::new();
    let read = || Tls::from_properties(&BTreeMap::new(), &mut Vec::new());
    TLS.get_or_init(read).as_ref().map_err(ToString::to_string)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redirect_never_leaves_tls_and_does_not_go_on_for_ever() {
        let [plain, tls] = ["http://a/", "https://a/"].map(|text| Url::parse(text).expect("a URL"));
        let follows = |previous: &Url, count, next| refuse_redirect(&vec![previous.clone(); count], next).is_none();
        assert!(follows(&plain, 1, &plain) && follows(&plain, 1, &tls) && follows(&tls, REDIRECTS_MAX, &tls));
        assert!(!follows(&tls, 1, &plain) && !follows(&tls, REDIRECTS_MAX + 1, &tls));
    }
}
