//! The checklist's logins, TLS, ACLs and certificates.

use stream_admin::checklist::Verdict;
use stream_admin::figure::minute;
use stream_admin::problems::CERTIFICATE_MILLIS;
use stream_config::{HTTP_LISTENER, Listener, REGISTRY_LISTENER, REST_LISTENER, ServerConfig};
use stream_metadata::{MetadataImage, SecurityProtocol};
use stream_security::Principal;
use stream_types::NodeId;

use super::or_ok;
use crate::broker::Broker;
use crate::net::own_authorities;

pub(super) fn logins(config: &ServerConfig, image: &MetadataImage) -> Vec<Verdict> {
    const REMEDY: &str =
        "use SASL_SSL, or require client certificates (docs/security.md#move-a-running-cluster-to-sasl)";

    let mut found = Vec::new();
    if let Some(open) = names(listeners(config).filter(|listener| !config.authenticates(listener))) {
        found.push(Verdict::warning(format!("no login is needed on {open}"), REMEDY));
    }

    for (node, protocol) in dedicated_controllers(image) {
        if protocol == SecurityProtocol::Plaintext {
            found.push(Verdict::warning(format!("no login is needed on controller {node}"), REMEDY));
        } else if protocol == SecurityProtocol::Ssl {
            found.push(Verdict::unknown(format!("brokers cannot see whether controller {node} requires certificates")));
        }
    }
    or_ok(found, "every listener requires a login or a client certificate")
}

pub(super) fn tls(config: &ServerConfig, image: &MetadataImage) -> Vec<Verdict> {
    const REMEDY: &str = "use SASL_SSL or SSL (docs/security.md#tls)";
    let is_plain = |protocol| !matches!(protocol, SecurityProtocol::Ssl | SecurityProtocol::SaslSsl);

    let mut found = Vec::new();
    if let Some(plain) = names(listeners(config).filter(|listener| is_plain(listener.protocol))) {
        found.push(Verdict::warning(format!("traffic is not encrypted on {plain}"), REMEDY));
    }
    for (node, _) in dedicated_controllers(image).filter(|(_, protocol)| is_plain(*protocol)) {
        found.push(Verdict::warning(format!("traffic is not encrypted on controller {node}"), REMEDY));
    }

    // Capture is left out: it is public, and normally behind a proxy that has the certificate.
    let http = [
        (HTTP_LISTENER, "hanzo.http.listener", config.http_listener.as_ref().map(|it| &it.endpoint)),
        (REGISTRY_LISTENER, "hanzo.registry.listener", config.registry_listener.as_ref().map(|it| &it.endpoint)),
        (REST_LISTENER, "hanzo.rest.listener", config.rest_listener.as_ref()),
    ];
    for (name, key, endpoint) in http {
        let Some(endpoint) = endpoint.filter(|endpoint| !endpoint.is_loopback()) else { continue };
        if !config.tls.iter().any(|tls| tls.listener == name) {
            let remedy = format!("set {key}=https://{endpoint}");
            found.push(Verdict::warning(format!("{key} serves other machines without TLS"), remedy));
        }
    }
    or_ok(found, "every listener uses TLS")
}

pub(super) fn acls(config: &ServerConfig) -> Verdict {
    let Some(authorizer) = &config.authorizer else {
        return Verdict::warning(
            "there is no authorizer, so every client may do everything",
            "set authorizer.class.name, and super.users for an administrator and the nodes \
             (docs/security.md#authorization-and-acls)",
        );
    };

    if authorizer.allow_everyone_if_no_acl_found {
        let remedy = "add the ACLs that clients need, then set allow.everyone.if.no.acl.found=false";
        return Verdict::warning("every client may do everything with a resource that has no ACL", remedy);
    }

    let is_open = listeners(config).any(|listener| !config.authenticates(listener));
    if is_open && authorizer.super_users.contains(&Principal::anonymous()) {
        let remedy = "require logins, then remove User:ANONYMOUS from super.users";
        return Verdict::warning("a client without a login is a super user", remedy);
    }
    Verdict::ok("the authorizer denies what no ACL allows")
}

pub(super) fn certificates(broker: &Broker) -> Verdict {
    const RELOAD: &str = "replace its file; the broker reloads it (docs/security.md#tls)";
    const REISSUE: &str = "reissue it, and give it to the brokers and the clients (docs/security.md#reissue-a-ca)";

    let own = broker
        .certificates
        .iter()
        .map(|tls| (tls.not_after_seconds(), format!("the certificate of listener {}", tls.listener()), RELOAD));
    let authorities = broker.config.tls.iter().flat_map(own_authorities);
    let authorities =
        authorities.map(|it| (it.not_after_seconds, format!("the certificate of CA {}", it.subject), REISSUE));
    let Some((seconds, name, remedy)) = own.chain(authorities).min_by_key(|(seconds, ..)| *seconds) else {
        return Verdict::ok("there is no certificate");
    };

    let ends = seconds.saturating_mul(1000);
    let verb = match ends.saturating_sub(broker.clock.wall().0) {
        CERTIFICATE_MILLIS.. => return Verdict::ok("no certificate expires within 30 days"),
        1.. => "expires",
        _ => "expired",
    };
    Verdict::warning(format!("{name} {verb} at {}", minute(ends)), remedy)
}

/// A sole voter's controller listener on loopback is left out, because nothing connects to it.
fn listeners(config: &ServerConfig) -> impl Iterator<Item = &Listener> {
    let is_used = |listener: &&Listener| !(config.is_sole_voter() && listener.endpoint.is_loopback());
    config.listeners.iter().chain(config.controller_listeners.iter().filter(is_used))
}

/// They send no report, so only the protocols in their registrations are known.
fn dedicated_controllers(image: &MetadataImage) -> impl Iterator<Item = (NodeId, SecurityProtocol)> {
    let dedicated = image.controllers().filter(|controller| image.broker(controller.id).is_none());
    dedicated.flat_map(|controller| controller.endpoints.iter().map(|it| (controller.id, it.security_protocol)))
}

fn names<'a>(listeners: impl Iterator<Item = &'a Listener>) -> Option<String> {
    match &listeners.map(|listener| listener.name.as_str()).collect::<Vec<_>>()[..] {
        [] => None,
        [name] => Some(format!("listener {name}")),
        names => Some(format!("listeners {}", names.join(", "))),
    }
}
