//! What the commands for a stopped node share with a running one, so that both treat its directories alike.

pub use crate::coordinators::shards::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};
pub use crate::features::store::backup::{age_text, ambiguity, contents, read_image, shortfall};
pub use crate::features::store::backup_commands::list as list_backups;
pub use crate::features::store::last_restore::LastRestore;
pub use crate::features::store::restore_log;
pub use crate::monitoring::health::known_nodes;
pub use crate::security::unsecured;
pub use crate::storage::data_dir;
pub use crate::storage::partitions::TopicSettings;
