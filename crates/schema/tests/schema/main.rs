//! The integration tests of `stream-schema`, linked as one program.

mod avro;
#[cfg(feature = "avro-oracle")]
mod avro_oracle;
mod fields;
mod foreign_input;
mod foreign_schemas;
mod json;
mod proof;
mod protobuf;
mod round_trip;
mod verdicts;
