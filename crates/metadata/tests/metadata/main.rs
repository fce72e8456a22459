//! The integration tests of `stream-metadata`, linked as one program.

mod commands;
mod kafka;
mod kafka_keys;
mod replay_errors;
