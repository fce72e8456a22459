//! Schemas that were written for Java's parsers register, validate and decode (issue 142).

#![allow(clippy::unwrap_used)]

use serde_json::{Value, json};
use stream_schema::{Dependency, MessageType, Policy, Schema, SchemaError, SchemaType};

const DRAFT_4: &str = "http://json-schema.org/draft-04/schema#";
const DRAFT_7: &str = "http://json-schema.org/draft-07/schema#";
const DRAFT_2020: &str = "https://json-schema.org/draft/2020-12/schema";

fn parse(schema_type: SchemaType, schema: &Value, dependencies: &[(&str, Value)]) -> Result<Schema, SchemaError> {
    let dependency = |(name, text): &(&str, Value)| Dependency { name: (*name).into(), text: text.to_string() };
    Schema::parse(schema_type, &schema.to_string(), &dependencies.iter().map(dependency).collect::<Vec<_>>())
}

/// Asserts that a JSON Schema accepts one value and rejects another.
fn separates(schema: &Value, dependencies: &[(&str, Value)], valid: &Value, invalid: &Value) {
    let parsed = parse(SchemaType::Json, schema, dependencies).unwrap_or_else(|error| panic!("{schema}: {error}"));
    assert_eq!(parsed.canonical(), schema.to_string());

    let validator = parsed.validator().unwrap();
    assert_eq!(validator.check(valid.to_string().as_bytes()), Ok(()), "{schema}");
    assert!(validator.check(invalid.to_string().as_bytes()).is_err(), "{schema} accepts {invalid}");
}

fn record(name: &str, types: &[Value]) -> Value {
    let fields: Value = ["a", "b"].iter().zip(types).map(|(name, of)| json!({"name": name, "type": of})).collect();
    json!({"type": "record", "name": name, "fields": fields})
}

fn currency(symbols: &[&str]) -> Value {
    json!({"type": "enum", "name": "Currency", "symbols": symbols})
}

fn round_trip(schema: &Schema, json: &str) -> String {
    let validator = schema.validator().unwrap();
    validator.json(&validator.encode(json, MessageType::Implied).unwrap().payload).unwrap()
}

#[test]
fn avro_references_may_each_spell_out_one_type() {
    let order = record("Order", &[json!("Price"), json!("Tax")]);
    let with_tax = |of: Value| {
        let dependencies = [("Price", record("Price", &[currency(&["EUR", "USD"])])), ("Tax", record("Tax", &[of]))];
        parse(SchemaType::Avro, &order, &dependencies)
    };

    let mut documented = currency(&["EUR", "USD"]);
    documented["doc"] = "ISO 4217".into();
    let value = r#"{"a":{"a":"USD"},"b":{"a":"EUR"}}"#;
    assert_eq!(round_trip(&with_tax(documented).unwrap(), value), value);

    let error = with_tax(currency(&["USD", "EUR"])).unwrap_err().to_string();
    assert!(error.starts_with("Tax: /fields/a: Currency is defined twice, and differently"), "{error}");
}

#[test]
fn a_repeated_avro_record_must_agree_in_its_inner_types() {
    let price = |symbol| record("Price", &[currency(&[symbol])]);
    assert!(parse(SchemaType::Avro, &record("Order", &[price("EUR"), price("EUR")]), &[]).is_ok());
    assert!(parse(SchemaType::Avro, &record("Order", &[price("EUR"), price("USD")]), &[]).is_err());
}

#[test]
fn an_avro_name_may_precede_its_definition() {
    let canonical =
        |types: &[Value]| parse(SchemaType::Avro, &record("shop.Order", types), &[]).unwrap().canonical().to_owned();
    let usual = canonical(&[currency(&["EUR"]), json!("Currency")]);
    assert_eq!(canonical(&[json!("shop.Currency"), currency(&["EUR"])]), usual);

    let chain: Value =
        (0..1000).map(|it| record(&format!("R{it}"), &[json!(format!("R{}", (it + 1) % 1000))])).collect();
    assert_eq!(parse(SchemaType::Avro, &chain, &[]).unwrap_err(), SchemaError::Depth);
}

#[test]
fn avro_defaults_are_as_lenient_as_in_java() {
    let mut of = currency(&["EUR"]);
    of["default"] = Value::Null;
    let schema = json!({"type": "record", "name": "R", "fields": [
        {"name": "a", "type": "double", "default": "1.5"}, {"name": "b", "type": of, "default": "none"}]});
    let schema = parse(SchemaType::Avro, &schema, &[]).unwrap();
    assert_eq!(round_trip(&schema, r#"{"b": "EUR"}"#), r#"{"a":1.5,"b":"EUR"}"#);
}

#[test]
fn patterns_may_be_spelled_as_in_java() {
    for (pattern, valid, invalid) in [
        (r"^[\w-\.]+$", "a-b.c", "a,b"),
        (r"^[\d-x]$", "-", "a"),
        (r"^\<\_\é\>$", "<_é>", "_é"),
        (r"^\p{Alnum}[\p{XDigit}-]\P{Digit}$", "z-a", "é-a"),
        (r"^\Qa.b\E\Z", "a.b", "axb"),
        (r"^\0101\h\R\e$", "A\t\r\n\u{1b}", "A"),
        (r"^(?i)eur$", "EUR", "USD"),
        (r"\A\{a}]\z", "{a}]", "a"),
        (r"^\\w-$", r"\w-", "a-"),
    ] {
        for draft in [DRAFT_4, DRAFT_7, DRAFT_2020] {
            separates(&json!({"$schema": draft, "pattern": pattern}), &[], &json!(valid), &json!(invalid));
            let names = json!({"$schema": draft, "patternProperties": {pattern: {}}, "additionalProperties": false});
            separates(&names, &[], &json!({valid: 1}), &json!({invalid: 1}));
        }
    }

    let with_format = json!({"$schema": DRAFT_7, "properties": {"a": {"pattern": "(?i)T", "format": "date-time"}}});
    let validator = parse(SchemaType::Json, &with_format, &[]).unwrap().validator().unwrap();
    assert_eq!(validator.check(br#"{"a": "t"}"#).unwrap_err()[0].rule, "/properties/a/format");
}

#[test]
fn a_reference_is_found_by_any_spelling_of_its_address() {
    let money = json!({"definitions": {"é <x>": {"type": "number"}}, "type": "number"});
    for (id, reference, name) in [
        ("https://x.test/orders/order.json", "../common/money.json", "https://x.test/common/money.json"),
        ("https://x.test/orders/order.json", "https://x.test/common/money.json", "../common/money.json"),
        ("https://x.test", "money.json", "https://x.test/money.json"),
        ("https://x.test/a", "//y.test/money.json", "https://y.test/money.json#"),
        ("order.json", "a/../money.json", "./money.json"),
        ("order.json", "money.json#/$defs/é <x>", "money.json"),
    ] {
        for draft in [DRAFT_7, DRAFT_2020] {
            let schema = json!({"$schema": draft, "$id": id, "items": {"$ref": reference}});
            separates(&schema, &[(name, money.clone())], &json!([1]), &json!(["1"]));
        }
    }

    let schema = json!({"$id": "https://x.test/a/order.json", "$ref": "../money.json"});
    let elsewhere = parse(SchemaType::Json, &schema, &[("https://x.test/a/money.json", money.clone())]);
    assert!(matches!(elsewhere, Err(SchemaError::Reference { .. })));

    let is_unnamed = |name: &str| {
        let dependency = Dependency { name: name.to_owned(), text: money.to_string() };
        Schema::check_reference_names(&schema.to_string(), &[dependency]).is_err()
    };
    assert_eq!(["../money.json", "https://x.test/money.json"].map(is_unnamed), [false, true]);
}

#[test]
fn another_meta_schema_means_draft_7() {
    for name in ["https://schemas.example.test/self-describing/1-0-0#", "http://json-schema.org/draft-03/schema#", ""] {
        let schema = json!({"$schema": name, "self": {"name": "order"}, "items": [{"$schema": name, "const": 1}]});
        separates(&schema, &[], &json!([1, 2]), &json!([2]));
    }
}

#[test]
fn what_only_a_meta_schema_refuses_is_accepted() {
    for (mut schema, valid, invalid) in [
        (json!({"required": ["a", "a"], "examples": {"a": 1}, "$comment": [1]}), json!({"a": 1}), json!({})),
        (json!({"required": [], "allOf": [], "type": ["object", "object"]}), json!({}), json!(1)),
        (json!({"properties": {"a": {"anyOf": []}, "b": true}}), json!({"b": 1}), json!({"a": 1})),
        (json!({"minimum": 1, "exclusiveMinimum": true, "exclusiveMaximum": false}), json!(2), json!(1)),
        (json!({"type": "null", "links": {"$ref": "gone.json"}}), json!(null), json!(1)),
        (
            json!({"items": {"$ref": "#/definitions/in/used"},
                "definitions": {"in": {"used": {"enum": [{"a": 1}]}, "type": "nope"}, "unused": {"$ref": "#/gone"}}}),
            json!([{"a": 1}]),
            json!([{}]),
        ),
    ] {
        separates(&schema, &[], &valid, &invalid);
        for draft in [DRAFT_4, DRAFT_7, DRAFT_2020] {
            schema["$schema"] = draft.into();
            separates(&schema, &[], &valid, &invalid);
        }
    }

    let used = json!({"items": {"$ref": "#/$defs/a"}, "$defs": {"a": {"$ref": "gone.json"}}});
    assert!(
        matches!(parse(SchemaType::Json, &used, &[]), Err(SchemaError::Reference { name, .. }) if name == "gone.json")
    );
}

#[test]
fn a_repaired_schema_is_compared_by_its_rules() {
    let [old, fixed, narrower] = [(json!("x"), 5), (json!(["x"]), 5), (json!("x"), 4)]
        .map(|(examples, most)| parse(SchemaType::Json, &json!({"examples": examples, "maximum": most}), &[]).unwrap());
    assert_eq!(fixed.can_read(&old, Policy::Strict), Ok(()));
    assert!(narrower.can_read(&old, Policy::Strict).is_err());
}

#[test]
fn protobuf_options_need_no_declaration_and_are_kept() {
    for text in [
        r#"syntax = "proto3"; option (scalapb.options) = {flat_package: true}; message M { repeated int32 a_b = 1; enum E { option allow_alias = true; A = 0; B = 0; } }"#,
        r#"syntax = "proto3"; message M { repeated int32 a_b = 1 [(confluent.field_meta).doc = "x", newer = 1]; }"#,
        "message M { repeated int32 a_b = 1; optional int32 aB = 2; }",
    ] {
        let schema = Schema::parse(SchemaType::Protobuf, text, &[]).unwrap();
        assert_eq!(schema.canonical(), text);

        assert_eq!(round_trip(&schema, r#"{"a_b": [1, 2]}"#), r#"{"a_b":[1,2]}"#);
    }

    let error =
        Schema::parse(SchemaType::Protobuf, "option (x) = 1;\nmessage M { optional Gone a = 1; }", &[]).unwrap_err();
    assert!(error.to_string().starts_with("line 2 column 22: name 'Gone'"), "{error}");
}
