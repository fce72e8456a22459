//! The integration tests of `stream-log`, linked as one program.

mod append_and_read;
mod check;
mod compacted_transactions;
mod compaction;
mod compaction_interrupted;
mod crash;
mod damage;
mod dedup;
mod derived_files;
mod empty_offsets;
mod grace;
mod hold;
mod journal;
mod maintain;
mod old_lies;
mod open_files;
#[path = "../../../../tests/lib/own_process.rs"]
mod own_process;
mod producer_budget;
mod repair;
mod restore_point;
mod retries;
mod segment_checkpoint;
mod set_aside;
mod stored_aborts;
mod support;
mod tiered;
mod transactions;
