//! The integration tests of `stream-codec`, linked as one program.

mod checksum;
mod primitives;
mod stored;
