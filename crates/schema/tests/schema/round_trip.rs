//! Decoding and then encoding keeps a value, for generated schemas and records. The generators write the bytes themselves, and
//! draw from few names and values, so that many types look alike.

#![allow(clippy::unwrap_used)]

use std::cell::RefCell;

use serde_json::{Value, json};
use stream_schema::{MessageType, Schema, SchemaType, Validator};

const SCHEMAS: u64 = 600;
const RECORDS: usize = 12;
/// Each is also a symbol, a branch's name, base64 or a number that JSON lacks.
const WORDS: [&str; 7] = ["", "PAID", "AAAA", "NaN", "string", "map", "T1"];
const FIELDS: [&str; 4] = ["user", "id", "string", "T1"];

/// SplitMix64.
struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        ((mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb) >> 33) as usize % end
    }

    fn of<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())].clone()
    }

    fn subset<'a>(&mut self, choices: &[&'a str]) -> Vec<&'a str> {
        choices.iter().copied().filter(|_| self.below(3) == 0).collect()
    }
}

fn varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

fn zigzag(out: &mut Vec<u8>, value: i64) {
    varint(out, ((value << 1) ^ (value >> 63)) as u64);
}

fn validator(schema_type: SchemaType, text: &str) -> Validator {
    Schema::parse(schema_type, text, &[]).unwrap_or_else(|error| panic!("{text}: {error}")).validator().unwrap()
}

/// Returns whether the JSON names a type.
fn check_round_trip(validator: &Validator, schema: &str, payload: &[u8]) -> bool {
    for shows_decimals in [false, true] {
        let json = validator.json_with_types(payload, shows_decimals).unwrap();
        let encoded = validator.encode(&json, MessageType::Implied);
        assert_eq!(encoded.map(|encoded| encoded.payload).as_deref(), Ok(payload), "{json}\nof {schema}");
    }

    // A search sees every form, and gets the one without names only if that differs.
    let (with_types, plain) = (validator.json_with_types(payload, false).unwrap(), validator.json(payload).unwrap());
    let mut forms = vec![with_types.clone(), plain.clone()];
    forms.dedup();
    if let Some(with_decimals) = validator.json_with_decimals(payload) {
        let mut pair = vec![validator.json_with_types(payload, true).unwrap(), with_decimals];
        pair.dedup();
        forms.extend(pair);
    }
    assert_eq!(searched_forms(validator, payload), forms);

    with_types != plain
}

fn searched_forms(validator: &Validator, payload: &[u8]) -> Vec<String> {
    let seen = RefCell::new(Vec::new());
    validator.has_json_form(payload, |json| {
        seen.borrow_mut().push(json.to_owned());
        false
    });
    seen.into_inner()
}

// Avro

/// `names` counts the named types so far.
fn avro_type(random: &mut Random, names: &mut usize, depth: usize) -> Value {
    *names += 1;
    let name = format!("T{names}");
    match random.below(if depth == 0 { 6 } else { 14 }) {
        0..=2 => random.of(&["null", "boolean", "int", "long", "float", "double", "bytes", "string"]).into(),
        3 => json!({"type": "enum", "name": name, "symbols": ["PAID", "AAAA", "NaN"]}),
        4 => json!({"type": "fixed", "name": name, "size": 3}),
        5 => json!({"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": random.of(&[0, 2])}),
        6 => json!({"type": "array", "items": avro_type(random, names, depth - 1)}),
        7 => json!({"type": "map", "values": avro_type(random, names, depth - 1)}),
        8..=10 => {
            let fields = random.subset(&FIELDS).into_iter();
            let fields: Vec<Value> =
                fields.map(|name| json!({"name": name, "type": avro_type(random, names, depth - 1)})).collect();
            json!({"type": "record", "name": name, "fields": fields})
        }
        _ => avro_union(random, names, depth),
    }
}

fn avro_union(random: &mut Random, names: &mut usize, depth: usize) -> Value {
    let name_of = |branch: &Value| branch.get("name").or(branch.get("type")).unwrap_or(branch).clone();
    let mut branches: Vec<Value> = Vec::new();
    while branches.len() < 2 || random.below(3) > 0 {
        let branch = avro_type(random, names, depth - 1);
        if !branch.is_array() && branches.iter().all(|other| name_of(other) != name_of(&branch)) {
            branches.push(branch);
        }
    }
    branches.into()
}

/// In the encoder's own layout: one block for each list, and map keys in order.
fn avro_datum(random: &mut Random, of: &Value, out: &mut Vec<u8>) {
    let sized = |out: &mut Vec<u8>, bytes: &[u8]| {
        zigzag(out, bytes.len() as i64);
        out.extend(bytes);
    };
    if let Some(branches) = of.as_array() {
        let index = random.below(branches.len());
        zigzag(out, index as i64);
        return avro_datum(random, &branches[index], out);
    }

    match of.get("type").unwrap_or(of).as_str().unwrap() {
        "null" => {}
        "boolean" => out.push(random.of(&[0, 1])),
        "int" => zigzag(out, random.of(&[0, 5, i32::MIN.into()])),
        "long" => zigzag(out, random.of(&[0, 5, i64::MAX])),
        "float" => out.extend(random.of(&[0.1, 5.0, -0.0, f32::MAX, f32::INFINITY]).to_le_bytes()),
        "double" => out.extend(random.of(&[0.1, 5.0, 1e300, f64::NEG_INFINITY]).to_le_bytes()),
        "bytes" if of.is_object() => sized(out, random.of(&[&[5_u8][..], &[0x73, 0x9f], &[0x3c, 0x02, 0x03]])),
        "bytes" => sized(out, random.of(&[&[][..], &[0, 0, 0], &[0xff]])),
        "string" => sized(out, random.of(&WORDS).as_bytes()),
        "enum" => zigzag(out, random.below(3) as i64),
        "fixed" => out.extend(random.of(&[[0, 0, 0], [1, 2, 3]])),
        "record" => {
            for field in of["fields"].as_array().unwrap() {
                avro_datum(random, &field["type"], out);
            }
        }
        list => {
            let keys = random.subset(&["T1", "map", "string", "user"]);
            if !keys.is_empty() {
                zigzag(out, keys.len() as i64);
            }
            for key in keys {
                if list == "map" {
                    sized(out, key.as_bytes());
                }
                avro_datum(random, of.get("items").unwrap_or(&of["values"]), out);
            }
            out.push(0);
        }
    }
}

#[test]
fn generated_avro_records_keep_their_branches() {
    let mut named = 0;
    for seed in 0..SCHEMAS {
        let mut random = Random(seed);
        let schema = avro_union(&mut random, &mut 0, 3);
        let text = schema.to_string();
        let validator = validator(SchemaType::Avro, &text);

        for _ in 0..RECORDS {
            let mut datum = Vec::new();
            avro_datum(&mut random, &schema, &mut datum);
            named += usize::from(check_round_trip(&validator, &text, &datum));
        }
    }

    let total = SCHEMAS as usize * RECORDS;
    assert!((total / 10..total * 9 / 10).contains(&named), "{named} of {total} name a branch");
}

fn event(name: &str, fields: Value) -> Value {
    json!({"type": "record", "name": name, "namespace": "acl", "fields": fields})
}

/// The JSON decoded again, or the error.
fn resend(validator: &Validator, json: &str) -> String {
    match validator.encode(json, MessageType::Implied) {
        Ok(encoded) => validator.json_with_types(&encoded.payload, true).unwrap(),
        Err(violation) => format!("{}: {}", violation.path, violation.message),
    }
}

#[test]
fn a_branch_is_named_only_where_the_value_does_not_determine_it() {
    let user = json!([{"name": "user", "type": "string"}]);
    let expired = event("Expired", json!([{"name": "days", "type": ["null", "int", "long", "double"]}]));
    let schema = json!(["null", event("Granted", user.clone()), event("Revoked", user), expired]);
    let validator = validator(SchemaType::Avro, &schema.to_string());

    for kept in
        [r#"{"acl.Revoked":{"user":"a"}}"#, r#"{"days":5}"#, r#"{"days":{"long":5}}"#, r#"{"days":1.5}"#, "null"]
    {
        assert_eq!(resend(&validator, kept), kept);
    }
    assert_eq!(resend(&validator, r#"{"acl.Expired":{"days":{"int":5}}}"#), r#"{"days":5}"#);
    assert_eq!(
        resend(&validator, r#"{"user":"a"}"#),
        r#": the value fits acl.Granted and acl.Revoked; name the one that you mean, as in {"acl.Granted": VALUE}"#
    );
    assert_eq!(resend(&validator, r#"{"acl.Revoked":{"usr":"a"}}"#), "/usr: the schema has no such field");

    // Paths apply to the value without the name.
    assert_eq!(validator.json(&[4, 2, b'a']).unwrap(), r#"{"user":"a"}"#);
}

#[test]
fn an_ambiguity_inside_one_branch_does_not_select_another() {
    let code = |of: Value| json!([{"name": "code", "type": of}]);
    let schema = json!([event("Either", code(json!(["string", "bytes"]))), event("Text", code(json!("string")))]);
    let validator = validator(SchemaType::Avro, &schema.to_string());

    assert!(resend(&validator, r#"{"code":"AAAA"}"#).contains("fits acl.Either and acl.Text"));
}

#[test]
fn a_default_is_of_the_first_branch_that_it_fits() {
    let schema = event("Note", json!([{"name": "text", "type": ["bytes", "string"], "default": "a"}]));

    let encoded = validator(SchemaType::Avro, &schema.to_string()).encode("{}", MessageType::Implied);
    assert_eq!(encoded.unwrap().payload, [0, 2, b'a']);
}

#[test]
fn deeply_nested_unions_of_similar_records_do_not_exhaust_the_encoder() {
    // Only the last field tells the two apart, after all that is below them has been tried.
    let fields = |next: Value, last: &str| json!([{"name": "next", "type": next}, {"name": "last", "type": last}]);
    let second = event("B", fields(json!(["null", "A", "B"]), "boolean"));
    let schema = event("A", fields(json!(["null", "A", second]), "int"));
    let validator = validator(SchemaType::Avro, &schema.to_string());

    let inner = (0..40).fold("null".to_owned(), |next, _| format!(r#"{{"next":{next},"last":true}}"#));
    let json = format!(r#"{{"next":{inner},"last":1}}"#);
    assert_eq!(resend(&validator, &json), json);
}

// Protobuf

/// The labels, names and types of its fields, which are numbered from 1. A message that it refers to has an index as its type.
type Message = Vec<(&'static str, &'static str, String)>;

fn proto_message(random: &mut Random, earlier: usize) -> Message {
    let names = random.subset(&["user", "user_id", "amount", "M1"]);
    let field = |name| {
        let of = match random.below(5) {
            0 if earlier > 0 => random.below(earlier).to_string(),
            _ => random.of(&["string", "bytes", "sint64", "bool", "double"]).to_owned(),
        };
        (random.of(&["", "", "optional", "repeated"]), name, of)
    };
    names.into_iter().map(field).collect()
}

/// The last message is defined inside the one before it.
fn proto_file(package: &str, messages: &[Message]) -> String {
    let mut text = format!("syntax = \"proto3\"; {}", if package.is_empty() { "" } else { "package shop;" });
    for (index, fields) in messages.iter().enumerate() {
        text += &format!("message M{index} {{");
        for (number, (label, name, of)) in (1..).zip(fields) {
            let of = if of.parse::<usize>().is_ok() { format!("{package}.M{of}") } else { of.clone() };
            text += &format!("{label} {of} {name} = {number};");
        }
        if index + 2 != messages.len() {
            text += "}";
        }
    }
    text + "}"
}

/// As the library writes it: in the order of the fields, without defaults, and with one item in a list.
fn proto_payload(random: &mut Random, messages: &[Message], index: usize, out: &mut Vec<u8>) {
    for (number, (label, _, of)) in (1..).zip(&messages[index]) {
        if random.below(3) == 0 {
            continue;
        }

        let mut value = Vec::new();
        match of.as_str() {
            "string" | "bytes" => value.extend(random.of(&WORDS[1..]).bytes()),
            "sint64" => zigzag(&mut value, random.of(&[5, i64::MIN])),
            "bool" => value.push(1),
            "double" => value.extend(random.of(&[0.1, f64::INFINITY]).to_le_bytes()),
            message => proto_payload(random, messages, message.parse().unwrap(), &mut value),
        }

        // A list of numbers is packed.
        let wire_type = match of.as_str() {
            "sint64" | "bool" if *label != "repeated" => 0,
            "double" if *label != "repeated" => 1,
            _ => 2,
        };
        varint(out, number << 3 | wire_type);
        if wire_type == 2 {
            varint(out, value.len() as u64);
        }
        out.extend(value);
    }
}

#[test]
fn generated_protobuf_records_keep_their_message_types() {
    let mut named = 0;
    for seed in 0..SCHEMAS {
        let mut random = Random(seed);
        // At least three, because a nested M1 would collide with the field of that name.
        let messages: Vec<Message> = (0..3 + random.below(3)).map(|index| proto_message(&mut random, index)).collect();
        let text = proto_file(random.of(&["", ".shop"]), &messages);
        let validator = validator(SchemaType::Protobuf, &text);

        for _ in 0..RECORDS {
            let index = random.below(messages.len());
            let mut payload = match index {
                0 => vec![0],
                nested if nested + 1 == messages.len() => vec![4, 2 * (nested as u8 - 1), 0],
                outer => vec![2, 2 * outer as u8],
            };
            proto_payload(&mut random, &messages, index, &mut payload);
            named += usize::from(check_round_trip(&validator, &text, &payload));
        }
    }

    let total = SCHEMAS as usize * RECORDS;
    assert!((total / 10..total * 9 / 10).contains(&named), "{named} of {total} name a type");
}

#[test]
fn a_message_type_is_named_only_where_the_value_does_not_determine_it() {
    let text = r#"syntax = "proto3"; package acl;
        message Granted { string user = 1; }
        message Revoked { string user = 1; }
        message Expired { string user = 1; int32 days = 2; }
        message Opened { string room = 1; }
        message Closed { string room = 1; }"#;
    let validator = validator(SchemaType::Protobuf, text);

    for kept in [r#"{"user":"a"}"#, r#"{"@type":"acl.Revoked","user":"a"}"#, r#"{"user":"a","days":1}"#] {
        assert_eq!(resend(&validator, kept), kept);
    }
    assert!(resend(&validator, r#"{"room":"a"}"#).contains("fits acl.Opened and acl.Closed"));
    assert!(resend(&validator, r#"{"days":1}"#).contains("does not fit acl.Granted, and is a part of acl.Expired"));
    assert_eq!(resend(&validator, r#"{"usr":"a"}"#), "/usr: the schema has no such field");
    assert_eq!(resend(&validator, r#"{"@type":"Lost"}"#), ": the schema has no message type Lost");

    let conflict = validator.encode(r#"{"@type":"acl.Revoked"}"#, MessageType::Named("Granted")).unwrap_err();
    assert_eq!(conflict.message, "it names acl.Revoked, but the type acl.Granted is required");
}
