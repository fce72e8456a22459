//! The coordinators of groups, transactions and share state, and the internal topics that hold their records.

pub(crate) mod internal_topics;
pub(crate) mod shards;
pub(crate) mod share_state;
pub(crate) mod transactions;
