//! What the server says at start-up about a key of its configuration.

use super::{broker_key, nearest_key};
use crate::image::ConfigResourceType;

/// Keys of brokers that used ZooKeeper, of its migration, and keys that ended with it; beside them those that begin with `zookeeper.`.
pub const ZOOKEEPER_KEYS: &[&str] = &[
    "broker.id.generation.enable",
    "control.plane.listener.name",
    "inter.broker.protocol.version",
    "reserved.broker.max.id",
    "zookeeper.connect",
];

/// Keys that ask for authentication, authorization or encryption.
const SECURITY_PREFIXES: &[&str] =
    &["sasl.", "ssl.", "listener.name.", "authorizer.", "delegation.token.", "password.encoder.", "early.start."];
const SECURITY_KEYS: &[&str] = &[
    "super.users",
    "allow.everyone.if.no.acl.found",
    "principal.builder.class",
    "security.providers",
    "connection.failed.authentication.delay.ms",
    "connections.max.reauth.ms",
    "controller.sasl.mechanism",
];

/// Keys that look like security settings and protect nothing, also for one listener. Kafka's broker ignores the last two itself.
const INERT_KEYS: &[&str] = &[
    "early.start.listeners",
    "num.network.threads",
    "sasl.login.refresh.buffer.seconds",
    "sasl.login.refresh.min.period.seconds",
    "sasl.login.refresh.window.factor",
    "sasl.login.refresh.window.jitter",
    "ssl.secure.random.implementation",
    "sasl.mechanism",
    "ssl.enabled.mechanisms",
];

/// Whether `key` is about security. One that is not honoured may say Kafka's default and nothing else.
pub fn is_security_key(key: &str) -> bool {
    let of_listener = key.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.'));
    let is_inert = INERT_KEYS.contains(&of_listener.map_or(key, |(_, key)| key));
    SECURITY_KEYS.contains(&key) || (!is_inert && SECURITY_PREFIXES.iter().any(|prefix| key.starts_with(prefix)))
}

/// Values of Kafka's security keys that ask for what this broker does anyway.
const HARMLESS: [(&str, &[&str]); 3] = [
    (
        "sasl.server.callback.handler.class",
        &[
            "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
            "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
        ],
    ),
    ("ssl.keymanager.algorithm", &["PKIX", "NewSunX509"]),
    ("ssl.trustmanager.algorithm", &["SunX509", "SunPKIX", "X509", "X.509"]),
];

/// Why a security setting is refused, at startup and at run time; `None` if the broker does what it says.
pub fn unhonoured_security(key: &str, value: &str) -> Option<String> {
    let row = super::broker_key(key);
    let is_harmless = |row: &super::ConfigKey| {
        let named = HARMLESS.iter().any(|(name, values)| *name == row.name && values.contains(&value.trim()));
        row.honoured || row.default == Some(value) || named
    };
    if !is_security_key(key) || value.is_empty() || row.is_some_and(is_harmless) {
        return None;
    }
    let cause = match row.map(|row| row.kind) {
        Some(super::ConfigType::Class) => "Java classes cannot be loaded",
        _ if key.contains("kerberos") => "Kerberos is not supported",
        _ => "this setting is not implemented",
    };
    let nearest = nearest_key(ConfigResourceType::Broker, key).filter(|_| row.is_none());
    let replacement = REPLACEMENTS.iter().find(|(part, _)| key.contains(part)).map(|(_, text)| (*text).to_owned());
    Some(match nearest.map(|nearest| format!("the nearest key is {nearest}")).or(replacement) {
        Some(replacement) => format!("{cause}; {replacement}"),
        None => cause.to_owned(),
    })
}

/// What does the job of the refused keys that contain this text. The first match counts.
const REPLACEMENTS: &[(&str, &str)] = &[
    ("kerberos", "use SCRAM, OAUTHBEARER or client certificates"),
    ("principal.builder.", "name users with ssl.principal.mapping.rules or sasl.oauthbearer.sub.claim.name"),
    ("password.encoder.", "keep passwords out of the file with config.providers"),
    ("sasl.server.callback.", "use SCRAM users, or OAUTHBEARER with sasl.oauthbearer.jwks.endpoint.url"),
    ("jwt.validator.", "tokens are validated with the keys at sasl.oauthbearer.jwks.endpoint.url"),
    ("authorizer.", "use ACLs, with authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("controller.sasl.", "write sasl.mechanism.controller.protocol"),
    ("sasl.", "brokers log in to each other with PLAIN or SCRAM, as sasl.mechanism.inter.broker.protocol says"),
    ("ssl.", "TLS is built in, and takes ssl.keystore.*, ssl.truststore.* and ssl.cipher.suites"),
    ("security.providers", "TLS is built in, and takes ssl.keystore.*, ssl.truststore.* and ssl.cipher.suites"),
];

/// What a key of the server's configuration is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeyClass {
    /// This broker does what it says.
    Honoured,
    /// One of our own.
    Hanzo,
    /// Kafka knows it, this broker does not need it.
    NotNeeded,
    /// It belongs to a Kafka with ZooKeeper.
    ZooKeeper,
    /// Nobody knows it; the nearest known key, if there is one near.
    Unknown(Option<&'static str>),
}

/// Sorts a key of the server's configuration.
pub fn classify_key(name: &str) -> KeyClass {
    if name.starts_with("zookeeper.") || ZOOKEEPER_KEYS.contains(&name) {
        return KeyClass::ZooKeeper;
    }
    match broker_key(name) {
        Some(key) if key.name.starts_with("hanzo.") => KeyClass::Hanzo,
        Some(key) if key.honoured => KeyClass::Honoured,
        Some(_) => KeyClass::NotNeeded,
        None => KeyClass::Unknown(nearest_key(ConfigResourceType::Broker, name)),
    }
}
