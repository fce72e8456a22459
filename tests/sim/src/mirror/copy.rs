//! The standby's fetchers and its mirror coordinator, on a network that loses and delays.

use std::sync::Arc;

use stream_coordinator::{GroupCommand, GroupReply};
use stream_log::ReadBound;
use stream_metadata::commands::mirror::{AlterMirrors, LeaderEvent};
use stream_mirror::{
    BatchSummary, ClusterProgress, Fetched, GroupCopier, PromotionGate, Query, Request, Response, SourceEnd,
    SourceGroup, Step, Survey, group_scope, rejoin,
};
use stream_types::mirror::{GroupScope, LocalGroup, MirrorState, OffsetCopy};
use stream_types::{LeaderEpoch, Offset, PartitionIndex, WallMillis};

use super::node::{Node, failed};
use super::{PARTITIONS, World};
use crate::violation::Checked;

#[derive(Default)]
pub(super) struct Link {
    pub(super) down_until: WallMillis,
    in_flight: Vec<(WallMillis, Message)>,
    copier: GroupCopier,
    pub(super) gate: PromotionGate,
}

enum Message {
    Response { node: usize, leader_epoch: LeaderEpoch, request: Request, response: Response },
    Command(AlterMirrors),
    Offsets(GroupScope, OffsetCopy),
}

impl World<'_> {
    pub(super) fn copy(&mut self) -> Checked {
        if self.random.chance(10) {
            self.link.down_until =
                self.link.down_until.max(WallMillis(self.now.wall.0 + self.random.between(500, 4_000) as i64));
        }
        if self.random.chance(3) {
            self.trace.note(format_args!("the mirror coordinator restarts"));
            (self.link.copier, self.link.gate) = Default::default();
        }
        for node in 0..self.standby.nodes.len() {
            self.poll(node);
            self.fetch(node)?;
        }
        if self.random.chance(300) {
            self.round()?;
        }
        let now = self.now.wall;
        let due: Vec<_> = self.link.in_flight.extract_if(.., |(at, _)| *at <= now).collect();
        due.into_iter().try_for_each(|(_, message)| self.deliver(message))
    }

    fn send(&mut self, message: Message) {
        let delay = if self.random.chance(200) { self.random.between(200, 5_000) } else { 0 };
        if !self.random.chance(50) {
            self.link.in_flight.push((WallMillis(self.now.wall.0 + delay as i64), message));
        }
    }

    fn deliver(&mut self, message: Message) -> Checked {
        match message {
            Message::Response { node, leader_epoch, request, response } => {
                let node = &mut self.standby.nodes[node];
                let mirror = node.mirror.as_mut().filter(|mirror| mirror.leader_epoch() == leader_epoch);
                if let Some(append) = mirror.and_then(|mirror| mirror.on_response(self.now, request, response)) {
                    node.append_mirrored(self.now, &append);
                    self.trace.note(format_args!(
                        "broker {} copies partition {} up to {}",
                        node.id,
                        node.index,
                        node.log().log_end()
                    ));
                }
            }
            Message::Command(command) => self.standby.alter(self.now, command)?,
            Message::Offsets(scope, copy) if self.standby.state().is_some_and(MirrorState::is_mirror) => {
                self.trace.note(format_args!("{copy:?}"));
                let is_stored = self.standby.call_groups(self.now, GroupCommand::CopyOffsets(Arc::new(scope), copy))
                    == GroupReply::CopyOffsets(true);
                self.trace.outcome(if is_stored { "mirror/offsets-copied" } else { "mirror/offsets-refused" });
            }
            Message::Offsets(..) => {}
        }
        Ok(())
    }

    fn poll(&mut self, node: usize) {
        let node = &mut self.standby.nodes[node];
        match node.mirror.as_mut().and_then(|mirror| mirror.poll(self.now.wall)) {
            Some(Step::Append(append)) => node.append_mirrored(self.now, &append),
            Some(Step::Report(report)) => {
                self.trace
                    .note(format_args!("broker {} reports {:?} of partition {}", node.id, report.event, node.index));
                if matches!(report.event, Some(LeaderEvent::Missed { .. })) {
                    self.trace.outcome("mirror/overtaken");
                }
                self.send(Message::Command(AlterMirrors::Reports(vec![report])));
            }
            None => {}
        }
    }

    fn fetch(&mut self, node: usize) -> Checked {
        let own = &mut self.standby.nodes[node];
        let log = Arc::clone(own.log());
        let Some(mirror) = &mut own.mirror else { return Ok(()) };
        let Some(source) = self.primary.leader(own.index).filter(|_| self.link.down_until <= self.now.wall) else {
            mirror.on_error(self.now.monotonic, "unreachable".to_owned());
            return Ok(());
        };
        mirror.set_source_epoch(source.replica.leader_epoch());
        if let Some(start) = mirror.doubtful_start() {
            mirror.on_start_checked(start, start);
        }
        let Some(request) = mirror.request(self.now) else { return Ok(()) };
        let own_last =
            if request.compares() { BatchSummary::before(&log, request.log_end).map_err(failed)? } else { None };
        let (leader_epoch, response) = (mirror.leader_epoch(), respond(source, request.query, own_last));
        self.send(Message::Response { node, leader_epoch, request, response });
        Ok(())
    }

    fn round(&mut self) -> Checked {
        let (now, image) = (self.now, Arc::clone(&self.standby.image));
        let rejoining = group_scope(&image, true);
        if !rejoining.topics.is_empty() {
            for copy in self
                .standby
                .groups(now, rejoining.since)
                .values()
                .filter_map(|group| rejoin::lowered_offsets(&image, group))
            {
                self.deliver(Message::Offsets(rejoining.clone(), copy))?;
            }
            return self.standby.alter(now, AlterMirrors::Transitions(rejoin::completions(&image)));
        }
        let Some(survey) = self.survey() else { return Ok(()) };
        let mirrors = self.standby.nodes.iter_mut().filter_map(|node| node.mirror.as_mut());
        let progress: ClusterProgress = mirrors.map(|mirror| mirror.progress(now.wall)).collect();
        self.link.copier.offer(&survey);
        if let Some(due) = self.link.copier.take_due(&image, &progress) {
            due.copies.into_iter().for_each(|copy| self.send(Message::Offsets(due.scope.clone(), copy)));
        }
        self.send(Message::Command(AlterMirrors::MarkGroups { groups: survey.newly_moved(), have_moved: true }));
        let stops = self.link.gate.review(now.monotonic, &survey, &progress);
        self.send(Message::Command(AlterMirrors::Transitions(stops)));
        Ok(())
    }

    fn survey(&mut self) -> Option<Survey> {
        self.standby.state().filter(|state| state.is_copying() && self.link.down_until <= self.now.wall)?;
        let (began, image) = (self.now, Arc::clone(&self.standby.image));
        let local_groups = self.standby.groups(began, group_scope(&image, false).since);
        let as_source = |group: LocalGroup| {
            (group.id, SourceGroup { offsets: group.offsets.into_iter().collect(), ..Default::default() })
        };
        let source_groups = self.primary.groups(began, began.wall).into_values().map(as_source).collect();
        let end = |index: PartitionIndex| {
            let (log, leader_epoch) =
                (self.primary.settled_log(index)?, self.primary.leader(index)?.replica.leader_epoch());
            Some(SourceEnd {
                high_watermark: log.high_watermark(),
                last_stable: log.last_stable_offset(),
                leader_epoch,
            })
        };
        let ends = Some(self.standby.topic()?.id).zip(PARTITIONS.into_iter().map(end).collect()).into_iter().collect();
        Some(Survey { began, image, local_groups, source_groups, ends, ..Survey::default() })
    }
}

fn respond(source: &Node, query: Query, own_last: Option<BatchSummary>) -> Response {
    let (log_start, high_watermark) = (source.log().log_start(), source.log().high_watermark());
    match query {
        Query::Fetch(offset) => source.read(offset, ReadBound::HighWatermark).map_or(Response::OutOfRange, |records| {
            Response::Records(Fetched { log_start, high_watermark, records, is_first: true, own_last })
        }),
        Query::EpochEnd(epoch) => {
            Response::EpochEnd(source.replica.end_of_epoch(epoch).map_or(Offset::NONE, |(_, end)| end))
        }
        Query::Bounds if source.replica.is_settled() => Response::Bounds { start: log_start, end: high_watermark },
        Query::Bounds => Response::Error("OFFSET_NOT_AVAILABLE".to_owned()),
    }
}
