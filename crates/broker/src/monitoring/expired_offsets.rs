//! Logs and counts the records that a group had not read when its offsets expired. Its lag disappears then, and so do its lag alerts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use stream_coordinator::CoordinatorEvent;
use tokio::sync::mpsc;

use crate::broker::Broker;
use crate::coordinators::shards::{Committed, PAGE_OFFSETS};
use crate::features::lag::GroupLag;

const QUEUED_GROUPS_MAX: usize = 65_536;
/// A leader may be failing over, and the oldest unread record is usually not in its page cache at the first attempt.
const ATTEMPTS_MAX: usize = 60;
const BACKOFF: Duration = Duration::from_secs(1);

/// Follows the group coordinator until the broker stops.
pub(crate) fn start(broker: &Arc<Broker>) {
    let (sender, mut expired) = mpsc::channel::<Vec<Committed>>(QUEUED_GROUPS_MAX);
    broker.groups.on_decision(move |event| {
        let CoordinatorEvent::OffsetsExpired { group_id, offsets } = event else { return };
        let group = Arc::<str>::from(group_id.as_str());
        let offsets = offsets.into_iter().map(|expired| Committed {
            group: Arc::clone(&group),
            topic: expired.topic.as_str().into(),
            topic_id: expired.topic_id,
            partition: expired.partition,
            offset: expired.offset,
            is_share: false,
            activity: Default::default(),
        });
        if sender.try_send(offsets.collect()).is_err() {
            tracing::info!(target: "groups", "offsets of group {group} expired; its unread records were not counted");
        }
    });

    let reporting = Arc::clone(broker);
    broker.spawn("expired offsets", async move {
        while let Some(mut page) = expired.recv().await {
            while page.len() < PAGE_OFFSETS
                && let Ok(more) = expired.try_recv()
            {
                page.extend(more);
            }
            let lags = measure(&reporting, page).await;
            report(&reporting, &lags);
        }
    });
}

/// The first complete measurement, or the last one.
async fn measure(broker: &Arc<Broker>, page: Vec<Committed>) -> Vec<GroupLag> {
    let mut lags = Vec::new();
    for _ in 0..ATTEMPTS_MAX {
        let broker = Arc::clone(broker);
        let page = page.clone();
        let measuring = tokio::task::spawn_blocking(move || broker.lag.begin(Vec::new()).measure(page));
        lags = measuring.await.unwrap_or_default();

        if lags.iter().all(|lag| lag.backlog.is_some_and(|backlog| backlog.age_seconds.is_some())) {
            break;
        }
        tokio::time::sleep(BACKOFF).await;
    }
    lags
}

fn report(broker: &Broker, lags: &[GroupLag]) {
    let mut unread = BTreeMap::<_, u64>::new();
    for GroupLag { group, topic, partition, committed, backlog, .. } in lags {
        let Some(backlog) = backlog else {
            tracing::warn!(
                target: "groups",
                "offset {committed} of group {group} in {topic}-{} expired, and no leader could say whether records are unread",
                partition.unwrap_or_default()
            );
            continue;
        };
        if backlog.has_unread_records() {
            *unread.entry((group, topic)).or_default() += backlog.lag;
        }
    }

    for ((group, topic), records) in unread {
        tracing::warn!(
            target: "groups",
            "offsets of group {group} expired with {records} unread records in topic {topic}; with auto.offset.reset=latest it will \
             skip them, unless its offsets are reset first"
        );
        broker.lag.expired_unread.add(group, topic, records);
    }
}
