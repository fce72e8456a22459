//! Keeps a machine for each mirror partition that this broker leads, and does for them what needs no source.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use stream_metadata::commands::mirror::{AlterMirrors, LeaderEvent};
use stream_metadata::config_def::effective_topic_config;
use stream_metadata::{MetadataImage, TopicImage};
use stream_mirror::tombstones::advice;
use stream_mirror::{PartitionMirror, Progress, Step};
use stream_partition::MirrorAppend;
use stream_types::{Monotonic, Offset, PartitionIndex, Uuid};
use tokio::time::{sleep, timeout};

use super::{Mirrors, PARTITIONS_PER_COMMAND};
use crate::storage::partitions::Partition;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const HOLD_INTERVAL: Duration = Duration::from_secs(5);
/// Without mirror topics, only a log that opens late can need anything.
const IDLE_INTERVAL: Duration = Duration::from_secs(30);

/// A mirror partition in one leader epoch of this broker.
#[derive(Debug)]
pub(super) struct Led {
    pub(super) partition: Arc<Partition>,
    pub(super) source_topic_id: Uuid,
    pub(super) state: Mutex<LedState>,
}

#[derive(Debug)]
pub(super) struct LedState {
    pub(super) machine: PartitionMirror,
    pub(super) source_leader: Option<i32>,
    /// As in the source.
    pub(super) retention_ms: i64,
    /// When a Fetch last had room for one of its batches, or it was not behind.
    pub(super) served_at: Monotonic,
    /// How far the topic's retention groups have just been seen to have read.
    held_from: Option<Offset>,
    /// The event of the last report that the controller has accepted.
    reported: Option<LeaderEvent>,
}

pub(super) async fn follow_metadata(mirrors: Arc<Mirrors>) {
    let (mut images, mut rate, mut before) = (mirrors.context.metadata.changes(), None, Arc::default());
    loop {
        let image = Arc::clone(&images.borrow_and_update());
        let is_new = !Arc::ptr_eq(&image, &before);
        if std::mem::replace(&mut rate, mirrors.bytes_per_second()) != rate {
            mirrors.throttle.set_rate(rate.unwrap_or(i64::MAX));
        }
        let has_truncated = mirrors.truncate(&image).await;
        mirrors.update_led(&image, is_new);
        mirrors.follow_log_starts(&image).await;
        let is_busy = has_truncated || is_new || image.mirrors().any(|(_, mirror)| mirror.state.is_mirror());
        let _ = timeout(if is_busy { POLL_INTERVAL } else { IDLE_INTERVAL }, images.changed()).await;
        before = image;
    }
}

/// Asks the retention groups of partitions whose log start is behind the source's. That can wait for a coordinator.
pub(super) async fn check_holds(mirrors: Arc<Mirrors>) {
    loop {
        drop(mirrors.led.subscribe().wait_for(|led| !led.is_empty()).await);
        let (all_led, groups) = (mirrors.all_led(), Arc::clone(&mirrors.services.retention_groups));
        let _ = tokio::task::spawn_blocking(move || {
            for led in all_led {
                let due = led.state.lock().machine.due_log_start();
                if due.zip(led.partition.reader()).is_some_and(|(due, reader)| due > reader.log_start()) {
                    let held_from = groups.check_again(&led.partition);
                    led.state.lock().held_from = held_from;
                }
            }
        })
        .await;
        sleep(HOLD_INTERVAL).await;
    }
}

/// A task of its own, so that a missing controller delays nothing else.
pub(super) async fn report(mirrors: Arc<Mirrors>) {
    loop {
        drop(mirrors.led.subscribe().wait_for(|led| !led.is_empty()).await);
        let mut reports = Vec::new();
        for led in mirrors.all_led() {
            let step = led.state.lock().machine.poll(mirrors.context.clock.wall());
            match step {
                Some(Step::Report(report)) => reports.push((led, report)),
                Some(Step::Append(append)) => mirrors.append(&led, append).await,
                None => {}
            }
        }

        // Once it is promoted, nothing moves a partition's log start to its source's.
        if reports.iter().any(|(_, report)| matches!(report.event, Some(LeaderEvent::Stopped { .. }))) {
            mirrors.follow_log_starts(&mirrors.context.image()).await;
        }

        for some in reports.chunks(PARTITIONS_PER_COMMAND) {
            // The machines repeat a report that had no effect.
            if mirrors
                .submit(AlterMirrors::Reports(some.iter().map(|(_, report)| report.clone()).collect()))
                .await
                .is_ok()
            {
                some.iter().for_each(|(led, report)| log_event(led, report.event.as_ref()));
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn log_event(led: &Led, event: Option<&LeaderEvent>) {
    if std::mem::replace(&mut led.state.lock().reported, event.cloned()).as_ref() == event {
        return;
    }
    let message = match event {
        Some(LeaderEvent::Failed(reason)) => format!("has failed: {reason}"),
        Some(LeaderEvent::Missed { start, end }) => {
            format!("has missed offsets {start} to {}: the source deleted them first", end.plus(-1))
        }
        Some(LeaderEvent::Outdated { .. }) => {
            let message = "may lack tombstones, markers or its oldest records, and copies the partition again";
            match led.state.lock().machine.tombstone_retention_ms() {
                Some(retention_ms) => format!("{message}; {}", advice(&led.partition.id.topic, retention_ms)),
                None => message.to_owned(),
            }
        }
        Some(LeaderEvent::Stopped { .. }) | None => return,
    };
    tracing::warn!(partition = %led.partition.id, "the mirror {message}");
}

impl Mirrors {
    /// Of the mirror partitions that this broker leads.
    pub(crate) fn local_progress(&self) -> Vec<Progress> {
        let now = self.context.clock.wall();
        let progress = |led: &Arc<Led>| {
            let mut progress = led.state.lock().machine.progress(now);
            // Damage that is no hole yet, such as a segment that cannot be read.
            if led.partition.is_damaged() && led.partition.reader().is_some_and(|log| log.holes().is_empty()) {
                progress.error.get_or_insert_with(|| "its log here is damaged".to_owned());
            }
            progress
        };
        self.all_led().iter().map(progress).collect()
    }

    pub(super) fn all_led(&self) -> Vec<Arc<Led>> {
        self.led.borrow().values().cloned().collect()
    }

    pub(super) fn bytes_per_second(&self) -> Option<i64> {
        self.context
            .static_config
            .effective_number(&self.context.image(), "hanzo.mirror.bytes.per.second")
            .filter(|rate| *rate > 0)
    }

    pub(super) async fn append(&self, led: &Led, append: MirrorAppend) {
        // As everywhere, markers may use the disk reserve.
        let records =
            append.batches.iter().map(|batch| batch.header()).filter(|header| !header.attributes.is_control());
        let bytes: usize = records.map(|header| header.body_size()).sum();
        let result = if bytes > 0 && !self.context.disk_space.admits(&led.partition, bytes) {
            Err("the log directory is full".to_owned())
        } else {
            led.partition.append_mirrored(append).await
        };
        if let Err(error) = result {
            led.state.lock().machine.on_error(self.context.clock.monotonic(), error);
        }
    }

    /// Whether any replica had to.
    async fn truncate(&self, image: &MetadataImage) -> bool {
        let keys = image.mirrors().flat_map(|(topic, _)| topic.partitions.keys().map(|index| (topic.id, *index)));
        let held = keys.filter_map(|(id, index)| self.context.partitions.get(id, index));
        let due: Vec<_> =
            held.filter(|partition| partition.must_truncate_mirror() && !partition.is_offline()).collect();
        for partition in &due {
            if let Err(error) = partition.truncate_mirror(&self.context.log_dirs).await {
                tracing::error!(partition = %partition.id, "the mirror cannot set records aside: {error}");
            }
        }
        !due.is_empty()
    }

    fn update_led(&self, image: &MetadataImage, is_new_image: bool) {
        let (before, mut after, mut has_new) = (Arc::clone(&self.led.borrow()), BTreeMap::new(), false);
        for (topic, _) in image.mirrors().filter(|(_, mirror)| mirror.state.is_mirror()) {
            let mut config = None;
            for (index, assigned) in topic.partitions.iter().filter(|(_, it)| it.leader == Some(self.context.node_id()))
            {
                let known = before.get(&(topic.id, *index));
                let current = known.filter(|led| led.state.lock().machine.leader_epoch() == assigned.leader_epoch);
                let Some(led) = current.cloned().or_else(|| self.lead(image, topic, *index, known)) else {
                    // Its appends and reports are fenced. It stays to pass on what it has seen of the source.
                    after.extend(known.map(|led| ((topic.id, *index), Arc::clone(led))));
                    continue;
                };
                if is_new_image || current.is_none() {
                    let config = config
                        .get_or_insert_with(|| effective_topic_config(image, &self.context.static_config, &topic.name));
                    let mut state = led.state.lock();
                    state.machine.update(image, config.cleanup_policy.compact.then_some(config.delete_retention_ms));
                    state.retention_ms = if config.cleanup_policy.delete && config.retention_ms >= 0 {
                        config.retention_ms
                    } else {
                        i64::MAX
                    };
                    has_new |= state.source_leader.is_none();
                }
                after.insert((topic.id, *index), led);
            }
        }
        self.led.send_replace(Arc::new(after));
        if has_new {
            self.needs_routes.notify_one();
        }
    }

    /// `None` until the replica leads in the image's epoch.
    fn lead(
        &self,
        image: &MetadataImage,
        topic: &TopicImage,
        index: PartitionIndex,
        previous: Option<&Arc<Led>>,
    ) -> Option<Arc<Led>> {
        let epoch = topic.partition(index)?.leader_epoch;
        let partition = self.context.partitions.get(topic.id, index).filter(|it| it.leader_epoch() == epoch)?;
        let previous = previous.map(|led| led.state.lock());
        let machine = PartitionMirror::new(
            image,
            Arc::clone(partition.reader()?),
            index,
            epoch,
            previous.as_ref().map(|it| &it.machine),
        );
        let state = Mutex::new(LedState {
            machine,
            source_leader: None,
            retention_ms: i64::MAX,
            served_at: self.context.clock.monotonic(),
            held_from: None,
            reported: None,
        });
        Some(Arc::new(Led { partition, source_topic_id: image.mirror(topic.id)?.source_topic_id, state }))
    }

    /// Where a partition's log is to start, if that is later than now. Records that are not archived yet stay.
    fn due_log_start(&self, image: &MetadataImage, led: &Led) -> Option<Offset> {
        let (partition, mut state) = (&led.partition, led.state.lock());
        if state.machine.has_unchecked_start() {
            self.needs_routes.notify_one();
        }
        let held_from = state.held_from.take();
        if partition.leader_epoch() != state.machine.leader_epoch() || partition.must_truncate_mirror() {
            return None;
        }

        // With retention groups, the source's deletions are followed only as far as those were just seen to have read.
        let mut followed = state.machine.due_log_start();
        if image.hold_settings(&partition.id.topic).is_some() {
            followed = followed.min(held_from);
        }
        let start = followed.unwrap_or(Offset::ZERO).max(state.machine.copy_start());

        let archived_end = image.archive_limit(&partition.id.topic, partition.id.partition);
        let start = archived_end.map_or(start, |end| end.min(start));
        (start > partition.reader()?.log_start()).then_some(start)
    }

    /// Advances the log starts that are due, as DeleteRecords does.
    async fn follow_log_starts(&self, image: &MetadataImage) {
        let due = |led: Arc<Led>| Some((Arc::clone(&led.partition), self.due_log_start(image, &led)?));
        let starts: Vec<_> = self.all_led().into_iter().filter_map(due).collect();
        if starts.is_empty() {
            return;
        }
        let log_dirs = Arc::clone(&self.context.log_dirs);
        // A directory that fails is reported elsewhere, and its starts are not noted.
        let _ = tokio::task::spawn_blocking(move || {
            let _ = log_dirs.write_log_starts(&starts);
            for (partition, start) in
                starts.into_iter().filter(|(partition, start)| log_dirs.log_start(partition) >= *start)
            {
                partition.with_log(move |partition, log| {
                    if log.is_some_and(|log| log.advance_log_start(start).is_ok()) {
                        partition.fetch_waiters.wake_all();
                        partition.follower_waiters.wake_all();
                    }
                });
            }
        })
        .await;
    }
}
