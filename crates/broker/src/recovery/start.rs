//! What a starting broker asks the object store before it serves.
//!
//! Sole replicas that have crashed wait for the comparison with their backup. Without an answer in time they serve, unless they are
//! known to lack records, or their log has not opened. The comparison then follows later, and no new backup supersedes
//! the stored one before that.
//!
//! What cannot be repaired shows that the volume was rolled back. The backup never follows that by itself: the cluster gives up its claim.

use std::sync::Arc;
use std::time::Duration;

use stream_replication::Phase;
use stream_store::backup::Backups;
use stream_store::{Task, backoff};
use stream_store_logic::backup::{Comparison, Contents};
use stream_types::ProblemKind;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::compare_backup::{compare, rollback, set_overlap_aside};
use super::{advance, has_lost_disk};
use crate::broker::Broker;
use crate::features::store::backup::is_only_backed_up;
use crate::storage::partitions::{Partition, blocking};

/// How long the start waits for a store that does not respond.
const SILENCE_MAX: Duration = Duration::from_secs(2);
/// And for a bucket that does: the comparison takes some dozens of requests, one after another.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// The subject of failures to read the backups.
const COMPARISON: &str = "the unreplicated partitions";

/// Returns when clients may connect. No backup begins while `first_backup` lives.
pub(crate) async fn start(broker: &Arc<Broker>, first_backup: impl Send + 'static) {
    let (image, partitions) = (broker.image(), broker.partitions.all());
    let held: Vec<_> = partitions.iter().filter(|it| it.phase() == Phase::AwaitsBackup).cloned().collect();
    let sole: Vec<_> = partitions.into_iter().filter(|it| is_only_backed_up(broker, &image, it)).collect();
    let (answer, answered) = oneshot::channel();
    if sole.is_empty() {
        drop(answer);
    } else {
        broker.spawn("backup comparison", compare_all(Arc::clone(broker), sole, answer, first_backup));
    }
    if !held.is_empty() {
        // The sender ends when the held replicas have been released, so that the comparison finds each in its final phase.
        let (backups, _released) = tokio::select! {
            biased;
            answer = answered => answer.ok().unzip(),
            () = end_of_wait(broker) => (None, None),
        };
        release(broker, held, backups).await;
    }
}

/// Ends when the store has been waited for long enough.
async fn end_of_wait(broker: &Broker) {
    match &broker.store.client {
        Some(store) => drop(timeout(WAIT_MAX, store.silence(SILENCE_MAX)).await),
        None => tokio::time::sleep(SILENCE_MAX).await,
    }
}

/// Lets those lead whose log is open, and not known to lack records. `repair` takes over the others.
async fn release(broker: &Arc<Broker>, held: Vec<Arc<Partition>>, backups: Option<Arc<Backups>>) {
    let (broker, mut unchecked) = (Arc::clone(broker), 0);
    let release = move || {
        let image = broker.image();
        for partition in held {
            let is_backed_up = is_only_backed_up(&broker, &image, &partition);

            // First, because a retry may open the log at any moment, and `compare` finds nothing in a closed one.
            let is_open = partition.reader().is_some();
            let compared = backups.as_ref().and_then(|backups| compare(&broker, &partition, backups));
            let waits = !is_open
                || partition.has_proven_damage()
                || compared.is_some_and(|(_, comparison)| comparison != Comparison::Complete)
                || has_lost_disk(&broker, &partition);
            if !(is_backed_up && waits) {
                unchecked += usize::from(is_backed_up && backups.is_none());
                partition.advance(broker.clock.monotonic(), Phase::AwaitsBackup, Phase::Serving);
            }
        }
        if unchecked > 0 {
            tracing::warn!(
                "{unchecked} partitions serve before they are compared with their backup, because the object store has not answered"
            );
        }
        Ok(())
    };
    // It ends early only with the runtime.
    let _ = blocking(release).await;
}

/// Sends the backups to `answer`, and compares those of `sole` that serve.
async fn compare_all(
    broker: Arc<Broker>,
    sole: Vec<Arc<Partition>>,
    answer: oneshot::Sender<(Arc<Backups>, oneshot::Sender<()>)>,
    first_backup: impl Send,
) {
    let Some(store) = &broker.store.client else { return };
    let (_shared, mut answer, mut failures) = (broker.store.share_backups(), Some(answer), 0);
    let backups = loop {
        match broker.store.read_backups().await {
            Ok(backups) => break backups,
            // The check of the claim reports the error. This one does not pass in a moment.
            Err(error) if error.kind() == ProblemKind::StoreOwner => answer = None,
            // No other task may meet this error, and no backup begins while it lasts.
            Err(error) => store.failed(Task::Backup, COMPARISON, &error),
        }
        failures += 1;
        tokio::time::sleep(backoff(failures)).await;
    };
    store.succeeded(Task::Backup, COMPARISON);
    let (released, is_released) = oneshot::channel();
    if answer.is_some_and(|answer| answer.send((Arc::clone(&backups), released)).is_ok()) {
        let _ = is_released.await;
    }
    let mut evidence = rollback(&broker, &sole, &backups);
    for partition in &sole {
        evidence = evidence.or(Box::pin(compare_serving(&broker, partition, &backups)).await);
    }
    if let Some(evidence) = evidence {
        // A repair reads only a store that the cluster owns.
        while sole.iter().any(|partition| partition.phase().delays_leadership() && !partition.is_deleted()) {
            tokio::time::sleep(backoff(1)).await;
        }
        tracing::error!(
            "no backup is taken until a restore or `hanzo-stream backup takeover`, because the last one has {evidence}"
        );
        broker.store.give_up_claim().await;
    }
    drop(first_backup);
}

/// Returns what the backup has that the log cannot get back.
async fn compare_serving(broker: &Arc<Broker>, partition: &Arc<Partition>, backups: &Backups) -> Option<String> {
    let (plan, comparison) = compare(broker, partition, backups).filter(|_| partition.phase() == Phase::Serving)?;
    // A coordinator has loaded its log, and would not see records that are added to it.
    let is_loaded = !matches!(broker.store.contents(&broker.image(), &partition.id.topic), Contents::Records(_));
    let from = match comparison {
        Comparison::Complete => return None,
        Comparison::Shorter if !is_loaded => {
            advance(broker, partition, Phase::Serving, Phase::AwaitsBackup).await;
            partition.schedule_recovery();
            return None;
        }
        Comparison::Shorter => partition.reader().map_or(plan.end, |reader| reader.log_end()),
        Comparison::Overlaps(from) => from,
    };
    for failures in 1.. {
        let Err(error) = set_overlap_aside(broker, partition, &plan, from).await else { break };
        if failures == 1 {
            tracing::error!(partition = %partition.id, "no backup is taken until the lost records from offset {from} on are set aside: {error}");
        }
        tokio::time::sleep(backoff(failures)).await;
    }
    Some(format!("other records of {} from offset {from} on", partition.id))
}
