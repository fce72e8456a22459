//! One GET, for what a configuration names.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::{Request, StatusCode, header};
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
    match timeout(TIME_MAX, get_for_ever(url, bytes_max)).await {
        Ok(outcome) => outcome,
        Err(_) => Err(format!("no response in {} s", TIME_MAX.as_secs())),
    }
}

async fn get_for_ever(url: &str, bytes_max: usize) -> Result<Bytes, String> {
    let address = HttpAddress::parse(url)?;
    let tls = if address.is_tls { Some(machines_tls()?) } else { None };
    let request = Request::get(&address.path)
        .header(header::HOST, address.host())
        .header(header::ACCEPT, "application/json")
        .header(header::CONNECTION, "close")
        .body(Full::default())
        .map_err(|error| error.to_string())?;
    let answer = async {
        let machines = address.resolve().await?;
        HttpConnection::open(&address, &machines, tls, TIME_MAX).await?.ask(request, bytes_max).await
    };
    match answer.await {
        Ok((StatusCode::OK, body)) => Ok(body),
        Ok((status, _)) => Err(format!("the response is {status}")),
        Err(error) => Err(error.to_string()),
    }
}

/// Trusts what the machine trusts.
fn machines_tls() -> Result<&'static Tls, String> {
    static TLS: OnceLock<Result<Tls, SecurityError>> = OnceLock::new();
    let read = || Tls::from_properties(&BTreeMap::new(), &mut Vec::new());
    TLS.get_or_init(read).as_ref().map_err(ToString::to_string)
}
