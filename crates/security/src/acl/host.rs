//! The host of an ACL: `*`, one address, or a subnet (KIP-1276).
//!
//! Every spelling that Kafka matches is matched here, because an adopted or mirrored DENY must go on denying.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::ops::RangeInclusive;

/// The clients that an ACL's host stands for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AclHost {
    /// `*`
    Any,
    /// One address.
    Address(IpAddr),
    /// The first and the last address of a subnet.
    Subnet(RangeInclusive<IpAddr>),
    /// A text that matches no address, such as a host name.
    Nobody,
}

impl AclHost {
    /// Reads the host of an ACL.
    pub fn parse(text: &str) -> AclHost {
        if text == "*" {
            return AclHost::Any;
        }
        if let Some((address, prefix)) = text.split_once('/') {
            let subnet =
                if address.contains(':') { ipv6_subnet(address, prefix) } else { ipv4_subnet(address, prefix) };
            return subnet.map_or(AclHost::Nobody, AclHost::Subnet);
        }

        match text.parse::<IpAddr>() {
            // Kafka compares single addresses as texts, and Java writes each in one way only.
            Ok(address) if java_address(address) == text => AclHost::Address(address),
            _ => AclHost::Nobody,
        }
    }

    /// Whether it stands for a client at this address.
    pub fn matches(&self, client: IpAddr) -> bool {
        match self {
            AclHost::Any => true,
            AclHost::Address(address) => *address == client.to_canonical(),
            AclHost::Subnet(addresses) => addresses.contains(&client.to_canonical()),
            AclHost::Nobody => false,
        }
    }

    /// Whether it is a subnet.
    pub fn is_subnet(&self) -> bool {
        matches!(self, AclHost::Subnet(_))
    }

    /// Why an ACL with this host has no effect, and what to do; `None` if it can match a client.
    pub fn warning(text: &str) -> Option<String> {
        let advice = match (AclHost::parse(text), text.parse()) {
            (AclHost::Nobody, Ok(address)) => format!("write it as {}", java_address(address)),
            (AclHost::Nobody, Err(_)) => "write an IP address, a subnet such as 10.0.0.0/24, or *".to_owned(),
            _ => return None,
        };
        Some(format!("the host '{text}' matches no client: {advice}"))
    }
}

/// The address as Java prints it, which is how ACLs and tools know clients: IPv6 in full, IPv4 as such also where it came in IPv6.
pub fn java_address(address: IpAddr) -> String {
    match address.to_canonical() {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => {
            let segments: Vec<String> = address.segments().iter().map(|segment| format!("{segment:x}")).collect();
            segments.join(":")
        }
    }
}

/// Unlike Rust's parser, Kafka's takes leading zeros.
fn ipv4_subnet(address: &str, prefix: &str) -> Option<RangeInclusive<IpAddr>> {
    let octets: Vec<u8> = address.split('.').map(|octet| decimal(octet, 3)).collect::<Option<_>>()?;
    let bits = u32::from_be_bytes(octets.try_into().ok()?);
    let prefix = decimal(prefix, 2).filter(|prefix| *prefix <= 32)?;

    let host_mask = u32::MAX.unbounded_shr(prefix.into());
    Some(Ipv4Addr::from(bits & !host_mask).into()..=Ipv4Addr::from(bits | host_mask).into())
}

/// Kafka takes brackets and ignores a zone. It refuses an IPv4 address in IPv6 notation.
fn ipv6_subnet(address: &str, prefix: &str) -> Option<RangeInclusive<IpAddr>> {
    let address = address.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(address);
    let address: Ipv6Addr = address.split('%').next()?.parse().ok()?;
    let prefix: u32 = prefix.parse().ok()?;
    if prefix > 128 || address.to_ipv4_mapped().is_some() {
        return None;
    }

    let bits = address.to_bits();
    let host_mask = u128::MAX.unbounded_shr(prefix);
    Some(Ipv6Addr::from(bits & !host_mask).into()..=Ipv6Addr::from(bits | host_mask).into())
}

fn decimal(text: &str, digits_max: usize) -> Option<u8> {
    if text.len() > digits_max || text.starts_with('+') {
        return None;
    }
    text.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLIENTS: [&str; 7] = ["10.1.2.0", "10.1.2.3", "10.1.2.255", "10.1.3.0", "200.0.0.1", "2001:db8::1", "::1"];

    fn matched(host: &str) -> Vec<&'static str> {
        CLIENTS.into_iter().filter(|client| AclHost::parse(host).matches(client.parse().unwrap())).collect()
    }

    /// The results are those of `CidrUtils.isInRange` in Kafka 4.4.0.
    #[test]
    fn subnets_match_as_in_kafka() {
        for (host, clients) in [
            ("10.1.2.0/24", 0..3),
            ("10.1.2.77/24", 0..3),
            ("10.1.2.3/32", 1..2),
            ("10.1.2.2/31", 1..2),
            ("0.0.0.0/0", 0..5),
            ("010.001.002.000/08", 0..4),
            ("2001:db8::/32", 5..6),
            ("2001:DB8:0:0:0:0:0:5/64", 5..6),
            ("[2001:db8::]/32", 5..6),
            ("2001:db8::/+032", 5..6),
            ("2001:db8::%1/32", 5..6),
            ("::/0", 5..7),
            ("::1/128", 6..7),
        ] {
            assert_eq!(matched(host), CLIENTS[clients], "{host}");
            assert_eq!(AclHost::warning(host), None);
        }
    }

    #[test]
    fn a_host_that_matches_nobody_has_a_warning() {
        let ipv4 = ["10.1.2.0/33", "10.1.2/24", "10.1.2.0/024", "10.1.2.0/+24", " 10.1.2.0/24", "10.1.2.0/", "10.1.*"];
        for host in ipv4.into_iter().chain(["::ffff:10.1.2.0/120", "2001:db8::/129", "::1", "localhost"]) {
            assert_eq!(matched(host), [""; 0], "{host}");
            assert!(AclHost::warning(host).is_some(), "{host}");
        }
        assert!(AclHost::warning("::1").unwrap().ends_with("write it as 0:0:0:0:0:0:0:1"));
    }

    #[test]
    fn an_ipv4_client_of_a_dual_stack_listener_is_in_its_ipv4_subnet() {
        assert!(AclHost::parse("10.1.2.0/24").matches("::ffff:10.1.2.3".parse().unwrap()));
    }
}
