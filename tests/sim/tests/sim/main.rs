//! The integration tests of `stream-sim`, linked as one program.

#[cfg(feature = "planted")]
mod found;
mod kept;
