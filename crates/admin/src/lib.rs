//! Administration that the command line and the console share. It works through `stream_client`, parses no arguments and prints nothing.

pub mod checklist;
pub mod csv;
pub mod dead_letters;
pub mod erase;
pub mod error;
pub mod figure;
pub mod hold_change;
pub mod holds;
pub mod impact;
pub mod log_reader;
pub mod loss;
pub mod loss_schedule;
pub mod moving;
pub mod offset_deletion;
pub mod offset_reset;
pub mod problems;
pub mod purge;
pub mod queues;
pub mod reassign;
pub mod record;
pub mod retention;
pub mod selection;
pub mod set_aside;
pub mod share_config;
pub mod text;
pub mod time;
pub mod undo;
pub mod units;
pub mod validation;

pub use error::AdminError;
