//! A controller listener that other machines reach without a login, although clients need one
//! (docs/contributors/adr/2027-01-09-an-open-controller-port.md).
//!
//! - A sole node serves it only to its own host. With `hanzo.allow.unsecured` it treats other hosts as a cluster does.
//! - A cluster denies Kafka's requests to anonymous clients there. NodeMessage is served, because the nodes are anonymous too.
//! - No new cluster is founded with it (`unsecured::founding_refusal`).

use stream_config::{Listener, ServerConfig};
use stream_metadata::MetadataImage;
use stream_security::Principal;
use stream_wire::api::ApiKey;

use crate::context::Context;
use crate::net::Session;

/// Why a sole node closes the connection of another host.
pub(crate) const OWN_HOST_ONLY: &str = "a single node whose clients need a login serves a controller listener without one \
     only to its own host; to add voters, list them in controller.quorum.voters here; to add other nodes, require a \
     login on this listener, or set hanzo.allow.unsecured=true until they have joined";

/// What becomes of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Admission {
    /// It is authorized as usual.
    Served,
    /// Its client has no permission, whatever the ACLs say.
    Denied,
    /// Its connection is closed.
    Closed,
}

/// Decides on a request of any listener.
pub(crate) fn admission(context: &Context, session: &Session, api: ApiKey) -> Admission {
    // Every listener serves ApiVersions without a login. A new node tests its cluster id with it, and a copy of a sole
    // node's configuration notices the original.
    if !session.listener.is_controller || api == ApiKey::ApiVersions {
        return Admission::Served;
    }
    if !open_listeners(context).any(|listener| listener.name == session.listener.name) {
        return Admission::Served;
    }

    if session.is_from_own_host && is_sole(context) {
        return Admission::Served;
    }

    // Closed and not denied: a new node exits when its registration is denied, but it must wait for this one's restart.
    if serves_only_own_host(context) {
        return Admission::Closed;
    }

    if api == ApiKey::NodeMessage || session.principal != Principal::anonymous() {
        Admission::Served
    } else {
        Admission::Denied
    }
}

/// This node's controller listeners that are in that state.
pub(crate) fn open_listeners(context: &Context) -> impl Iterator<Item = &Listener> {
    let config = &context.config;
    unauthenticated_listeners(config).filter(move |_| {
        // A dedicated controller has no client listeners to compare with.
        if config.roles.broker { clients_need_login(config) } else { brokers_require_sasl(&context.image()) }
    })
}

/// The controller listeners that other machines reach without a login.
pub(super) fn unauthenticated_listeners(config: &ServerConfig) -> impl Iterator<Item = &Listener> {
    config.controller_listeners.iter().filter(move |listener| is_unauthenticated(config, listener))
}

/// Whether this node has a client listener with a login, and none that other machines reach without one.
pub(super) fn clients_need_login(config: &ServerConfig) -> bool {
    config.authenticates_clients() && !config.listeners.iter().any(|listener| is_unauthenticated(config, listener))
}

/// Whether there are brokers, and all their listeners use SASL. A registration does not tell if TLS requires certificates.
pub(crate) fn brokers_require_sasl(image: &MetadataImage) -> bool {
    let mut endpoints = image.brokers().flat_map(|broker| &broker.endpoints).peekable();
    endpoints.peek().is_some() && endpoints.all(|endpoint| endpoint.security_protocol.speaks_sasl())
}

/// Whether other hosts are shut out. No configuration lists a broker-only node, so only the key can announce the first one.
pub(crate) fn serves_only_own_host(context: &Context) -> bool {
    !context.config.allow_unsecured && is_sole(context)
}

/// Whether the configuration lists only this node, and no other one is registered.
pub(crate) fn is_sole(context: &Context) -> bool {
    if !context.config.is_sole_voter() {
        return false;
    }

    // The quorum's members count too. After a start, the image may stay empty until they have elected a leader.
    let status = context.controller.status();
    let image = context.image();
    let members = status.voters.iter().chain(&status.observers).map(|member| member.replica.node);
    let mut nodes = members.chain(image.brokers().map(|broker| broker.id));
    nodes.all(|node| node == context.node_id())
}

fn is_unauthenticated(config: &ServerConfig, listener: &Listener) -> bool {
    !listener.endpoint.is_loopback() && !config.authenticates(listener)
}
