//! A cluster's controller port that needs no login, although its clients do. NodeMessage cannot be refused there.

use stream_client::Finding;
use stream_config::Endpoint;
use stream_metadata::{MetadataImage, SecurityProtocol};
use stream_types::{NodeId, ProblemKind};

use crate::broker::Broker;
use crate::security::controller_port;

pub(super) fn findings(broker: &Broker, image: &MetadataImage) -> Vec<Finding> {
    if controller_port::serves_only_own_host(broker) {
        return Vec::new();
    }

    let mut findings = Vec::new();
    for listener in controller_port::open_listeners(broker) {
        findings.push(note(broker.node_id(), &listener.name));
    }

    // Dedicated controllers send no findings, so the brokers report what those have registered.
    if controller_port::brokers_require_sasl(image) {
        for controller in image.controllers().filter(|controller| image.broker(controller.id).is_none()) {
            for registered in &controller.endpoints {
                let endpoint = Endpoint { host: registered.host.clone(), port: registered.port };
                let is_open = registered.security_protocol == SecurityProtocol::Plaintext && !endpoint.is_loopback();
                if is_open && controller.id != broker.node_id() {
                    findings.push(note(controller.id, &registered.name));
                }
            }
        }
    }
    findings
}

fn note(node: NodeId, listener: &str) -> Finding {
    let message = format!(
        "the controller listener {listener} of node {node} remains open without a login: it refuses Kafka's \
         administrative requests, but a client that reaches it can act as a node, and change the cluster"
    );
    Finding::new(ProblemKind::OpenControllerPort, format!("{node}:{listener}"), message)
}
