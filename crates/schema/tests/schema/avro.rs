//! Avro: what is refused, how schemas are written again, and what data is told.

#![allow(clippy::unwrap_used)]

use std::fmt::Write;

use stream_schema::{Dependency, Policy, Schema, SchemaError, SchemaType};

fn parse(text: &str, dependencies: &[(&str, &str)]) -> Result<Schema, SchemaError> {
    let dependency = |(name, text): &(&str, &str)| Dependency { name: (*name).into(), text: (*text).into() };
    Schema::parse(SchemaType::Avro, text, &dependencies.iter().map(dependency).collect::<Vec<_>>())
}

fn record(fields: &str) -> String {
    format!(r#"{{"type": "record", "name": "R", "fields": [{fields}]}}"#)
}

fn check(schema: &Schema, payload: &[u8]) -> String {
    match schema.validator().unwrap().check(payload) {
        Ok(()) => "fits".to_owned(),
        Err(found) => format!("{} {}", found[0].path, found[0].message),
    }
}

#[test]
fn what_is_wrong_is_told_with_its_place() {
    for (text, expected) in [
        ("", "the schema is empty"),
        ("{\n\"type\": \"record\",,}", "line 2 column 18: this is not JSON"),
        ("5", "the schema: a type is a name"),
        (r#""strin""#, "the schema refers to \"strin\""),
        ("{}", "the schema: it needs a \"type\""),
        (r#"{"type": "record", "fields": []}"#, "the schema: a type of this kind needs a name"),
        (r#"{"type": "record", "name": "R"}"#, "a record needs \"fields\""),
        (&record(r#"{"name": "a-b", "type": "int"}"#), "/fields/a-b: \"a-b\" is not a valid name"),
        (&record(r#"{"name": "a", "type": "int"}, {"name": "a", "type": "int"}"#), "/fields/a: there are two fields"),
        (&record(r#"{"name": "a"}"#), "/fields/a: a field needs a \"type\""),
        (&record(r#"{"name": "a", "type": "Other"}"#), "/fields/a refers to \"Other\", which is neither"),
        (
            &record(r#"{"name": "a", "type": "int", "default": "x"}"#),
            "/fields/a: its default \"x\" does not match its type, int",
        ),
        (&record(r#"{"name": "a", "type": ["int", "string"], "default": null}"#), "its default null does not match"),
        (
            &record(r#"{"name": "a", "type": {"type": "record", "name": "R", "fields": []}}"#),
            "/fields/a: R is defined twice",
        ),
        (r#"["int", "int"]"#, "int is in this union twice"),
        (r#"["int", ["string"]]"#, "a union holds no unions"),
        (r#"{"type": "enum", "name": "E", "symbols": ["A", "A"]}"#, "/symbols: A is there twice"),
        (r#"{"type": "enum", "name": "E", "symbols": ["A"], "default": "B"}"#, "/default: the default must be one"),
        (r#"{"type": "fixed", "name": "F", "size": -1}"#, "fixed needs \"size\""),
        (r#"{"type": "array"}"#, "array needs \"items\""),
        (r#"{"type": "record", "name": "int", "fields": []}"#, "int is the name of an Avro type"),
    ] {
        let found = parse(text, &[]).unwrap_err().to_string();
        assert!(found.contains(expected), "{text}: {found}");
    }
    let wrong_default = record(r#"{"name": "a", "type": "int", "default": "x"}"#);
    assert!(Schema::parse_stored(SchemaType::Avro, &wrong_default, &[]).is_ok());
}

/// The order is that of Java's library; what it does not know stays where it was.
#[test]
fn schemas_are_written_again_without_a_loss() {
    for (text, expected) in [
        ("string", r#""string""#),
        (r#" { "type" : "string" } "#, r#""string""#),
        (r#"{"type": {"type": "int"}}"#, r#""int""#),
        (r#"{"logicalType": "date", "type": "int"}"#, r#"{"type":"int","logicalType":"date"}"#),
        (
            r#"{"fields": [{"type": ["null", "a.b.R"], "x": {"b": 1, "a": 2.50}, "name": "next", "default": null, "order": "ascending",
                "aliases": ["n"], "doc": "d"}], "owner": "me", "aliases": ["Old"], "doc": "D", "namespace": "a.b", "name": "R", "type": "record"}"#,
            r#"{"type":"record","name":"R","namespace":"a.b","doc":"D","fields":[{"name":"next","type":["null","R"],"doc":"d","default":null,"aliases":["n"],"x":{"b":1,"a":2.50}}],"owner":"me","aliases":["Old"]}"#,
        ),
        (
            r#"{"type": "record", "name": "a.R", "fields": [{"name": "e", "order": "ignore", "type":
                {"type": "enum", "name": "E", "default": "X", "symbols": ["X"], "namespace": "a"}},
                {"name": "f", "type": {"name": "b.F", "type": "fixed", "size": 4}}, {"name": "g", "type": "b.F"}]}"#,
            r#"{"type":"record","name":"R","namespace":"a","fields":[{"name":"e","type":{"type":"enum","name":"E","symbols":["X"],"default":"X"},"order":"ignore"},{"name":"f","type":{"type":"fixed","name":"F","namespace":"b","size":4}},{"name":"g","type":"b.F"}]}"#,
        ),
        (
            r#"{"items": {"values": "long", "type": "map"}, "type": "array", "java-class": "java.util.List"}"#,
            r#"{"type":"array","items":{"type":"map","values":"long"},"java-class":"java.util.List"}"#,
        ),
    ] {
        let schema = parse(text, &[]).unwrap();
        assert_eq!(schema.canonical(), expected);
        assert_eq!(parse(schema.canonical(), &[]).unwrap().canonical(), expected);
        assert_eq!(parse(&schema.normalized(), &[]).unwrap().normalized(), schema.normalized());
    }
    let [one, other] =
        [r#"{"type": "int", "b": {"d": 1, "c": 2}, "a": 1}"#, r#"{"a": 1, "b": {"c": 2, "d": 1}, "type": "int"}"#]
            .map(|text| parse(text, &[]).unwrap());
    assert_ne!(one.canonical(), other.canonical());
    assert_eq!(one.normalized(), other.normalized());
    assert_eq!(one.normalized(), r#"{"type":"int","a":1,"b":{"c":2,"d":1}}"#);
}

#[test]
fn types_of_dependencies_are_known_by_name() {
    let dependencies = [
        (
            "a.Money",
            r#"{"type": "record", "name": "Money", "namespace": "a", "fields": [{"name": "cents", "type": "long"}]}"#,
        ),
        (
            "a.Price",
            r#"{"type": "record", "name": "Price", "namespace": "a", "fields": [{"name": "net", "type": "Money"}]}"#,
        ),
    ];
    let text = record(r#"{"name": "price", "type": "a.Price"}, {"name": "tax", "type": "a.Money"}"#);
    let schema = parse(&text, &dependencies).unwrap();
    assert!(schema.canonical().contains(r#"{"name":"tax","type":"a.Money"}"#));
    assert_eq!(check(&schema, &[2, 4]), "fits");
    let found = parse(&text, &dependencies[..1]).unwrap_err().to_string();
    assert!(found.contains("/fields/price refers to \"a.Price\"") && found.contains("(a.Money)"), "{found}");
    let changed = [
        (dependencies[0].0, dependencies[0].1.replace("long", "string")),
        (dependencies[1].0, dependencies[1].1.into()),
    ];
    let changed: Vec<(&str, &str)> = changed.iter().map(|(name, text)| (*name, text.as_str())).collect();
    let reasons = parse(&text, &changed).unwrap().can_read(&schema, Policy::Strict).unwrap_err();
    assert_eq!(reasons[0].path, "/price/net/cents");
    assert!(reasons[0].message.starts_with("it was long and is string now"), "{reasons:?}");
}

#[test]
fn data_is_told_what_is_wrong() {
    let schema = parse(
        &record(
            r#"{"name": "id", "type": "int"}, {"name": "name", "type": ["null", "string"]},
               {"name": "tags", "type": {"type": "array", "items": {"type": "enum", "name": "E", "symbols": ["A", "B"]}}},
               {"name": "ok", "type": {"type": "map", "values": "boolean"}}"#,
        ),
        &[],
    )
    .unwrap();
    for (payload, expected) in [
        (&[2, 0, 0, 0][..], "fits"),
        (&[1, 2, 4, b'h', b'i', 4, 0, 2, 0, 2, 2, b'k', 1, 0], "fits"),
        // A block with its length in bytes.
        (&[1, 0, 3, 4, 0, 2, 0, 0], "fits"),
        (&[], " byte 0: a number ends too early"),
        (&[2, 0, 0, 0, 9], " byte 4: 1 bytes are left over"),
        (&[2, 4], "/name byte 2: number 2 of 2 types"),
        (&[2, 2, 4, 0xff, 0xff], "/name byte 5: this text is not UTF-8"),
        (&[2, 2, 40, b'a'], "/name byte 3: 20 bytes are needed and 1 are left"),
        (&[2, 0, 2, 6], "/tags/0 byte 4: number 3 of 2 symbols"),
        (&[2, 0, 0, 2, 2, b'k', 7], "/ok/k byte 7: a boolean is 0 or 1, and this is 7"),
        (&[0xff, 0xff, 0xff, 0xff, 0x7f], "/id byte 5: "),
        (&[0xff; 20], "/id byte "),
    ] {
        let found = check(&schema, payload);
        assert!(
            found.contains(expected.trim_start()) && (expected != "fits" || found == "fits"),
            "{payload:?}: {found}"
        );
    }
    assert_eq!(check(&parse("bytes", &[]).unwrap(), b"anything"), "fits");
}

#[test]
fn data_can_be_read_as_json() {
    let text = record(
        r#"{"name": "id", "type": "long"}, {"name": "name", "type": ["null", "string"]}, {"name": "price", "type": "float"},
           {"name": "tags", "type": {"type": "array", "items": {"type": "enum", "name": "E", "symbols": ["A", "B"]}}},
           {"name": "ok", "type": {"type": "map", "values": "boolean"}}, {"name": "raw", "type": "bytes"}"#,
    );
    let validator = parse(&text, &[]).unwrap().validator().unwrap();
    let mut payload = vec![0xff; 9];
    payload.extend([1, 2, 4, b'h', b'"']);
    payload.extend(0.1_f32.to_le_bytes());
    payload.extend([4, 0, 2, 0, 2, 2, b'k', 1, 0, 2, 0xff]);
    let expected =
        r#"{"id":-9223372036854775808,"name":"h\"","price":0.1,"tags":["A","B"],"ok":{"k":true},"raw":"/w=="}"#;
    assert_eq!(validator.json(&payload).as_deref(), Ok(expected));
    assert_eq!(validator.json(&payload[..payload.len() - 1]).unwrap_err().path, "/raw");
}

/// Short schemas and payloads that ask for endless work.
#[test]
fn hostile_input_costs_little() {
    let chain = |count: usize, fields: &[&str], last: &str| {
        let mut text = String::from("[");
        write!(text, r#"{{"type": "record", "name": "R{count}", "fields": [{{"name": "z", "type": "{last}"}}]}}"#)
            .unwrap();
        for index in (0..count).rev() {
            let of = |name: &&str| format!(r#"{{"name": "{name}", "type": "R{}"}}"#, index + 1);
            let fields = fields.iter().map(of).collect::<Vec<_>>().join(",");
            write!(text, r#",{{"type": "record", "name": "R{index}", "fields": [{fields}]}}"#).unwrap();
        }
        text + "]"
    };
    for (text, payload) in [
        (chain(5000, &["a"], "int"), &[0x90, 0x4e, 2][..]),
        (chain(60, &["a", "b"], "null"), &[120]),
        (
            r#"{"type": "array", "items": "null"}"#.to_owned(),
            &[0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1],
        ),
        (record(r#"{"name": "a", "type": "R"}"#), &[]),
        (record(r#"{"name": "a", "type": ["null", "R"]}"#), &[2; 100_000]),
    ] {
        let schema = parse(&text, &[]).unwrap();
        assert_ne!(check(&schema, payload), "fits", "{text:.100}");
        let other = parse(&text.replace("\"int\"", "\"string\""), &[]).unwrap();
        assert_eq!(other.can_read(&schema, Policy::Strict).is_ok(), !text.contains("\"int\""), "{text:.100}");
    }
    let fields: String = (0..10_000).map(|index| format!(r#"{{"name": "f{index}", "type": "int"}},"#)).collect();
    let inner = format!(r#"{{"type": "record", "name": "I", "fields": [{fields} {{"name": "z", "type": "int"}}]}}"#);
    let long = "n".repeat(300_000);
    let text = inner.replacen("\"I\"", &format!("\"I\", \"namespace\": \"{long}\""), 1);
    assert!(matches!(parse(&text, &[]), Err(SchemaError::Names)));
    assert!(parse(&record(&format!(r#"{{"name": "{long}", "type": {inner}}}"#)), &[]).is_ok());
    assert!(parse(&("[".repeat(100_000) + &"]".repeat(100_000)), &[]).is_err());
}

#[test]
fn comments_are_skipped_outside_strings() {
    let text = r#"/* "é */ {"type": "int", "doc": "\" // /* \\" /**/} // the end"#;
    assert_eq!(parse(text, &[]).unwrap().canonical(), r#"{"type":"int","doc":"\" // /* \\"}"#);
    for (text, expected) in [("/*\n*/ {,}", "line 2 column 5"), ("\"int\" /*/", "column 7: this comment is not closed")]
    {
        let found = parse(text, &[]).unwrap_err().to_string();
        assert!(found.contains(expected), "{found}");
    }
}
