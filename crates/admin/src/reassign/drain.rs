//! The cluster's list of drained brokers, which keeps new partitions off a broker that is being decommissioned.

use std::collections::BTreeSet;

use stream_client::{Client, ConfigChange, ConfigOperation};

use super::all_brokers;
use crate::text::list;

const KEY: &str = "hanzo.drained.brokers";

/// Empty for a user who may not describe the cluster's configuration: a reassignment does not need that permission.
pub(super) async fn drained_brokers(client: &Client) -> Vec<i32> {
    let entries = client.describe_configs(&all_brokers(), false).await.unwrap_or_default();
    let value = entries.into_iter().find(|entry| entry.name == KEY).and_then(|entry| entry.value);
    value.unwrap_or_default().split(',').filter_map(|id| id.trim().parse().ok()).collect()
}

/// Adds `draining` to the list, and removes the brokers that are back in use. Returns notes for the user; a failure is only
/// a warning, for the same reason.
pub(super) async fn update(client: &Client, draining: &[i32], is_in_use: impl Fn(i32) -> bool) -> Vec<String> {
    let before = drained_brokers(client).await;
    let (in_use, mut after): (BTreeSet<i32>, BTreeSet<i32>) = before.iter().partition(|id| is_in_use(**id));
    after.extend(draining);
    let after: Vec<i32> = after.into_iter().collect();
    if after == before {
        return Vec::new();
    }
    let value = (!after.is_empty()).then(|| list(&after));
    let operation = if value.is_some() { ConfigOperation::Set } else { ConfigOperation::Delete };
    let change = ConfigChange { name: KEY.to_owned(), operation, value };
    match client.alter_configs(&all_brokers(), &[change], false).await {
        Ok(()) => in_use.iter().map(|id| format!("broker {id} is no longer drained")).collect(),
        Err(error) => {
            vec![format!("warning: cannot update {KEY}, which keeps new topics off drained brokers: {error}")]
        }
    }
}
