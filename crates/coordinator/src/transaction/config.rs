//! What the operator says about transactions.

use std::time::Duration;

/// The settings of transactions; their defaults are rows of the table of configuration keys.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TransactionConfig {
    /// `transaction.max.timeout.ms`.
    pub timeout_max_ms: i32,
    /// `add.partitions.to.txn.retry.backoff.max.ms`: how long a command waits for the markers of the previous transaction.
    pub wait_max: Duration,
    /// `transactional.id.expiration.ms`.
    pub id_expiration: Duration,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`.
    pub expiration_check_interval: Duration,
}
