//! Writes JSON as a Protobuf message behind its message indexes: the inverse of `json.rs`.
//!
//! - Fields go by their name or their JSON name; null leaves one unset, and an unknown one is an error.
//! - Integers may be strings, enums names or numbers. Bytes are base64. Well-known types are ordinary messages.

use std::collections::HashMap;
use std::str::FromStr;

use prost_reflect::prost::Message;
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, Value};
use serde_json::Value as Json;

use super::ProtobufSchema;
use super::message_type::TYPE_FIELD;
use super::shape::Shape;
use crate::json_value::{base64_bytes, float, mismatch, number};
use crate::validator::{MessageType, Violation};

impl ProtobufSchema {
    pub(crate) fn encode(&self, mut json: Json, message_type: MessageType<'_>) -> Result<Vec<u8>, Violation> {
        let (shape, mut payload) = self.choose_type(&mut json, message_type)?;
        let Some(descriptor) = self.file.parent_pool().get_message_by_name(&shape.name) else {
            return Err(Violation::new("", &shape.name, "this type is not in the schema"));
        };

        let mut encoder = Encoder::default();
        let message = encoder.message(descriptor, &json).map_err(|problem| {
            let path: String = encoder.path.iter().map(|step| format!("/{step}")).collect();
            Violation::new(path, &shape.name, problem)
        })?;
        payload.extend(message.encode_to_vec());
        Ok(payload)
    }

    /// Takes [`TYPE_FIELD`] out of the value, and returns its type with the message indexes.
    fn choose_type(&self, json: &mut Json, given: MessageType<'_>) -> Result<(&Shape, Vec<u8>), Violation> {
        let refuse = |problem: String| Violation::new(format!("/{TYPE_FIELD}"), "message indexes", problem);
        let named = match json.as_object_mut().and_then(|object| object.remove(TYPE_FIELD)) {
            None => None,
            Some(Json::String(name)) => Some(self.shapes.find(Some(&name))?),
            Some(other) => return Err(refuse(mismatch("the name of a message type", &other))),
        };

        match (given, named) {
            (MessageType::Named(name), named) => {
                let (shape, indexes) = self.shapes.find(Some(name))?;
                match named.filter(|(named, _)| named.name != shape.name) {
                    Some((named, _)) => {
                        Err(refuse(format!("it names {}, but the type {} is required", named.name, shape.name)))
                    }
                    None => Ok((shape, indexes)),
                }
            }
            (_, Some(named)) => Ok(named),
            (MessageType::Of(other), None) => {
                let (shape, body) = self.message_of(other)?;
                Ok((shape, other[..other.len() - body.len()].to_vec()))
            }
            (MessageType::Implied, None) => {
                let fields: Vec<&str> = json.as_object().into_iter().flatten().map(|(name, _)| name.as_str()).collect();
                self.shapes.find(Some(self.type_with_fields(&fields)?))
            }
        }
    }
}

/// The JSON parser bounds the depth.
#[derive(Default)]
struct Encoder {
    /// Fields and items on the way; after an error, the way to it.
    path: Vec<String>,
}

impl Encoder {
    fn message(&mut self, descriptor: MessageDescriptor, json: &Json) -> Result<DynamicMessage, String> {
        let entries = json.as_object().ok_or_else(|| mismatch(&format!("message {}", descriptor.full_name()), json))?;
        let mut message = DynamicMessage::new(descriptor.clone());
        for (name, json) in entries {
            self.path.push(name.clone());
            let field = descriptor.get_field_by_name(name).or_else(|| descriptor.get_field_by_json_name(name));
            let field = field.ok_or("the schema has no such field")?;
            if !json.is_null() {
                let oneof = field.containing_oneof();
                if let Some(other) = oneof.and_then(|oneof| oneof.fields().find(|other| message.has_field(other))) {
                    return Err(format!("{} is set too, and both are in one oneof", other.name()));
                }
                let value = self.field(&field, json)?;
                message.try_set_field(&field, value).map_err(|error| error.to_string())?;
            }
            self.path.pop();
        }
        Ok(message)
    }

    fn field(&mut self, field: &FieldDescriptor, json: &Json) -> Result<Value, String> {
        let kind = field.kind();
        if let Some(entry) = kind.as_message().filter(|_| field.is_map()) {
            let (keys, values) = (entry.map_entry_key_field().kind(), entry.map_entry_value_field().kind());
            let mut map = HashMap::new();
            for (key, json) in json.as_object().ok_or_else(|| mismatch("a map", json))? {
                self.path.push(key.clone());
                let key = self.value(&keys, &key.as_str().into())?.into_map_key().ok_or("this cannot be a map key")?;
                map.insert(key, self.value(&values, json)?);
                self.path.pop();
            }
            return Ok(Value::Map(map));
        }
        if !field.is_list() {
            return self.value(&kind, json);
        }
        let mut list = Vec::new();
        for (index, json) in json.as_array().ok_or_else(|| mismatch("an array", json))?.iter().enumerate() {
            self.path.push(index.to_string());
            list.push(self.value(&kind, json)?);
            self.path.pop();
        }
        Ok(Value::List(list))
    }

    fn value(&mut self, kind: &Kind, json: &Json) -> Result<Value, String> {
        let (value, expected) = match kind {
            Kind::Message(descriptor) => return self.message(descriptor.clone(), json).map(Value::Message),
            Kind::Bytes => return base64_bytes(json).map(|bytes| Value::Bytes(bytes.into())),
            Kind::String => (json.as_str().map(|text| Value::String(text.to_owned())), "string"),
            Kind::Bool => (parsed(json).map(Value::Bool), "bool"),
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => (parsed(json).map(Value::I32), "int32"),
            Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => (parsed(json).map(Value::I64), "int64"),
            Kind::Uint32 | Kind::Fixed32 => (parsed(json).map(Value::U32), "uint32"),
            Kind::Uint64 | Kind::Fixed64 => (parsed(json).map(Value::U64), "uint64"),
            Kind::Float => (float(json).map(Value::F32), "float"),
            Kind::Double => (number(json).map(Value::F64), "double"),
            Kind::Enum(of) => {
                let named = json.as_str().and_then(|name| of.get_value_by_name(name)).map(|value| value.number());
                (named.or_else(|| parsed(json)).map(Value::EnumNumber), of.full_name())
            }
        };
        value.ok_or_else(|| mismatch(expected, json))
    }
}

/// An integer or a boolean, bare or in a string.
fn parsed<T: FromStr>(json: &Json) -> Option<T> {
    match json {
        Json::String(text) => text.parse().ok(),
        Json::Number(_) | Json::Bool(_) => json.to_string().parse().ok(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use crate::{MessageType, Schema, SchemaType, Validator};

    fn validator() -> Validator {
        let text = r#"syntax = "proto3"; package shop;
            message Order {
              uint64 order_id = 1; map<int32, Item> items = 2; repeated State states = 3; bytes raw = 4;
              oneof payment { string card = 5; string cash = 6; }
              message Item { sint32 count = 1; }
            }
            enum State { NEW = 0; PAID = 1; }"#;
        Schema::parse(SchemaType::Protobuf, text, &[]).unwrap().validator().unwrap()
    }

    #[test]
    fn what_is_decoded_can_be_encoded() {
        let json = r#"{"order_id":18446744073709551615,"items":{"7":{"count":-1}},"states":["PAID",9],"raw":"/w==","card":""}"#;
        let payload = validator().encode(json, MessageType::Implied).unwrap().payload;
        assert_eq!(validator().json(&payload).unwrap(), json);
        assert_eq!(validator().encode(r#"{"orderId": "1"}"#, MessageType::Implied).unwrap().payload, [0, 8, 1]);
    }

    #[test]
    fn another_message_type_is_chosen_by_name_or_by_example() {
        let item = validator().encode(r#"{"count": 1}"#, MessageType::Named("Order.Item")).unwrap().payload;
        assert_eq!(item, [4, 0, 0, 8, 2]);
        assert_eq!(validator().encode(r#"{"count": 2}"#, MessageType::Of(&item)).unwrap().payload, [4, 0, 0, 8, 4]);
        assert!(validator().encode("{}", MessageType::Named("Item")).is_err());
    }

    #[test]
    fn errors_name_the_field() {
        for (json, path, message) in [
            (r#"{"order_id": -1}"#, "/order_id", "expected uint64, found -1"),
            (r#"{"items": {"1": {"cnt": 1}}}"#, "/items/1/cnt", "the schema has no such field"),
            (r#"{"card": "a", "cash": "b"}"#, "/cash", "card is set too, and both are in one oneof"),
        ] {
            let violation = validator().encode(json, MessageType::Implied).unwrap_err();
            assert_eq!((violation.path.as_str(), violation.message.as_str()), (path, message));
        }
    }
}
