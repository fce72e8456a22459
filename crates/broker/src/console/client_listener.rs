//! Which listener pages name in their client examples and commands.

use std::net::IpAddr;

use stream_config::{ClientAuth, Endpoint, Listener, ServerConfig};
use stream_console::ClientAddress;
use stream_metadata::{MetadataImage, SecurityProtocol};

/// Three bootstrap servers are enough for any cluster.
const OTHER_BROKERS_MAX: usize = 2;

/// The listener that the visitor's clients most likely can use. `host` is the name by which the browser came, `registry` the URL
/// of the schema registry as this machine reaches it.
pub(super) fn client_address(
    config: &ServerConfig,
    image: &MetadataImage,
    registry: Option<&str>,
    host: Option<&str>,
    is_user: bool,
) -> ClientAddress {
    let bound = |advertised: &Listener| config.listeners.iter().find(|listener| listener.name == advertised.name);
    let came_by_loopback = host.is_none_or(is_loopback);
    // False sorts first, and an earlier reason outweighs all later ones.
    let drawbacks = |listener: &&Listener| {
        [
            // A port-forward looks like a local visit, so such a listener is the last choice for everybody.
            bound(listener).is_some_and(|bound| bound.endpoint.is_loopback()),
            listener.endpoint.is_loopback() && !came_by_loopback,
            config.authenticates(listener) != is_user,
            host.is_some_and(|host| !listener.endpoint.host.eq_ignore_ascii_case(host)),
            listener.protocol != SecurityProtocol::Plaintext && !is_user,
            listener.name == config.inter_broker_listener_name,
        ]
    };
    let Some(listener) = config.advertised_listeners.iter().min_by_key(drawbacks) else {
        return ClientAddress::default();
    };
    let sasl = config.sasl.listeners.get(&listener.name);
    let tls = config.tls.iter().find(|tls| tls.listener == listener.name);
    ClientAddress {
        bootstrap: listener.endpoint.to_string(),
        other_brokers: other_brokers(config, image, listener),
        tls: matches!(listener.protocol, SecurityProtocol::Ssl | SecurityProtocol::SaslSsl),
        mechanism: sasl.and_then(|sasl| Some(sasl.mechanisms.last()?.mechanism.to_string())),
        client_certificate: tls.is_some_and(|tls| tls.client_auth == ClientAuth::Required),
        registry: registry.map(|url| registry_url(config, url, &listener.endpoint)),
    }
}

fn other_brokers(config: &ServerConfig, image: &MetadataImage, listener: &Listener) -> Vec<String> {
    let others = image.brokers().filter(|other| other.id != config.node_id);
    let endpoints = others.filter_map(|other| other.endpoint(&listener.name));
    let endpoints = endpoints.map(|endpoint| Endpoint { host: endpoint.host.clone(), port: endpoint.port });
    endpoints.filter(|other| *other != listener.endpoint).take(OTHER_BROKERS_MAX).map(|it| it.to_string()).collect()
}

/// A registry that listens on every interface is at the host of the Kafka listener.
fn registry_url(config: &ServerConfig, url: &str, kafka: &Endpoint) -> String {
    let is_wildcard = config.registry_listener.as_ref().is_some_and(|listener| listener.endpoint.is_wildcard());
    match url.split_once("://localhost:").map(|(scheme, port)| (scheme, port.parse())) {
        Some((scheme, Ok(port))) if is_wildcard => {
            format!("{scheme}://{}", Endpoint { host: kafka.host.clone(), port })
        }
        _ => url.to_owned(),
    }
}

fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost") || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}
