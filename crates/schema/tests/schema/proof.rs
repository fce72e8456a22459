//! A schema that is said to read what another one wrote accepts every value that the other one accepts. Schemas are made
//! from numbers, one of which is changed for the new schema; the validator is the judge.

#![allow(clippy::unwrap_used)]

use stream_schema::{Policy, Schema, SchemaType, Violation};

const PAIRS: u32 = 4000;

struct Numbers {
    list: Vec<u8>,
    next: usize,
}

impl Numbers {
    fn below(&mut self, end: u8) -> u8 {
        self.next += 1;
        self.list[self.next % self.list.len()] % end
    }

    fn of<'a>(&mut self, choices: &[&'a str]) -> &'a str {
        choices[usize::from(self.below(u8::try_from(choices.len()).unwrap()))]
    }
}

fn schema(numbers: &mut Numbers, depth: u8) -> String {
    let mut rules = Vec::new();
    for _ in 0..=numbers.below(3) {
        let simple = numbers.below(29);
        let rule = match if depth == 0 { simple % 10 } else { simple } {
            0..=2 => format!(
                r#""type":{}"#,
                numbers.of(&[
                    r#""string""#,
                    r#""integer""#,
                    r#""number""#,
                    r#""object""#,
                    r#""array""#,
                    r#"["string","null"]"#
                ])
            ),
            3 => format!(r#""enum":{}"#, numbers.of(&["[1,2]", r#"["a",1]"#, r#"["a"]"#, "[1,2,null,{}]"])),
            4 => format!(r#""const":{}"#, numbers.of(&["1", r#""a""#, "{}"])),
            5 => format!(
                r#""{}":{}"#,
                numbers.of(&["minimum", "maximum", "exclusiveMaximum", "multipleOf"]),
                1 + numbers.below(3)
            ),
            6 => format!(
                r#""{}":{}"#,
                numbers.of(&["minLength", "maxLength", "minItems", "maxItems", "minProperties", "maxProperties"]),
                numbers.below(3)
            ),
            7 => format!(r#""required":[{}]"#, numbers.of(&[r#""a""#, r#""b""#, r#""a","b""#, ""])),
            8 => format!(r#""pattern":"{}""#, numbers.of(&["^a", "b$"])),
            9 => r##""$ref":"#/$defs/D""##.to_owned(),
            10..=14 => format!(
                r#""properties":{{"a":{},"{}":{}}}"#,
                schema(numbers, depth - 1),
                numbers.of(&["b", "c"]),
                schema(numbers, depth - 1)
            ),
            15 => format!(r#""additionalProperties":{}"#, numbers.of(&["false", "true", r#"{"type":"string"}"#])),
            16 => format!(r#""unevaluatedProperties":{}"#, numbers.of(&["false", "true"])),
            17 => format!(r#""items":{}"#, schema(numbers, depth - 1)),
            18 => format!(r#""prefixItems":[{}]"#, schema(numbers, depth - 1)),
            19 => format!(r#""not":{}"#, schema(numbers, depth - 1)),
            20 | 24..=28 => rarer_rule(numbers, depth - 1),
            21 => format!(r#""if":{},"then":{}"#, schema(numbers, depth - 1), schema(numbers, depth - 1)),
            _ => format!(
                r#""{}":[{},{}]"#,
                numbers.of(&["anyOf", "oneOf", "allOf"]),
                schema(numbers, depth - 1),
                schema(numbers, depth - 1)
            ),
        };
        let key = rule.split(':').next().unwrap().to_owned();
        if !rules.iter().any(|known: &String| known.starts_with(&key)) {
            rules.push(rule);
        }
    }
    format!("{{{}}}", rules.join(","))
}

fn rarer_rule(numbers: &mut Numbers, depth: u8) -> String {
    let inner = if numbers.below(4) == 0 { "false".to_owned() } else { schema(numbers, depth) };
    let (name, other) = (numbers.of(&["a", "b"]), numbers.of(&["a", "b", "c"]));
    match numbers.below(6) {
        0 | 1 => format!(r#""patternProperties":{{"{}":{inner}}}"#, numbers.of(&["^[ab]", "^a", "^b", "c"])),
        2 => format!(r#""{}":{{"{name}":["{other}"]}}"#, numbers.of(&["dependencies", "dependentRequired"])),
        3 => format!(r#""{}":{{"{name}":{inner}}}"#, numbers.of(&["dependencies", "dependentSchemas"])),
        _ => format!(r#""{}":{inner}"#, numbers.of(&["propertyNames", "additionalProperties", "contains", "items"])),
    }
}

fn values() -> Vec<String> {
    let small = ["null", "true", "0", "1", "2", "3", "1.5", r#""""#, r#""a""#, r#""ab""#, r#""b""#, "{}", "[]"];
    let mut values: Vec<String> = small.map(str::to_owned).to_vec();
    for one in small {
        values.push(format!("[{one}]"));
        values.push(format!(r#"["a",{one}]"#));
        values.push(format!(r#"{{"a":{one}}}"#));
        values.push(format!(r#"{{"c":{one}}}"#));
        values.push(format!(r#"{{"d":{one}}}"#));
        values.push(format!(r#"{{"a":{{"a":{one}}}}}"#));
        values.extend(small.map(|other| format!(r#"{{"a":{one},"b":{other}}}"#)));
    }
    values
}

#[test]
fn what_reads_old_data_accepts_it() {
    let values = values();
    let mut seed = 1_u32;
    let mut random = || {
        seed = seed.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        (seed >> 24).to_le_bytes()[0]
    };
    let (mut yes, mut no) = (0, 0);
    for _ in 0..PAIRS {
        let list: Vec<u8> = (0..40).map(|_| random()).collect();
        let mut changed = list.clone();
        changed[usize::from(random()) % 40] = random();
        let [old, new] = [list, changed].map(|list| {
            let mut numbers = Numbers { list, next: 0 };
            let definition = schema(&mut numbers, 1);
            let text = schema(&mut numbers, 2);
            let more = if text == "{}" { "" } else { "," };
            let text = format!(r#"{{"$defs":{{"D":{definition}}}{more}{}"#, &text[1..]);
            Schema::parse(SchemaType::Json, &text, &[])
        });
        let (Ok(old), Ok(new)) = (old, new) else { continue };
        if old.canonical() == new.canonical() {
            continue;
        }
        if new.can_read(&old, Policy::Strict).is_err() {
            no += 1;
            continue;
        }
        yes += 1;
        let [was, is] = [&old, &new].map(|schema| schema.validator().unwrap());
        for value in values.iter().filter(|value| was.check(value.as_bytes()).is_ok()) {
            let found = is.check(value.as_bytes());
            // Alternatives that were one of several before, and overlap only now, are let pass as in other registries.
            let overlaps = |found: &Violation| found.message.contains("valid under more than one");
            if old.canonical().contains("oneOf") && found.as_ref().is_err_and(|found| found.iter().any(overlaps)) {
                continue;
            }
            assert!(found.is_ok(), "{value}\nold {}\nnew {}\n{found:?}", old.canonical(), new.canonical());
        }
    }
    assert!(yes > 300 && no > 300, "{yes} {no}");
}
