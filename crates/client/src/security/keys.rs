//! The keys of Kafka's clients that are about security.

use std::collections::BTreeMap;
use std::path::Path;

use stream_security::Secret;

use super::SecurityError;
use crate::text_file;

/// Keys of TLS that are obeyed.
pub const TLS_KEYS: &[&str] = &[
    "ssl.cipher.suites",
    "ssl.enabled.protocols",
    "ssl.endpoint.identification.algorithm",
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.protocol",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
];

/// The other keys that are obeyed.
const HONOURED: &[&str] = &[
    "hanzo.oauthbearer.token.env",
    "sasl.jaas.config",
    "sasl.mechanism",
    "sasl.oauthbearer.token.endpoint.url",
    "security.protocol",
];

/// Keys of Kafka's that tune what only a JVM or Kerberos has, or that only brokers read, and may say what they like.
const WITHOUT_EFFECT: &[&str] = &[
    "sasl.enabled.mechanisms",
    "sasl.kerberos.",
    "sasl.login.connect.timeout.ms",
    "sasl.login.read.timeout.ms",
    "sasl.login.refresh.",
    "sasl.login.retry.",
    "sasl.mechanism.controller.protocol",
    "sasl.mechanism.inter.broker.protocol",
    "sasl.oauthbearer.allow.unverified.",
    "sasl.oauthbearer.clock.skew.seconds",
    "sasl.oauthbearer.expected.",
    "sasl.oauthbearer.jwks.",
    "sasl.server.",
    "security.inter.broker.protocol",
    "security.providers",
    "ssl.allow.",
    "ssl.client.auth",
    "ssl.keymanager.algorithm",
    "ssl.principal.mapping.rules",
    "ssl.provider",
    "ssl.secure.random.implementation",
    "ssl.trustmanager.algorithm",
];

/// The class that fetches tokens in Java: its own name may stand where the file of a token is given.
const CALLBACK_HANDLER: &str = "sasl.login.callback.handler.class";
const BEARER_CALLBACK_HANDLER: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler";

/// Client properties whose keys are known.
pub(super) struct Keys<'a>(&'a BTreeMap<String, String>);

impl<'a> Keys<'a> {
    pub(super) fn new(properties: &'a BTreeMap<String, String>) -> Result<Keys<'a>, SecurityError> {
        let is_ours = |key: &str| ["ssl.", "sasl.", "security.", "hanzo."].iter().any(|start| key.starts_with(start));
        for (key, value) in properties.iter().filter(|(key, _)| is_ours(key)) {
            let is_kafkas_own = key == CALLBACK_HANDLER && value.trim() == BEARER_CALLBACK_HANDLER;
            let has_no_effect = is_kafkas_own || WITHOUT_EFFECT.iter().any(|start| key.starts_with(start));
            let is_honoured = HONOURED.iter().chain(TLS_KEYS).any(|honoured| honoured == key);
            if !has_no_effect && !is_honoured {
                return Err(SecurityError::new(key, "this security key is not supported; remove or correct it"));
            }
        }
        Ok(Keys(properties))
    }

    /// The value of a key, unless it is absent or empty.
    pub(super) fn text(&self, key: &str) -> Option<&'a str> {
        self.0.get(key).map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    /// The value, which may be empty.
    pub(super) fn text_or_empty(&self, key: &str) -> Option<&'a str> {
        self.0.get(key).map(|value| value.trim())
    }

    /// The value of a key that is secret; white space belongs to it.
    pub(super) fn secret(&self, key: &str) -> Option<&'a str> {
        self.0.get(key).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// The bytes of a file that a key names.
    pub(super) fn file(key: &str, path: &str) -> Result<Secret, SecurityError> {
        std::fs::read(path).map(Secret::new).map_err(|error| unreadable(key, path, &error))
    }

    /// The text of a file that a key names.
    pub(super) fn text_file(key: &str, path: &str) -> Result<Secret, SecurityError> {
        text_file::read(Path::new(path)).map(Secret::new).map_err(|error| unreadable(key, path, &error))
    }
}

fn unreadable(key: &str, path: &str, error: &std::io::Error) -> SecurityError {
    let text = error.to_string();
    let reason = text.split(" (os error").next().unwrap_or_default();
    SecurityError::new(key, format!("cannot read {path}: {reason}"))
}

/// Words separated by commas.
pub(super) fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|word| !word.is_empty())
}
