//! What pages are made of: functions from values to markup, which escapes by itself.

pub(crate) mod command;
pub(crate) mod difference;
pub(crate) mod figure;
pub(crate) mod missing;
pub(crate) mod plot;
pub(crate) mod table;
pub(crate) mod text;
pub(crate) mod time;
