//! The pass never accepts what the library, or the JSON Schema test suite, rejects.
//!
//! `STREAM_ONE_PASS_SCHEMAS` is the number of random schemas. `tests/run rust` sets `STREAM_JSON_SCHEMA_SUITE`.

use std::path::{Path, PathBuf};

use serde_json::{Map, json};

use super::*;
use crate::json::KeyField;
use crate::json::validate::library_validator;
use crate::outline::Outline;

const DRAFTS: [(&str, Draft); 3] =
    [("draft7", Draft::Draft7), ("draft2019-09", Draft::Draft201909), ("draft2020-12", Draft::Draft202012)];

const NAMES: [&str; 4] = ["a", "b", "data", "é"];
const TYPES: [&str; 7] = ["null", "boolean", "integer", "number", "string", "array", "object"];
const WRITTEN_NAMES: [&str; 9] = ["a", "a", "b", "b", "data", "data", "é", "c", r"\u0061"];
#[rustfmt::skip]
const SCALARS: [&str; 40] = [
    "null", "true", "false", "0", "-0", "1", "2", "-1", "3", "0.0", "1.0", "0.5", "1.5", "2e0", "1E+2", "1e-7", "1e400",
    "0.30000000000000004", "1.00000000000000000001", "4503599627370497", "999999999999999999", "18446744073709551616",
    "-9223372036854775809", r#""""#, r#""a""#, r#""a""#, r#""1""#, r#""ab""#, r#""é""#, r#""\u0061""#, r#""a\n""#,
    r#""\ud83d\ude00""#, r#""\ud83d""#, r#""\ude00a""#, r#""😀""#, r#""a.b""#, r#""a longer text with \" in it""#,
    r#""2027-01-04T10:00:00Z""#, r#""2027-02-30T10:00:00Z""#, r#""\\""#,
];
/// What turns a text into one that is nearly JSON.
const NOISE: &[u8] = b"\"\\{}[],:-+.eEu01 \t\n\x0c\x00\x1f\x7f\xc3\xff";

struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % end
    }

    fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        items[self.below(items.len())].clone()
    }

    fn some<T>(&mut self, count_max: usize, mut one: impl FnMut(&mut Random) -> T) -> Vec<T> {
        (0..self.below(count_max + 1)).map(|_| one(self)).collect()
    }

    fn schema(&mut self, depth: usize) -> Value {
        if self.below(12) == 0 {
            return json!(self.below(2) == 0);
        }
        Value::Object(self.some(3, |random| random.keywords(depth)).into_iter().flatten().collect())
    }

    fn keywords(&mut self, depth: usize) -> Map<String, Value> {
        let numbers =
            [json!(0), json!(1), json!(2), json!(-1), json!(0.5), json!(0.3), json!(4_503_599_627_370_496_u64)];
        let constants =
            [json!("a"), json!("é"), json!("😀"), json!(1), json!(1.0), json!(null), json!(true), json!([])];
        let inner = depth.saturating_sub(1);

        let keywords = match self.below(if depth == 0 { 9 } else { 19 }) {
            0 => json!({"type": self.pick(&TYPES)}),
            1 => json!({"type": [self.pick(&TYPES[..3]), self.pick(&TYPES[3..])]}),
            2 => json!({self.pick(&["minLength", "maxLength", "minItems", "maxItems"]): self.below(3)}),
            3 => {
                json!({self.pick(&["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum"]): self.pick(&numbers)})
            }
            4 => json!({"const": self.pick(&constants)}),
            5 => json!({"enum": [self.pick(&constants[..2]), self.pick(&constants[2..])]}),
            6 => self.pick(&[json!({"pattern": "^a"}), json!({"format": "date-time"}), json!({"multipleOf": 0.5})]),
            7 => json!({"required": [self.pick(&NAMES)]}),
            8 => self.pick(&[json!({"$ref": "#/definitions/shared"}), json!({"title": "t"}), json!({"then": false})]),
            9..12 => {
                json!({"properties": {self.pick(&NAMES): self.schema(inner), self.pick(&NAMES): self.schema(inner)}})
            }
            12..15 => json!({self.pick(&["additionalProperties", "items", "not"]): self.schema(inner)}),
            15..17 => json!({self.pick(&["allOf", "anyOf", "oneOf"]): [self.schema(inner), self.schema(inner)]}),
            _ => json!({"if": self.schema(inner), self.pick(&["then", "else"]): self.schema(inner)}),
        };
        keywords.as_object().cloned().unwrap_or_default()
    }

    fn text(&mut self, depth: usize) -> String {
        match self.below(if depth == 0 { 1 } else { 5 }) {
            0 | 1 => self.pick(&SCALARS).to_owned(),
            2 => format!("[{}]", self.some(3, |random| random.text(depth - 1)).join(", ")),
            _ => {
                let member =
                    |random: &mut Random| format!("\"{}\":{}", random.pick(&WRITTEN_NAMES), random.text(depth - 1));
                format!("{{{} }}", self.some(3, member).join(","))
            }
        }
    }

    fn payload(&mut self) -> Vec<u8> {
        let mut payload = self.text(3).into_bytes();
        let position = self.below(payload.len());
        match self.below(10) {
            0 => payload[position] = self.pick(NOISE),
            1 => payload.insert(position + 1, self.pick(NOISE)),
            2 => drop(payload.remove(position)),
            _ => {}
        }
        payload
    }
}

#[test]
fn it_accepts_only_what_the_library_does() {
    let schemas = std::env::var("STREAM_ONE_PASS_SCHEMAS").map_or(1000, |count| count.parse().expect("a number"));
    let fields = ["a", "/data/b"].map(KeyField::new);
    let outline = Outline { nodes: vec![Default::default()], root: 0, values: vec![0] };
    let (mut valid, mut accepted, mut accepted_keys) = (0_u64, 0_u64, 0_u64);

    for seed in 0..schemas {
        let random = &mut Random(seed);
        let mut schema = random.schema(3);
        if let Some(keywords) = schema.as_object_mut() {
            keywords.insert("definitions".to_owned(), json!({"shared": random.schema(1)}));
        }
        let (_, draft) = random.pick(&DRAFTS);
        let Some(one_pass) = OnePass::new(&schema, draft) else { continue };
        let library = library_validator(&schema, &schema, draft).expect("a schema");

        for _ in 0..100 {
            let payload = random.payload();
            let case = || format!("seed {seed}: {schema} and {}", String::from_utf8_lossy(&payload));
            let document = JsonText::parse(&payload).ok().filter(|document| library.is_valid(document.root()));
            valid += u64::from(document.is_some());
            if !one_pass.accepts(&payload, None) {
                continue;
            }
            accepted += 1;
            let document = document.unwrap_or_else(|| panic!("{}", case()));

            for (field, key) in fields.iter().flat_map(|field| ["a", "1", "1.0", "\\\\", ""].map(|key| (field, key))) {
                let key = KeyCheck { field, key: Some(key.as_bytes()), outline: &outline };
                if one_pass.accepts(&payload, Some(key)) {
                    accepted_keys += 1;
                    assert!(key.check(&payload, &document.root()).is_ok(), "{field:?} {:?}, {}", key.key, case());
                }
            }
        }
    }

    println!("{valid} valid payloads, {accepted} accepted, {accepted_keys} with their key");
    assert!(accepted > valid / 2, "{accepted} of {valid}");
    assert!(accepted_keys > schemas / 20, "{accepted_keys}");
}

#[test]
fn it_accepts_only_what_the_json_schema_test_suite_does() {
    let Some(suite) = std::env::var_os("STREAM_JSON_SCHEMA_SUITE").map(PathBuf::from) else { return };
    let (mut accepted, mut invalid) = (0, 0);

    for (directory, draft) in DRAFTS {
        for path in json_files(&suite.join("tests").join(directory)) {
            // A few files have lone surrogates, which a `Value` cannot hold.
            let Ok(groups) = serde_json::from_slice::<Vec<Group>>(&std::fs::read(&path).expect("readable")) else {
                assert!(path.components().any(|part| part.as_os_str() == "optional"), "{}", path.display());
                continue;
            };

            for Group { schema, tests } in groups {
                // The broker refuses other meta-schemas, which can turn keywords off.
                let is_standard = schema["$schema"].as_str().is_none_or(|name| name.contains("json-schema.org"));
                let Some(one_pass) = OnePass::new(&schema, draft).filter(|_| is_standard) else { continue };
                let library = library_validator(&schema, &schema, draft).expect("a schema");

                for Case { data, valid } in tests {
                    invalid += usize::from(!valid);
                    if !one_pass.accepts(data.get().as_bytes(), None) {
                        continue;
                    }
                    accepted += 1;

                    let case = format!("{}: {schema} and {data}", path.display());
                    let document = JsonText::parse(data.get().as_bytes()).expect("JSON");
                    assert!(library.is_valid(document.root()), "{case}");
                    // The library checks formats and patterns here too, and need not meet the optional tests.
                    assert!(valid || path.components().any(|part| part.as_os_str() == "optional"), "{case}");
                }
            }
        }
    }

    println!("{accepted} cases accepted, {invalid} invalid ones tried");
    assert!(accepted > 1000, "{accepted}");
    assert!(invalid > 1000, "{invalid}");
}

#[derive(serde::Deserialize)]
struct Group {
    schema: Value,
    tests: Vec<Case>,
}

#[derive(serde::Deserialize)]
struct Case {
    data: Box<serde_json::value::RawValue>,
    valid: bool,
}

fn json_files(directory: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(directory).expect("the suite is installed").map(|it| it.expect("listed").path());
    paths.flat_map(|path| if path.is_dir() { json_files(&path) } else { vec![path] }).collect()
}

#[test]
fn it_knows_the_shipped_schemas() {
    let schema: Value =
        serde_json::from_str(include_str!("../../../../../config/schemas/llm_usage.json")).expect("JSON");
    let one_pass = OnePass::new(&schema, Draft::Draft202012).expect("common keywords");
    let event = |tokens: &str| {
        format!(
            r#"{{"schema": "hanzo.stream.v1", "id": "1", "type": "llm.usage.completed", "source": "gateway",
            "timestamp": "2027-01-04T10:00:00Z", "data": {{"request_id": "r", "model": "m", "prompt_tokens": 0,
            "completion_tokens": 1, "total_tokens": {tokens}, "cost_usd": 0.002}}}}"#
        )
    };

    assert!(one_pass.accepts(event("1").as_bytes(), None));
    assert!(!one_pass.accepts(event("-1").as_bytes(), None));
}
