//! Writes a catalog as people would: a line for each topic, user and group.

use serde_json::{Map, Value};

/// Keys in the order in which people read them; others follow.
const ORDER: &[&str] = &[
    "naming",
    "topics",
    "schemas",
    "groups",
    "queues",
    "credentials",
    "acls",
    "quotas",
    "username",
    "principal",
    "user",
    "client",
    "ip",
    "partitions",
    "replication",
    "retention",
    "read",
    "write",
    "allow",
    "deny",
    "group",
    "type",
    "file",
    "compatibility",
    "lenient",
    "references",
    "name",
    "subject",
];

pub(super) fn write(parts: &Map<String, Value>) -> String {
    let mut text = String::new();
    for (part, value) in sorted(parts) {
        match value {
            Value::Object(entries) if entries.is_empty() => text.push_str(&format!("\n{part}: {{}}\n")),
            Value::Array(items) if items.is_empty() => text.push_str(&format!("\n{part}: []\n")),
            Value::Object(entries) => {
                text.push_str(&format!("\n{part}:\n"));
                text.extend(sorted(entries).map(|(key, value)| format!("  {}: {}\n", scalar(key), inline(value))));
            }
            Value::Array(items) => {
                text.push_str(&format!("\n{part}:\n"));
                text.extend(items.iter().map(|item| format!("  - {}\n", inline(item))));
            }
            other => text.push_str(&format!("\n{part}: {}\n", inline(other))),
        }
    }
    text
}

fn sorted(entries: &Map<String, Value>) -> impl Iterator<Item = (&String, &Value)> {
    let place = |key: &str| ORDER.iter().position(|known| *known == key).unwrap_or(ORDER.len());
    let mut entries: Vec<_> = entries.iter().collect();
    entries.sort_by_key(|(key, _)| place(key));
    entries.into_iter()
}

fn inline(value: &Value) -> String {
    match value {
        Value::Object(entries) => {
            let entries: Vec<String> =
                sorted(entries).map(|(key, value)| format!("{}: {}", scalar(key), inline(value))).collect();
            format!("{{{}}}", entries.join(", "))
        }
        Value::Array(items) => format!("[{}]", items.iter().map(inline).collect::<Vec<_>>().join(", ")),
        Value::String(text) => scalar(text),
        other => other.to_string(),
    }
}

/// A text as it is where it can stand so; otherwise between quotes, as in JSON. JSON itself is between single ones.
fn scalar(text: &str) -> String {
    let is_plain = |character: char| character.is_ascii_alphanumeric() || "._-/".contains(character);
    let begins_well = text.starts_with(|character: char| character.is_ascii_alphanumeric() || character == '_');
    // `User:ada` is a text, `ada: ` is a key.
    let is_typed = text.strip_prefix("User:").is_some_and(|name| !name.is_empty() && name.chars().all(is_plain));
    if (begins_well && text.chars().all(is_plain) && text != "null") || is_typed {
        return text.to_owned();
    }
    let is_simple = |character: char| character == ' ' || (character.is_ascii_graphic() && character != '\'');
    if text.contains('"') && text.chars().all(is_simple) {
        return format!("'{text}'");
    }
    Value::from(text).to_string()
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use stream_catalog::{Catalog, SchemaSource};

    use super::*;

    #[test]
    fn what_is_written_can_be_read() {
        let parts = json!({
            "topics": {
                "null": {"retention": "14d", "partitions": 8, "config": {"cleanup.policy": "compact,delete"}},
                "-odd.": {"config": {"leader.replication.throttled.replicas": ""}},
            },
            "acls": [{"principal": "User:CN=a, O=\"b\"", "allow": ["READ"], "topic": "*"}],
            "quotas": [{"user": "<default>", "request_percentage": 12.5}],
            "schemas": {
                "a": {"type": "JSON", "text": "{\"type\": \"object\"}"},
                "b": {"type": "PROTOBUF", "text": "syntax = \"proto3\";\n// it's\tone\n"},
            },
            "groups": {},
            "credentials": [],
        });
        let Value::Object(parts) = parts else { unreachable!("an object") };
        let text = write(&parts);
        let catalog = Catalog::parse(&text).unwrap_or_else(|error| panic!("{error}\n{text}"));
        assert!(
            text.contains(
                "\n  \"null\": {partitions: 8, retention: 14d, config: {cleanup.policy: \"compact,delete\"}}\n"
            ),
            "{text}"
        );
        assert!(text.contains("  a: {type: JSON, text: '{\"type\": \"object\"}'}\n"), "{text}");
        let texts = ["{\"type\": \"object\"}", "syntax = \"proto3\";\n// it's\tone\n"];
        assert_eq!(
            catalog.schemas.iter().map(|schema| schema.source.clone()).collect::<Vec<_>>(),
            texts.map(|text| SchemaSource::Text(text.to_owned()))
        );
        assert_eq!(catalog.acls[0].principal, "User:CN=a, O=\"b\"");
        assert_eq!(catalog.quotas[0].entity, [("user".to_owned(), None)]);
        assert!(catalog.has("groups") && catalog.has("credentials"));
    }
}
