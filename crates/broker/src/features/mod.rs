//! One folder for each feature beyond the log. A feature takes a `Context`, never the `Broker`.

pub(crate) mod client_metrics;
pub(crate) mod dead_letter_stamps;
pub(crate) mod lag;
pub(crate) mod mirror;
pub(crate) mod registry;
pub(crate) mod retention_groups;
pub(crate) mod share;
pub(crate) mod store;
pub(crate) mod topic_restore;
pub(crate) mod validation;
