//! The effective configuration as `server --check` prints it: a properties file, each given value with its source.

use std::fmt::Write;

use super::ServerConfig;
use super::keys::honoured_keys;
use super::node_login::NodeLogin;
use super::settings::shown;

/// Older names of keys that always have a value, and what is refused where nothing else is said: their defaults would say something
/// else.
const REPLACED: &[&str] = &["allow.everyone.if.no.acl.found", "broker.id", "log.dir"];

/// All keys: those that were given or inferred first, with their source, then the defaults.
pub(crate) fn describe(config: &ServerConfig) -> String {
    let (settings, declared, mut text) = (&config.settings, &config.declared, String::new());
    for (key, setting) in settings.iter() {
        let value = shown(key, &setting.text);
        let _ = writeln!(text, "# {}\n{}={}", escape(&setting.source.to_string()), escape(key), escape(value));
    }
    for line in declared.describe() {
        let _ = writeln!(text, "# {}", escape(&line));
    }
    text.push_str("# defaults\n");
    let is_left_out = |name: &str| settings.get(name).is_none() && !REPLACED.contains(&name);
    for key in honoured_keys().filter(|key| is_left_out(key.name)) {
        let value = derived_default(config, key.name).unwrap_or_else(|| key.default.unwrap_or_default().to_owned());
        let _ = writeln!(text, "{}={value}", key.name);
    }
    text
}

/// The value of a key whose default in the table is not what this server uses.
fn derived_default(config: &ServerConfig, key: &str) -> Option<String> {
    let mechanism = |login: NodeLogin<'_>, listener: Option<&String>| {
        let listener = listener.filter(|_| !config.sasl.listeners.is_empty());
        let prefix = listener.map(|name| format!("listener.name.{}.", name.to_lowercase()));
        prefix.map(|prefix| login.resolve(&config.settings, &prefix).0.to_owned()).unwrap_or_default()
    };
    Some(match key {
        "hanzo.http.listener" => {
            config.http_listener.as_ref().map(|http| http.endpoint.to_string()).unwrap_or_default()
        }
        // Without a value, each topic decides.
        "offsets.retention.minutes" => String::new(),
        // Kerberos, which is Kafka's default, is never enabled.
        "sasl.enabled.mechanisms" => String::new(),
        "ssl.enabled.protocols" => crate::ssl::default_protocol(&config.settings).to_owned(),
        "sasl.mechanism.inter.broker.protocol" => {
            mechanism(NodeLogin::at_brokers(&[]), Some(&config.inter_broker_listener_name))
        }
        "sasl.mechanism.controller.protocol" => {
            mechanism(NodeLogin::at_controllers(&[]), config.controller_listener_names.first())
        }
        _ => return None,
    })
}

/// Writes control characters and backslashes so that the text can be read back.
fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '\\' => escaped.push_str("\\\\"),
            '\n' => escaped.push_str("\\n"),
            '\t' => escaped.push_str("\\t"),
            '\r' => escaped.push_str("\\r"),
            character if character.is_control() => {
                let _ = write!(escaped, "\\u{:04x}", character as u32);
            }
            character => escaped.push(character),
        }
    }
    escaped
}
