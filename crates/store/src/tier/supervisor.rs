//! Keeps one task for each led partition, and one for each deleted topic that still has objects.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use stream_store_logic::tier::{Outcome, TopicRemoval};
use stream_types::Uuid;
use tokio::task::{AbortHandle, JoinSet};

use super::perform::Context;
use super::{LedPartition, TierHost, TierStatus, partition};
use crate::{Store, Task};

/// How soon a change of leadership is noticed at the latest.
const SCAN_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Job {
    Upload(LedPartition),
    Remove(Uuid),
}

/// Runs tiering until it is dropped. `interval` is `remote.log.manager.task.interval.ms`.
pub async fn run<H: TierHost>(host: H, store: Store, status: TierStatus, interval: Duration) {
    let context = Arc::new(Context::new(host, store, status, interval));
    let mut tasks = JoinSet::new();
    let mut running: BTreeMap<Job, AbortHandle> = BTreeMap::new();

    loop {
        let uploads = context.host.led_partitions().into_iter().map(Job::Upload);
        let wanted: BTreeSet<Job> = uploads.chain(context.host.deleted_topics().into_iter().map(Job::Remove)).collect();

        // A job includes its leader epoch, so an election replaces the task. Aborting it loses nothing: an upload
        // counts only once its manifest is committed.
        while tasks.try_join_next().is_some() {}
        for (_, task) in running.extract_if(.., |job, task| !wanted.contains(job) || task.is_finished()) {
            task.abort();
        }

        for job in wanted {
            running.entry(job).or_insert_with_key(|job| match job {
                Job::Upload(led) => tasks.spawn(partition::run(Arc::clone(&context), led.clone())),
                Job::Remove(topic_id) => tasks.spawn(remove(Arc::clone(&context), *topic_id)),
            });
        }

        let oldest = context.status.0.backlogs.lock().values().filter_map(|backlog| backlog.since).min();
        context.store.set_pending_since(Task::Tier, oldest);
        tokio::time::sleep(interval.min(SCAN_INTERVAL)).await;
    }
}

/// Runs until it is dropped, which happens once the metadata no longer lists the topic.
async fn remove<H: TierHost>(context: Arc<Context<H>>, topic_id: Uuid) {
    let Context { host, store, .. } = &*context;
    let subject = format!("the deleted topic {topic_id}");
    let mut removal = TopicRemoval::new(host.now().monotonic, topic_id);
    let mut failures = 0u32;

    loop {
        while let Some(action) = removal.next(host.now().monotonic, host.backups()) {
            let result = context.request(action).await;
            failures = if result.is_ok() { 0 } else { failures.saturating_add(1) };
            match &result {
                Ok(_) => store.succeeded(Task::Tier, &subject),
                Err(error) => store.failed(Task::Tier, &subject, error),
            }
            removal.complete(host.now().monotonic, result.unwrap_or(Outcome::Failed));
        }

        if removal.is_complete() {
            host.complete_removal(topic_id).await;
        }
        tokio::time::sleep(context.pause(failures)).await;
    }
}
