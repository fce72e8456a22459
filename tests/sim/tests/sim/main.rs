//! The integration tests of `stream-sim`, linked as one program.

mod chains;
#[cfg(feature = "planted")]
mod found;
mod kept;
