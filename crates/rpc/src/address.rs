//! Addresses of nodes, as `HOST:PORT`.

use stream_metadata::MetadataImage;
use stream_types::NodeId;

/// The address of a broker's listener.
///
/// # Errors
/// If the broker is not registered with that listener.
pub fn address_of(image: &MetadataImage, node: NodeId, listener: &str) -> Result<String, String> {
    let endpoint = image.broker(node).and_then(|registered| registered.endpoint(listener));
    let endpoint = endpoint.ok_or_else(|| format!("broker {node} has no listener {listener}"))?;
    Ok(join_address(&endpoint.host, endpoint.port))
}

/// Host and port of an address.
pub fn split_address(address: &str) -> Option<(String, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    Some((host.trim_matches(['[', ']']).to_owned(), port.parse().ok()?))
}

/// The address of a host and a port.
pub fn join_address(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_survive_the_metadata_log() {
        for address in ["kafka-1:9094", "[::1]:9094"] {
            let (host, port) = split_address(address).unwrap();
            assert_eq!(join_address(&host, port), address);
        }
        assert_eq!(split_address("kafka-1"), None);
    }
}
