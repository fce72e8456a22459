//! The member `properties` of an envelope: the event's own, its changes to the person, and the name of its SDK.

use std::borrow::Cow;
use std::collections::HashSet;

use serde_json::Value;
use serde_json::value::RawValue;

use super::fields::{Fields, PERSON_KEYS};
use super::json::{close_object, for_members, is_object, write_key, write_member};

/// Every envelope of a request repeats it (bytes).
const SDK_INFO_BYTES_MAX: usize = 128;

/// In the v1 protocol, some SDKs send `$lib` and `$lib_version` only as a header.
pub(super) fn library_members(sdk_info: &str) -> Option<String> {
    let (name, version) = sdk_info.rsplit_once('/').filter(|_| sdk_info.len() <= SDK_INFO_BYTES_MAX)?;
    Some(format!(r#""$lib":{},"$lib_version":{},"#, Value::from(name), Value::from(version)))
}

pub(super) fn write(fields: &Fields<'_>, library_members: &str, output: &mut Vec<u8>) {
    let library_members = if fields.has_library { "" } else { library_members };
    let is_complete = library_members.is_empty() && fields.person.iter().all(Option::is_none);
    if is_complete || fields.properties.is_some_and(|properties| !is_object(properties)) {
        return write_member("properties", fields.properties, output);
    }
    output.extend_from_slice(br#""properties":{"#);
    output.extend_from_slice(library_members.as_bytes());
    let mut nested = [None; PERSON_KEYS.len()];
    if let Some(properties) = fields.properties {
        for_members(properties, |key, value| match PERSON_KEYS.iter().position(|person_key| *person_key == key) {
            Some(index) => nested[index] = Some(value),
            None => write_member(&key, Some(value), output),
        });
    }
    for ((key, own), nested) in PERSON_KEYS.into_iter().zip(fields.person).zip(nested) {
        match own.zip(nested) {
            Some((own, nested)) => write_merged(key, own, nested, output),
            None => write_member(key, own.or(nested), output),
        }
    }
    close_object(output);
    output.push(b',');
}

/// Joins a member of the event with the one in its properties. In a conflict the event's own wins.
fn write_merged(key: &str, own: &RawValue, nested: &RawValue, output: &mut Vec<u8>) {
    write_key(key, output);
    if is_object(own) && is_object(nested) {
        output.push(b'{');
        let mut own_keys = HashSet::<Cow<'_, str>>::new();
        for_members(own, |key, value| {
            write_member(&key, Some(value), output);
            own_keys.insert(key);
        });
        for_members(nested, |key, value| write_member(&key, (!own_keys.contains(&key)).then_some(value), output));
        close_object(output);
    } else if let Some((own, nested)) = elements(own).zip(elements(nested)) {
        let comma = if own.is_empty() || nested.is_empty() { "" } else { "," };
        for part in ["[", own, comma, nested, "]"] {
            output.extend_from_slice(part.as_bytes());
        }
    } else {
        output.extend_from_slice(own.get().as_bytes());
    }
    output.push(b',');
}

/// The text between the brackets of an array.
fn elements(array: &RawValue) -> Option<&str> {
    Some(array.get().strip_prefix('[')?.strip_suffix(']')?.trim_ascii())
}
