//! The integration tests of `stream-coordinator`, linked as one program.

mod share_groups;
mod share_state;
mod streams_groups;
