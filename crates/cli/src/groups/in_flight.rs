//! The locked and waiting records of a share group, and who holds the oldest.

use std::time::Duration;

use stream_client::{Client, DescribedGroup};
use stream_types::InFlight;
use tokio::time::timeout;

use crate::output::{Rows, cell, escaped};

const BROKER_WAIT_MAX: Duration = Duration::from_secs(5);

/// Leaves out a broker that does not respond, or is Apache Kafka: the rest of the description is still of use.
pub(super) async fn find(client: &Client, group: &DescribedGroup) -> Vec<InFlight> {
    let mut rows = Vec::new();
    if group.protocol_type == "share" {
        // The client has learned of them with the group's offsets.
        for broker in client.brokers() {
            if let Ok(Ok(found)) = timeout(BROKER_WAIT_MAX, client.in_flight(&group.group_id, broker.id)).await {
                rows.extend(found);
            }
        }
    }
    rows.sort();
    rows
}

/// Empty without rows.
pub(super) fn table(rows: &[InFlight]) -> String {
    let mut table = Rows::new(&["TOPIC", "PARTITION", "LOCKED", "WAITING", "ARCHIVING", "OLDEST", "HOLDER"]);
    for row in rows {
        table.push(vec![
            row.topic.clone(),
            row.partition.to_string(),
            row.locked.to_string(),
            row.waiting.to_string(),
            row.archiving.to_string(),
            cell(row.oldest_locked_offset),
            cell(row.holder.as_ref()),
        ]);
    }
    let error = rows.iter().find_map(|row| row.dead_letter_error.as_ref());
    let error = error.map(|error| format!("dead letters cannot be written: {}\n", escaped(error))).unwrap_or_default();
    if rows.is_empty() { String::new() } else { format!("\n{}{error}", table.render()) }
}
