//! The integration tests of `stream-wire`, linked as one program.

mod differential;
mod hostile;
mod memory_limit;
#[path = "../../../../tests/lib/own_process.rs"]
mod own_process;
mod support;
mod table;
