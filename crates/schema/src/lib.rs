//! Schemas of records: JSON Schema, Avro and Protobuf.
//!
//! [`Schema::parse`] checks a schema and gives it its canonical text: two schemas with the same text are one. A schema
//! tells whether it [can read](Schema::can_read) what another one wrote, and makes a [`Validator`] that judges payloads.
//! Nothing here reads a file or asks the network: what a schema refers to is handed in. Schemas come from strangers, so
//! everything is bounded by `stream_types::limits`: what cannot be told within a limit is refused, and says so.

mod avro;
mod compatibility;
mod condition;
mod document;
mod error;
mod exact_json;
mod exact_number;
mod frame;
mod indent;
mod json;
mod json_text;
mod json_value;
mod outline;
mod protobuf;
mod schema;
mod surrogates;
mod text;
mod validator;
mod varint;

pub mod registry;

// Only a test uses it; Cargo.toml says why it is no dev-dependency.
#[cfg(feature = "avro-oracle")]
use apache_avro as _;

pub use compatibility::{Incompatibility, Policy};
pub use condition::{FieldPath, MissHint, RecordJson, Where};
pub use error::SchemaError;
pub use frame::{KEY_SCHEMA_HEADER, Named, VALUE_SCHEMA_HEADER, unframe};
pub use indent::indented;
pub use json::{KeyField, Scalar};
pub use outline::FieldChanges;
pub use schema::{Dependency, Schema, SchemaType};
pub use surrogates::{parse_json, replace_lone as replace_lone_surrogates};
pub use validator::{Encoded, MessageType, Validator, Violation};
