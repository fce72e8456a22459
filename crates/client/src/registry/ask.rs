//! Requests to the first of the registry's addresses that can be reached.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::header::{self, HeaderMap, HeaderValue};
use reqwest::{Method, StatusCode};
use serde_json::Value;

use super::RegistryError;
use super::settings::Settings;
use crate::http::{Endpoint, EndpointError, HttpAddress};

/// Largest answer that is read: a page of schemas.
const ANSWER_BYTES_MAX: usize = 256 << 20;
/// How much of an answer that is none is shown.
const SHOWN_MAX: usize = 80;
const CONTENT_TYPE: &str = "application/vnd.schemaregistry.v1+json";
const ACCEPT: &str = "application/vnd.schemaregistry.v1+json, application/json";

/// Connections to a registry.
#[derive(Debug)]
pub(super) struct Connections {
    settings: Settings,
    endpoints: Vec<Endpoint>,
    /// The endpoint that responded last. It is tried first, so that an unreachable one delays only one request.
    current: AtomicUsize,
}

impl Connections {
    pub(super) fn new(settings: Settings, timeout: Duration) -> Connections {
        let mut headers = HeaderMap::new();
        headers.insert(header::ACCEPT, HeaderValue::from_static(ACCEPT));
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(CONTENT_TYPE));
        if let Some(login) = &settings.login {
            headers.insert(header::AUTHORIZATION, login.clone());
        }

        let endpoint =
            |address: &HttpAddress| Endpoint::new(address.clone(), settings.tls.as_ref(), headers.clone(), timeout);
        let endpoints = settings.addresses.iter().map(endpoint).collect();
        Connections { settings, endpoints, current: AtomicUsize::new(0) }
    }

    pub(super) fn has_brokers_login(&self) -> bool {
        self.settings.has_brokers_login
    }

    pub(super) fn warnings(&self) -> &[String] {
        &self.settings.warnings
    }

    /// Asks for a path, in which names are written by [`part`].
    pub(super) async fn ask(&self, method: Method, path: &str, body: Option<Value>) -> Result<Value, RegistryError> {
        let (address, status, answer) = self.exchange(method, path, body).await?;
        read(address, status, &answer)
    }

    /// Gets a path whose response is plain text.
    pub(super) async fn text(&self, path: &str) -> Result<String, RegistryError> {
        let (_, status, body) = self.exchange(Method::GET, path, None).await?;
        if !status.is_success() {
            return Err(RegistryError::Refused { code: status.as_u16().into(), message: status.to_string() });
        }
        Ok(String::from_utf8_lossy(&body).into_owned())
    }

    async fn exchange(
        &self,
        method: Method,
        path: &str,
        body: Option<Value>,
    ) -> Result<(&HttpAddress, StatusCode, Bytes), RegistryError> {
        let body = body.map(|body| Bytes::from(body.to_string())).unwrap_or_default();
        let current = self.current.load(Ordering::Relaxed);

        let mut first_error = None;
        for index in (current..self.endpoints.len()).chain(0..current) {
            let endpoint = &self.endpoints[index];
            let error = match endpoint.send(method.clone(), path, body.clone(), ANSWER_BYTES_MAX).await {
                Ok((status, response)) => {
                    self.current.store(index, Ordering::Relaxed);
                    return Ok((endpoint.address(), status, response));
                }
                // The request may have had its effect, so it is not repeated elsewhere.
                Err(EndpointError::Failed(error)) => return Err(error.into()),
                Err(EndpointError::Unreachable(error)) => error.into(),
                Err(EndpointError::Unencrypted) => RegistryError::Readable { address: endpoint.address().to_string() },
            };
            first_error.get_or_insert(error);
        }
        Err(first_error.unwrap_or_else(|| RegistryError::Address { problem: "there is no address".to_owned() }))
    }

    pub(super) fn address(&self) -> String {
        self.settings.addresses.first().map(ToString::to_string).unwrap_or_default()
    }

    /// For an answer that is JSON and not what was asked for.
    pub(super) fn unreadable(&self) -> RegistryError {
        RegistryError::NoRegistry { address: self.address(), reason: "its response is incomplete".to_owned() }
    }
}

fn read(address: &HttpAddress, status: StatusCode, answer: &[u8]) -> Result<Value, RegistryError> {
    let value = serde_json::from_slice::<Value>(answer).ok();
    if let Some(value) = value {
        if status.is_success() {
            return Ok(value);
        }
        if let (Some(code), Some(message)) = (value["error_code"].as_i64(), value["message"].as_str()) {
            return Err(RegistryError::Refused { code, message: message.to_owned() });
        }
    }
    if status == StatusCode::UNAUTHORIZED || status == StatusCode::FORBIDDEN {
        return Err(RegistryError::Refused { code: i64::from(status.as_u16()), message: status.to_string() });
    }
    let text: String = String::from_utf8_lossy(answer).chars().take(SHOWN_MAX).collect();
    let reason = match status.is_redirection() {
        true => format!("{status}, and redirects are not followed"),
        false if text.trim().is_empty() => status.to_string(),
        false => format!("{status}: {text}"),
    };
    Err(RegistryError::NoRegistry { address: address.to_string(), reason })
}

/// A name as a part of a path.
pub(super) fn part(name: &str) -> String {
    const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b':');

    // A URL drops these two, even if encoded: `/config/.` would be the whole registry's. `:.:` is the default context.
    if matches!(name, "." | "..") {
        return format!(":.:{name}");
    }
    utf8_percent_encode(name, ENCODED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_written_as_parts_of_a_path() {
        assert_eq!(part("orders-value"), "orders-value");
        assert_eq!([part("."), part("..")], [":.:.", ":.:.."]);
        assert_eq!(part(":.team:a/b c?é%"), ":.team:a%2Fb%20c%3F%C3%A9%25");
    }

    #[test]
    fn what_is_no_registry_is_told_from_one_that_refuses() {
        let address = HttpAddress::parse("http://localhost:8081").expect("an address");
        let check = |status: u16, answer: &str| {
            let status = StatusCode::from_u16(status).expect("a status");
            read(&address, status, answer.as_bytes()).map_err(|error| error.to_string())
        };
        assert_eq!(check(200, "[1]"), Ok(serde_json::json!([1])));
        let refusal = r#"{"error_code": 40401, "message": "Subject 'a' not found."}"#;
        assert_eq!(check(404, refusal), Err("Subject 'a' not found. (error 40401)".to_owned()));
        let start = "http://localhost:8081 does not respond like a schema registry: ";
        assert_eq!(check(404, "no page"), Err(format!("{start}404 Not Found: no page")));
        assert_eq!(check(404, r#"{"error": "x"}"#), Err(format!(r#"{start}404 Not Found: {{"error": "x"}}"#)));
        assert_eq!(check(302, ""), Err(format!("{start}302 Found, and redirects are not followed")));
        assert_eq!(check(401, ""), Err("401 Unauthorized (error 401)".to_owned()));
    }
}
