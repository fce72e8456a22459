//! Our Avro parser, printer, schema resolution and datum validation against `apache-avro`.

#![allow(clippy::unwrap_used)]

use std::io::{self, Read};

use apache_avro::Schema as Oracle;
use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::schema_compatibility::{Compatibility, SchemaCompatibility};
use apache_avro::types::Value as Datum;
use apache_avro::writer::datum::GenericDatumWriter;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use stream_schema::{Policy, Schema, SchemaType};

fn record(name: &str, fields: Value) -> Value {
    json!({"type": "record", "name": name, "fields": fields})
}

/// Types that differ in each thing that resolution looks at, alone and inside each kind of container.
fn corpus() -> Vec<(Schema, Oracle)> {
    let mut types = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"].map(Value::from).to_vec();
    types.extend([
        json!({"type": "fixed", "name": "F", "size": 2}),
        json!({"type": "fixed", "name": "F", "size": 3}),
        json!({"type": "fixed", "name": "G", "size": 2}),
        json!({"type": "enum", "name": "E", "symbols": ["A", "B"]}),
        json!({"type": "enum", "name": "E", "symbols": ["C", "B", "A"]}),
        json!({"type": "enum", "name": "E", "symbols": ["A"], "default": "A"}),
        json!({"type": "enum", "name": "D", "symbols": ["A", "B"]}),
        json!(["null", "int"]),
        json!(["long", "string", "null"]),
        json!(["int"]),
        record("R", json!([])),
        record("R", json!([{"name": "a", "type": "int"}])),
        record("x.y.R", json!([{"name": "a", "type": "long"}])),
        record("S", json!([{"name": "a", "type": "int"}])),
        record("R", json!([{"name": "b", "type": "int", "aliases": ["a"]}])),
        record("R", json!([{"name": "b", "type": "string", "default": ""}, {"name": "a", "type": "int"}])),
        record("List", json!([{"name": "a", "type": "int"}, {"name": "next", "type": ["null", "List"]}])),
        record("List", json!([{"name": "a", "type": "long"}, {"name": "next", "type": ["null", "List"]}])),
    ]);
    for inner in types.clone() {
        types.push(json!({"type": "array", "items": inner}));
        types.push(json!({"type": "map", "values": inner}));
        types.push(record("n.Outer", json!([{"name": "f", "type": inner}])));
        if !inner.is_array() && inner != "boolean" {
            types.push(json!(["boolean", inner]));
        }
    }
    let parse =
        |text: String| (Schema::parse(SchemaType::Avro, &text, &[]).unwrap(), Oracle::parse_str(&text).unwrap());
    types.iter().map(Value::to_string).map(parse).collect()
}

/// A datum of the type, and the JSON that we show for it. `enclosing` is the record that a reference names.
fn sample(of: &Oracle, enclosing: &Oracle, seed: usize) -> (Datum, Value) {
    let (int, long) = ([0, -65, i32::MIN, i32::MAX][seed % 4], [1, 1 << 40, i64::MIN, i64::MAX][seed % 4]);
    let named = |(name, (datum, json)): (String, (Datum, Value))| ((name.clone(), datum), (name, json));
    match of {
        Oracle::Null => (Datum::Null, Value::Null),
        Oracle::Boolean => (Datum::Boolean(seed > 1), json!(seed > 1)),
        Oracle::Int => (Datum::Int(int), json!(int)),
        Oracle::Long => (Datum::Long(long), json!(long)),
        Oracle::Float => (Datum::Float(-1.5), json!(-1.5)),
        Oracle::Double => (Datum::Double(0.1), json!(0.1)),
        Oracle::Bytes => (Datum::Bytes(vec![255; seed]), json!(STANDARD.encode(vec![255; seed]))),
        Oracle::String => (Datum::String("é\"".repeat(seed)), json!("é\"".repeat(seed))),
        Oracle::Fixed(of) => (Datum::Fixed(of.size, vec![7; of.size]), json!(STANDARD.encode(vec![7; of.size]))),
        Oracle::Enum(of) => {
            let index = seed % of.symbols.len();
            (Datum::Enum(index as u32, of.symbols[index].clone()), json!(of.symbols[index]))
        }
        Oracle::Union(of) => {
            let index = seed % of.variants().len();
            let (datum, json) = sample(&of.variants()[index], enclosing, seed / 2);
            (Datum::Union(index as u32, Box::new(datum)), json)
        }
        Oracle::Array(of) => {
            let (data, json) = (0..seed).map(|seed| sample(&of.items, enclosing, seed)).unzip();
            (Datum::Array(data), Value::Array(json))
        }
        Oracle::Map(of) => {
            // One entry at most: the oracle writes several in a random order.
            let entry = (seed > 0).then(|| ("key".to_owned(), sample(&of.types, enclosing, seed)));
            let (data, json) = entry.into_iter().map(named).unzip();
            (Datum::Map(data), Value::Object(json))
        }
        Oracle::Record(record) => {
            let fields = record.fields.iter().map(|field| (field.name.clone(), sample(&field.schema, of, seed)));
            let (data, json) = fields.map(named).unzip();
            (Datum::Record(data), Value::Object(json))
        }
        Oracle::Ref { .. } => sample(enclosing, enclosing, seed),
        other => panic!("{other:?} is not in the corpus"),
    }
}

/// Fails at its end with an error that the oracle cannot take for the regular end of a file.
struct Payload<'a>(&'a [u8]);

impl Read for Payload<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if buffer.len() > self.0.len() { Err(io::Error::other("truncated")) } else { self.0.read(buffer) }
    }
}

#[test]
fn both_refuse_the_same_schemas() {
    for schema in [
        json!("unknown"),
        json!(5),
        json!({}),
        json!(["int", "int"]),
        json!(["int", ["long"]]),
        json!([{"type": "map", "values": "int"}, {"type": "map", "values": "long"}]),
        json!({"type": "array"}),
        json!({"type": "fixed", "name": "F", "size": -1}),
        json!({"type": "enum", "name": "E", "symbols": ["A", "A"]}),
        json!({"type": "enum", "name": "E", "symbols": ["A", 1]}),
        json!({"type": "enum", "name": "E", "symbols": ["a b"]}),
        json!({"type": "enum", "name": "E", "symbols": ["A"], "default": "B"}),
        record("1R", json!([])),
        record("a-b.R", json!([])),
        record("R", Value::Null),
        record("R", json!([{"name": "a"}])),
        record("R", json!([{"name": "a-b", "type": "int"}])),
        record("R", json!([{"name": "a", "type": "int"}, {"name": "a", "type": "int"}])),
        record("R", json!([{"name": "a", "type": "string", "default": null}])),
    ] {
        let text = schema.to_string();
        assert!(Oracle::parse_str(&text).is_err(), "the oracle accepts {text}");
        assert!(Schema::parse(SchemaType::Avro, &text, &[]).is_err(), "we accept {text}");
    }
}

#[test]
fn printing_keeps_the_meaning() {
    for (ours, oracle) in corpus() {
        for text in [ours.canonical(), &ours.normalized()] {
            assert_eq!(json!(Oracle::parse_str(text).unwrap()), json!(oracle));
        }
    }
}

#[test]
fn every_pair_gets_the_same_compatibility_verdict() {
    let (corpus, mut differences) = (corpus(), Vec::new());
    for (writer, oracle_writer) in &corpus {
        for (reader, oracle_reader) in &corpus {
            let expected =
                matches!(SchemaCompatibility::can_read(oracle_writer, oracle_reader), Ok(Compatibility::Full));
            if reader.can_read(writer, Policy::Strict).is_ok() != expected {
                differences.push(format!("{} -> {}: expected {expected}", writer.canonical(), reader.canonical()));
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
fn both_read_the_same_data_and_reject_the_same_damage() {
    apache_avro::util::max_allocation_bytes(1 << 20);
    let mut differences = Vec::new();
    // Confluent's serializers write a top-level `bytes` without its length.
    for (ours, oracle) in corpus().into_iter().filter(|(_, oracle)| !matches!(oracle, Oracle::Bytes)) {
        let validator = ours.validator().unwrap();
        let writer = GenericDatumWriter::builder(&oracle).build().unwrap();
        let reader = GenericDatumReader::builder(&oracle).build().unwrap();
        for seed in 0..4 {
            let (datum, json) = sample(&oracle, &oracle, seed);
            let bytes = writer.write_value_to_vec(datum).unwrap();
            assert_eq!(serde_json::from_str::<Value>(&validator.json(&bytes).unwrap()).unwrap(), json);
            let mut variants = vec![bytes.clone(), [&bytes[..], &[0]].concat()];
            for position in 0..bytes.len() {
                variants.push(bytes[..position].to_vec());
                variants.extend(
                    [0, 1, 2, 6, 0x80].map(|byte| [&bytes[..position], &[byte], &bytes[position + 1..]].concat()),
                );
            }
            for variant in variants {
                let mut payload = Payload(&variant);
                let expected = reader.read_value(&mut payload).is_ok() && payload.0.is_empty();
                // The one known difference: the oracle drops the bits of a long beyond the 64th, and we reject it.
                let overflows =
                    variant.windows(10).any(|long| long[..9].iter().all(|byte| *byte >= 0xfe) && long[9] > 1);
                if validator.check(&variant).is_ok() != (expected && !overflows) {
                    differences.push(format!("{variant:?} as {}: expected {expected}", ours.canonical()));
                }
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
