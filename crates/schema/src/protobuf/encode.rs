//! Writes JSON as a Protobuf message behind its message indexes: the inverse of `json.rs`.
//!
//! - Fields go by their name or their JSON name; null leaves one unset, and an unknown one is an error.
//! - Integers may be strings, enums names or numbers. Bytes are base64.
//! - Well-known types are ordinary messages. What is invalid as that is read as Protobuf's standard JSON.

use std::collections::HashMap;
use std::str::FromStr;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE, URL_SAFE_NO_PAD};
use prost_reflect::prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, MessageDescriptor, Value};
use serde_json::{Map, Value as Json, json};

use super::ProtobufSchema;
use super::message_type::TYPE_FIELD;
use super::shape::Shape;
use super::well_known::WellKnown;
use crate::exact_json::ExactJson;
use crate::exact_number::ExactNumber;
use crate::json_value::{float, mismatch, number};
use crate::validator::{MessageType, Violation};

impl ProtobufSchema {
    pub(crate) fn encode(&self, text: &str, message_type: MessageType<'_>) -> Result<Vec<u8>, Violation> {
        let json = serde_json::from_str(text).map_err(|error| Violation::invalid_json(&error))?;

        // An integer such as `1.0` needs the text of its number, which most values can do without.
        self.encode_value(json, message_type).or_else(|violation| {
            let Ok(json) = ExactJson::parse(text) else { return Err(violation) };
            self.encode_value(json.with_integers(json.root()), message_type)
        })
    }

    fn encode_value(&self, mut json: Json, message_type: MessageType<'_>) -> Result<Vec<u8>, Violation> {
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
            Some(Json::String(name)) => Some(self.shapes.find(Some(type_name(&name)))?),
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
    /// Whether well-known types are read only as ordinary messages.
    is_literal: bool,
}

impl Encoder {
    fn message(&mut self, descriptor: MessageDescriptor, json: &Json) -> Result<DynamicMessage, String> {
        let Some(known) = WellKnown::of(descriptor.full_name()).filter(|_| !self.is_literal) else {
            return self.fields(descriptor, json);
        };
        if known == WellKnown::Any
            && let Some(members) = json.as_object().filter(|members| members.contains_key(TYPE_FIELD))
        {
            let fields = self.any(descriptor.parent_pool(), members)?;
            return self.literal(descriptor, &fields);
        }

        // The two forms are not mixed within one value: `{"fields": {"a": 1}}` is a Struct with the key `fields`.
        let depth = self.path.len();
        let problem = match self.literal(descriptor.clone(), json) {
            Ok(message) => return Ok(message),
            Err(problem) => problem,
        };
        let Some(fields) = known.fields(json) else { return Err(problem) };

        // The user has not written the translated fields, so an error does not name them.
        let message = fields.and_then(|fields| self.literal(descriptor, &fields));
        self.path.truncate(depth);
        message
    }

    fn literal(&mut self, descriptor: MessageDescriptor, json: &Json) -> Result<DynamicMessage, String> {
        self.is_literal = true;
        let message = self.fields(descriptor, json);
        self.is_literal = false;
        message
    }

    /// The fields of an `Any` that is given as its message with [`TYPE_FIELD`].
    fn any(&mut self, pool: &DescriptorPool, members: &Map<String, Json>) -> Result<Json, String> {
        let mut members = members.clone();
        let url = members.remove(TYPE_FIELD).unwrap_or_default();
        let name = url.as_str().filter(|url| url.contains('/')).map(type_name);
        let descriptor = name
            .and_then(|name| {
                pool.get_message_by_name(name).or_else(|| DescriptorPool::global().get_message_by_name(name))
            })
            .ok_or_else(|| {
                mismatch("the URL of a type in the schema or its imports, as type.googleapis.com/NAME", &url)
            })?;

        let message = match members.get("value") {
            Some(value) if members.len() == 1 && WellKnown::of(descriptor.full_name()).is_some() => {
                self.message(descriptor, value)?
            }
            _ => self.fields(descriptor, &Json::Object(members))?,
        };
        Ok(json!({"type_url": url, "value": STANDARD.encode(message.encode_to_vec())}))
    }

    fn fields(&mut self, descriptor: MessageDescriptor, json: &Json) -> Result<DynamicMessage, String> {
        let entries = json.as_object().ok_or_else(|| mismatch(&format!("message {}", descriptor.full_name()), json))?;
        let mut message = DynamicMessage::new(descriptor.clone());
        for (name, json) in entries {
            self.path.push(name.clone());
            if let Some(extension) = descriptor.get_extension_by_json_name(name) {
                if !json.is_null() {
                    let value = self.field(&extension.kind(), extension.is_list(), json)?;
                    message.set_extension(&extension, value);
                }
                self.path.pop();
                continue;
            }

            let field = descriptor.get_field_by_name(name).or_else(|| descriptor.get_field_by_json_name(name));
            let field = field.ok_or("the schema has no such field")?;
            if !json.is_null() {
                let oneof = field.containing_oneof();
                if let Some(other) = oneof.and_then(|oneof| oneof.fields().find(|other| message.has_field(other))) {
                    return Err(format!("{} is set too, and both are in one oneof", other.name()));
                }
                let value = self.field(&field.kind(), field.is_list(), json)?;
                message.try_set_field(&field, value).map_err(|error| error.to_string())?;
            }
            self.path.pop();
        }
        Ok(message)
    }

    fn field(&mut self, kind: &Kind, is_list: bool, json: &Json) -> Result<Value, String> {
        if let Some(entry) = kind.as_message().filter(|of| of.is_map_entry() && !is_list) {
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
        if !is_list {
            return self.value(kind, json);
        }
        let mut list = Vec::new();
        for (index, json) in json.as_array().ok_or_else(|| mismatch("an array", json))?.iter().enumerate() {
            self.path.push(index.to_string());
            list.push(self.value(kind, json)?);
            self.path.pop();
        }
        Ok(Value::List(list))
    }

    fn value(&mut self, kind: &Kind, json: &Json) -> Result<Value, String> {
        let (value, expected) = match kind {
            Kind::Message(descriptor) => return self.message(descriptor.clone(), json).map(Value::Message),
            Kind::Bytes => (bytes(json).map(|bytes| Value::Bytes(bytes.into())), "bytes in base64"),
            Kind::String => (json.as_str().map(|text| Value::String(text.to_owned())), "string"),
            Kind::Bool => (parsed(json).map(Value::Bool), "bool"),
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => (parsed(json).map(Value::I32), "int32"),
            Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => (parsed(json).map(Value::I64), "int64"),
            Kind::Uint32 | Kind::Fixed32 => (parsed(json).map(Value::U32), "uint32"),
            Kind::Uint64 | Kind::Fixed64 => (parsed(json).map(Value::U64), "uint64"),
            Kind::Float => (float(json).or_else(|| float(&unquoted(json)?)).map(Value::F32), "float"),
            Kind::Double => (number(json).or_else(|| number(&unquoted(json)?)).map(Value::F64), "double"),
            Kind::Enum(of) if json.is_null() && of.full_name() == "google.protobuf.NullValue" => {
                (Some(Value::EnumNumber(0)), "null")
            }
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
        Json::String(text) => {
            text.parse().ok().or_else(|| ExactNumber::parse(text)?.to_integer()?.to_string().parse().ok())
        }
        Json::Number(_) | Json::Bool(_) => json.to_string().parse().ok(),
        _ => None,
    }
}

/// The number in a string.
fn unquoted(json: &Json) -> Option<Json> {
    json.as_str()?.parse().ok().map(Json::Number)
}

/// Base64 in either alphabet, with or without padding.
fn bytes(json: &Json) -> Option<Vec<u8>> {
    let text = json.as_str()?;
    [&STANDARD, &STANDARD_NO_PAD, &URL_SAFE, &URL_SAFE_NO_PAD].into_iter().find_map(|engine| engine.decode(text).ok())
}

/// The full name at the end of a type URL.
fn type_name(url: &str) -> &str {
    url.rsplit('/').next().unwrap_or(url)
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
