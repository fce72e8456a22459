//! Turns Avro, Protobuf and framed JSON into JSON text, with the schemas of the registry.
//!
//! The registry is first contacted for a payload that needs it. If it cannot be reached or denies the request, the command fails: its
//! output would be wrong. An unknown schema or an invalid payload concerns only that record.

use std::collections::HashMap;

use bytes::Bytes;
use serde_json::Value;
use stream_client::{Client, Registry, SchemaId};
use stream_schema::{Named, Validator, parse_json, unframe};

use crate::catalog::{find_registry, parse_version};
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};

/// Schemas that are cached. Binary values that only look framed can name any number of them.
const SCHEMAS_MAX: usize = 1000;

/// What a key or value is decoded for.
#[derive(Clone, Copy)]
pub(super) enum Purpose {
    /// Paths select its fields.
    Fields,
    /// It is printed, and may be produced again.
    Printing { shows_decimals: bool },
}

/// The result for one key or value.
pub(super) enum Decoded {
    /// It names no schema.
    Unframed,
    Json(Json),
    /// Why it cannot be decoded.
    Failed(String),
}

/// A key or value as JSON.
#[derive(Default)]
pub(super) struct Json {
    /// For [`Purpose::Fields`], with Avro decimals in base64.
    pub(super) text: Bytes,
    /// With them as numbers, if the schema has any.
    pub(super) with_decimals: Option<String>,
    /// If `text` had to be parsed.
    pub(super) value: Option<Value>,
    pub(super) is_protobuf: bool,
}

pub(super) struct Decoder<'a> {
    client: &'a Client,
    connection: &'a ConnectionArguments,
    /// `--registry`.
    url: Option<&'a str>,
    registry: Option<Registry>,
    schemas: HashMap<SchemaId, Result<Validator, String>>,
}

impl<'a> Decoder<'a> {
    pub(super) fn new(client: &'a Client, connection: &'a ConnectionArguments, url: Option<&'a str>) -> Decoder<'a> {
        Decoder { client, connection, url, registry: None, schemas: HashMap::new() }
    }

    /// `header` is the record's header that names the schema of these bytes.
    pub(super) async fn decode(
        &mut self,
        bytes: &Bytes,
        header: Option<&[u8]>,
        purpose: Purpose,
    ) -> Result<Decoded, CliError> {
        let Some((id, payload)) = named_schema(bytes, header) else { return Ok(Decoded::Unframed) };
        if payload.starts_with(b"{")
            && let Some(value) = parse_json(payload)
        {
            return Ok(Decoded::Json(Json { text: bytes.slice_ref(payload), value: Some(value), ..Json::default() }));
        }

        let validator = match self.validator(id).await? {
            Ok(validator) => validator,
            Err(reason) => return Ok(Decoded::Failed(reason.clone())),
        };
        let payload = validator.with_message_indexes(payload, header);
        let (text, with_decimals) = match purpose {
            Purpose::Fields => (validator.json(&payload), validator.json_with_decimals(&payload)),
            Purpose::Printing { shows_decimals } => (validator.json_with_types(&payload, shows_decimals), None),
        };
        Ok(match text {
            Ok(text) => Decoded::Json(Json {
                text: text.into(),
                with_decimals,
                value: None,
                is_protobuf: validator.is_protobuf(),
            }),
            Err(violation) => Decoded::Failed(format!("it does not match schema {id}: {}", violation.message)),
        })
    }

    /// Whether any JSON that these bytes can be shown as passes a test. False if they cannot be decoded.
    pub(super) async fn has_form(
        &mut self,
        bytes: &[u8],
        header: Option<&[u8]>,
        is_match: impl Fn(&[u8]) -> bool,
    ) -> Result<bool, CliError> {
        let Some((id, payload)) = named_schema(bytes, header) else { return Ok(false) };
        if payload.starts_with(b"{") && parse_json(payload).is_some() {
            return Ok(is_match(payload));
        }

        let Ok(validator) = self.validator(id).await? else { return Ok(false) };
        let payload = validator.with_message_indexes(payload, header);
        Ok(validator.has_json_form(&payload, |json| is_match(json.as_bytes())))
    }

    /// The inner error says why the schema cannot be used.
    async fn validator(&mut self, id: SchemaId) -> Result<&Result<Validator, String>, CliError> {
        if !self.schemas.contains_key(&id) {
            let validator = Box::pin(self.load(id)).await?;
            if self.schemas.len() == SCHEMAS_MAX {
                self.schemas.clear();
            }
            self.schemas.insert(id, validator);
        }
        Ok(&self.schemas[&id])
    }

    async fn load(&mut self, id: SchemaId) -> Result<Result<Validator, String>, CliError> {
        let registry = match self.registry.take() {
            Some(registry) => registry,
            None => find_registry(self.client, self.url, self.connection, false).await?,
        };
        let registry = self.registry.insert(registry);
        let tried = || format!("reading schema {id} from {} to decode records", registry.address());
        let Some(version) = registry.writer_schema(id).await.tried(tried)? else {
            return Ok(Err(format!("the registry {} has no schema {id}", registry.address())));
        };
        let validator = parse_version(registry, &version).await?.and_then(|schema| schema.validator());
        Ok(validator.map_err(|error| format!("schema {id} cannot be used: {error}")))
    }
}

/// The schema that a key or value names, and what that schema describes.
fn named_schema<'a>(bytes: &'a [u8], header: Option<&[u8]>) -> Option<(SchemaId, &'a [u8])> {
    match unframe(bytes, header) {
        (Named::Id(id), payload) if id > 0 => Some((SchemaId::Id(id), payload)),
        (Named::Guid(guid), payload) => Some((SchemaId::Guid(guid), payload)),
        // Big-endian numbers begin with zeros too.
        (Named::Id(_) | Named::No, _) => None,
    }
}
