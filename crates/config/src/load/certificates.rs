//! Warns of a listener's certificate that does not match its advertised host.

use stream_security::CertificateFacts;

use crate::{ServerConfig, TlsSettings, Warning};

impl ServerConfig {
    /// What clients will say who are told to connect to a name that the listener's certificate does not have.
    pub(super) fn other_name(&self, tls: &TlsSettings, certificate: &CertificateFacts) -> Option<Warning> {
        let advertised = self.advertised_listeners.iter().find(|listener| listener.name == tls.listener)?;
        let host = &advertised.endpoint.host;
        (tls.names_are_checked && !certificate.is_for(host)).then(|| Warning::OtherName {
            listener: tls.listener.clone(),
            host: host.clone(),
            names: certificate.alternative_names.iter().cloned().chain([certificate.subject.clone()]).collect(),
        })
    }

    /// Java's clients accept a host in the common name. Our brokers do not, when they connect to each other.
    pub(super) fn common_name_only(&self, tls: &TlsSettings, certificate: &CertificateFacts) -> Option<Warning> {
        let is_between_nodes = self.cluster.outgoing_tls.iter().any(|outgoing| outgoing.listener == tls.listener);
        let advertised = self.advertised_listeners.iter().find(|listener| listener.name == tls.listener);
        let voter = || self.quorum_voters.iter().find(|voter| voter.node_id == self.node_id);
        let host = &advertised.map(|listener| &listener.endpoint).or_else(|| Some(&voter()?.endpoint))?.host;
        let is_name = host.parse::<std::net::IpAddr>().is_err();
        (is_between_nodes
            && tls.names_are_checked
            && is_name
            && certificate.is_for(host)
            && !certificate.has_host_names())
        .then(|| Warning::CommonNameOnly { listener: tls.listener.clone(), host: host.clone() })
    }
}
