//! The topics that hold the cluster's own state.

/// Whether brokers keep their state in this topic. Commands and the console neither purge it nor replay records into it.
pub fn holds_cluster_state(topic: &str) -> bool {
    matches!(
        topic,
        "__consumer_offsets" | "__transaction_state" | "__share_group_state" | "__cluster_metadata" | "_schemas"
    )
}
