//! The rules by which `consume`, `topics stats` and the console select records.
//!
//! The callers differ in how they read the log and where they get their schemas. What matches is decided here.

mod criteria;
mod text_search;
mod time_range;

pub use criteria::Criteria;
pub use text_search::TextSearch;
pub use time_range::{TimeError, TimeRange, TimeTexts};
