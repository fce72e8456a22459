//! Encodes JSON keys and values with registered schemas, in Confluent's wire format: the inverse of `consume --decode`.

use bytes::Bytes;
use clap::Args;
use stream_client::{Client, ConfigResource, ProducerRecord, Registry, SchemaType, VersionChoice};
use stream_schema::{Encoded, KEY_SCHEMA_HEADER, MessageType, VALUE_SCHEMA_HEADER, Validator, Violation};
use stream_types::{ErrorCode, text};

use crate::catalog::{find_registry, parse_version};
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};

/// Which schemas encode the input.
#[derive(Debug, Args)]
#[command(next_help_heading = "Schemas")]
pub(super) struct SchemaArguments {
    /// Encode JSON values with the topic's latest schema, or with that of another subject or version
    #[arg(long, value_name = "SUBJECT[:VERSION]", require_equals = true)]
    schema: Option<Option<String>>,
    /// The same for keys, whose subject is TOPIC-key
    #[arg(long, value_name = "SUBJECT[:VERSION]", require_equals = true)]
    key_schema: Option<Option<String>>,
    /// The Protobuf message type of values [default: a value's @type, or the schema's first]
    #[arg(long, value_name = "TYPE", requires = "schema")]
    message: Option<String>,
    /// The Protobuf message type of keys [default: a key's @type, or the schema's first]
    #[arg(long, value_name = "TYPE", requires = "key_schema")]
    key_message: Option<String>,
    /// The schema registry [default: schema.registry.url of --command-config or --profile, then $HANZO_STREAM_REGISTRY,
    /// then the cluster's own, or http://localhost:8081 if it has none]
    #[arg(long, value_name = "URL", value_hint = clap::ValueHint::Url)]
    registry: Option<String>,
}

impl SchemaArguments {
    pub(super) fn encodes_keys(&self) -> bool {
        self.key_schema.is_some()
    }
}

/// Without schemas, it leaves records as they are.
#[derive(Default)]
pub(super) struct Encoder<'a> {
    key: Option<WriterSchema<'a>>,
    value: Option<WriterSchema<'a>>,
}

impl<'a> Encoder<'a> {
    pub(super) async fn load(
        client: &Client,
        topic: &str,
        arguments: &'a SchemaArguments,
        connection: &ConnectionArguments,
    ) -> Result<Encoder<'a>, CliError> {
        let mut encoder = Encoder::default();
        if arguments.schema.is_none() && arguments.key_schema.is_none() {
            return match arguments.registry {
                Some(_) => Err(CliError::usage("--registry has no effect without --schema or --key-schema")),
                None => Ok(encoder),
            };
        }
        let registry = find_registry(client, arguments.registry.as_deref(), connection, false).await?;
        if let Some(named) = arguments.schema.clone() {
            let subject = match named {
                Some(subject) => subject,
                None => value_subject(client, topic).await?,
            };
            encoder.value = Some(WriterSchema::load(&registry, &subject, arguments.message.as_deref()).await?);
        }
        if let Some(named) = arguments.key_schema.clone() {
            let subject = named.unwrap_or_else(|| format!("{topic}-key"));
            encoder.key = Some(WriterSchema::load(&registry, &subject, arguments.key_message.as_deref()).await?);
        }
        Ok(encoder)
    }

    pub(super) fn encodes_values(&self) -> bool {
        self.value.is_some()
    }

    /// Null keys and values stay null. Schema headers of a copied record are dropped, because readers prefer them to the new id.
    /// Returns warnings.
    pub(super) fn encode(&self, record: &mut ProducerRecord) -> Result<Vec<String>, String> {
        let mut warnings = Vec::new();
        if let (Some(schema), Some(key)) = (&self.key, &mut record.key) {
            let encoded = schema.encode_key(key).map_err(|problem| format!("the key {problem}"))?;
            *key = schema.frame(&encoded.payload);
            warnings.extend(encoded.warnings.iter().map(|found| warning("key", found)));
            record.headers.retain(|header| header.key != KEY_SCHEMA_HEADER);
        }
        if let (Some(schema), Some(value)) = (&self.value, &mut record.value) {
            let encoded = schema.encode(value).map_err(|problem| format!("the value {problem}"))?;
            *value = schema.frame(&encoded.payload);
            warnings.extend(encoded.warnings.iter().map(|found| warning("value", found)));
            record.headers.retain(|header| header.key != VALUE_SCHEMA_HEADER);
        }
        Ok(warnings)
    }
}

struct WriterSchema<'a> {
    id: i32,
    /// `orders-value version 2`.
    name: String,
    validator: Validator,
    message: MessageType<'a>,
}

impl<'a> WriterSchema<'a> {
    /// `choice` is `SUBJECT` or `SUBJECT:VERSION`. A subject in a context has colons of its own.
    async fn load(registry: &Registry, choice: &str, message: Option<&'a str>) -> Result<WriterSchema<'a>, CliError> {
        let numbered = choice.rsplit_once(':').and_then(|(subject, version)| Some((subject, version.parse().ok()?)));
        let (subject, version) = numbered.unwrap_or((choice, VersionChoice::Latest));
        if subject.is_empty() {
            return Err(CliError::usage("the subject is empty; write SUBJECT or SUBJECT:VERSION after the '='"));
        }
        let tried = || format!("reading schema '{choice}' from {}", registry.address());
        let (version, _) = registry.version(subject, version).await.tried(tried)?;
        let name = format!("{subject} version {}", version.version);
        if message.is_some() && version.schema_type != SchemaType::Protobuf.name() {
            return Err(CliError::usage(format!(
                "only Protobuf has message types, and {name} is {}",
                version.schema_type
            )));
        }
        let validator = parse_version(registry, &version).await?.and_then(|schema| schema.validator());
        let validator = validator.map_err(|error| CliError::refused(tried(), error.to_string()))?;
        Ok(WriterSchema {
            id: version.id,
            name,
            validator,
            message: message.map_or(MessageType::Implied, MessageType::Named),
        })
    }

    fn encode(&self, json: &[u8]) -> Result<Encoded, String> {
        let json = text::decode(json).map_err(|_| "is not UTF-8")?;
        self.validator.encode(&json, self.message).map_err(|violation| {
            let at = if violation.path.is_empty() { "" } else { " at " };
            // The parser's line number would contradict that of standard input.
            let message = violation.message.replace(" at line 1 column ", " at column ");
            format!("does not match {}{at}{}: {message}", self.name, violation.path)
        })
    }

    /// A key that is a string needs no quotes. One that is framed already, as in a copy without `--decode`, is not such a string.
    fn encode_key(&self, key: &[u8]) -> Result<Encoded, String> {
        self.encode(key).or_else(|problem| {
            let bare = std::str::from_utf8(key).ok().filter(|text| !text.starts_with(['{', '[', '"', '\0']));
            bare.and_then(|text| self.validator.encode_bare_string(text, self.message)).ok_or(problem)
        })
    }

    fn frame(&self, payload: &[u8]) -> Bytes {
        [&[0][..], &self.id.to_be_bytes(), payload].concat().into()
    }
}

fn warning(part: &str, Violation { path, message, .. }: &Violation) -> String {
    let at = if path.is_empty() { "" } else { " at " };
    format!("in the {part}{at}{path}, {message}")
}

/// The subject that the brokers validate the topic with. A producer often may not read the configuration, and gets the default.
async fn value_subject(client: &Client, topic: &str) -> Result<String, CliError> {
    let entries = match client.describe_configs(&ConfigResource::topic(topic), false).await {
        Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => Vec::new(),
        entries => entries.tried(|| format!("reading the configuration of topic '{topic}'"))?,
    };
    let configured = entries.into_iter().find(|entry| entry.name == "hanzo.validation.subject").and_then(|it| it.value);
    Ok(configured.as_deref().filter(|subject| !subject.is_empty()).unwrap_or("{topic}-value").replace("{topic}", topic))
}
