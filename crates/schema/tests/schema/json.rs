//! JSON Schema: what is refused, what is the same, what references mean, and what payloads are told.

#![allow(clippy::unwrap_used)]

use std::fmt::Write;

use stream_schema::{Dependency, Policy, Schema, SchemaError, SchemaType};

fn parse(text: &str, dependencies: &[(&str, &str)]) -> Result<Schema, SchemaError> {
    let dependency = |(name, text): &(&str, &str)| Dependency { name: (*name).into(), text: (*text).into() };
    Schema::parse(SchemaType::Json, text, &dependencies.iter().map(dependency).collect::<Vec<_>>())
}

/// What is wrong with a payload: each path with the end of its rule.
fn check(schema: &Schema, payload: &str) -> String {
    let Err(found) = schema.validator().unwrap().check(payload.as_bytes()) else { return "fits".to_owned() };
    let violations = found.iter().map(|found| {
        let rule = found.rule.rsplit('/').next().unwrap();
        if rule.is_empty() { found.message.clone() } else { format!("{} {rule}", found.path) }
    });
    violations.collect::<Vec<_>>().join(", ")
}

#[test]
fn what_is_wrong_is_told_with_its_place() {
    for (text, expected) in [
        ("", "line 1 column 1: the schema is empty"),
        ("{\"type\": }", "line 1 column 10: this is not JSON: expected value"),
        ("[1]", "the schema: a JSON Schema is an object"),
        (r#"{"type": "strin"}"#, "/type: \"strin\" is not a type; use null, boolean"),
        (r#"{"properties": {"a": {"minimum": "5"}}}"#, "/properties/a/minimum: \"5\" is not of type \"number\""),
        (r#"{"$schema": "http://example.org/x", "type": "strin"}"#, "/type: \"strin\" is not a type"),
        (r#"{"pattern": "(?=a"}"#, "is not a usable regular expression"),
        (r#"{"pattern": "(?=a)", "minimum": "5"}"#, "/minimum"),
        (r#"{"pattern": "(a"}"#, "/pattern: \"(a\" is not a usable regular expression"),
        (r#"{"pattern": "\\w{1000}{1000}"}"#, "it is too large"),
    ] {
        let found = parse(text, &[]).unwrap_err().to_string();
        assert!(found.contains(expected), "{text}: {found}");
    }
}

#[test]
fn white_space_does_not_count_and_the_order_of_keys_does() {
    let texts = [
        r#"{"type":"object","title":"x"}"#,
        "{ \"type\" :\n\t\"object\", \"title\": \"\\u0078\" }",
        r#"{"title":"x","type":"object"}"#,
    ];
    let schemas = texts.map(|text| parse(text, &[]).unwrap());
    assert_eq!(schemas[0].canonical(), texts[0]);
    assert_eq!(schemas[1].canonical(), texts[0]);
    assert_eq!(schemas[2].canonical(), texts[2]);
    assert!(schemas.iter().all(|schema| schema.normalized() == texts[2]));
    assert_eq!(schemas[0].serialized(), None);
}

#[test]
fn references_lead_to_dependencies_and_nowhere_else() {
    for name in ["other.json", "http://127.0.0.1/other.json", "file:///etc/hostname", "#/$defs/X", "#anchor"] {
        let found = parse(&format!(r#"{{"properties": {{"a": {{"$ref": "{name}"}}}}}}"#), &[]).unwrap_err();
        assert!(matches!(&found, SchemaError::Reference { name: missing, .. } if missing == name), "{found}");
        assert!(found.to_string().contains("/properties/a refers to"), "{found}");
    }
    let text = r#"{"$id": "https://x.org/s/root.json", "type": "object", "properties": {
        "number": {"$ref": "other.json#/definitions/X"}, "other": {"$ref": "other.json"},
        "third": {"$ref": "https://x.org/s/third"}, "again": {"$ref": "root.json"}, "named": {"$ref": "other.json#here"}}}"#;
    let dependencies = [
        ("third.json", r#"{"$id": "https://x.org/s/third", "type": "boolean"}"#),
        (
            "other.json",
            r##"{"definitions": {"X": {"$ref": "#/definitions/Y"}, "Y": {"type": "integer", "$anchor": "here"}},
                "properties": {"flag": {"$ref": "third.json"}}}"##,
        ),
    ];
    let schema = parse(text, &dependencies).unwrap();
    assert!(schema.canonical().contains(r#"{"$ref":"other.json"}"#), "what the user wrote stays");
    for (payload, expected) in [
        (r#"{"number": 1, "other": {"flag": true}, "third": false, "again": {"number": 2}, "named": 3}"#, "fits"),
        (r#"{"number": "x"}"#, "/number type"),
        (r#"{"other": {"flag": 1}}"#, "/other/flag type"),
        (r#"{"third": 1}"#, "/third type"),
        (r#"{"again": {"again": {"number": "x"}}}"#, "/again/again/number type"),
        (r#"{"named": "x"}"#, "/named type"),
    ] {
        assert_eq!(check(&schema, payload), expected, "{payload}");
    }
    let changed = [dependencies[0], ("other.json", r#"{"definitions": {"X": {"type": "string"}}, "$anchor": "here"}"#)];
    let reasons = parse(text, &changed).unwrap().can_read(&schema, Policy::Strict).unwrap_err();
    assert!(reasons[0].path.ends_with("/properties/number"), "{reasons:?}");
}

#[test]
fn payloads_are_told_what_is_wrong() {
    let text = r#"{"type": "object", "required": ["id"], "additionalProperties": false, "properties": {
        "id": {"type": "integer"}, "at": {"type": "string", "format": "date-time"}, "name": {"type": "string", "maxLength": 3},
        "kind": {"enum": ["a", "b"]}, "tags": {"type": "array", "items": {"type": "string"}, "uniqueItems": true}}}"#;
    let schema = parse(text, &[]).unwrap();
    for (payload, expected) in [
        (r#"{"id": 1, "at": "2026-01-02T03:04:05Z", "name": "abc", "kind": "a", "tags": ["x"]}"#, "fits"),
        (r#"{"name": "abcd"}"#, "/name maxLength,  required"),
        (r#"{"id": 1.5, "at": "2026"}"#, "/at format, /id type"),
        (r#"{"id": 1, "more": 1}"#, " additionalProperties"),
        (r#"{"id": 1, "kind": "c", "tags": ["x", "x", 1]}"#, "/kind enum, /tags/2 type, /tags uniqueItems"),
        ("{", "this is not JSON: EOF while parsing an object at line 1 column 1"),
        ("", "this is not JSON: EOF while parsing a value at line 1 column 0"),
    ] {
        let mut found: Vec<String> = check(&schema, payload).split(", ").map(str::to_owned).collect();
        let mut expected: Vec<&str> = expected.split(", ").collect();
        found.sort();
        expected.sort_unstable();
        assert_eq!(found, expected, "{payload}");
    }
    let long = format!("{{\"id\": {:?}, \"kind\": [{}1]}}", "é".repeat(5000), "1,".repeat(5000));
    let found = schema.validator().unwrap().check(long.as_bytes()).unwrap_err();
    assert!(found.iter().all(|found| found.message.len() <= 300), "{found:?}");
}

/// Schemas whose references multiply: each is handled at once or refused, whatever it asks for.
#[test]
fn hostile_schemas_cost_little() {
    let chain = |count: usize, link: &str| {
        let mut text = r#"{"$defs":{"#.to_owned();
        for index in 0..count {
            let next = format!(r##"{{"$ref":"#/$defs/d{}"}}"##, index + 1);
            write!(text, r#""d{index}":{},"#, link.replace("NEXT", &next)).unwrap();
        }
        write!(text, r##""d{count}":{{"type":"integer"}}}},"$ref":"#/$defs/d0"}}"##).unwrap();
        text
    };
    for (text, payload) in [
        (chain(4000, r#"{"properties":{"a":NEXT}}"#), r#"{"a":{"a":1}}"#),
        (chain(4000, "NEXT"), ""),
        (chain(200, r#"{"allOf":[NEXT,NEXT]}"#), "1"),
        (chain(200, r#"{"anyOf":[NEXT,NEXT]}"#), "\"x\""),
        (chain(200, r#"{"items":{"anyOf":[NEXT,NEXT]}}"#), "[[[[[[]]]]]]"),
        (chain(60, r#"{"prefixItems":[NEXT,NEXT]}"#), "[[[[1]]]]"),
        (r##"{"$ref": "#"}"##.to_owned(), ""),
        (
            r##"{"anyOf": [{"properties": {"a": {"$ref": "#"}}, "required": ["y"]},
                       {"properties": {"a": {"$ref": "#"}}, "required": ["z"]}]}"##
                .to_owned(),
            &(r#"{"a":"#.repeat(100) + "1" + &"}".repeat(100)),
        ),
        (format!("{}1{}", r#"{"not":"#.repeat(200), "}".repeat(200)), ""),
        (format!("{}true{}", r#"{"not":"#.repeat(100), "}".repeat(100)), "1"),
    ] {
        let Ok(schema) = parse(&text, &[]) else {
            assert_eq!(payload, "", "{text:.100}");
            continue;
        };
        let _ = schema.validator().unwrap().check(payload.as_bytes());
        let other = parse(&text.replace("integer", "number").replace("\"z\"", "\"y\""), &[]).unwrap();
        for (new, old) in [(&schema, &other), (&other, &schema)] {
            let _ = new.can_read(old, Policy::Strict);
            let _ = new.can_read(old, Policy::Lenient);
        }
    }
}

/// Changes beside the recorded ones, where a walk through both schemas has to be right by itself.
#[test]
fn changes_in_larger_schemas_are_judged_by_their_parts() {
    let filler: String =
        (0..400).map(|index| format!(r#""f{index}": {{"type": "string", "maxLength": {index}}},"#)).collect();
    let schema = |part: &str, definition: &str| {
        let text = format!(
            r#"{{"type": "object", "properties": {{{filler} "x": {part}}}, "$defs": {{"D": {definition}}}, "additionalProperties": false}}"#
        );
        parse(&text, &[]).unwrap()
    };
    let any = "{}";
    let reference = r##"{"$ref": "#/$defs/D"}"##;
    let tree = r##"{"type": "object", "properties": {"v": {"type": "integer"}, "next": {"$ref": "#/$defs/D"}}, "additionalProperties": false}"##;
    for (old, new, expected) in [
        ((r#"{"type": "string"}"#, any), (r#"{"anyOf": [{"type": "string"}, {"type": "null"}]}"#, any), ""),
        (
            (r#"{"anyOf": [{"type": "string"}, {"type": "null"}]}"#, any),
            (r#"{"type": "string"}"#, any),
            "/properties/x",
        ),
        ((r#"{"type": "integer"}"#, any), (r#"{"oneOf": [{"type": "string"}, {"type": "number"}]}"#, any), ""),
        (
            (r#"{"oneOf": [{"const": 1}, {"const": 2}]}"#, any),
            (r#"{"oneOf": [{"const": 2}]}"#, any),
            "/properties/x/oneOf/0",
        ),
        ((r##"{"allOf": [{"$ref": "#/$defs/D"}]}"##, tree), (reference, tree), "/properties/x"),
        ((reference, tree), (r##"{"allOf": [{"$ref": "#/$defs/D"}]}"##, tree), ""),
        ((reference, tree), (reference, &tree.replace("integer", "number")), ""),
        (
            (reference, &tree.replace("integer", "number")),
            (reference, tree),
            "/properties/x/properties/next/properties/v",
        ),
        (
            (reference, tree),
            (reference, &tree.replace("}, \"next\"", "}, \"more\": {\"type\": \"null\"}, \"next\"")),
            "",
        ),
        ((r##"{"not": {"$ref": "#/$defs/D"}}"##, tree), (r##"{"not": {"$ref": "#/$defs/D"}}"##, any), "/properties/x"),
        (
            (r#"{"type": "array"}"#, any),
            (r#"{"type": "array", "prefixItems": [{"type": "null"}]}"#, any),
            "/properties/x",
        ),
    ] {
        let (old, new) = (schema(old.0, old.1), schema(new.0, new.1));
        let found = new.can_read(&old, Policy::Strict);
        let found = found.err().map(|reasons| reasons[0].path.clone()).unwrap_or_default();
        assert_eq!(found, expected, "{}", new.canonical().rsplit("\"x\"").next().unwrap());
    }
}

#[test]
fn many_alternatives_for_many_values_are_refused() {
    let branches: String = (0..5000).map(|index| format!(r#"{{"minimum":{index},"type":"null"}},"#)).collect();
    let schema = parse(&format!(r#"{{"items":{{"anyOf":[{branches}{{"type":"integer"}}]}}}}"#), &[]).unwrap();
    assert_eq!(check(&schema, "[1,2,3]"), "fits");
    assert!(
        check(&schema, &format!("[{}1]", "1,".repeat(400_000))).starts_with("it is nested too deep, or has too many")
    );
}

/// Everything in a part with a long name has that name in its own way.
#[test]
fn long_names_around_many_parts_are_refused() {
    let many: String = (0..15_000).map(|index| format!(r#""{index}":{{}},"#)).collect();
    let long = "n".repeat(400_000);
    for text in [
        format!(r#"{{"properties":{{"{long}":{{"properties":{{{many}"a":{{}}}}}}}}}}"#),
        format!(r#"{{"$id":"{long}","properties":{{{many}"a":{{}}}}}}"#),
        format!(r#"{{"$defs":{{"{long}":{{"$anchor":"x"}}}}}}"#),
    ] {
        assert!(matches!(parse(&text, &[]), Err(SchemaError::Names)), "{text:.60}");
    }
    // The payload's keys are in the ways to its violations.
    let schema = parse(r#"{"additionalProperties": {"items": {"type": "string"}}}"#, &[]).unwrap();
    let payload = format!(r#"{{"{long}":[{}1]}}"#, "1,".repeat(100_000));
    assert!(check(&schema, &payload).contains("too much data, to say where"));
    assert_eq!(check(&schema, r#"{"a":["x",1]}"#), "/a/1 type");
}

/// Up to draft 7, what is written beside a reference means nothing.
#[test]
fn old_drafts_ignore_rules_beside_a_reference() {
    let [old, new] = [r##""$ref": "#/definitions/D", "##, ""].map(|reference| {
        let text = format!(
            r#"{{"$schema": "http://json-schema.org/draft-07/schema#", "definitions": {{"D": {{}}}}, "properties": {{"a": {{{reference}"maxLength": 5}}}}}}"#
        );
        parse(&text, &[]).unwrap()
    });
    assert_eq!(check(&old, r#"{"a": "longer than five"}"#), "fits");
    assert_eq!(new.can_read(&old, Policy::Strict).unwrap_err()[0].path, "/properties/a");
}

#[test]
fn patterns_that_backtrack_are_refused_only_for_validation() {
    for (text, expected) in [
        (r#"{"properties": {"a": {"pattern": "^(?=a)"}}}"#, "/properties/a/pattern: \"^(?=a)\" uses look-around"),
        (r#"{"patternProperties": {"(?<!a)b": {}}}"#, "uses look-around, which takes more than linear time"),
        (r#"{"pattern": "(a)\\1"}"#, "has backreferences"),
    ] {
        let found = parse(text, &[]).unwrap().validator().unwrap_err().to_string();
        assert!(found.contains(expected), "{text}: {found}");
    }
}
