//! The order of a round: load, plan, upload, rewrite old objects, manifest, `latest`, delete.
//!
//! A failed upload is repeated with the same key and content. Rewriting, deletions and the sweep are given up instead,
//! and retried later: a store that denies them must not prevent backups.

use std::collections::BTreeSet;

use stream_types::planted;

use super::collect::{Object, Previous, Round};
use super::cut::Cut;
use super::keys::{Key, MANIFESTS, ROOT};
use super::load::KEPT;
use super::manifest::{Latest, Manifest, PartitionId, VERSION, compress};
use super::{Action, Backup, Request, Response, Step};

impl Backup {
    /// Begins a round. The previous one must have ended.
    pub fn begin(&mut self, cut: Cut) {
        assert!(self.round.is_none(), "one round at a time");
        self.round = Some(Round::new(cut, self.writer, self.limits, self.buffers.clone()));
        self.steps.push_back(Step::Plan);
    }

    /// What to do next. A request is returned again until it has a response. Reads the logs, so it may block.
    pub fn poll(&mut self) -> Action {
        loop {
            if let Some(request) = self.steps.front().and_then(|step| self.request_of(step)) {
                return Action::Request(request);
            }

            match self.steps.pop_front() {
                Some(Step::LoadNext) => self.load_next(),
                Some(Step::Plan) => self.plan(),
                Some(Step::Collect) => self.collect(),
                Some(Step::Examine(key, usage)) => self.examine(key, usage),
                Some(Step::Rewrite(key, usage, object)) => self.rewrite(key, usage, &object),
                Some(Step::Commit) => self.commit(),
                Some(Step::Keep(manifest)) => self.keep(*manifest),
                Some(Step::Complete) => return self.complete(),
                Some(Step::Prune) => self.prune(),
                Some(Step::DeleteEarlier) => self.steps.push_front(Step::DeleteAll(std::mem::take(&mut self.earlier))),
                Some(Step::DeleteAll(keys)) => self.delete_next(keys),
                Some(step) => unreachable!("{step:?} is a request"),
                None => {
                    self.round = None;
                    return Action::Done;
                }
            }
        }
    }

    /// Passes the result of the request that [`Backup::poll`] returned last.
    pub fn respond(&mut self, response: Response) {
        let step = self.steps.pop_front().expect("a request is under way");
        match (step, response) {
            (Step::ListManifests, Response::Keys(keys)) => self.note_manifests(&keys),
            (Step::GetLatest(node), Response::Object(Some(bytes))) => self.note_latest(node, &bytes),
            (Step::GetManifest(node, id), Response::Object(Some(bytes))) => self.note_manifest(node, id, &bytes),
            (Step::GetLatest(_) | Step::GetManifest(..), Response::Object(None)) => {}
            (Step::GetLatest(node) | Step::GetManifest(node, _), _) if node != self.writer.node => {}
            (Step::ListDonors, Response::Keys(keys)) => self.note_donors(&keys),
            (Step::GetDonorLatest(writer), Response::Object(bytes)) => {
                if let Some(bytes) = bytes
                    && let Ok(latest) = Latest::decode(&bytes)
                {
                    self.steps.push_front(Step::GetDonor(writer, latest.id));
                }
            }
            (Step::GetDonor(writer, id), Response::Object(bytes)) => {
                self.note_donor(writer, id, &bytes.unwrap_or_default())
            }
            (Step::Put(..) | Step::Copy(..) | Step::Delete(_), Response::Done) => {}
            (Step::Put(Key::Data(..), _), _) if planted::is("a-manifest-does-not-wait-for-its-objects") => {}
            (Step::SizeOld(key, usage) | Step::GetOld(key, usage), response) => {
                self.note_old_object(key, usage, response)
            }
            (Step::FindMissing, Response::Keys(keys)) => self.note_missing(&keys),
            (Step::Sweep, Response::Keys(keys)) => self.sweep(&keys),
            (Step::GetInheritor(writer, id), Response::Object(bytes)) => {
                self.note_inheritor(writer, id, bytes.as_deref())
            }
            (Step::GetOlder(id), Response::Object(bytes)) => self.note_older(id, bytes.as_deref()),
            // The remaining deletions are dropped too: they may depend on the step that failed.
            (Step::GetOlder(_) | Step::Sweep | Step::GetInheritor(..) | Step::Delete(_), _) => {
                self.steps.clear();
                self.swept_at = None;
            }
            // Retried before any later step, so a manifest never overtakes its objects.
            (step, _) => self.steps.push_front(step),
        }
    }

    fn request_of(&self, step: &Step) -> Option<Request> {
        Some(match step {
            Step::ListManifests => Request::List(self.writer.manifest_directory()),
            Step::GetLatest(node) => Request::Get(Key::Latest(self.writer_of(*node)).to_string()),
            Step::GetManifest(node, id) => Request::Get(Key::Manifest(self.writer_of(*node), *id).to_string()),
            Step::Put(key, bytes) => Request::Put(key.to_string(), bytes.clone()),
            Step::Copy(original, key, bytes) => {
                Request::Copy { original: original.to_string(), key: key.to_string(), bytes: bytes.clone() }
            }
            Step::SizeOld(key, _) => Request::Size(key.to_string()),
            Step::GetOld(key, _) => Request::Get(key.to_string()),
            Step::ListDonors => Request::List(MANIFESTS.to_owned()),
            Step::GetDonorLatest(writer) => Request::Get(Key::Latest(*writer).to_string()),
            Step::GetDonor(writer, id) | Step::GetInheritor(writer, id) => {
                Request::Get(Key::Manifest(*writer, *id).to_string())
            }
            Step::GetOlder(id) => Request::Get(Key::Manifest(self.writer, *id).to_string()),
            Step::FindMissing | Step::Sweep => Request::List(ROOT.to_owned()),
            Step::Delete(key) => Request::Delete(key.to_string()),
            Step::LoadNext | Step::Plan | Step::Collect | Step::Keep(_) | Step::Complete | Step::Prune => return None,
            Step::Examine(..) | Step::Rewrite(..) | Step::Commit => return None,
            Step::DeleteEarlier | Step::DeleteAll(_) => return None,
        })
    }

    fn plan(&mut self) {
        let successors = self.successors();
        self.steps.extend(successors.into_iter().map(Step::GetLatest));
        if !self.taken_over().is_empty() {
            self.steps.push_back(Step::ListDonors);
        }
        self.steps.push_back(Step::Collect);

        let round = self.round.as_mut().expect("a round is under way");
        self.last_id = self.last_id.next(round.cut.time, self.run);
        round.id = self.last_id;
        round.previous_pieces = self.kept.first().map_or(0, |newest| newest.blobs().count());
    }

    fn collect(&mut self) {
        let round = self.round.as_mut().expect("a round is under way");
        let previous = Previous {
            manifest: self.kept.first(),
            completed_at: self.completed_at,
            missing: &self.missing,
            outdated: &self.examined.outdated,
        };

        match round.next_object(previous) {
            Some(Object { key, bytes, original: None }) => self.steps.extend([Step::Put(key, bytes), Step::Collect]),
            Some(Object { key, bytes, original: Some(original) }) => {
                self.steps.extend([Step::Copy(original, key, bytes), Step::Collect]);
            }
            None => {
                self.plan_rewrites();
                self.steps.push_back(Step::Commit);
            }
        }
    }

    /// Writes the image and the manifest if they have changed, and then `latest`.
    fn commit(&mut self) {
        let first_time = self.first_time();
        let is_fallback_outdated = self.is_fallback_outdated();
        let round = self.round.as_mut().expect("a round is under way");
        let metadata = round.cut.metadata.clone();

        // Rewritten pieces have a pack of their own: they have already outlived their neighbours once.
        self.steps.extend(round.close_pack().map(|pack| Step::Put(pack.key, pack.bytes)));

        let is_stored = |key: Key| !self.missing.contains(&key);
        let with_image = self
            .kept
            .first()
            .filter(|newest| self.image.as_ref() == Some(&metadata.image) && is_stored(newest.image.key(self.writer)));

        // The metadata offset does not count: the claim for each manifest raises it.
        let tail = round.cut.tail.as_ref().map(|tail| tail.start);
        let unchanged = with_image.filter(|newest| {
            newest.partitions.iter().eq(round.entries.values())
                && is_stored(Key::Manifest(self.writer, newest.id))
                && newest.tail.map(|start| (start.chain, start.next)) == tail.map(|start| (start.chain, start.next))
                // The newest backup never expires, so it must not be one with deleted records, or from a clock that ran
                // ahead.
                && newest.undo.is_empty()
                && newest.time <= round.cut.time
                && round.cut.undo.is_empty()
                && !is_fallback_outdated
        });

        let id = unchanged.map_or(round.id, |newest| newest.id);
        let period_ms = Some(self.limits.period_ms);
        let latest = Latest { id, time: round.cut.time, period_ms };
        if unchanged.is_none() {
            let image = match with_image {
                Some(newest) => newest.image,
                None => {
                    let (blob, Object { key, bytes, .. }) = round.own_object(compress(&metadata.image));
                    self.steps.push_back(Step::Put(key, bytes));
                    blob
                }
            };

            let existing: BTreeSet<PartitionId> = round.cut.partitions.iter().map(|partition| partition.id).collect();
            let mut previous = self.kept.first().into_iter().flat_map(|newest| &newest.partitions);
            let drops_topic = previous.any(|entry| entry.log_start < entry.end && !existing.contains(&entry.id));

            let manifest = Manifest {
                version: VERSION,
                cluster_id: metadata.cluster_id,
                writer: self.writer,
                id: round.id,
                time: round.cut.time,
                first_time: first_time.or(Some(round.cut.time)),
                is_consistent: round.cut.is_consistent,
                metadata_offset: metadata.offset,
                image,
                partitions: std::mem::take(&mut round.entries).into_values().collect(),
                tail,
                drops_topic,
                undo: round.cut.undo.drain(..).map(|(undo, _)| undo).collect(),
            };

            // Steps run in order, so the manifest becomes the base of later rounds only when it is stored.
            self.steps.push_back(Step::Put(Key::Manifest(self.writer, round.id), manifest.encode()));
            self.steps.push_back(Step::Keep(Box::new(manifest)));
        }

        // After the manifest that it names. It is written in an idle round too, to show that the broker runs.
        self.steps.extend([Step::Put(Key::Latest(self.writer), latest.encode()), Step::Complete]);
    }

    fn keep(&mut self, manifest: Manifest) {
        // An anchor has no round, and names the image of an earlier process.
        self.image = self.round.as_ref().map(|round| round.cut.metadata.image.clone());

        self.remember(&manifest);
        self.kept.insert(0, manifest);
        let count = if planted::is("only-the-newest-backup-is-kept") { 1 } else { KEPT };
        self.kept.truncate(count);
    }

    fn complete(&mut self) -> Action {
        self.begin_pruning();
        let round = self.round.as_mut().expect("a round is under way");
        let time = round.cut.time;
        self.completed_at = Some(time);

        if round.interrupted.is_empty() {
            self.interrupted.clear();
        }
        self.interrupted.append(&mut round.interrupted);

        let omitted = round.omitted.first().map(|first| match round.omitted.len() - 1 {
            0 => first.clone(),
            more => format!("{first} (and {more} more partitions)"),
        });
        Action::Completed { time, omitted }
    }
}
