//! The fields of a form or a JSON object, by name.

use std::collections::BTreeMap;
use std::str::FromStr;

use serde_json::Value;
use serde_json::value::RawValue;

use super::address::Address;

/// Names with their texts, in the order in which they came.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fields {
    pairs: Vec<(String, String)>,
}

impl Fields {
    /// What an address fills in before somebody types.
    pub(crate) fn of(address: &Address) -> Fields {
        Fields { pairs: address.clone().into_pairs() }
    }

    /// As browsers send forms, with `\r\n` for every line end.
    pub(crate) fn of_form(text: &str) -> Fields {
        let pairs = Address::parse("", text).into_pairs().into_iter();
        Fields { pairs: pairs.map(|(name, value)| (name, value.replace("\r\n", "\n"))).collect() }
    }

    /// Of an object; lists and objects in it become lines, the latter `NAME=VALUE`. A record's key and value stay JSON,
    /// and a null value is a tombstone.
    ///
    /// # Errors
    /// What is wrong with it.
    pub(crate) fn of_json(text: &[u8]) -> Result<Fields, String> {
        let invalid = |error| format!("The body is not a JSON object: {error}.");
        let object: BTreeMap<String, &RawValue> = serde_json::from_slice(text).map_err(invalid)?;
        let is_tombstone = object.get("value").is_some_and(|raw| raw.get() == "null");
        let mut pairs = Vec::new();
        for (name, raw) in object {
            let text = match matches!(name.as_str(), "key" | "value") && raw.get().starts_with(['{', '[']) {
                true => Some(raw.get().to_owned()),
                false => written(serde_json::from_str(raw.get()).map_err(invalid)?),
            };
            pairs.extend(text.map(|text| (name, text)));
        }
        let mut fields = Fields { pairs };
        if is_tombstone {
            fields.set_default("tombstone", "true".to_owned());
        }
        Ok(fields)
    }

    /// Adds a field unless there is one of this name.
    pub(crate) fn set_default(&mut self, name: &str, value: String) {
        if !self.names().any(|known| known == name) {
            self.pairs.push((name.to_owned(), value));
        }
    }

    /// What was typed, if anything was.
    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        let found = self.pairs.iter().rev().find(|(known, _)| known == name);
        found.map(|(_, value)| value.as_str()).filter(|value| !value.trim().is_empty())
    }

    /// The words of a field, or of the checkboxes with this name.
    pub(crate) fn words(&self, name: &str) -> Vec<&str> {
        let values = self.pairs.iter().filter(|(known, _)| known == name);
        values.flat_map(|(_, value)| value.split([',', ' ', '\n'])).filter(|word| !word.is_empty()).collect()
    }

    /// The field with all of its white space, even if it is empty.
    pub(crate) fn whole(&self, name: &str) -> Option<String> {
        let found = self.pairs.iter().rev().find(|(known, _)| known == name);
        found.map(|(_, value)| value.clone())
    }

    /// Lines that are not empty.
    pub(crate) fn lines(&self, name: &str) -> Vec<String> {
        let text = self.text(name).unwrap_or_default();
        text.lines().map(str::trim).filter(|line| !line.is_empty()).map(str::to_owned).collect()
    }

    /// A number, if something was typed.
    ///
    /// # Errors
    /// That it is none.
    pub(crate) fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>, String> {
        let Some(text) = self.text(name) else { return Ok(None) };
        text.trim().parse().map(Some).map_err(|_| format!("Invalid number for {name}: {text}."))
    }

    /// A number that has to be there.
    ///
    /// # Errors
    /// That it is not, or no number.
    pub(crate) fn needed<T: FromStr>(&self, name: &str) -> Result<T, String> {
        self.number(name)?.ok_or_else(|| format!("Enter a number for {name}."))
    }

    /// Whether it says yes.
    pub(crate) fn is_set(&self, name: &str) -> bool {
        matches!(self.text(name), Some("yes" | "true" | "on"))
    }

    /// What is said.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.pairs.iter().map(|(name, _)| name.as_str())
    }

    /// Everything but these.
    pub(crate) fn without<'a>(&'a self, names: &'a [&str]) -> impl Iterator<Item = (&'a str, &'a str)> {
        let others = self.pairs.iter().filter(|(name, _)| !names.contains(&name.as_str()));
        others.map(|(name, value)| (name.as_str(), value.as_str()))
    }
}

fn written(value: Value) -> Option<String> {
    let one = |value: Value| match value {
        Value::String(text) => text,
        other => other.to_string(),
    };
    Some(match value {
        Value::Null => return None,
        Value::Array(values) => values.into_iter().map(one).collect::<Vec<_>>().join("\n"),
        Value::Object(values) => {
            values.into_iter().map(|(name, value)| format!("{name}={}", one(value))).collect::<Vec<_>>().join("\n")
        }
        other => one(other),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_says_what_a_form_says() {
        let json = br#"{"name": "a", "partitions": 3, "execute": true, "none": null, "configuration": {"retention.ms": "7d", "x": 1}}"#;
        let fields = Fields::of_json(json).expect("an object");
        assert_eq!((fields.text("name"), fields.number("partitions")), (Some("a"), Ok(Some(3))));
        assert!(fields.is_set("execute") && fields.text("none").is_none());
        assert_eq!(fields.lines("configuration"), ["retention.ms=7d", "x=1"]);
        let record = Fields::of_json(br#"{"key": "a\r\n", "value": {"b": 1e400, "a": []}}"#).expect("an object");
        assert_eq!((record.text("key"), record.text("value")), (Some("a\r\n"), Some(r#"{"b": 1e400, "a": []}"#)));
        assert!(Fields::of_json(b"[1]").is_err() && Fields::of_json(b"{").is_err());
    }
}
