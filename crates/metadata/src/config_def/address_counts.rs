//! `max.connections.per.ip.overrides`: addresses, and how many connections each may have.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::collections::BTreeMap;

use super::validate::list_items;

/// Reads `10.0.0.1:5,::1:7,localhost:9`: the number stands behind the last colon. `localhost` is both loopback addresses; other names are
/// not looked up.
///
/// # Errors
/// What is wrong with the first entry that cannot be read.
pub fn address_counts(text: &str) -> Result<BTreeMap<IpAddr, usize>, String> {
    let mut counts = BTreeMap::new();
    for entry in list_items(text) {
        let parsed = entry.rsplit_once(':').and_then(|(host, count)| {
            let host = host.trim().trim_start_matches('[').trim_end_matches(']');
            let addresses: Vec<IpAddr> = match host {
                "localhost" => vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()],
                address => vec![address.parse::<IpAddr>().ok()?.to_canonical()],
            };
            Some((addresses, count.trim().parse::<usize>().ok()?))
        });
        let Some((addresses, count)) = parsed else {
            return Err(format!("'{entry}' is not ADDRESS:COUNT, such as 10.0.0.1:100 or localhost:100"));
        };
        counts.extend(addresses.into_iter().map(|address| (address, count)));
    }
    Ok(counts)
}

/// Says which address has no connection left, if one has none.
pub fn locked_out(counts: &BTreeMap<IpAddr, usize>) -> Option<String> {
    let (address, _) = counts.iter().find(|(_, count)| **count == 0)?;
    Some(format!("0 would block every connection from {address}, including one to undo this; give at least 1"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_both_families_have_their_numbers() {
        let counts = address_counts("10.0.0.1:5, ::1:7,[2001:db8::1]:9").unwrap();
        let found: Vec<(String, usize)> = counts.iter().map(|(ip, count)| (ip.to_string(), *count)).collect();
        assert_eq!(found, [("10.0.0.1".into(), 5), ("::1".into(), 7), ("2001:db8::1".into(), 9)]);
        assert_eq!(address_counts("").unwrap().len(), 0);
        let kafkas_example = address_counts("localhost:100").unwrap();
        assert!(kafkas_example.len() == 2 && kafkas_example.keys().all(IpAddr::is_loopback));
        assert_eq!(locked_out(&kafkas_example), None);
        assert!(locked_out(&address_counts("10.0.0.1:5,10.0.0.2:0").unwrap()).unwrap().contains("from 10.0.0.2,"));
        for text in ["10.0.0.1", "10.0.0.1:", "host:5", "10.0.0.1:-1", "::1"] {
            assert!(address_counts(text).unwrap_err().contains("is not ADDRESS:COUNT"), "{text}");
        }
    }
}
