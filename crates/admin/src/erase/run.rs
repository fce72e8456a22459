//! Writes the tombstones of a plan, waits for their compaction, and searches again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use stream_client::{Client, Delivery, EraseObstacle, Producer, ProducerOptions, ProducerRecord, Topic, wall_millis};
use tokio::time::{Instant, sleep};

use super::blocker::Blocker;
use super::copies::{self, RemainingCopy};
use super::plan::ErasePlan;
use super::replicas::{self, ReplicaId};
use crate::error::{AdminError, Tried};
use crate::purge::check_same_topic;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// An obstacle gets this long to go away: a healthy transaction ends, and a follower catches up.
const OBSTACLE_WAIT_MAX: Duration = Duration::from_secs(5);
const VALUES_REMAIN: &str = "it still has a value of the key, which a producer may have written again";

/// What an erasure has achieved.
#[derive(Debug, Default)]
pub struct Erasure {
    /// The partitions that have got their missing tombstones.
    pub written: Vec<i32>,
    /// The replicas that were searched afterwards, and have no value of the key.
    pub confirmed_replicas: usize,
    /// Empty if no replica has a value of the key.
    pub blockers: Vec<Blocker>,
    /// Where else the key's records can be. Empty if there are blockers, because the times have not begun.
    pub copies: Vec<RemainingCopy>,
}

/// Carries out the plan as far as it can. It waits as long as a compaction runs.
///
/// # Errors
/// When a permission is missing, the topic was created again, or no broker responds.
pub async fn erase(client: &Client, plan: &ErasePlan) -> Result<Erasure, AdminError> {
    check_same_topic(client, &plan.topic).await?;
    let tombstones = tombstones(plan);
    // First, so that an interrupted erasure is audited too, and so that a missing permission leaves nothing half done.
    replicas::begin(client, &plan.topic, tombstones.len()).await?;

    let mut erasure = Erasure { blockers: plan.unwritable.clone(), ..Erasure::default() };
    let is_covered = plan.partitions.iter().filter(|(_, found)| found.values > 0 && found.tombstone_count() == 0);
    let mut ends: BTreeMap<i32, i64> = is_covered.map(|(index, found)| (*index, found.tombstones_end())).collect();
    for (index, result) in Box::pin(write(client, &plan.topic.name, tombstones)).await? {
        match result {
            Ok(end) => {
                ends.insert(index, end);
                erasure.written.push(index);
            }
            Err(reason) => {
                erasure.blockers.push(Blocker::of_partition(index, format!("its tombstone has failed: {reason}")));
            }
        }
    }

    let pending = await_compactions(client, plan, &ends).await?;
    let search = replicas::search(client, &current_topic(client, plan).await?, &plan.keys()).await?;
    let without_tombstone: Vec<i32> = erasure.blockers.iter().map(|blocker| blocker.partition).collect();
    for (replica, found) in &search.replicas {
        // A follower that is behind may not have received the old values yet.
        let is_behind = pending.get(replica) == Some(&EraseObstacle::Behind);
        if found.values == 0 && found.obstacle.is_none() && !is_behind {
            erasure.confirmed_replicas += 1;
        } else if let Some(obstacle) = found.obstacle.as_ref().or(pending.get(replica)) {
            erasure.blockers.push(Blocker::of_replica(*replica, obstacle, &plan.settings));
        } else if !without_tombstone.contains(&replica.0) {
            erasure.blockers.push(Blocker {
                partition: replica.0,
                broker: Some(replica.1),
                reason: VALUES_REMAIN.into(),
            });
        }
    }

    ErasePlan::add_unread(&plan.unread, &mut erasure.blockers);
    erasure.blockers.extend(plan.undecodable.iter().cloned());
    if erasure.blockers.is_empty() {
        erasure.copies = copies::list(plan, search.backup_retention_ms, wall_millis());
    }
    Ok(erasure)
}

fn tombstones(plan: &ErasePlan) -> Vec<ProducerRecord> {
    let mut tombstones = Vec::new();
    for (index, found) in &plan.partitions {
        if plan.unwritable.iter().any(|blocker| blocker.partition == *index) {
            continue;
        }
        for form in found.forms_without_tombstone().filter_map(|position| plan.forms.get(position)) {
            tombstones.push(ProducerRecord {
                partition: Some(*index),
                key: Some(form.bytes.clone()),
                headers: form.headers.clone(),
                ..ProducerRecord::default()
            });
        }
    }
    tombstones
}

/// Returns the offset after the tombstones of each partition, or why one of them may be missing.
async fn write(
    client: &Client,
    topic: &str,
    tombstones: Vec<ProducerRecord>,
) -> Result<BTreeMap<i32, Result<i64, String>>, AdminError> {
    let deliveries: Arc<Mutex<Vec<Delivery>>> = Arc::default();
    let received = Arc::clone(&deliveries);
    // A tombstone that is stored twice does no harm.
    let options = ProducerOptions { idempotent: false, ..ProducerOptions::default() };
    let producer = Producer::start(client.clone(), options, move |delivery| received.lock().push(delivery)).await;
    let mut producer = producer.tried(|| format!("writing tombstones to topic '{topic}'"))?;

    let mut counts: BTreeMap<i32, i32> = BTreeMap::new();
    let mut failure = None;
    for tombstone in tombstones {
        *counts.entry(tombstone.partition.unwrap_or_default()).or_default() += 1;
        let sent = producer.send(topic, tombstone).await;
        failure = failure.or(sent.err());
    }
    let flushed = producer.flush().await;
    let failure = failure.or(flushed.err());

    let mut stored: BTreeMap<i32, (i32, i64)> = BTreeMap::new();
    for delivery in deliveries.lock().iter() {
        if let Ok(offset @ 0..) = delivery.result {
            let (count, end) = stored.entry(delivery.partition).or_default();
            *count += delivery.records;
            *end = (*end).max(offset + i64::from(delivery.records));
        }
    }
    let reason = failure.map_or_else(|| "the broker has not stored it".to_owned(), |error| error.to_string());
    let result = |(index, count): (i32, i32)| match stored.get(&index) {
        Some((stored_count, end)) if *stored_count == count => (index, Ok(*end)),
        _ => (index, Err(reason.clone())),
    };
    Ok(counts.into_iter().map(result).collect())
}

/// Returns the replicas that are not compacted, once none is compacting. Each round repeats the request, with the replicas of that
/// moment, so a restart, a failover or a reassignment only delays it.
async fn await_compactions(
    client: &Client,
    plan: &ErasePlan,
    ends: &BTreeMap<i32, i64>,
) -> Result<BTreeMap<ReplicaId, EraseObstacle>, AdminError> {
    let mut compacting_at = Instant::now();
    loop {
        let pending = replicas::compact(client, &current_topic(client, plan).await?, ends).await?;
        if pending.values().any(|obstacle| *obstacle == EraseObstacle::Compacting) {
            compacting_at = Instant::now();
        } else if pending.is_empty() || compacting_at.elapsed() >= OBSTACLE_WAIT_MAX {
            return Ok(pending);
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// The plan's topic with the replicas of now. It keeps the plan's id, so that the brokers refuse a topic that was created again.
async fn current_topic(client: &Client, plan: &ErasePlan) -> Result<Topic, AdminError> {
    let name = &plan.topic.name;
    let topic = client.topic(name).await.tried(|| format!("confirming the erasure in topic '{name}'"))?;
    Ok(Topic { id: plan.topic.id, ..topic })
}
