//! Questions to the registry, over connections that are used again.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::{Method, Request, StatusCode, header};
use parking_lot::Mutex;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use tokio::time::{Instant, timeout};

use super::RegistryError;
use super::settings::Settings;
use crate::error::ClientError;
use crate::http::{HttpAddress, HttpConnection};

/// Largest answer that is read: a page of schemas.
const ANSWER_BYTES_MAX: usize = 256 << 20;
/// A connection that has rested longer may just be closed by the other side.
const REST_MAX: Duration = Duration::from_secs(2);
/// How much of an answer that is none is shown.
const SHOWN_MAX: usize = 80;
const CONTENT_TYPE: &str = "application/vnd.schemaregistry.v1+json";

/// Connections to a registry.
#[derive(Debug)]
pub(super) struct Connections {
    settings: Settings,
    timeout: Duration,
    resting: Mutex<Vec<(HttpConnection, Instant)>>,
}

impl Connections {
    pub(super) fn new(settings: Settings, timeout: Duration) -> Connections {
        Connections { settings, timeout, resting: Mutex::new(Vec::new()) }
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
        read(&address, status, &answer)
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
    ) -> Result<(HttpAddress, StatusCode, Bytes), RegistryError> {
        let rested = self.resting.lock().pop().filter(|(_, since)| since.elapsed() < REST_MAX);
        let mut connection = match rested {
            Some((connection, _)) => connection,
            None => self.dial().await?,
        };
        let address = connection.address().clone();
        let request = self.request(&address, method, path, body);
        let late = |_| ClientError::NoAnswer {
            address: address.authority(),
            api: "the request",
            waited: self.timeout,
            is_throttled: false,
        };
        let (status, answer) =
            timeout(self.timeout, connection.ask(request, ANSWER_BYTES_MAX)).await.map_err(late)??;
        self.resting.lock().push((connection, Instant::now()));
        Ok((address, status, answer))
    }

    fn request(&self, address: &HttpAddress, method: Method, path: &str, body: Option<Value>) -> Request<Full<Bytes>> {
        let mut request = Request::builder()
            .method(method)
            .uri(format!("{}{path}", address.path.trim_end_matches('/')))
            .header(header::HOST, address.host())
            .header(header::ACCEPT, format!("{CONTENT_TYPE}, application/json"))
            .header(header::CONTENT_TYPE, CONTENT_TYPE);
        if let Some(login) = &self.settings.login {
            request = request.header(header::AUTHORIZATION, login);
        }
        let body = body.map(|body| Bytes::from(body.to_string())).unwrap_or_default();
        request.body(Full::new(body)).expect("paths and headers are made of what may be in them")
    }

    /// A connection to the first address that can be reached.
    async fn dial(&self) -> Result<HttpConnection, RegistryError> {
        let mut first = None;
        for address in &self.settings.addresses {
            match self.dial_one(address).await {
                Ok(connection) => return Ok(connection),
                Err(error) => first = first.or(Some(error)),
            }
        }
        Err(first.unwrap_or_else(|| RegistryError::Address { problem: "there is no address".to_owned() }))
    }

    async fn dial_one(&self, address: &HttpAddress) -> Result<HttpConnection, RegistryError> {
        let late = |_| ClientError::Connect {
            address: address.authority(),
            reason: format!("its name was not found within {} ms", self.timeout.as_millis()),
            kind: std::io::ErrorKind::TimedOut,
        };
        let mut machines = timeout(self.timeout, address.resolve()).await.map_err(late)??;
        if self.settings.login.is_some() && !address.is_tls {
            machines.retain(is_here);
            if machines.is_empty() {
                return Err(RegistryError::Readable { address: address.to_string() });
            }
        }
        let tls = self.settings.tls.as_ref().filter(|_| address.is_tls);
        Ok(HttpConnection::open(address, &machines, tls, self.timeout).await?)
    }

    pub(super) fn address(&self) -> String {
        self.settings.addresses.first().map(ToString::to_string).unwrap_or_default()
    }

    /// For an answer that is JSON and not what was asked for.
    pub(super) fn unreadable(&self) -> RegistryError {
        RegistryError::NoRegistry { address: self.address(), reason: "its response is incomplete".to_owned() }
    }
}

/// Whether nobody else sees what is sent there.
fn is_here(machine: &SocketAddr) -> bool {
    machine.ip().to_canonical().is_loopback()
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
    utf8_percent_encode(name, ENCODED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_written_as_parts_of_a_path() {
        assert_eq!(part("orders-value"), "orders-value");
        assert_eq!(part(":.team:a/b c?é%"), ":.team:a%2Fb%20c%3F%C3%A9%25");
    }

    #[test]
    fn a_login_in_the_clear_stays_on_this_machine() {
        for (machine, expected) in [
            ("127.0.0.1:8081", true),
            ("127.8.0.1:8081", true),
            ("[::1]:8081", true),
            ("[::ffff:127.0.0.1]:8081", true),
            ("192.0.2.1:8081", false),
            ("[::ffff:192.0.2.1]:8081", false),
            ("0.0.0.0:8081", false),
        ] {
            assert_eq!(is_here(&machine.parse().expect("an address")), expected, "{machine}");
        }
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
