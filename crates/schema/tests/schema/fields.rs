//! How a new version changes the fields of a schema, and which JSON records are valid.

use stream_schema::{FieldChanges, KeyField, Named, Policy, Schema, SchemaType, parse_json};

fn parse(schema_type: SchemaType, text: &str) -> Schema {
    Schema::parse(schema_type, text, &[]).expect("a schema")
}

/// Each case replaces a part of `old`, and names the only change; an empty one for none.
fn check(schema_type: SchemaType, old: &str, cases: &[(&str, &str, &str)]) {
    for (part, replacement, expected) in cases {
        assert!(old.contains(part), "{part}");
        let new = parse(schema_type, &old.replace(part, replacement));
        let FieldChanges { breaking, stricter } = new.field_changes(&parse(schema_type, old));
        assert_eq!([breaking, stricter].concat().join("\n"), *expected);
    }
}

#[test]
fn json_fields_are_followed_through_references_and_arrays() {
    let old = r##"{"properties": {"next": {"$ref": "#"}, "list": {"items": {"$ref": "#/$defs/part"}}},
        "$defs": {"part": {"title": "t", "properties": {"a": {"type": "string", "default": "x"}}}}}"##;
    let required = "/list/[]/a: the field becomes required, and validation does not fill in its default";
    let closed = "/list/[]: fields that the schema does not list become invalid";
    let cases = [
        ("part", "renamed", ""),
        (r#""a": "#, r#""b": {}, "a": "#, ""),
        (r#""a""#, r#""b""#, "/list/[]/a: the field is removed or renamed"),
        (r#""string""#, r#"["string", "null"]"#, "/list/[]/a: the type changes from string to null or string"),
        (r#""string""#, r#""string", "format": "uuid""#, "/list/[]/a: values must have the format uuid"),
        (r#""title": "t""#, r#""required": ["a"]"#, required),
        (r#""title": "t""#, r#""additionalProperties": false"#, closed),
    ];
    check(SchemaType::Json, old, &cases);
}

#[test]
fn an_avro_alias_or_promotion_is_a_change() {
    let old = r#"{"type": "record", "name": "R", "fields": [{"name": "a", "type": "int"}, {"name": "next", "type": ["null", "R"]}]}"#;
    let cases = [
        (r#""null", "R""#, r#""R", "null""#, ""),
        (r#""a""#, r#""b", "aliases": ["a"]"#, "/a: the field is removed or renamed"),
        ("int", "long", "/a: the type changes from int to long"),
    ];
    check(SchemaType::Avro, old, &cases);
}

#[test]
fn a_protobuf_field_keeps_its_name_type_and_number() {
    let old = r#"syntax = "proto3"; message M { int32 a = 1; M next = 2; }"#;
    let cases = [
        ("M next", "bool b = 3; M next", ""),
        (" a ", " b ", "/M/a: the field is removed or renamed"),
        ("int32", "int64", "/M/a: the type changes from int32 = 1 to int64 = 1"),
        ("= 1", "= 3", "/M/a: the type changes from int32 = 1 to int32 = 3"),
    ];
    check(SchemaType::Protobuf, old, &cases);
}

#[test]
fn a_branch_may_widen_and_its_condition_may_not() {
    let old = r#"{"if": {"properties": {"t": {"enum": [1]}}}, "then": {"required": ["a"], "properties": {"a": {"type": "integer"}}}}"#;
    for (part, replacement, expected) in
        [("integer", "number", true), ("integer", "string", false), ("[1]", "[1, 2]", false)]
    {
        let new = parse(SchemaType::Json, &old.replace(part, replacement));
        for policy in [Policy::Strict, Policy::Lenient] {
            assert_eq!(new.can_read(&parse(SchemaType::Json, old), policy).is_ok(), expected, "{replacement}");
        }
    }
}

#[test]
fn only_a_declared_key_field_may_be_omitted() {
    let validator = parse(SchemaType::Json, r#"{"properties": {"org": {}, "meta": {"properties": {"team": {}}}}}"#)
        .validator()
        .expect("a validator");
    for (field, value, expected) in [
        ("org", "{}", true),
        ("org", r#"{"org": null}"#, true),
        ("org", r#"{"org": []}"#, false),
        ("org", r#"{"org": "a"}"#, false),
        ("/meta/team", "{}", true),
        ("team", r#"{"meta": {"team": "a"}}"#, false),
        ("orgg", r#"{"org": "a"}"#, false),
    ] {
        let result = validator.check_record(Named::No, value.as_bytes(), None, Some(&KeyField::new(field)));
        assert_eq!(result.is_ok(), expected, "{field} of {value}");
    }
}

#[test]
fn a_lone_surrogate_is_one_character() {
    for (text, expected) in [
        ("\"\\ud83d\"", Some("\u{fffd}")),
        ("\"\\uDE00\\ud83d\\ud83d\\ude00\"", Some("\u{fffd}\u{fffd}\u{1f600}")),
        ("\"\\\\ud83d\\ud83d\"", Some("\\ud83d\u{fffd}")),
        ("\"\\ud83d\\u", None),
        ("\\ud83d", None),
    ] {
        assert_eq!(parse_json(text.as_bytes()), expected.map(Into::into), "{text}");
    }
}
