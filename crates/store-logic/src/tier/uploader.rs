//! The state machine of a tiered partition's leader, for one leader epoch.
//!
//! The driver calls [`Uploader::next`], performs the action, and reports its outcome. A round ends when `next` has
//! nothing to do. What fails is retried in the next round, and does not hold up other kinds of work in this one.

use std::collections::VecDeque;

use bytes::Bytes;
use stream_log::group_holds::ExpiredSegment;
use stream_types::{LeaderEpoch, ManifestId, Now, Offset, TieredRange, WallMillis, planted};

use super::key::naming_epoch;
use super::sweep::{OldestBackup, Sweep, is_garbage};
use super::{
    CopiedSegment, FormatError, Manifest, ManifestLoader, PartitionKey, PartitionView, RemoteSegment, SegmentId,
};

/// A backlog of small segments is committed in batches of at most this many.
const BATCH_SEGMENTS_MAX: usize = 16;
/// A batch is committed once it has this size.
const BATCH_BYTES: u64 = 64 * 1024 * 1024;
/// The steps that a sweep may take between two commits while uploads are due.
const SWEEP_STEPS_PER_COMMIT: usize = 128;

/// A request to the store or the controller.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    /// Read an object: [`Outcome::Object`].
    Get(String),
    /// Store the `.log` object that a [`SegmentCopy`](super::SegmentCopy) yields: [`Outcome::Copied`].
    Copy(SegmentId),
    /// Store an object: [`Outcome::Done`].
    Put(String, Bytes),
    /// Send the manifest to the controller: [`Outcome::Done`] or [`Outcome::Refused`].
    Commit(TieredRange),
    /// List a directory: [`Outcome::Keys`].
    List(String),
    /// Delete an object: [`Outcome::Done`].
    Delete(String),
}

/// The result of an [`Action`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub enum Outcome {
    Done,
    Object(Bytes),
    Copied(CopiedSegment),
    Keys(Vec<String>),
    Refused,
    /// The action may or may not have taken effect, and may still do so.
    Failed,
}

/// What stops a partition's uploads until an operator acts.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TierProblem {
    /// The committed manifest cannot be read.
    #[error("the object {key} is damaged: {source}")]
    Damaged {
        /// The manifest or one of its pages.
        key: String,
        /// What is wrong with it.
        source: FormatError,
    },
    /// The leader's disk was replaced. Following its log would delete the only copy of the tiered records.
    #[error(
        "the leader's log does not continue the tiered records, which end at offset {end}; they are kept and nothing \
         is uploaded. Elect another replica, or discard them by disabling remote.storage.enable and enabling it again"
    )]
    UnrelatedLog {
        /// The end of the manifest.
        end: Offset,
    },
}

/// The closed segments that are due and not committed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Backlog {
    /// Their number.
    pub segments: usize,
    /// Their size.
    pub bytes: u64,
    /// When the oldest of them became due.
    pub since: Option<WallMillis>,
}

/// Decides what the leader uploads, commits and deletes.
#[derive(Debug)]
pub struct Uploader {
    key: PartitionKey,
    leader_epoch: LeaderEpoch,
    generation: u64,
    page_segments: usize,
    /// The last commit that is known, from the metadata or from the controller's response.
    sequence: i64,
    committed: Committed,
    draft: Draft,
    sweep: Sweep,
    oldest_backup: Option<OldestBackup>,
    round: Round,
    problem: Option<TierProblem>,
    /// For each group of due segments, its end and when it became due.
    due_since: VecDeque<(Offset, WallMillis)>,
}

#[derive(Debug)]
enum Committed {
    Nothing,
    Loading(ManifestLoader),
    Loaded(Manifest),
}

/// The work towards the next commit.
#[derive(Debug, Default)]
struct Draft {
    segments: Vec<RemoteSegment>,
    /// What has to be stored before the next segment or the commit.
    objects: VecDeque<(String, Bytes)>,
    /// Unchanged until the controller has decided: an earlier attempt may still be committed.
    proposal: Option<Manifest>,
    /// Where retention lets the proposal start, until it is first sent to the controller.
    unsent_start: Option<Offset>,
}

#[derive(Debug, Default)]
struct Round {
    step: Option<Step>,
    has_copy_failed: bool,
    has_manifest_failed: bool,
    is_sweep_paused: bool,
    sweep_steps: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    Load,
    Copy,
    Put,
    Commit,
    Sweep,
}

impl Uploader {
    /// The uploader of a leader whose metadata includes its own election. `page_segments` is
    /// [`PAGE_SEGMENTS`](super::PAGE_SEGMENTS).
    pub fn new(key: PartitionKey, leader_epoch: LeaderEpoch, page_segments: usize) -> Uploader {
        assert!(page_segments > 0);
        Uploader {
            key,
            leader_epoch,
            generation: 0,
            page_segments,
            sequence: 0,
            committed: Committed::Nothing,
            draft: Draft::default(),
            sweep: Sweep::default(),
            oldest_backup: None,
            round: Round::default(),
            problem: None,
            due_since: VecDeque::new(),
        }
    }

    /// The uploader of a cluster that was restored, or has taken its store over.
    #[must_use]
    pub fn in_generation(self, generation: u64) -> Uploader {
        Uploader { generation, ..self }
    }

    /// What to do next; `None` ends the round.
    pub fn next(&mut self, now: Now, view: &PartitionView) -> Option<Action> {
        assert!(self.round.step.is_none(), "the last action has an outcome");
        self.follow_metadata(view);

        // Objects that were spared for the previous oldest backup may be garbage now.
        if self.oldest_backup != view.policy.oldest_backup && self.sequence > 0 {
            self.sweep.request();
        }
        self.oldest_backup = view.policy.oldest_backup;

        // The sweep goes first for a limited number of steps, so that neither it nor the uploads starve.
        let is_sweep_due = self.round.sweep_steps < SWEEP_STEPS_PER_COMMIT;
        let next = (if is_sweep_due { self.sweep_step(now, view) } else { None })
            .or_else(|| self.manifest_step(now.wall, view))
            .or_else(|| self.sweep_step(now, view));
        let Some((step, action)) = next else {
            self.round = Round::default();
            return None;
        };

        // From here on the controller may have the proposal, so a retention hold can no longer withdraw it.
        if step == Step::Commit {
            self.draft.unsent_start = None;
        }
        self.round.step = Some(step);
        Some(action)
    }

    /// Takes the outcome of the last action.
    pub fn complete(&mut self, now: Now, outcome: Outcome) {
        match (self.round.step.take().expect("an action was requested"), outcome) {
            (Step::Load, Outcome::Object(object)) => self.load(&object),
            (Step::Copy, Outcome::Copied(CopiedSegment { segment, index, state })) => {
                self.draft.objects.extend([(self.key.index(&segment.id), index), (self.key.state(&segment.id), state)]);
                self.draft.segments.push(segment);
            }
            (Step::Copy, _) => self.round.has_copy_failed = true,
            (Step::Put, Outcome::Done) => drop(self.draft.objects.pop_front()),
            (Step::Put, _) if planted::is("a-failed-write-counts-as-stored") => drop(self.draft.objects.pop_front()),
            (Step::Commit, Outcome::Done) => {
                let manifest = self.draft.proposal.take().expect("a proposal was sent");
                self.advance(manifest.id.sequence, Committed::Loaded(manifest));
            }
            (Step::Commit, Outcome::Refused) => {
                self.draft = Draft::default();
                self.round.has_manifest_failed = true;
            }
            // The draft stays. A commit without a response may still take effect, so the retry sends the same one.
            (Step::Load | Step::Put | Step::Commit, _) => self.round.has_manifest_failed = true,
            (Step::Sweep, outcome) => {
                let manifest = if let Committed::Loaded(manifest) = &self.committed { Some(manifest) } else { None };
                let oldest = self.oldest_backup.filter(|oldest| oldest.sequence < self.sequence);
                let pick_garbage = |keys: &mut Vec<String>| {
                    if let Some(oldest) = oldest
                        && !planted::is("garbage-is-deleted-under-an-old-backup")
                    {
                        oldest.spare(&self.key, manifest, keys);
                    }
                    keys.retain(|key| is_garbage(&self.key, self.sequence, manifest, key));
                };

                self.round.is_sweep_paused = !self.sweep.complete(now.monotonic, outcome, pick_garbage);
                self.round.sweep_steps += 1;
            }
        }
    }

    /// The committed segments that total retention would delete, oldest first.
    pub fn expired(&self, now: WallMillis, view: &PartitionView) -> Vec<ExpiredSegment> {
        let Committed::Loaded(manifest) = &self.committed else { return Vec::new() };
        let start = view.retained_start(now, manifest);
        let expired = manifest.segments().take_while(|segment| Some(segment.end) <= start);

        let describe = |segment: &RemoteSegment| ExpiredSegment {
            base: segment.id.base,
            end: segment.end,
            bytes: segment.size,
            timestamp: segment.retention_timestamp,
        };
        expired.map(describe).collect()
    }

    /// Makes the next action with this view keep the records from `offset` on. Drops a proposal that would delete them,
    /// unless the controller may have it.
    pub fn hold_from(&mut self, view: &mut PartitionView, offset: Offset) {
        view.policy.archive_limit = Some(view.policy.archive_limit.map_or(offset, |limit| limit.min(offset)));
        if self.draft.unsent_start > Some(offset.max(view.log_start)) {
            self.draft = Draft::default();
        }
    }

    /// The committed manifest, once it is loaded.
    pub fn manifest(&self) -> Option<&Manifest> {
        if let Committed::Loaded(manifest) = &self.committed { Some(manifest) } else { None }
    }

    /// Why the partition needs an operator, as of the last round.
    pub fn problem(&self) -> Option<&TierProblem> {
        self.problem.as_ref()
    }

    /// Measures the backlog. It may be called while an action is under way.
    pub fn backlog(&mut self, now: WallMillis, view: &PartitionView) -> Backlog {
        let is_unrelated = matches!(self.problem, Some(TierProblem::UnrelatedLog { .. }));
        let end = match view.policy.committed {
            Some(range) if !is_unrelated => range.end,
            _ => Offset::ZERO,
        };
        let due = view.due_segments(now, end);
        let (Some(first), Some(last)) = (due.first(), due.last()) else {
            self.due_since.clear();
            return Backlog::default();
        };

        self.due_since.retain(|(end, _)| *end >= first.end);
        if self.due_since.back().is_none_or(|(end, _)| *end < last.end) {
            self.due_since.push_back((last.end, now));
        }

        let since = self.due_since.front().map(|(_, since)| *since);
        Backlog { segments: due.len(), bytes: due.iter().map(|segment| segment.size).sum(), since }
    }

    fn follow_metadata(&mut self, view: &PartitionView) {
        // The metadata may lag behind a commit that the controller's response has confirmed.
        if view.policy.sequence <= self.sequence {
            return;
        }

        let committed = match (view.policy.committed, self.draft.proposal.take()) {
            (None, _) => Committed::Nothing,
            // The proposal was committed, although no response said so.
            (Some(range), Some(proposal)) if proposal.id == range.manifest => Committed::Loaded(proposal),
            (Some(range), _) => Committed::Loading(ManifestLoader::new(self.key, range, None)),
        };
        self.advance(view.policy.sequence, committed);
        self.finish_loading();
    }

    fn advance(&mut self, sequence: i64, committed: Committed) {
        assert!(sequence > self.sequence);

        // The draft was written for a commit that is now decided, so it cannot be proposed again.
        self.draft = Draft::default();
        self.sequence = sequence;
        self.committed = committed;
        self.problem = None;

        self.round.sweep_steps = 0;
        self.sweep.request();
    }

    fn load(&mut self, object: &[u8]) {
        let Committed::Loading(loader) = &mut self.committed else { return };
        match loader.accept(object) {
            Ok(()) => self.finish_loading(),
            Err(source) => {
                self.problem = loader.next_key().map(|key| TierProblem::Damaged { key, source });
                self.round.has_manifest_failed = true;
            }
        }
    }

    fn finish_loading(&mut self) {
        let Committed::Loading(loader) = &mut self.committed else { return };
        if loader.next_key().is_some() {
            return;
        }

        let range = loader.range();
        match std::mem::replace(loader, ManifestLoader::new(self.key, range, None)).finish() {
            Ok(manifest) => {
                self.committed = Committed::Loaded(manifest);
                self.problem = None;
            }
            Err(source) => {
                self.problem = Some(TierProblem::Damaged { key: self.key.manifest(&range.manifest), source });
                self.round.has_manifest_failed = true;
            }
        }
    }

    fn sweep_step(&mut self, now: Now, view: &PartitionView) -> Option<(Step, Action)> {
        // Until the committed manifest is loaded, its segments would look like garbage.
        if self.round.is_sweep_paused || matches!(self.committed, Committed::Loading(_)) {
            return None;
        }

        let action = self.sweep.next(now.monotonic, self.key.directory(), view.policy.backups)?;
        Some((Step::Sweep, action))
    }

    fn manifest_step(&mut self, now: WallMillis, view: &PartitionView) -> Option<(Step, Action)> {
        if self.round.has_manifest_failed {
            return None;
        }

        if self.draft.objects.is_empty()
            && self.draft.proposal.is_none()
            && let Some(step) = self.plan(now, view)
        {
            return Some(step);
        }

        // The commit waits for every object, because replicas delete their local segments after it.
        match (self.draft.objects.front(), &self.draft.proposal) {
            (Some((key, object)), _) => Some((Step::Put, Action::Put(key.clone(), object.clone()))),
            (None, proposal) => proposal.as_ref().map(|proposal| (Step::Commit, Action::Commit(proposal.range()))),
        }
    }

    /// Returns the next read or copy. If there is none, it proposes the manifest that should follow the committed one.
    fn plan(&mut self, now: WallMillis, view: &PartitionView) -> Option<(Step, Action)> {
        let unnamed = ManifestId { sequence: self.sequence, ..ManifestId::default() };
        let empty_at = |offset| Manifest::empty(unnamed, offset, LeaderEpoch::NONE);
        let mut next = match &self.committed {
            Committed::Nothing => empty_at(Offset::ZERO),
            // DeleteRecords also ends a manifest that cannot be read.
            Committed::Loading(loader) if loader.range().end <= view.log_start => {
                return self.propose(empty_at(view.log_start));
            }
            Committed::Loading(loader) => return loader.next_key().map(|key| (Step::Load, Action::Get(key))),
            Committed::Loaded(manifest) => manifest.clone(),
        };

        // Before any upload: new segments must not follow records that this leader's log does not have.
        if let Some(end) = view.divergence(&next)
            && !planted::is("a-diverged-manifest-is-kept")
        {
            if view.has_no_history_of(&next) {
                self.problem = Some(TierProblem::UnrelatedLog { end: next.end });
                return None;
            }
            next.trim_end(end, view.epoch_before(end));
            return self.propose(next);
        }

        if let Some(id) = self.next_segment(now, view, next.end) {
            return Some((Step::Copy, Action::Copy(id)));
        }

        for segment in &self.draft.segments {
            next.push(*segment);
        }
        match view.retained_start(now, &next) {
            Some(start) => {
                next.trim_start(start);
                self.draft.unsent_start = Some(start);
            }
            None if self.draft.segments.is_empty() => return None,
            None => {}
        }
        self.propose(next)
    }

    /// Replicas roll at different offsets, so a new leader's first upload is only the rest of a segment.
    fn next_segment(&self, now: WallMillis, view: &PartitionView, committed_end: Offset) -> Option<SegmentId> {
        let batch = &self.draft.segments;
        let bytes: u64 = batch.iter().map(|segment| segment.size).sum();
        if self.round.has_copy_failed || batch.len() >= BATCH_SEGMENTS_MAX || bytes >= BATCH_BYTES {
            return None;
        }

        let from = batch.last().map_or(committed_end, |last| last.end);
        let end = view.due_segments(now, from).first()?.end;
        let base = from.max(view.local_start);
        Some(SegmentId {
            base,
            end,
            leader_epoch: naming_epoch(self.generation, self.leader_epoch),
            sequence: self.sequence + 1,
        })
    }

    fn propose(&mut self, mut next: Manifest) -> Option<(Step, Action)> {
        assert!(self.draft.proposal.is_none(), "a proposal that the controller may have is never replaced");
        assert!(self.draft.objects.is_empty(), "a segment's index and state are stored before it is proposed");

        self.draft.objects = next.seal(&self.key, self.leader_epoch, self.page_segments).into();
        self.draft.proposal = Some(next);
        None
    }
}
