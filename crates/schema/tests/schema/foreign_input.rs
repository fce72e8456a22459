//! JSON that other programs write is valid input, and filters see through Protobuf's wrappers (issue 142).

#![allow(clippy::unwrap_used)]

use stream_schema::{MessageType, RecordJson, Schema, SchemaType, Validator, Where};

const EVENT: &str = r#"syntax = "proto2"; package shop;
    import "google/protobuf/any.proto"; import "google/protobuf/duration.proto"; import "google/protobuf/field_mask.proto";
    import "google/protobuf/struct.proto"; import "google/protobuf/timestamp.proto"; import "google/protobuf/wrappers.proto";
    message Event {
      optional google.protobuf.Timestamp at = 1; optional google.protobuf.Duration took = 2;
      optional google.protobuf.StringValue note = 3; optional google.protobuf.Int64Value count = 4;
      optional google.protobuf.Struct labels = 5; optional google.protobuf.Value extra = 6; optional google.protobuf.Any detail = 7;
      optional google.protobuf.FieldMask mask = 8; optional int64 id = 9; optional double price = 10; optional bytes raw = 11;
      extensions 100 to 199;
    }
    message Item { optional google.protobuf.BoolValue is_new = 1; }
    extend Event { optional int32 rank = 100; }"#;

fn validator(schema_type: SchemaType, text: &str) -> Validator {
    Schema::parse(schema_type, text, &[]).unwrap().validator().unwrap()
}

/// The value decoded again, or the place and text of the error.
fn round_trip(validator: &Validator, json: &str) -> String {
    match validator.encode(json, MessageType::Implied) {
        Ok(encoded) => validator.json_with_types(&encoded.payload, false).unwrap(),
        Err(violation) => format!("{}: {}", violation.path, violation.message),
    }
}

#[test]
fn protobufs_standard_json_is_accepted_beside_ours() {
    let validator = validator(SchemaType::Protobuf, EVENT);
    for (field, standard, ours) in [
        ("at", r#""2026-03-01T12:00:00Z""#, r#"{"seconds":1772366400,"nanos":0}"#),
        ("at", r#""1970-01-01T00:59:59.25+01:00""#, r#"{"seconds":-1,"nanos":250000000}"#),
        ("took", r#""-1.5s""#, r#"{"seconds":-1,"nanos":-500000000}"#),
        ("note", r#""""#, r#"{"value":""}"#),
        ("count", r#""9007199254740993""#, r#"{"value":9007199254740993}"#),
        ("count", "2.0", r#"{"value":2}"#),
        ("mask", r#""user.displayName,id""#, r#"{"paths":["user.display_name","id"]}"#),
        ("labels", r#"{"a":[null]}"#, r#"{"fields":{"a":{"list_value":{"values":[{"null_value":"NULL_VALUE"}]}}}}"#),
        (
            "labels",
            r#"{"fields":{"a":1}}"#,
            r#"{"fields":{"fields":{"struct_value":{"fields":{"a":{"number_value":1.0}}}}}}"#,
        ),
        ("extra", "true", r#"{"bool_value":true}"#),
        (
            "detail",
            r#"{"@type":"x.test/shop.Item","isNew":true}"#,
            r#"{"type_url":"x.test/shop.Item","value":"CgIIAQ=="}"#,
        ),
        (
            "detail",
            r#"{"@type":"x.test/google.protobuf.Duration","value":"1s"}"#,
            r#"{"type_url":"x.test/google.protobuf.Duration","value":"CAE="}"#,
        ),
        ("id", "9007199254740993.0", "9007199254740993"),
        ("id", r#""-1e3""#, "-1000"),
        ("price", r#""1.5""#, "1.5"),
        ("raw", r#""_w""#, r#""/w==""#),
    ] {
        let [standard, ours] = [standard, ours].map(|value| format!(r#"{{"{field}":{value}}}"#));
        assert_eq!(round_trip(&validator, &standard), ours);
        assert_eq!(round_trip(&validator, &ours), ours);
    }

    assert_eq!(round_trip(&validator, r#"{"extra":null,"note":null}"#), "{}");
    let extension = validator.encode(r#"{"[shop.rank]": 1}"#, MessageType::Implied).unwrap();
    assert_eq!(extension.payload, [0, 0xa0, 6, 1]);
}

#[test]
fn invalid_standard_json_names_its_field() {
    let validator = validator(SchemaType::Protobuf, EVENT);
    for (json, expected) in [
        (r#"{"at":"2026-03-01T12:00:00"}"#, "/at: expected a time with its zone"),
        (r#"{"at":"2026-02-30T12:00:00Z"}"#, "/at: expected a time with its zone"),
        (r#"{"at":{"second":1}}"#, "/at/second: the schema has no such field"),
        (r#"{"took":"1m"}"#, "/took: expected a duration"),
        (r#"{"note":1}"#, "/note: expected string, found 1"),
        (r#"{"id":1.5}"#, "/id: expected int64, found 1.5"),
        (r#"{"id":1.0000000000000000001}"#, "/id: expected int64"),
        (r#"{"id":1e19}"#, "/id: expected int64"),
        (r#"{"detail":{"@type":"x.test/shop.Gone"}}"#, "/detail: expected the URL of a type"),
    ] {
        let found = round_trip(&validator, json);
        assert!(found.starts_with(expected), "{json}: {found}");
    }
}

#[test]
fn a_whole_number_is_an_avro_integer_only_where_nothing_else_takes_it() {
    let validator = validator(
        SchemaType::Avro,
        r#"{"type": "record", "name": "R", "fields": [{"name": "a", "type": ["null", "long"]},
            {"name": "b", "type": ["null", "int", "double"]},
            {"name": "c", "type": ["null", {"type": "map", "values": "double"},
                {"type": "record", "name": "I", "fields": [{"name": "x", "type": "int"}]}]}]}"#,
    );
    for (json, expected) in [
        (r#"{"a":9007199254740993.0,"b":1.0}"#, r#"{"a":9007199254740993,"b":1.0,"c":null}"#),
        (r#"{"c":{"x":1.0}}"#, r#"{"a":null,"b":null,"c":{"x":1.0}}"#),
        (r#"{"a":1.5}"#, "/a: expected long, found 1.5"),
    ] {
        assert_eq!(round_trip(&validator, json), expected);
    }
}

#[test]
fn filters_see_through_wrappers() {
    let json = round_trip(&validator(SchemaType::Protobuf, EVENT), r#"{"note":"x","count":5,"labels":{"a":"'b'"}}"#);
    let value = RecordJson::new(serde_json::from_str(&json).unwrap(), None).with_wrappers(true);
    for (filter, is_match) in [
        ("note=x", true),
        ("note=y", false),
        ("note!=x", false),
        ("count>4 and count<6", true),
        ("labels.fields.a='b'", true),
        ("note.value=x", true),
        (r#"note={"value":"x"}"#, true),
    ] {
        assert_eq!(filter.parse::<Where>().unwrap().finds(&value), is_match, "{filter}");
    }
}

#[test]
fn an_object_of_one_field_is_no_wrapper_outside_protobuf() {
    let value = RecordJson::new(serde_json::json!({"note": {"value": "x"}}), None);
    for (filter, is_match) in [("note=x", false), ("note!=x", true), ("note.value=x", true)] {
        assert_eq!(filter.parse::<Where>().unwrap().finds(&value), is_match, "{filter}");
    }
}
