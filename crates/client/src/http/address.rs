//! Where something is answered over HTTP.

use std::fmt;
use std::net::IpAddr;

use hyper::Uri;

use crate::config::address;

/// `http://HOST:PORT/PATH`, or `https`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct HttpAddress {
    pub(crate) is_tls: bool,
    host: String,
    port: u16,
    /// What begins with a slash, query included.
    pub(crate) path: String,
}

impl HttpAddress {
    /// Reads an address; without a scheme it is HTTP. A login in it is no part of one.
    ///
    /// # Errors
    /// What is wrong, without the address: it may hold a password.
    pub(crate) fn parse(text: &str) -> Result<HttpAddress, &'static str> {
        let text = text.trim();
        let text = if text.contains("://") { text.to_owned() } else { format!("http://{text}") };
        const NO_ADDRESS: &str = "it is not an address: write http://HOST:PORT";
        let uri: Uri = text.parse().map_err(|_| NO_ADDRESS)?;
        let is_tls = match uri.scheme_str() {
            Some("http") => false,
            Some("https") => true,
            _ => return Err("it begins neither with http:// nor with https://"),
        };
        let authority = uri.authority().map_or("", |authority| authority.as_str());
        if authority.contains('@') {
            return Err("it contains a login, which other users could see");
        }
        let host = uri.host().unwrap_or_default();
        // The library takes what is no port for none.
        let port = match authority.strip_prefix(host).unwrap_or_default() {
            "" => Some(if is_tls { 443 } else { 80 }),
            port => port.strip_prefix(':').and_then(|port| port.parse().ok()).filter(|port| *port > 0),
        };
        let host = host.trim_matches(['[', ']']).to_owned();
        let port = port.filter(|_| !host.is_empty()).ok_or(NO_ADDRESS)?;
        let path = uri.path_and_query().map_or("/", |path| path.as_str()).to_owned();
        Ok(HttpAddress { is_tls, host, port, path })
    }

    /// `host:port`.
    pub(crate) fn authority(&self) -> String {
        address(&self.host, i32::from(self.port))
    }
}

/// Checks that secrets may be sent to a URL: it is https, or http on loopback.
///
/// # Errors
/// What is wrong, without the URL.
pub fn check_confidential(url: &str) -> Result<(), &'static str> {
    if !url.contains("://") || url.bytes().any(|byte| !byte.is_ascii_graphic() || byte == b'#') {
        return Err("it is not a URL of the form https://HOST/PATH");
    }
    let HttpAddress { is_tls, host, .. } = HttpAddress::parse(url)?;
    let is_loopback = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    if is_tls || is_loopback { Ok(()) } else { Err("it must use https, except on loopback") }
}

impl fmt::Display for HttpAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", if self.is_tls { "https" } else { "http" }, self.authority())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_as_people_write_them() {
        for (text, shown, path) in [
            ("http://localhost:8081", "http://localhost:8081", "/"),
            (" registry:8081/ ", "http://registry:8081", "/"),
            ("https://registry.example/team/a", "https://registry.example:443", "/team/a"),
            ("http://[::1]:8081", "http://[::1]:8081", "/"),
            ("http://keys.example/set?x=1", "http://keys.example:80", "/set?x=1"),
        ] {
            let address = HttpAddress::parse(text).expect(text);
            assert_eq!((address.to_string().as_str(), address.path.as_str()), (shown, path));
        }
        for text in
            ["", "http://", "ftp://a", "http://a:b", "http://a:", "http://a:0", "http://a b", "http://me:pw@a:1"]
        {
            let problem = HttpAddress::parse(text).expect_err(text);
            assert!(!problem.contains("pw"), "{problem}");
        }
    }
}
