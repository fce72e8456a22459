//! What the preview of a topic's deletion says about its set-aside records, which the brokers delete with it.

use std::time::Duration;

use stream_client::{Client, SetAsideCopy, Topic};

use crate::text::bytes;

/// A broker that has just died is still listed.
const WAIT_MAX: Duration = Duration::from_secs(3);
const NAMED_MAX: usize = 5;

/// The warning for the command line. A caller without Describe on the cluster gets none.
pub async fn deletion_warning(client: &Client, topic: &Topic) -> Option<String> {
    let client = client.within(WAIT_MAX);
    let id = format!(".{}.", topic.id);
    let mut copies = Vec::new();
    let mut silent = Vec::new();
    for broker in client.brokers() {
        match client.list_set_aside(&broker).await {
            Ok(found) => copies.extend(found.into_iter().filter(|it| it.name.contains(&id)).map(|it| (broker.id, it))),
            // Apache Kafka, or no permission.
            Err(error) if error.is_unknown_node_message() => {}
            Err(_) => silent.push(broker.id),
        }
    }
    clause(&copies, &silent)
}

/// Names the `copies`, each with its broker, and the brokers that have not listed theirs. `None` if there are neither.
pub fn clause(copies: &[(i32, SetAsideCopy)], silent: &[i32]) -> Option<String> {
    let describe = |(broker, copy): &(i32, SetAsideCopy)| {
        format!("{} on broker {broker} ({})", copy.name, bytes(i64::try_from(copy.size_bytes).unwrap_or(i64::MAX)))
    };
    let mut parts: Vec<String> = copies.iter().take(NAMED_MAX).map(describe).collect();
    parts.extend((copies.len() > NAMED_MAX).then(|| format!("{} more", copies.len() - NAMED_MAX)));
    parts.extend(silent.iter().map(|broker| format!("any on broker {broker}, which has not responded")));
    (!parts.is_empty())
        .then(|| format!("set-aside records are deleted with it, and may be the only copy: {}", parts.join(", ")))
}
