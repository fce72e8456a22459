//! What a trusted reverse proxy reports about its client.
//!
//! Only `X-Forwarded-For`, `X-Forwarded-Proto` and `X-Forwarded-Host` count. `Forwarded` does not: a proxy that sets one family passes
//! the other on as the client wrote it.

use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

use axum::http::HeaderMap;

/// An IP address or a CIDR block.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Network {
    address: IpAddr,
    prefix_bits: u32,
}

impl Network {
    fn contains(self, address: IpAddr) -> bool {
        let common_bits = match (self.address, address) {
            (IpAddr::V4(own), IpAddr::V4(other)) => (own.to_bits() ^ other.to_bits()).leading_zeros(),
            (IpAddr::V6(own), IpAddr::V6(other)) => (own.to_bits() ^ other.to_bits()).leading_zeros(),
            _ => return false,
        };
        common_bits >= self.prefix_bits
    }
}

impl FromStr for Network {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Network, &'static str> {
        let (address, bits) = text.split_once('/').map_or((text, None), |(address, bits)| (address, Some(bits)));
        let address: IpAddr =
            address.parse().map_err(|_| "is not an IP address or a CIDR block, such as 10.0.0.0/24")?;
        let address = address.to_canonical();
        let bits_max = if address.is_ipv4() { 32 } else { 128 };
        match bits.map_or(Ok(bits_max), str::parse) {
            Ok(0) => Err("would let every client choose its own address; list only your proxies"),
            Ok(prefix_bits) if prefix_bits <= bits_max => Ok(Network { address, prefix_bits }),
            _ => Err("has an invalid prefix length"),
        }
    }
}

/// The request as the proxy received it; none where it sent no such header.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Forwarded {
    pub client: Option<SocketAddr>,
    pub encrypted: Option<bool>,
    /// With its port, if it has one.
    pub host: Option<String>,
}

impl Forwarded {
    /// None unless `peer` is trusted and sent one of the headers.
    ///
    /// # Errors
    /// A header of a trusted proxy is malformed. Ignoring it would give the client the proxy's address.
    pub fn of(peer: IpAddr, headers: &HeaderMap, trusted: &[Network]) -> Result<Option<Self>, &'static str> {
        let is_trusted = |address| trusted.iter().any(|network| network.contains(address));
        if !is_trusted(peer) {
            return Ok(None);
        }
        // Each proxy appends its peer. Left of the first untrusted address, the client wrote the entries.
        let mut client = None;
        for entry in entries_from_last(headers, "x-forwarded-for") {
            let address = parse_address(entry).ok_or("X-Forwarded-For has an entry that is not an IP address")?;
            client = Some(address);
            if !is_trusted(address.ip()) {
                break;
            }
        }
        let encrypted = match entries_from_last(headers, "x-forwarded-proto").next() {
            None => None,
            Some(scheme) if scheme.eq_ignore_ascii_case("https") => Some(true),
            Some(scheme) if scheme.eq_ignore_ascii_case("http") => Some(false),
            Some(_) => return Err("X-Forwarded-Proto is neither http nor https"),
        };
        let host = entries_from_last(headers, "x-forwarded-host").next().map(str::to_owned);
        let forwarded = Forwarded { client, encrypted, host };
        Ok((forwarded != Forwarded::default()).then_some(forwarded))
    }
}

/// The entries of `X-Forwarded-For`, from the right; `None` for one that is not an address.
pub fn forwarded_for(headers: &HeaderMap) -> impl Iterator<Item = Option<IpAddr>> {
    entries_from_last(headers, "x-forwarded-for").map(|entry| Some(parse_address(entry)?.ip()))
}

/// The comma-separated entries of every line of a header. One that is not UTF-8 is empty.
fn entries_from_last<'a>(headers: &'a HeaderMap, name: &'static str) -> impl Iterator<Item = &'a str> {
    let lines = headers.get_all(name).into_iter().rev();
    let entries = lines.flat_map(|line| line.as_bytes().rsplit(|byte| *byte == b','));
    entries.map(|entry| std::str::from_utf8(entry).unwrap_or_default().trim())
}

/// Some load balancers add the port; without one it is 0.
fn parse_address(text: &str) -> Option<SocketAddr> {
    let without_port = || Some(SocketAddr::new(text.trim_matches(['[', ']']).parse().ok()?, 0));
    let address = text.parse::<SocketAddr>().ok().or_else(without_port)?;
    Some(SocketAddr::new(address.ip().to_canonical(), address.port()))
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    fn client(peer: &str, lines: &[&'static str]) -> Result<Option<String>, &'static str> {
        let mut headers = HeaderMap::new();
        for line in lines {
            headers.append("x-forwarded-for", HeaderValue::from_static(line));
        }
        let trusted = ["10.0.0.0/24".parse().unwrap(), "fd00::1".parse().unwrap()];
        let forwarded = Forwarded::of(peer.parse().unwrap(), &headers, &trusted)?;
        Ok(forwarded.and_then(|forwarded| forwarded.client).map(|client| client.to_string()))
    }

    #[test]
    fn the_client_is_the_last_address_that_is_not_a_proxy() {
        let found = |text: &str| Ok(Some(text.to_owned()));
        assert_eq!(client("10.0.0.1", &["127.0.0.1, 192.0.2.7, 10.0.0.2"]), found("192.0.2.7:0"));
        assert_eq!(client("10.0.0.1", &["nonsense", "192.0.2.7:4711"]), found("192.0.2.7:4711"));
        assert_eq!(client("fd00::1", &["::ffff:192.0.2.7"]), found("192.0.2.7:0"));
        assert_eq!(client("10.0.0.1", &["10.0.0.9"]), found("10.0.0.9:0"));
        assert!(client("10.0.0.1", &["192.0.2.7, unknown"]).is_err());
    }

    #[test]
    fn other_peers_are_not_believed() {
        for peer in ["10.0.1.1", "fd00::2", "127.0.0.1"] {
            assert_eq!(client(peer, &["192.0.2.7"]), Ok(None), "{peer}");
        }
        assert_eq!(client("10.0.0.1", &[]), Ok(None));
    }

    #[test]
    fn a_network_is_an_address_with_a_prefix_length() {
        for text in ["proxy.example", "*", "10.0.0.0/33", "10.0.0.0/", "0.0.0.0/0", "::/129", "10.0.0.1:80"] {
            assert!(text.parse::<Network>().is_err(), "{text}");
        }
    }
}
