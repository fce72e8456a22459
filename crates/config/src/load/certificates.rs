//! Warns of a listener's certificate that does not match its advertised host.

use stream_security::CertificateFacts;

use crate::{ServerConfig, TlsSettings, Warning};

impl ServerConfig {
    /// The hosts by which this node is reached on a listener. For one that is not advertised, such as an HTTP
    /// listener, those of all the others.
    pub fn hosts_of(&self, listener: &str) -> Vec<String> {
        let advertised = self.advertised_listeners.iter().map(|it| (it.name == listener, &it.endpoint.host));
        let is_controller = self.controller_listener_names.iter().any(|name| name == listener);
        let own_voter = self.quorum_voters.iter().filter(|voter| voter.node_id == self.node_id);
        let hosts: Vec<_> = advertised.chain(own_voter.map(|voter| (is_controller, &voter.endpoint.host))).collect();

        let has_own = hosts.iter().any(|(is_own, _)| *is_own);
        hosts.into_iter().filter(|(is_own, _)| *is_own || !has_own).map(|(_, host)| host.clone()).collect()
    }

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
