//! JSON as it was written: the order of keys and the digits of numbers are kept, white space is not.

use std::collections::HashMap;

use serde_json::value::RawValue;
use stream_types::limits::{SCHEMA_DEPTH_MAX, SCHEMA_NODES_MAX};

use crate::error::SchemaError;

/// Twice as deep as parts of a schema may be: each is a value in a list or a map of another one.
const VALUES_DEPTH_MAX: usize = 2 * SCHEMA_DEPTH_MAX;
const VALUES_MAX: usize = 10 * SCHEMA_NODES_MAX;
/// The ways to all keys together: whoever works with schemas keeps many of them (bytes).
const WAYS_BYTES_MAX: usize = 16 * 1024 * 1024;

/// One value.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Document {
    Null,
    Bool(bool),
    /// As it was written.
    Number(String),
    Text(String),
    List(Vec<Document>),
    /// No key is there twice.
    Map(Vec<(String, Document)>),
}

impl Document {
    pub(crate) fn parse(text: &str) -> Result<Document, SchemaError> {
        if text.trim().is_empty() {
            return Err(SchemaError::syntax(text, 0, "the schema is empty"));
        }
        serde_json::from_str::<&RawValue>(text).map_err(|error| not_json(&error))?;
        let mut reader = Reader { text, at: 0, depth: 0, values: 0, way: 0, ways: 0 };
        reader.value()
    }

    pub(crate) fn get(&self, key: &str) -> Option<&Document> {
        let Document::Map(entries) = self else { return None };
        entries.iter().find(|(name, _)| name == key).map(|(_, value)| value)
    }

    pub(crate) fn text(&self) -> Option<&str> {
        if let Document::Text(text) = self { Some(text) } else { None }
    }

    /// Without white space.
    pub(crate) fn print(&self) -> String {
        let mut out = String::new();
        self.print_to(&mut out);
        out
    }

    /// The same with keys in the order of their letters.
    pub(crate) fn sorted(&self) -> Document {
        match self {
            Document::List(items) => Document::List(items.iter().map(Document::sorted).collect()),
            Document::Map(entries) => {
                let mut entries: Vec<_> = entries.iter().map(|(key, value)| (key.clone(), value.sorted())).collect();
                entries.sort_by(|a, b| a.0.cmp(&b.0));
                Document::Map(entries)
            }
            other => other.clone(),
        }
    }

    fn print_to(&self, out: &mut String) {
        match self {
            Document::Null => out.push_str("null"),
            Document::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
            Document::Number(digits) => out.push_str(digits),
            Document::Text(text) => print_text(text, out),
            Document::List(items) => {
                out.push('[');
                for (index, item) in items.iter().enumerate() {
                    if index > 0 {
                        out.push(',');
                    }
                    item.print_to(out);
                }
                out.push(']');
            }
            Document::Map(entries) => {
                out.push('{');
                for (index, (key, value)) in entries.iter().enumerate() {
                    if index > 0 {
                        out.push(',');
                    }
                    print_text(key, out);
                    out.push(':');
                    value.print_to(out);
                }
                out.push('}');
            }
        }
    }
}

pub(crate) fn print_text(text: &str, out: &mut String) {
    out.push_str(&serde_json::Value::from(text).to_string());
}

pub(crate) fn not_json(error: &serde_json::Error) -> SchemaError {
    let problem = error.to_string();
    let problem = problem.split(" at line ").next().unwrap_or_default();
    SchemaError::at(error.line(), error.column().max(1), format!("this is not JSON: {problem}"))
}

/// Reads a text that is known to be JSON.
struct Reader<'a> {
    text: &'a str,
    at: usize,
    depth: usize,
    values: usize,
    /// Length of the way to the value that is being read.
    way: usize,
    /// The same of all keys so far.
    ways: usize,
}

impl Reader<'_> {
    /// The next character that is not white space.
    fn peek(&mut self) -> u8 {
        let bytes = self.text.as_bytes();
        while bytes.get(self.at).is_some_and(u8::is_ascii_whitespace) {
            self.at += 1;
        }
        bytes.get(self.at).copied().unwrap_or_default()
    }

    fn value(&mut self) -> Result<Document, SchemaError> {
        let first = self.peek();
        self.values += 1;
        if self.values > VALUES_MAX {
            return Err(SchemaError::Nodes);
        }
        if !matches!(first, b'{' | b'[') {
            return self.scalar(first);
        }
        self.depth += 1;
        if self.depth > VALUES_DEPTH_MAX {
            return Err(SchemaError::Depth);
        }
        self.at += 1;
        let document = if first == b'[' { self.list()? } else { self.map()? };
        self.depth -= 1;
        Ok(document)
    }

    fn scalar(&mut self, first: u8) -> Result<Document, SchemaError> {
        if first == b'"' {
            return self.string().map(Document::Text);
        }
        let rest = self.text.get(self.at..).unwrap_or_default();
        let end = rest.find(|c: char| !(c.is_ascii_alphanumeric() || "+-.".contains(c))).unwrap_or(rest.len());
        let word = rest.get(..end).unwrap_or_default();
        self.at += end;
        Ok(match word {
            "null" => Document::Null,
            "true" => Document::Bool(true),
            "false" => Document::Bool(false),
            digits => Document::Number(digits.to_owned()),
        })
    }

    fn string(&mut self) -> Result<String, SchemaError> {
        let start = self.at;
        let bytes = self.text.as_bytes();
        self.at += 1;
        while let Some(byte) = bytes.get(self.at) {
            match byte {
                b'"' => break,
                b'\\' => self.at += 2,
                _ => self.at += 1,
            }
        }
        self.at += 1;
        let quoted = self.text.get(start..self.at).unwrap_or_default();
        serde_json::from_str(quoted)
            .map_err(|_| SchemaError::syntax(self.text, start, "this string has an unpaired surrogate (\\uD800)"))
    }

    fn list(&mut self) -> Result<Document, SchemaError> {
        let mut items = Vec::new();
        while self.peek() != b']' {
            items.push(self.value()?);
            if self.peek() == b',' {
                self.at += 1;
            }
        }
        self.at += 1;
        Ok(Document::List(items))
    }

    /// Of a key that is there twice, the last value counts, as in other readers of JSON.
    fn map(&mut self) -> Result<Document, SchemaError> {
        let mut entries: Vec<(String, Document)> = Vec::new();
        let mut places: HashMap<String, usize> = HashMap::new();
        while self.peek() != b'}' {
            let key = self.string()?;
            self.way += key.len();
            self.ways += self.way;
            if self.ways > WAYS_BYTES_MAX {
                return Err(SchemaError::Names);
            }
            self.peek();
            self.at += 1;
            let value = self.value()?;
            self.way -= key.len();
            match places.get(&key).and_then(|place| entries.get_mut(*place)) {
                Some(entry) => entry.1 = value,
                None => {
                    places.insert(key.clone(), entries.len());
                    entries.push((key, value));
                }
            }
            if self.peek() == b',' {
                self.at += 1;
            }
        }
        self.at += 1;
        Ok(Document::Map(entries))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn white_space_goes_and_the_rest_stays() {
        for (text, expected) in [
            (" { \"b\" : [ 1.50 , -2e3 , true , null ] , \"a\" : { } } ", r#"{"b":[1.50,-2e3,true,null],"a":{}}"#),
            (
                r#"{"a":"A\u00e9\n\"","a\\":123456789012345678901234567890}"#,
                "{\"a\":\"Aé\\n\\\"\",\"a\\\\\":123456789012345678901234567890}",
            ),
            (r#"{"a":1,"b":2,"a":3}"#, r#"{"a":3,"b":2}"#),
            ("false", "false"),
        ] {
            assert_eq!(Document::parse(text).unwrap().print(), expected);
        }
        assert_eq!(
            Document::parse(r#"{"b":{"d":1,"c":2},"a":3}"#).unwrap().sorted().print(),
            r#"{"a":3,"b":{"c":2,"d":1}}"#
        );
    }

    #[test]
    fn what_is_no_json_is_told_with_its_place() {
        for (text, expected) in [
            ("", "line 1 column 1: the schema is empty"),
            ("{\n \"a\": }", "line 2 column 7: this is not JSON: expected value"),
            (r#"{"a": "\ud800"}"#, "line 1 column 7: this string has an unpaired surrogate"),
            ("{} {}", "line 1 column 4: this is not JSON: trailing characters"),
            (&"[".repeat(500_000), "line 1 column 500000: this is not JSON"),
            (&("[".repeat(50_000) + &"]".repeat(50_000)), "the schema is nested more than 64 deep"),
            (&format!("[{}1]", "1,".repeat(300_000)), "more than 20000 parts"),
        ] {
            let found = Document::parse(text).unwrap_err().to_string();
            assert!(found.contains(expected), "{found}");
        }
    }
}
