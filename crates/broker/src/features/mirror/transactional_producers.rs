//! The source's transactional producers, for the dry run of a promotion.
//!
//! A demoted topic takes no more records, so a transaction that has more to write stays open until its timeout. The promotion waits for
//! it, and neither cluster takes writes meanwhile.

use std::collections::BTreeMap;
use std::time::Duration;

use stream_client::{ActiveProducer, TransactionFilter};
use tokio::time::timeout;

use super::Mirrors;
use super::source::{Source, unreadable};

/// A running producer is often between two transactions, so one that has ended a transaction this recently is named too.
const RECENT_MILLIS: i64 = 60_000;
const WAIT_MAX: Duration = Duration::from_secs(5);
const NAMED_MAX: usize = 20;

impl Mirrors {
    /// The warning that names the transactional producers of these topics, if the source can be demoted and has any.
    pub(super) async fn transactional_producers_warning(&self, topics: &[String]) -> Option<String> {
        // The dry run reports an unreachable source anyway.
        let source = timeout(WAIT_MAX, Source::connect(&self.context, None)).await.ok()?.ok()?;
        if !source.is_ours {
            return None;
        }

        let listed = timeout(WAIT_MAX, source.transactional_producers(topics, self.context.clock.wall().0)).await;
        let mut producers = match listed.unwrap_or_else(|_| Err("it did not respond in time".to_owned())) {
            Ok(producers) if producers.is_empty() => return None,
            Ok(producers) => producers,
            Err(error) => return Some(format!("the source's transactional producers could not be listed: {error}")),
        };
        if producers.len() > NAMED_MAX {
            let more = producers.split_off(NAMED_MAX).len();
            producers.push(format!("and {more} more"));
        }
        Some(format!(
            "stop the source's transactional producers before you demote it, or neither cluster takes writes until their \
             transactions time out: {}",
            producers.join(", ")
        ))
    }
}

impl Source {
    /// Describes each, those with an open transaction first.
    async fn transactional_producers(&self, names: &[String], now_ms: i64) -> Result<Vec<String>, String> {
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let topics = self.topics(Some(&names)).await?;
        let mut partitions = Vec::new();
        for topic in &topics {
            for partition in &topic.partitions {
                partitions.push((partition.leader, topic.name.as_str(), partition.index));
            }
        }

        let mut found = self.client.find_producers(partitions, is_transactional).await.map_err(unreadable)?;
        found.retain(|producer| is_open(producer) || now_ms.saturating_sub(producer.last_timestamp) < RECENT_MILLIS);
        // Of a producer's partitions, the map keeps the last in this order.
        found.sort_by_key(|producer| (is_open(producer), producer.last_timestamp));
        let by_id: BTreeMap<i64, ActiveProducer> = found.into_iter().map(|it| (it.producer_id, it)).collect();
        if by_id.is_empty() {
            return Ok(Vec::new());
        }

        // The list has only the transactional ids that the mirror's user may describe.
        let filter = TransactionFilter { producer_ids: by_id.keys().copied().collect(), ..Default::default() };
        let listed = self.client.list_transactions(&filter).await.unwrap_or_default();
        let ids: BTreeMap<i64, String> = listed.into_iter().map(|it| (it.producer_id, it.transactional_id)).collect();

        let mut producers: Vec<ActiveProducer> = by_id.into_values().collect();
        producers.sort_by_key(|producer| !is_open(producer));
        Ok(producers.iter().map(|producer| describe(producer, ids.get(&producer.producer_id), now_ms)).collect())
    }
}

fn is_open(producer: &ActiveProducer) -> bool {
    producer.transaction_start_offset.is_some()
}

/// Only a marker gives a producer a coordinator epoch.
fn is_transactional(producer: &ActiveProducer) -> bool {
    is_open(producer) || producer.coordinator_epoch >= 0
}

fn describe(producer: &ActiveProducer, transactional_id: Option<&String>, now_ms: i64) -> String {
    let ActiveProducer { topic, partition, producer_id, last_timestamp, .. } = producer;
    let name = transactional_id.map_or_else(|| format!("producer {producer_id}"), |id| format!("'{id}'"));
    if is_open(producer) {
        return format!("{name} (open in {topic}-{partition})");
    }
    let seconds = now_ms.saturating_sub(*last_timestamp).max(0) / 1000;
    format!("{name} (wrote to {topic}-{partition} {seconds} s ago)")
}
