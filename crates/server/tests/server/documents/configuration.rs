//! docs/configuration.md's tables and config/server.properties, written from the table of keys.

use std::fmt::Write;
use std::process::Command;

use stream_metadata::config_def::{
    ConfigKey, Scope, broker_key, broker_key_parts, client_metrics_keys, group_keys, is_security_key, topic_keys,
};

use super::{replace, replace_or_check};

const CONFIGURATION: &str = "docs/configuration.md";
const SAMPLE: &str = "config/server.properties";
const OUR_OWN: &str = "hanzo-stream keys";

/// The key table holds Kafka's defaults. These are the values that startup uses instead when nothing is configured.
const STARTUP_DEFAULTS: &[(&str, &str)] = &[
    ("controller.listener.names", "CONTROLLER"),
    ("controller.quorum.voters", "1@localhost:9094"),
    ("inter.broker.listener.name", "PLAINTEXT"),
    ("listeners", "PLAINTEXT://localhost:9092,CONTROLLER://localhost:9094"),
    ("log.dirs", "./data"),
    ("node.id", "1"),
    ("process.roles", "broker,controller"),
];

/// Defaults that differ from Kafka's and that `server --check` does not print without a TLS or SASL listener.
const DESCRIBED_DEFAULTS: &[(&str, &str)] = &[
    ("log.dir", "none"),
    ("sasl.enabled.mechanisms", "`PLAIN,SCRAM-SHA-256,SCRAM-SHA-512` if users are declared, else none"),
    ("sasl.mechanism.controller.protocol", NODE_MECHANISM),
    ("sasl.mechanism.inter.broker.protocol", NODE_MECHANISM),
    ("ssl.enabled.protocols", "`TLSv1.3`"),
];
const NODE_MECHANISM: &str = "`PLAIN` if enabled, else the first enabled SCRAM mechanism";

fn default_of(key: &ConfigKey) -> String {
    if let Some((_, value)) = STARTUP_DEFAULTS.iter().find(|(name, _)| *name == key.name) {
        return format!("`{value}`");
    }
    if let Some((_, text)) = DESCRIBED_DEFAULTS.iter().find(|(name, _)| *name == key.name) {
        return (*text).to_owned();
    }
    match key.default {
        None => "none".to_owned(),
        Some("") => "empty".to_owned(),
        Some("9223372036854775807") => "no limit".to_owned(),
        Some(default) => format!("`{default}`"),
    }
}

fn meaning(key: &ConfigKey) -> String {
    let text = [key.doc, key.note].join(" ").replace('|', "\\|");
    text.split_whitespace().map(with_link).collect::<Vec<_>>().join(" ")
}

/// Makes a link of a word that names a page, such as `(docs/backup.md).`.
fn with_link(word: &str) -> String {
    match word.split_once("docs/").and_then(|(before, rest)| Some((before, rest.split_once(".md")?))) {
        Some((before, (page, after))) => format!("{before}[{page}]({page}.md){after}"),
        None => word.to_owned(),
    }
}

/// What follows the name of a broker key that can be changed at run time.
fn update_mode(key: &ConfigKey) -> &'static str {
    match key.live_scope() {
        Scope::ReadOnly => "",
        Scope::PerBroker => " (per-broker)",
        Scope::ClusterWide => " (dynamic)",
    }
}

fn honoured<'a>(keys: impl IntoIterator<Item = &'a ConfigKey>) -> String {
    let mut table = "| Key | Values | Default | Meaning |\n|---|---|---|---|\n".to_owned();
    for key in keys {
        let (name, values, default) = (key.name, key.values(), default_of(key));
        let _ = writeln!(table, "| `{name}`{} | {values} | {default} | {} |", update_mode(key), meaning(key));
    }
    table
}

/// Whether a broker key is described with the topic key that it is the default of.
fn is_topic_default(key: &ConfigKey) -> bool {
    let mut synonyms = topic_keys().iter().filter(|key| !key.internal).flat_map(|key| key.synonyms);
    key.note.is_empty() && synonyms.any(|synonym| synonym.name == key.name)
}

/// The broker keys for the default, minimum and maximum of a group key, where they exist and take effect.
fn broker_keys_of(group_key: &ConfigKey) -> [Option<&'static ConfigKey>; 3] {
    let (kind, rest) = group_key.name.split_once('.').unwrap();
    ["", "min.", "max."].map(|bound| broker_key(&format!("group.{kind}.{bound}{rest}")).filter(|key| key.honoured))
}

/// Whether a broker key is described with the group key that it is the default or a bound of.
fn is_for_group_key(key: &ConfigKey) -> bool {
    let mut related = group_keys().iter().filter(|key| !key.internal).flat_map(broker_keys_of).flatten();
    key.note.is_empty() && update_mode(key).is_empty() && related.any(|other| other.name == key.name)
}

fn groups() -> String {
    let mut table = "| Key | Values | Default | Meaning |\n|---|---|---|---|\n".to_owned();
    let with_name = |key: &ConfigKey| format!("{} (`{}`)", default_of(key), key.name);
    for key in group_keys().iter().filter(|key| !key.internal) {
        let [default, min, max] = broker_keys_of(key).map(|key| key.map(with_name));
        let values = min.zip(max).map_or_else(|| key.values(), |(min, max)| format!("{min} to {max}"));
        let default = default.unwrap_or_else(|| default_of(key));
        let _ = writeln!(table, "| `{}` | {values} | {default} | {} |", key.name, meaning(key));
    }
    table
}

fn listed<'a>(keys: impl IntoIterator<Item = &'a ConfigKey>) -> String {
    let mut table = "| Key | Values | Default | Meaning |\n|---|---|---|---|\n".to_owned();
    for key in keys {
        let (name, values, default) = (key.name, key.values(), default_of(key));
        let _ = writeln!(table, "| `{name}` | {values} | {default} | {} |", meaning(key));
    }
    table
}

/// The names of keys without effect, then their notes.
fn names(keys: Vec<&'static ConfigKey>) -> String {
    let names: Vec<String> = keys.iter().map(|key| format!("`{}`", key.name)).collect();
    let mut text = wrap("", &format!("{}.", names.join(", ")));
    let mut noted = keys.into_iter().filter(|key| !key.note.is_empty()).peekable();
    if noted.peek().is_some() {
        text.push('\n');
    }
    for key in noted {
        let _ = writeln!(text, "- `{}`: {}", key.name, key.note);
    }
    text
}

fn relied_on() -> String {
    let mut table = "| Key | Why it is refused, and what to do |\n|---|---|\n".to_owned();
    for key in broker_key_parts().iter().flat_map(|(_, keys)| *keys).filter(|key| !key.instead.is_empty()) {
        let _ = writeln!(table, "| `{}` | {} |", key.name, key.instead.replace('|', "\\|"));
    }
    table
}

fn topics() -> String {
    let mut table = "| Key | Values | Default | Broker default | Meaning |\n|---|---|---|---|---|\n".to_owned();
    for key in topic_keys().iter().filter(|key| !key.internal) {
        let names: Vec<String> = key.synonyms.iter().map(|synonym| format!("`{}`", synonym.name)).collect();
        let effect = if key.honoured { "" } else { " (ignored)" };
        let (name, values, default) = (key.name, key.values(), default_of(key));
        let _ =
            writeln!(table, "| `{name}`{effect} | {values} | {default} | {} | {} |", names.join(", "), meaning(key));
    }
    table
}

/// Every part with the keys that pass, each under its title.
fn parts(passes: impl Fn(&ConfigKey) -> bool, table: impl Fn(Vec<&'static ConfigKey>) -> String) -> String {
    let mut text = String::new();
    for (title, keys) in broker_key_parts().iter().filter(|(title, _)| *title != OUR_OWN) {
        let keys: Vec<_> = keys.iter().filter(|key| !key.internal && passes(key)).collect();
        if !keys.is_empty() {
            let _ = write!(text, "\n### {title}\n\n{}", table(keys));
        }
    }
    text
}

#[test]
fn the_tables_of_the_configuration_document_are_the_tables_of_the_code() {
    let is_refused = |key: &ConfigKey| !key.honoured && (is_security_key(key.name) || !key.instead.is_empty());
    let ours = broker_key_parts().iter().find(|(title, _)| *title == OUR_OWN).unwrap();
    let (_, security) = broker_key_parts().iter().find(|(title, _)| title.starts_with("Authentication")).unwrap();
    replace_or_check(CONFIGURATION, |found| {
        let tables = [
            ("our keys", honoured(ours.1)),
            ("kafka's keys", parts(|key| key.honoured && !is_topic_default(key) && !is_for_group_key(key), honoured)),
            ("topics", topics()),
            ("groups", groups()),
            ("client metrics", listed(client_metrics_keys())),
            ("keys without a use", parts(|key| !key.honoured && !is_refused(key), names).replace("###", "####")),
            ("keys that somebody relies on", relied_on()),
            ("refused keys", names(security.iter().filter(|key| is_refused(key)).collect())),
        ];
        tables.iter().fold(found.to_owned(), |text, (name, table)| replace(&text, name, table))
    });
}

#[test]
fn the_documented_defaults_are_those_of_a_server_without_configuration() {
    let output =
        Command::new(env!("CARGO_BIN_EXE_hanzo-stream")).env_clear().args(["server", "--check"]).output().unwrap();
    let printed = String::from_utf8(output.stdout).unwrap();
    for (name, value) in STARTUP_DEFAULTS {
        assert!(printed.lines().any(|line| line == format!("{name}={value}")), "{name} is not {value} in\n{printed}");
    }
}

/// A line of the sample.
enum Line {
    /// A heading of several keys.
    Title(&'static str),
    /// A key with its default.
    Default(&'static str),
    /// A key with another value, and why.
    Set(&'static str, &'static str, &'static str),
    /// A key with an example that is commented out.
    Example(&'static str, &'static str),
}

const HEADER: &str = "\
# A broker that other machines can reach. Every line is optional: without a file the broker serves localhost only.
# Start it with:  hanzo-stream server --config config/server.properties
# All keys and their defaults: docs/configuration.md, or  hanzo-stream server --check
# Generated from the key table by crates/server/tests/server/documents.
";

const LINES: &[Line] = &[
    Line::Title("Node and metadata quorum: a single-node cluster"),
    Line::Set("process.roles", "broker,controller", ""),
    Line::Set("node.id", "1", ""),
    Line::Set("controller.quorum.voters", "1@localhost:9094", ""),
    Line::Example("broker.rack", "rack-1"),
    Line::Title("Listeners"),
    Line::Set(
        "listeners",
        "PLAINTEXT://:9092,CONTROLLER://localhost:9094",
        "These have no TLS, authentication or ACLs: firewall the port, or see Security below.",
    ),
    Line::Example("advertised.listeners", "PLAINTEXT://kafka.example.org:9092"),
    Line::Default("socket.request.max.bytes"),
    Line::Default("connections.max.idle.ms"),
    Line::Title("Security (docs/security.md)"),
    Line::Example("listener.security.protocol.map", "PLAINTEXT:SASL_SSL,CONTROLLER:PLAINTEXT"),
    Line::Example("ssl.keystore.type", "PEM"),
    Line::Example("ssl.keystore.location", "/etc/hanzo-stream/broker.pem"),
    Line::Example("sasl.enabled.mechanisms", "SCRAM-SHA-512"),
    Line::Example("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    Line::Example("super.users", "User:admin"),
    Line::Title("Storage and durability"),
    Line::Set("log.dirs", "./data", ""),
    Line::Default("hanzo.flush.policy"),
    Line::Default("hanzo.disk.reserve.bytes"),
    Line::Title("Topic defaults"),
    Line::Default("num.partitions"),
    Line::Example("default.replication.factor", "3"),
    Line::Example("min.insync.replicas", "2"),
    Line::Default("auto.create.topics.enable"),
    Line::Default("log.retention.hours"),
    Line::Default("log.retention.bytes"),
    Line::Default("log.segment.bytes"),
    Line::Default("message.max.bytes"),
    Line::Title("Consumer groups"),
    Line::Default("group.initial.rebalance.delay.ms"),
    Line::Example("offsets.retention.minutes", "10080"),
    Line::Default("offsets.topic.replication.factor"),
    Line::Title("HTTP listener, logging and memory"),
    Line::Default("hanzo.http.listener"),
    Line::Default("hanzo.log.format"),
    Line::Default("hanzo.log.level"),
    Line::Example("hanzo.memory.bytes", "536870912"),
];

/// Lines of at most 120 columns that begin with `mark`.
fn wrap(mark: &str, text: &str) -> String {
    let mut lines = String::new();
    let mut line = mark.to_owned();
    for word in text.split_whitespace() {
        if line.len() + 1 + word.len() > 120 {
            let _ = writeln!(lines, "{}", line.trim_start());
            mark.clone_into(&mut line);
        }
        let _ = write!(line, " {word}");
    }
    if line.len() > mark.len() {
        let _ = writeln!(lines, "{}", line.trim_start());
    }
    lines
}

fn sample() -> String {
    let mut text = HEADER.to_owned();
    for line in LINES {
        let (name, value, why, mark) = match *line {
            Line::Title(title) => {
                let _ = write!(text, "\n##### {title}\n");
                continue;
            }
            Line::Default(name) => (name, broker_key(name).unwrap().default.unwrap(), "", ""),
            Line::Set(name, value, why) => (name, value, why, ""),
            Line::Example(name, value) => (name, value, "", "#"),
        };
        let key = broker_key(name).unwrap();
        assert!(key.honoured, "{name} is of no use in a sample");
        let _ = write!(text, "\n{}{mark}{name}={value}\n", wrap("#", &format!("{} {why}", key.doc).replace('`', "")));
    }
    text
}

#[test]
fn the_sample_configuration_is_what_the_table_says() {
    replace_or_check(SAMPLE, |_| sample());
}
