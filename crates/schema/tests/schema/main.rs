//! The integration tests of `stream-schema`, linked as one program.

mod avro;
#[cfg(feature = "avro-oracle")]
mod avro_oracle;
mod fields;
mod json;
mod proof;
mod protobuf;
mod round_trip;
mod verdicts;
