//! Messages as JSON, with the names and the numbers of the schema: what Protobuf's own JSON writes as text stays a number.

use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MapKey, ReflectMessage, Value};

use super::ProtobufSchema;
use super::message_type::TYPE_FIELD;
use crate::json_text::JsonText;
use crate::validator::Violation;

/// Values in memory take many times the bytes of the message (bytes).
const MESSAGE_BYTES_MAX: usize = 1024 * 1024;

impl ProtobufSchema {
    /// Fields that are not there have their default, unless the schema tells the two apart.
    pub(crate) fn json(&self, payload: &[u8], mut json: JsonText) -> Result<JsonText, Violation> {
        let (shape, bytes) = self.message_of(payload)?;
        let refuse = |problem: String| Violation::new("", &shape.name, problem);
        if bytes.len() > MESSAGE_BYTES_MAX {
            return Err(refuse(format!("it has more than {MESSAGE_BYTES_MAX} bytes")));
        }
        let Some(of) = self.file.parent_pool().get_message_by_name(&shape.name) else {
            return Err(refuse("this type is not in the schema".to_owned()));
        };
        let message = DynamicMessage::decode(of, bytes).map_err(|error| refuse(error.to_string()))?;

        let fields = printed_fields(&message);
        let is_implied = || {
            let names: Vec<&str> = fields.iter().map(FieldDescriptor::name).collect();
            self.type_with_fields(&names).is_ok_and(|implied| implied == shape.name)
        };
        let type_name = (json.names_types && !is_implied()).then_some(shape.name.as_str());

        write_message(&mut json, &message, &fields, type_name).map_err(refuse)?;
        Ok(json)
    }
}

fn printed_fields(message: &DynamicMessage) -> Vec<FieldDescriptor> {
    message.descriptor().fields().filter(|field| message.has_field(field) || !field.supports_presence()).collect()
}

fn write_message(
    json: &mut JsonText,
    message: &DynamicMessage,
    fields: &[FieldDescriptor],
    type_name: Option<&str>,
) -> Result<(), String> {
    json.open('{')?;
    if let Some(name) = type_name {
        json.key(TYPE_FIELD)?;
        json.string(name)?;
        json.has_type_name = true;
    }

    for field in fields {
        json.key(field.name())?;
        write(json, &message.get_field(field), &field.kind())?;
    }
    json.close('}');
    Ok(())
}

fn write(json: &mut JsonText, value: &Value, kind: &Kind) -> Result<(), String> {
    match value {
        Value::Bool(value) => json.plain(value),
        Value::I32(value) => json.plain(value),
        Value::I64(value) => json.plain(value),
        Value::U32(value) => json.plain(value),
        Value::U64(value) => json.plain(value),
        Value::F32(value) => json.float(*value),
        Value::F64(value) => json.double(*value),
        Value::String(text) => json.string(text),
        Value::Bytes(bytes) => json.bytes(bytes),
        Value::EnumNumber(number) => match kind.as_enum().and_then(|of| of.get_value(*number)) {
            Some(value) => json.string(value.name()),
            None => json.plain(number),
        },
        Value::Message(message) => write_message(json, message, &printed_fields(message), None),
        Value::List(items) => {
            json.open('[')?;
            for item in items {
                write(json, item, kind)?;
            }
            json.close(']');
            Ok(())
        }
        Value::Map(entries) => {
            // A map has no order of its own, and a text is to be the same each time.
            let mut entries: Vec<(&MapKey, &Value)> = entries.iter().collect();
            entries.sort_by_key(|(key, _)| *key);
            let of = kind.as_message().map(|entry| entry.map_entry_value_field().kind());
            json.open('{')?;
            for (key, value) in entries {
                json.key(&name(key))?;
                write(json, value, of.as_ref().unwrap_or(kind))?;
            }
            json.close('}');
            Ok(())
        }
    }
}

fn name(key: &MapKey) -> String {
    match key {
        MapKey::Bool(key) => key.to_string(),
        MapKey::I32(key) => key.to_string(),
        MapKey::I64(key) => key.to_string(),
        MapKey::U32(key) => key.to_string(),
        MapKey::U64(key) => key.to_string(),
        MapKey::String(key) => key.clone(),
    }
}
