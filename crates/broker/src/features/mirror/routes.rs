//! Finds the source's leaders of the partitions that this broker copies, and keeps one fetcher for each of them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use stream_client::{ClientError, Target, Topic};
use stream_metadata::MetadataImage;
use stream_mirror::SourceTopics;
use stream_types::{LeaderEpoch, Offset};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::leaders::Led;
use super::source::{Source, unreadable};
use super::{Mirrors, fetcher};
use crate::tasks;

/// A leader that is cut off from its cluster returns no error.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
const BACKOFF: Duration = Duration::from_millis(250);
pub(super) const RECONNECT_BACKOFF: Duration = Duration::from_secs(1);

pub(super) async fn run(mirrors: Arc<Mirrors>) {
    let (mut source, mut fetchers) = (None, BTreeMap::<i32, JoinHandle<()>>::new());
    loop {
        let mut copying = mirrors.all_led();
        copying.retain(|led| led.state.lock().machine.is_copying());
        if copying.is_empty() {
            source = None;
        } else if let Err(error) = refresh(&mirrors, &mut source, &copying).await {
            for mut state in copying.iter().map(|led| led.state.lock()).filter(|state| state.source_leader.is_none()) {
                state.machine.on_error(mirrors.context.clock.monotonic(), error.clone());
            }
            sleep(RECONNECT_BACKOFF).await;
        }
        let leaders: BTreeSet<Option<i32>> = copying.into_iter().map(|led| led.state.lock().source_leader).collect();
        fetchers.extract_if(.., |node, _| !leaders.contains(&Some(*node))).for_each(|(_, fetcher)| fetcher.abort());
        for node in leaders.iter().flatten().copied() {
            let fetch = || tasks::until_stopped(&mirrors.context.stopping, fetcher::run(Arc::clone(&mirrors), node));
            fetchers.entry(node).or_insert_with(|| tasks::spawn_draining("mirror fetcher", fetch()));
        }
        sleep(BACKOFF).await;
        let _ =
            timeout(if leaders.contains(&None) { BACKOFF } else { REFRESH_INTERVAL }, mirrors.needs_routes.notified())
                .await;
    }
}

async fn refresh(mirrors: &Mirrors, kept: &mut Option<Source>, copying: &[Arc<Led>]) -> Result<(), String> {
    let source = Source::connect(&mirrors.context, kept.take()).await?;
    let image = mirrors.context.image();
    let topics = topics_of(&source, copying.iter().map(|led| &*led.partition.id.topic).collect()).await?;
    let was_restored = |led: &Led, promoted: Option<&LeaderEpoch>| {
        let known = led.state.lock().machine.known_source_epoch();
        source_leader(led, &topics).is_ok_and(|(_, epoch)| source.has_skipped_epochs(&image, known, epoch, promoted))
    };
    let promoted = source.promotion_epochs(copying.iter().any(|led| was_restored(led, None))).await?;
    for led in copying {
        let is_restored = was_restored(led, promoted.get(&led.partition.id.topic));
        let (leader, mut state) = (source_leader(led, &topics), led.state.lock());
        state.source_leader = leader.as_ref().ok().map(|(node, _)| *node);
        match leader {
            Ok((_, epoch)) if is_restored => state.machine.on_restored_source(epoch),
            Ok((_, epoch)) => state.machine.set_source_epoch(epoch),
            Err(error) => state.machine.on_error(mirrors.context.clock.monotonic(), error),
        }
    }
    check_starts(&source, &image, copying).await?;
    *kept = Some(source);
    Ok(())
}

/// Asks the source whether its log starts have moved because records were deleted, or because they were lost.
async fn check_starts(source: &Source, image: &MetadataImage, copying: &[Arc<Led>]) -> Result<(), String> {
    if !source.is_ours {
        let all = Offset(i64::MAX);
        copying.iter().for_each(|led| led.state.lock().machine.on_start_checked(all, all));
        return Ok(());
    }
    // Taken before the request, so that the response covers the losses that have moved them.
    let starts = copying.iter().filter_map(|led| Some((led, led.state.lock().machine.doubtful_start()?)));
    let starts: Vec<_> = starts.collect();
    if starts.is_empty() {
        return Ok(());
    }
    // A source that has no history tells no losses, and the review says so.
    let peer = source.check_history(Target::Any, image).await?.unwrap_or_default();
    for (led, start) in starts.into_iter().filter(|_| !peer.may_lag) {
        let deleted_below = peer.deleted_below(led.source_topic_id, led.partition.id.partition, start);
        led.state.lock().machine.on_start_checked(start, deleted_below);
    }
    Ok(())
}

pub(super) async fn topics_of(source: &Source, names: BTreeSet<&str>) -> Result<BTreeMap<String, Topic>, String> {
    let topics = source.topics(Some(&Vec::from_iter(names))).await?;
    Ok(topics.into_iter().map(|topic| (topic.name.clone(), topic)).collect())
}

/// The coordinator decides whether an error here fails the topic.
pub(super) fn source_leader(led: &Led, topics: &BTreeMap<String, Topic>) -> Result<(i32, LeaderEpoch), String> {
    let id = &led.partition.id;
    let topic = topics.get(&id.topic).ok_or("the source does not list the topic")?;
    ClientError::check(format!("topic {}", id.topic), topic.error_code, None).map_err(unreadable)?;
    if !SourceTopics::is_same(led.source_topic_id, topic.id) {
        return Err("the source has another topic of this name".to_owned());
    }
    let partition =
        topic.partition(id.partition.get()).filter(|it| it.leader >= 0).ok_or("it has no leader in the source")?;
    Ok((partition.leader, LeaderEpoch(partition.leader_epoch)))
}
