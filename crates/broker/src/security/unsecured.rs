//! A cluster whose metadata says who may do what is not opened to everybody by a configuration that forgets to ask. What is open besides
//! is said at every start.

use stream_config::{Listener, ServerConfig};
use stream_metadata::MetadataImage;
use stream_metadata::commands::are_users_staged;

use super::controller_port::{clients_need_login, unauthenticated_listeners};

/// The key that accepts it.
const ALLOW: &str = "hanzo.allow.unsecured";

/// Why this configuration may not open the cluster of this image; None when it may.
pub fn refusal(config: &ServerConfig, image: &MetadataImage) -> Option<String> {
    if config.allow_unsecured {
        return None;
    }
    let security = image.security();
    if !security.acls.is_empty() && config.authorizer.is_none() {
        return Some(format!(
            "the cluster has {} ACLs, and without an authorizer all requests are allowed; set \
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer, or {ALLOW}=true to start \
             it unsecured",
            security.acls.len(),
        ));
    }
    if ignores_users(config, image) && !are_users_staged(image) {
        return Some(format!(
            "the cluster has SCRAM users, and no listener has SASL enabled; map one to SASL_SSL or SASL_PLAINTEXT in \
             listener.security.protocol.map, or set {ALLOW}=true to start it unsecured",
        ));
    }
    None
}

/// Why this configuration may not found a cluster of several voters; None when it may. It may still join one.
pub(crate) fn founding_refusal(config: &ServerConfig) -> Option<String> {
    if config.allow_unsecured || config.is_sole_voter() || !clients_need_login(config) {
        return None;
    }

    let listener = unauthenticated_listeners(config).next()?;
    Some(format!(
        "no new cluster is founded, because clients need a login, and other machines could change it without one through \
         {listener}; on every node, map that listener to SASL_SSL in listener.security.protocol.map, or to SSL with \
         listener.name.{}.ssl.client.auth=required; if only the nodes can reach its port, set {ALLOW}=true",
        listener.name.to_ascii_lowercase(),
    ))
}

/// What this configuration leaves open though it looks closed, and what to set: a line for each.
pub(crate) fn warnings(config: &ServerConfig, is_sole: bool) -> Vec<String> {
    let names = |listeners: Vec<&Listener>| listeners.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    let mut lines = Vec::new();
    let passwords: Vec<_> = config.listeners.iter().filter(|listener| listener.protocol.speaks_sasl()).collect();
    if !passwords.is_empty() && config.authorizer.is_none() && !config.allow_unsecured {
        lines.push(format!(
            "every user who authenticates on {} has full access, because there is no authorizer; set \
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer and super.users, or \
             {ALLOW}=true if that is intended",
            names(passwords)
        ));
    }
    let controllers: Vec<_> = unauthenticated_listeners(config).collect();
    if !controllers.is_empty() {
        // The clients of a proxy on this host, such as a service mesh's, look like local ones.
        let clients = if is_sole && !config.allow_unsecured && clients_need_login(config) {
            "only this host, and the clients of a proxy on it,"
        } else {
            "other machines"
        };

        // Other nodes must reach a dedicated controller, and each of several voters.
        let advice = if config.roles.broker && is_sole {
            "a single node needs that listener only for itself: set its host to localhost in listeners, or its protocol"
        } else {
            "let only the cluster's nodes reach that port, or on every node set its protocol"
        };
        lines.push(format!(
            "{clients} can reach the controller on {} without authentication; {advice} to SASL_SSL in \
             listener.security.protocol.map",
            names(controllers)
        ));
    }
    lines
}

/// The warning for users that were created ahead of a move to SASL.
pub(crate) fn staged_users_warning(config: &ServerConfig, image: &MetadataImage) -> Option<&'static str> {
    (!config.allow_unsecured && ignores_users(config, image) && are_users_staged(image)).then_some(
        "the cluster has SCRAM users, but no listener has SASL enabled yet, so clients connect without a login; add a SASL_SSL or \
         SASL_PLAINTEXT listener (docs/security.md, \"Move a running cluster to SASL\")",
    )
}

fn ignores_users(config: &ServerConfig, image: &MetadataImage) -> bool {
    !image.security().scram.is_empty() && config.roles.broker && !config.authenticates_clients()
}
