//! Reports the archive's progress as the offsets of its group, so that lag alerts and tools cover it.
//!
//! Nothing reads these offsets back. The leader of a partition commits them when they change, and again periodically, which undoes
//! a reset or a deletion.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use stream_metadata::MetadataImage;
use stream_types::{ErrorCode, Monotonic, Uuid};

use super::archive::ArchivedTopics;
use super::{ArchiveGroupRequest, StoreState};
use crate::coordinators::internal_topics::InternalTopic;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Unchanged offsets are committed again after the topic's archive interval, within these bounds.
const REFRESH_MIN: Duration = Duration::from_secs(5);
const REFRESH_MAX: Duration = Duration::from_secs(60);

/// Runs until the broker stops.
pub(super) async fn report(state: Arc<StoreState>) {
    let mut topics = ArchivedTopics::default();
    let mut sent = BTreeMap::<Uuid, (ArchiveGroupRequest, Monotonic)>::new();
    while state.context.stopping.sleep(POLL_INTERVAL).await {
        let image = state.context.image();
        let wanted = commits(&state, &image, &mut topics);
        sent.retain(|topic_id, _| wanted.contains_key(topic_id));
        let is_used = |group: &str| wanted.values().any(|(request, _)| request.group() == group);
        state.archive.groups_with_members.lock().retain(|group| is_used(group));
        if !wanted.is_empty() {
            InternalTopic::Offsets.ensure_or_warn(&state.context).await;
        }
        for (topic_id, (request, refresh)) in wanted {
            let now = state.context.clock.monotonic();
            if sent.get(&topic_id).is_some_and(|(last, at)| *last == request && now.since(*at) < refresh) {
                continue;
            }
            let group = request.group().to_owned();
            match state.call_archive_group(&request).await {
                Ok(()) => state.archive.groups_with_members.lock().remove(&group),
                // A group with members takes any other commit for that of an unknown member.
                Err(ErrorCode::UnknownMemberId) => state.archive.groups_with_members.lock().insert(group),
                // The coordinator is moving or loading.
                Err(_) => continue,
            };
            sent.insert(topic_id, (request, now));
        }
    }
}

/// For each archived topic of which this broker leads partitions: their commit, and how often to repeat it.
fn commits(
    state: &StoreState,
    image: &Arc<MetadataImage>,
    topics: &mut ArchivedTopics,
) -> BTreeMap<Uuid, (ArchiveGroupRequest, Duration)> {
    let mut commits = BTreeMap::new();
    for (topic, settings) in topics.of(image) {
        let led = topic.partitions.iter().filter(|(_, partition)| partition.leader == Some(state.context.node_id()));
        let offsets: Vec<_> = led.map(|(index, _)| (*index, image.archive_progress(topic.id, *index).offset)).collect();
        if !offsets.is_empty() {
            let request = ArchiveGroupRequest::Commit { group: settings.group.clone(), topic_id: topic.id, offsets };
            commits.insert(topic.id, (request, settings.interval.clamp(REFRESH_MIN, REFRESH_MAX)));
        }
    }
    commits
}
