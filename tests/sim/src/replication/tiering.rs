//! Tiered storage in the scenario `combined`: leaders upload [`TIERED`] to the faulty store and commit through Raft, replicas delete
//! local segments, and followers restart from the tier.
//!
//! - The committed manifest has exactly the committed records below its end, in objects that exist.
//! - No replica deletes a local record above that end.
//! - Once faults stop, every closed segment of the leader is uploaded.

use std::sync::Arc;

use bytes::Bytes;
use stream_codec::batch::BatchIter;
use stream_log::{LogState, RemoteRange};
use stream_metadata::controller::CommitManifest;
use stream_metadata::{Command, MetadataImage};
use stream_partition::RemoteStart;
use stream_remote::tier::{
    Action, CopiedSegment, CopyError, Manifest, ManifestLoader, Outcome, PartitionKey, PartitionView, SegmentCopy,
    SegmentState, TierPolicy, Uploader,
};
use stream_replica::FetchPosition;
use stream_types::{LeaderEpoch, NodeId, Offset, TieredRange};

use super::config::Partition;
use super::control::registration;
use super::membership::Purpose;
use super::process::{Hosted, Process, ProcessEvent};
use super::{Event, Replication};
use crate::store::{Request, Response};
use crate::violation::{Checked, Violation, promise};

/// What the scenario `combined` aims for.
pub const COMBINED_OUTCOMES: &[&str] = &[
    "combined/commit-refused",
    "combined/commit-unknown",
    "combined/decision-lost-with-leadership",
    "combined/local-deletion",
    "combined/no-controller",
    "combined/replica-starts-from-the-tier",
    "replication/disk-replaced",
    "replication/logs-compared",
    "replication/power-loss",
    "replication/truncated",
];

pub(super) const TIERED: Partition = Partition::Orders;
/// The store's clock runs this much faster, so that its deadline is like the scenario's others.
const STORE_CLOCK_RATE: u64 = 10;
const STEP_MILLIS: u64 = 10;
const PAGE_SEGMENTS: usize = 3;

/// A process, and the epoch of its uploader, which has one request in flight.
pub(super) type StoreToken = (NodeId, u64, LeaderEpoch);

#[derive(Debug)]
pub(super) enum TierEvent {
    Step,
    Completed(LeaderEpoch, Outcome),
    /// OFFSET_MOVED_TO_TIERED_STORAGE.
    Moved {
        position: FetchPosition,
        log_start: Offset,
    },
}

/// The uploads of one leader epoch.
#[derive(Debug)]
pub(super) struct Uploads {
    epoch: LeaderEpoch,
    uploader: Uploader,
    is_waiting: bool,
    /// The outcome of a copy, should its write succeed.
    copied: Option<CopiedSegment>,
}

impl Replication<'_> {
    pub(super) fn poll_store(&mut self) -> Checked {
        self.schedule.at(self.millis + STEP_MILLIS, Event::PollStore);
        if !self.is_storm {
            self.store.heal();
        }
        let objects = self.store.objects().len();
        for ((node, life, epoch), response) in self.store.poll(self.millis * STORE_CLOCK_RATE) {
            let outcome = match response {
                Response::Done => Outcome::Done,
                Response::Object(object) => Outcome::Object(object),
                Response::Keys(keys) => Outcome::Keys(keys),
                Response::AlreadyExists | Response::NotFound | Response::Failed => Outcome::Failed,
            };
            let event = TierEvent::Completed(epoch, outcome).into();
            self.schedule.at(self.millis, Event::Process { node, life, event });
        }
        let range = range(self.control.image());
        let is_new = std::mem::replace(&mut self.audited_range, range) != range;
        range.filter(|_| is_new || self.store.objects().len() < objects).map_or(Ok(()), |range| self.audit_tier(range))
    }

    pub(super) fn handle_tier_event(&mut self, process: &mut Process, event: TierEvent) -> Checked {
        match event {
            TierEvent::Step => {
                self.after(STEP_MILLIS, process, TierEvent::Step.into());
                if self.workload_random.chance(100) {
                    self.delete_local_segments(process)?;
                }
                self.step_uploader(process)
            }
            TierEvent::Completed(epoch, outcome) => {
                self.complete_upload_step(process, epoch, outcome);
                Ok(())
            }
            TierEvent::Moved { position, log_start } => self.restart_from_tier(process, position, log_start),
        }
    }

    /// What a replica is told of the tier: nothing before the image has this process's registration.
    pub(super) fn remote_range(&self, process: &Process, partition: Partition) -> Option<Option<RemoteRange>> {
        let registered = process.image.broker(process.node).filter(|_| self.config.is_tiered(partition))?;
        let is_current = registered.incarnation_id == registration(self.machine(process.node)).incarnation_id;
        is_current.then(|| range(&process.image).map(RemoteRange::from))
    }

    pub(super) fn complete_upload_step(&self, process: &mut Process, epoch: LeaderEpoch, outcome: Outcome) {
        let now = self.now(process);
        let Some(uploads) = process.uploads.as_mut().filter(|uploads| uploads.epoch == epoch) else { return };
        uploads.is_waiting = false;
        let outcome = match (outcome, uploads.copied.take()) {
            (Outcome::Done, Some(copied)) => Outcome::Copied(copied),
            (outcome, _) => outcome,
        };
        uploads.uploader.complete(now, outcome);
    }

    /// Why tiering has not come to rest.
    pub(super) fn upload_backlog(&self) -> Option<String> {
        let image = self.control.image();
        let leader = TIERED.state(image).leader.and_then(|leader| self.replica(leader, TIERED));
        let view = leader.and_then(|hosted| PartitionView::of(hosted.reader(), policy(image)).ok());
        let end = self.audited_range.map_or(Offset::ZERO, |range| range.end);
        let is_done = view.is_some_and(|view| view.closed.iter().all(|segment| segment.end <= end));
        (!is_done).then(|| format!("segments above {end} are not uploaded"))
    }

    fn step_uploader(&mut self, process: &mut Process) -> Checked {
        let (now, key) = (self.now(process), key(&process.image));
        let Some(hosted) = process.replicas.get(&TIERED).filter(|hosted| hosted.replica.is_leading()) else {
            return Ok(());
        };
        let (epoch, reader) = (hosted.replica.leader_epoch(), Arc::clone(hosted.reader()));
        process.uploads.take_if(|uploads| uploads.epoch != epoch);
        let uploads = process.uploads.get_or_insert_with(|| Uploads {
            epoch,
            uploader: Uploader::new(key, epoch, PAGE_SEGMENTS),
            is_waiting: false,
            copied: None,
        });
        if uploads.is_waiting {
            return Ok(());
        }
        let view = PartitionView::of(&reader, policy(&process.image)).map_err(failed)?;
        let Some(action) = uploads.uploader.next(now, &view) else { return Ok(()) };
        uploads.is_waiting = true;
        let request = match action {
            Action::Get(key) => Request::Get { key },
            Action::Put(key, bytes) => Request::Put { key, bytes },
            Action::List(directory) => Request::List { prefix: directory + "/" },
            Action::Delete(key) => Request::Delete { key },
            Action::Copy(id) => {
                let mut copy = SegmentCopy::new(reader, id);
                let chunks: Result<Vec<Bytes>, _> = std::iter::from_fn(|| copy.next_chunk(1_000).transpose()).collect();
                let copied = chunks.and_then(|chunks| Ok((chunks.concat(), copy.finish(now.wall)?)));
                if matches!(copied, Err(CopyError::LogChanged)) {
                    self.complete_upload_step(process, epoch, Outcome::Failed);
                    return Ok(());
                }
                let (bytes, copied) = copied.map_err(failed)?;
                uploads.copied = Some(copied);
                Request::Put { key: key.log(&id), bytes: bytes.into() }
            }
            Action::Commit(range) => {
                self.note(format_args!("broker {} commits {range:?}", process.node));
                let command =
                    CommitManifest { broker_id: process.node, topic_id: key.topic_id, partition: key.partition, range };
                self.submit(process, Command::CommitManifest(command), Some(Purpose::CommitManifest(epoch)));
                return Ok(());
            }
        };
        self.store.submit(self.millis * STORE_CLOCK_RATE, (process.node, process.life, epoch), request, self.trace);
        Ok(())
    }

    fn delete_local_segments(&mut self, process: &mut Process) -> Checked {
        let Some(reader) = process.replicas.get(&TIERED).map(Hosted::reader).cloned() else { return Ok(()) };
        let before = reader.local_start();
        self.expire(process, TIERED)?;
        let (node, start, end) =
            (process.node, reader.local_start(), range(self.control.image()).map_or(Offset::ZERO, |range| range.end));
        promise!(start <= end, "broker {node} has deleted the records below {start}, but the tier ends at {end}");
        promise!(
            reader.log_start() == Offset::ZERO,
            "broker {node} has given up the records below {}",
            reader.log_start()
        );
        if start > before {
            self.note(format_args!("{TIERED:?}: broker {node} deletes its segments below {start}"));
            self.trace.outcome("combined/local-deletion");
        }
        Ok(())
    }

    /// The follower's reads of the store take no time, but may fail.
    fn restart_from_tier(&mut self, process: &mut Process, position: FetchPosition, log_start: Offset) -> Checked {
        let Some((hosted, range)) = process.replicas.get(&TIERED).zip(range(&process.image)) else { return Ok(()) };
        // The manifest of an old image may be deleted.
        let manifest = self.manifest(range).ok().filter(|_| !self.is_storm || self.network_random.chance(500));
        let Some(id) = manifest.and_then(|manifest| Some(manifest.segments().next_back()?.id)) else { return Ok(()) };
        let state = SegmentState::decode(self.object(&key(&process.image).state(&id))?, &id).map_err(failed)?;
        let state = LogState { offset: id.end, epochs: state.epochs, producers: state.producers };
        let (start, replica) = (RemoteStart { position, log_start, state }, &hosted.replica);
        if replica.writer().restart_tiered(self.now(process), &start, |end| process.dirs.write_end(replica, end))? {
            self.note(format_args!("{TIERED:?}: broker {} starts from the tier at {}", process.node, id.end));
            self.trace.outcome("combined/replica-starts-from-the-tier");
            self.begin_sync(process, TIERED);
        }
        Ok(())
    }

    fn audit_tier(&self, range: TieredRange) -> Checked {
        let (key, mut next) = (key(self.control.image()), Offset::ZERO);
        for segment in self.manifest(range)?.segments() {
            self.object(&key.index(&segment.id))?;
            self.object(&key.state(&segment.id))?;
            for batch in BatchIter::new(self.object(&key.log(&segment.id))?.clone()) {
                let batch = batch.map_err(failed)?;
                for record in batch.records(1 << 24).map_err(failed)? {
                    let record = record.map_err(failed)?;
                    promise!(batch.offset_of(&record) == next, "the tier does not continue with offset {next}");
                    self.history(TIERED).check_acknowledged(next, &record.key, &record.value).map_err(failed)?;
                    next = next.plus(1);
                }
            }
        }
        promise!(next == range.end, "the tier ends at {next}, and its manifest at {}", range.end);
        Ok(())
    }

    fn manifest(&self, range: TieredRange) -> Result<Manifest, Violation> {
        let mut loader = ManifestLoader::new(key(self.control.image()), range, None);
        while let Some(key) = loader.next_key() {
            loader.accept(self.object(&key)?).map_err(failed)?;
        }
        loader.finish().map_err(failed)
    }

    fn object(&self, key: &str) -> Result<&Bytes, Violation> {
        self.store.objects().get(key).ok_or_else(|| Violation(format!("{key} is missing")))
    }
}

impl From<TierEvent> for ProcessEvent {
    fn from(event: TierEvent) -> ProcessEvent {
        ProcessEvent::Tier(Box::new(event))
    }
}

fn key(image: &MetadataImage) -> PartitionKey {
    PartitionKey { topic_id: TIERED.topic_id(image), partition: TIERED.index() }
}

fn range(image: &MetadataImage) -> Option<TieredRange> {
    image.tiered(TIERED.topic_id(image), TIERED.index())
}

fn policy(image: &MetadataImage) -> TierPolicy {
    TierPolicy {
        committed: range(image),
        sequence: image.tiered_sequence(TIERED.topic_id(image), TIERED.index()),
        is_copy_enabled: true,
        copy_lag_ms: Some(0),
        copy_lag_bytes: None,
        retention_ms: None,
        retention_bytes: None,
        archive_limit: None,
        backups: None,
        oldest_backup: None,
    }
}

fn failed(error: impl std::fmt::Display) -> Violation {
    Violation(format!("in tiered storage: {error}"))
}
