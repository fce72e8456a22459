//! What a broker reports about itself: its health, and its part of the console's pages and of `cluster status`.

pub(crate) mod disk_usage;
pub(crate) mod expired_offsets;
pub(crate) mod health;
pub(crate) mod reports;
