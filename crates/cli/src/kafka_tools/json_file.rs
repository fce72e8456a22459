//! Files of JSON that tools take: plans, partitions, offsets.

use std::path::Path;

use serde_json::Value;
use stream_client::text_file;

use super::error::ToolError;

/// A file's contents; a mistake in it is told with the file's name.
pub(super) fn read<T>(path: &Path, parse: impl Fn(&Value) -> Result<T, String>) -> Result<T, ToolError> {
    let failed = |reason: String| ToolError::Failed(format!("{}: {reason}", path.display()));
    let text = text_file::read(path).map_err(|error| failed(error.to_string()))?;
    let json = serde_json::from_str(&text).map_err(|error| failed(error.to_string()))?;
    parse(&json).map_err(failed)
}

/// The list under a key.
pub(super) fn list<'a>(json: &'a Value, key: &str) -> Result<&'a [Value], String> {
    json.get(key).and_then(Value::as_array).map(Vec::as_slice).ok_or_else(|| format!("there is no list of {key}"))
}

/// A topic and the number of a partition.
pub(super) fn topic_and_partition(entry: &Value) -> Result<(String, i32), String> {
    let topic = member(entry, "topic")?;
    let topic = topic.as_str().ok_or_else(|| format!("topic {topic} is not a string"))?;
    Ok((topic.to_owned(), integer("partition", member(entry, "partition")?)?))
}

pub(super) fn member<'a>(entry: &'a Value, key: &str) -> Result<&'a Value, String> {
    entry.get(key).ok_or_else(|| format!("an entry has no {key}"))
}

/// `name` is for the error.
pub(super) fn integer<T: TryFrom<i64>>(name: &str, value: &Value) -> Result<T, String> {
    match value.as_i64() {
        Some(number) => T::try_from(number).map_err(|_| format!("{name} {value} is out of range")),
        None if value.is_string() => Err(format!("{name} {value} is a string; write a number without quotes")),
        None => Err(format!("{name} {value} is not an integer")),
    }
}
