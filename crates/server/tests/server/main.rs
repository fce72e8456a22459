//! The integration tests of `stream-server`, linked as one program.

mod configuration;
mod documents;
mod start;
