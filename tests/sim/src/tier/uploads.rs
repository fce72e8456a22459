//! Drives the uploaders as `stream_store::tier` does, against the faulty store and a controller that responds late or never.

use std::collections::BTreeMap;
use std::sync::Arc;

use stream_codec::stored::metadata::RemoveTopicRecord;
use stream_metadata::commands::{CommitManifest, Controller};
use stream_metadata::config_def::StaticConfig;
use stream_store_logic::tier::{
    Action, CopiedSegment, CopyError, OldestBackup, Outcome, PartitionView, SegmentCopy, SegmentId, TierPolicy,
    TopicRemoval, Uploader,
};
use stream_types::{LeaderEpoch, NodeId, TieredRange};

use super::cluster::leader_of;
use super::replica::failed;
use super::{KEY, TICK, World};
use crate::store::{DEADLINE, Request, Response};
use crate::violation::{Checked, promise};

/// The pause between rounds (milliseconds).
const INTERVAL: u64 = 500;

/// The uploader of one leader epoch in one process.
pub(super) struct Leadership {
    epoch: LeaderEpoch,
    pub(super) uploader: Uploader,
    /// The request that it waits for.
    waiting: Option<Token>,
    /// The outcome of a copy, should its write succeed.
    copied: Option<CopiedSegment>,
    next_round: u64,
}

/// A broker, and when it sent the request.
pub(super) type Token = (usize, u64);

#[derive(Debug)]
pub(super) enum Message {
    Commit(Token, TieredRange),
    /// With the image that the broker has once it gets the response.
    Outcome(Token, Outcome, usize),
}

impl World<'_> {
    pub(super) fn policy(&self, index: usize) -> TierPolicy {
        let replica = &self.replicas[index];
        let image = &self.images[replica.seen];
        TierPolicy {
            committed: image.tiered(KEY.topic_id, KEY.partition),
            sequence: image.tiered_sequence(KEY.topic_id, KEY.partition),
            is_copy_enabled: true,
            copy_lag_ms: Some(self.config.copy_lag_ms),
            copy_lag_bytes: None,
            retention_ms: self.config.retention_ms,
            retention_bytes: self.config.retention_bytes,
            archive_limit: self.config.has_archive.then_some(self.archived),
            backups: self.config.has_backups.then_some(replica.backups),
            oldest_backup: self.oldest_backup().map(|oldest| OldestBackup {
                sequence: self.images[oldest].tiered_sequence(KEY.topic_id, KEY.partition),
                start: self.images[oldest].tiered(KEY.topic_id, KEY.partition).map(|range| range.start),
            }),
        }
    }

    pub(super) fn step_uploader(&mut self, index: usize) -> Checked {
        let (now, policy, replica) = (self.now(), self.policy(index), &mut self.replicas[index]);
        let epoch =
            leader_of(&self.images[replica.seen]).filter(|(leader, _)| *leader == index).map(|(_, epoch)| epoch);
        if replica.leadership.as_ref().map(|leadership| leadership.epoch) != epoch {
            replica.leadership = epoch.map(|epoch| {
                let uploader = Uploader::new(KEY, epoch, self.config.page_segments);
                Leadership { epoch, uploader, waiting: None, copied: None, next_round: 0 }
            });
        }
        let reader = replica.reader();
        let is_ready =
            |leadership: &&mut Leadership| leadership.waiting.is_none() && self.millis >= leadership.next_round;
        let Some(leadership) = replica.leadership.as_mut().filter(is_ready) else { return Ok(()) };
        let view = PartitionView::of(&reader, policy).map_err(failed)?;
        let Some(action) = leadership.uploader.next(now, &view) else {
            leadership.next_round = self.millis + INTERVAL;
            return Ok(());
        };
        let token = (index, self.millis);
        leadership.waiting = Some(token);
        match action {
            Action::Copy(id) => {
                if view.closed.iter().any(|segment| segment.base < id.base && segment.end == id.end) {
                    self.trace.outcome("tier/rest-of-a-segment");
                }
                return self.copy(token, id);
            }
            Action::Commit(range) => self.send_commit(token, range),
            other => self.request(token, other),
        }
        Ok(())
    }

    pub(super) fn deliver(&mut self) -> Checked {
        for (token, response) in self.store.poll(self.millis) {
            self.complete(token, outcome_of(response));
        }
        while let Some((_, message)) = self.messages.next_before(self.millis + 1) {
            match message {
                Message::Commit(token, range) => self.decide(token, range)?,
                Message::Outcome(token, outcome, image) => {
                    self.see(token.0, image);
                    self.complete(token, outcome);
                }
            }
        }
        Ok(())
    }

    /// Deletes the topic. Nothing of it may stay in the store.
    pub(super) fn remove_topic(&mut self) -> Checked {
        self.record(&[RemoveTopicRecord { topic_id: KEY.topic_id }.into()])?;
        promise!(self.image().deleted_tiered_topics().eq([KEY.topic_id]), "the deleted topic is not remembered");
        let mut removal = TopicRemoval::new(self.now().monotonic, KEY.topic_id);
        for _ in 0..2_000 {
            if let Some(action) = removal.next(self.now().monotonic, None) {
                self.request((0, self.millis), action);
            }
            self.millis += TICK;
            for (_, response) in
                self.store.poll(self.millis).into_iter().filter(|(token, _)| token.1 + TICK == self.millis)
            {
                removal.complete(self.now().monotonic, outcome_of(response));
            }
            if removal.is_complete() {
                let left: Vec<_> = self.store.objects().keys().collect();
                promise!(left.is_empty(), "objects of the deleted topic are left: {left:?}");
                self.trace.outcome("tier/topic-removed");
                return Ok(());
            }
        }
        Err(failed("the removal of the topic does not end"))
    }

    fn copy(&mut self, token: Token, id: SegmentId) -> Checked {
        let mut copy = SegmentCopy::new(self.replicas[token.0].reader(), id);
        let (mut object, chunk_bytes) = (Vec::new(), self.random.between(1, 600) as usize);
        let copied = loop {
            if copy.is_complete() {
                break copy.finish(self.now().wall);
            }
            if let Err(error) = copy.read_into(&mut object, chunk_bytes) {
                break Err(error);
            }
        };
        match copied {
            Ok(copied) => {
                self.replicas[token.0].leadership.as_mut().expect("it copies").copied = Some(copied);
                self.request(token, Action::Put(KEY.log(&id), object.into()));
            }
            Err(CopyError::LogChanged) => self.complete(token, Outcome::Failed),
            Err(_) if self.replicas[token.0].reader().lacks_tiered_state() => {
                self.restore_tiered_state(token.0)?;
                self.complete(token, Outcome::Failed);
            }
            Err(error) => return Err(failed(error)),
        }
        Ok(())
    }

    fn request(&mut self, token: Token, action: Action) {
        let (verb, key, request) = match action {
            Action::Get(key) => ("reads", key.clone(), Request::Get { key }),
            Action::Put(key, bytes) => ("writes", key.clone(), Request::Put { key, bytes }),
            Action::List(directory) => ("lists", String::new(), Request::List { prefix: directory + "/" }),
            Action::Delete(key) => {
                self.trace.outcome("tier/object-deleted");
                ("deletes", key.clone(), Request::Delete { key })
            }
            Action::Copy(_) | Action::Commit(_) => unreachable!("these are no plain requests"),
        };
        if key.contains("/page-") {
            self.trace.outcome("tier/page");
        }
        self.note(format_args!("{} {verb} {key}", token.0));
        self.store.submit(self.millis, token, request, self.trace);
    }

    /// The broker gives up after a deadline, while the command may be lost, late or already decided.
    fn send_commit(&mut self, token: Token, range: TieredRange) {
        self.messages.at(self.millis + DEADLINE, Message::Outcome(token, Outcome::Failed, 0));
        let delay = if self.is_faulty && self.random.chance(200) { self.random.between(1, 4 * DEADLINE) } else { 1 };
        if !(self.is_faulty && self.random.chance(100)) {
            self.messages.at(self.millis + delay, Message::Commit(token, range));
        }
    }

    fn decide(&mut self, token: Token, range: TieredRange) -> Checked {
        let broker_id = NodeId(token.0 as i32);
        let config = Arc::new(StaticConfig::new(broker_id, BTreeMap::new()));
        let command = CommitManifest { broker_id, topic_id: KEY.topic_id, partition: KEY.partition, range };
        let decision = Controller::new(Arc::clone(self.image()), config).commit_manifest(&command);
        self.note(format_args!("{broker_id} commits {range:?}: {:?}", decision.reply));
        if !decision.records.is_empty() {
            self.check_commit(token.0, range)?;
            self.record(&decision.records)?;
            self.check()?;
        }
        self.trace.outcome(if decision.reply.is_ok() { "tier/committed" } else { "tier/commit-refused" });
        if self.is_faulty && self.random.chance(150) {
            self.trace.outcome("tier/commit-response-lost");
            return Ok(());
        }
        let outcome = if decision.reply.is_ok() { Outcome::Done } else { Outcome::Refused };
        self.messages.at(self.millis + 1, Message::Outcome(token, outcome, self.images.len() - 1));
        Ok(())
    }

    fn complete(&mut self, token: Token, outcome: Outcome) {
        let now = self.now();
        let leadership = self.replicas[token.0].leadership.as_mut();
        let Some(leadership) = leadership.filter(|leadership| leadership.waiting == Some(token)) else { return };
        leadership.waiting = None;
        let outcome = match (outcome, leadership.copied.take()) {
            (Outcome::Done, Some(copied)) => Outcome::Copied(copied),
            (outcome, _) => outcome,
        };
        leadership.uploader.complete(now, outcome);
    }
}

fn outcome_of(response: Response) -> Outcome {
    match response {
        Response::Done => Outcome::Done,
        Response::Object(object) => Outcome::Object(object),
        Response::Keys(keys) => Outcome::Keys(keys),
        Response::AlreadyExists | Response::NotFound | Response::Failed => Outcome::Failed,
    }
}
