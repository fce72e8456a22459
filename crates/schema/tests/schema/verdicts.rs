//! Recorded verdicts of the reference registry on pairs of schemas, against ours.

#![allow(clippy::unwrap_used)]

use serde_json::{Value, json};
use stream_schema::{Policy, Schema, SchemaType};

const VERDICTS: &str = include_str!("verdicts.json");

/// Where ours differ: change, question, our verdict, and why.
const DIFFERENCES: &[(&str, &str, &str, &str)] = &[
    ("const -> enum with it", "BACKWARD", "yes", "every old value is still allowed"),
    ("const -> enum with it", "BACKWARD lenient", "yes", "every old value is still allowed"),
    ("exclusiveMaximum -> maximum, same number", "BACKWARD", "yes", "every old value is still allowed"),
    ("exclusiveMaximum -> maximum, same number", "BACKWARD lenient", "yes", "every old value is still allowed"),
    ("allOf: part removed", "FORWARD lenient", "yes", "the new schema lists nothing that the old one refuses"),
];

#[test]
fn verdicts_are_those_of_the_reference() {
    let pairs: Vec<Value> = serde_json::from_str(VERDICTS).unwrap();
    let mut found = Vec::new();
    let mut asked = 0;
    for pair in &pairs {
        let schema_type: SchemaType = pair["type"].as_str().unwrap().parse().unwrap();
        let change = pair["change"].as_str().unwrap();
        let [old, new] = ["old", "new"].map(|side| {
            let text = pair[side].as_str().map_or_else(|| pair[side].to_string(), str::to_owned);
            Schema::parse(schema_type, &text, &[]).unwrap_or_else(|error| panic!("{change}: {error}"))
        });
        for (question, expected) in pair["verdicts"].as_object().unwrap() {
            let policy = if question.ends_with("lenient") { Policy::Lenient } else { Policy::Strict };
            let (reader, writer) = if question.starts_with("BACKWARD") { (&new, &old) } else { (&old, &new) };
            let verdict = reader.can_read(writer, policy);
            let ours = if verdict.is_ok() { "yes" } else { "no" };
            asked += 1;
            if ours != expected.as_str().unwrap() {
                found.push((change, question.as_str(), ours));
            }
        }
    }
    let listed: Vec<_> = DIFFERENCES.iter().map(|(change, question, ours, _)| (*change, *question, *ours)).collect();
    assert_eq!(found, listed, "{} of {asked} verdicts differ: {found:#?}", found.len());
}

/// Each refusal is proved by a value. Each verdict also holds in a schema that is too large to be compared as a set of values.
#[test]
fn json_keywords_are_compared_by_what_they_accept() {
    let mut wrong = Vec::new();
    for line in include_str!("keyword_changes.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let [draft, old, new, expected] = line.split(" | ").collect::<Vec<_>>()[..] else { panic!("{line}") };
        let draft = if draft == "7" {
            "http://json-schema.org/draft-07/schema#"
        } else {
            "https://json-schema.org/draft/2020-12/schema"
        };
        for width in [0, 310] {
            let [old, new] = [old, new].map(|part| {
                let mut properties: Value = (0..width).map(|index| (format!("f{index}"), json!({}))).collect();
                properties["x"] = serde_json::from_str(part).unwrap();
                let definitions = json!({"a": {"type": ["string", "null"]}});
                let schema = json!({"$schema": draft, "definitions": definitions, "properties": properties});
                Schema::parse(SchemaType::Json, &schema.to_string(), &[]).unwrap()
            });
            let verdict = new.can_read(&old, Policy::Strict);
            let accepts = |schema: &Schema| {
                schema.validator().unwrap().check(format!(r#"{{"x":{expected}}}"#).as_bytes()).is_ok()
            };
            let is_right = match expected {
                "compatible" => verdict.is_ok() && new.can_read(&old, Policy::Lenient).is_ok(),
                _ => verdict.is_err() && accepts(&old) && !accepts(&new),
            };
            if !is_right {
                wrong.push(format!("{line}, among {width} properties: {verdict:?}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn protobuf_oneofs_and_labels_are_compared_by_what_old_data_holds() {
    let both = "oneof o { string a = 1; int32 b = 2; }";
    for (old, new, is_compatible) in [
        (both, "optional string a = 1; oneof o { int32 b = 2; }", true),
        (both, "optional string a = 1; optional int32 b = 2;", true),
        (both, "oneof o { string a = 1; } oneof p { int32 b = 2; }", true),
        (both, "", true),
        (both, "optional string a = 1;", false),
        (both, "oneof renamed { string a = 1; }", false),
        (both, "required string a = 1; optional int32 b = 2;", false),
        ("optional string a = 1;", "required string a = 1;", false),
        ("required int32 a = 1;", "optional int32 a = 1;", true),
        ("optional int32 a = 1;", "repeated int32 a = 1;", true),
        ("repeated int32 a = 1 [packed = true];", "optional int32 a = 1;", false),
    ] {
        let [writer, reader] = [old, new]
            .map(|fields| Schema::parse(SchemaType::Protobuf, &format!("message M {{ {fields} }}"), &[]).unwrap());
        assert_eq!(reader.can_read(&writer, Policy::Strict).is_ok(), is_compatible, "{old} -> {new}");
    }
}
