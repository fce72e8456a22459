//! Consumer groups, one on each offsets partition, and the I/O of their coordinators.

use std::ops::Range;
use std::rc::{Rc, Weak};
use std::sync::Arc;

use stream_coordinator::{
    Effects, GroupCommand, GroupReply, Groups, Leadership, Load, LoadId, LogState, Notice, OpenLog, Shards,
};
use stream_log::{AppendOrigin, CheckedBatch, ReadBound};
use stream_partition::{Acks, Append};
use stream_types::{ErrorCode, LeaderEpoch, NodeId, Offset};

use super::config::Partition;
use super::consumers::{Consumer, FixedMetadata};
use super::process::{Hosted, Process, ProcessEvent, Token};
use super::storage_faults::has_met_damage;
use super::stream_threads::StreamThread;
use super::transactions::Caller;
use super::{Event, Replication};
use crate::broker::groups::config;
use crate::broker::judge::judge_group;
use crate::broker::member::Member;
use crate::broker::oracle::Oracle;
use crate::random::{Random, Stream};
use crate::violation::{Checked, Violation, promise};

pub(super) const MEMBERS: usize = 2;
/// Small, so that a load takes several reads.
pub(super) const LOAD_CHUNK_BYTES: usize = 1_500;

/// A member's request. When the network or the coordinator drops it, the member retries.
#[derive(Debug)]
pub(super) struct GroupRequest {
    pub(super) shard: usize,
    /// From [`MEMBERS`] on, a member of the consumer or streams protocol.
    pub(super) member: usize,
    pub(super) command: GroupCommand,
}

/// Who waits for a group coordinator.
#[derive(Debug)]
pub(super) enum GroupToken {
    Member(Rc<GroupRequest>),
    Transaction(Caller),
    /// The leader that reads the position of the group of `hold`; `None` for that group's commits.
    Hold {
        leader: Option<NodeId>,
    },
}

/// The members of one group with their requests in flight, and what they were told.
#[derive(Debug)]
pub(super) struct Group {
    members: [(Member, Weak<GroupRequest>); MEMBERS],
    pub(super) consumers: Vec<Consumer>,
    pub(super) threads: Vec<StreamThread>,
    oracle: Oracle,
    /// The members send nothing during this time.
    pub(super) pause: Range<u64>,
}

impl Group {
    pub(super) fn new() -> Group {
        let members = std::array::from_fn(|number| (Member::new(format!("member-{number}")), Weak::new()));
        Group { members, consumers: Vec::new(), threads: Vec::new(), oracle: Oracle::default(), pause: 0..0 }
    }

    /// The offsets partition has lost records. The consumers stay: they must recover from that by themselves.
    pub(super) fn forget_history(&mut self) {
        *self = Group {
            consumers: std::mem::take(&mut self.consumers),
            threads: std::mem::take(&mut self.threads),
            ..Group::new()
        };
    }
}

pub(super) fn shards(seed: u64) -> Shards<Groups<GroupToken>> {
    let mut random = Random::new(seed, Stream::Machines);
    Shards::new(move || Groups::new(Arc::new(config()), random.draw()).with_metadata(Arc::new(FixedMetadata)))
}

pub(super) fn log_state(hosted: Option<&Hosted>) -> LogState {
    let Some(hosted) = hosted else { return LogState::Opening };
    let reader = hosted.reader();
    LogState::Open(OpenLog {
        leader_epoch: hosted.replica.leader_epoch(),
        log_start: reader.log_start(),
        high_watermark: reader.high_watermark(),
        log_end: reader.log_end(),
        batch_bytes_max: 1 << 20,
    })
}

fn leadership(process: &Process, partition: Partition) -> Option<Leadership> {
    let (state, topic_id) = (partition.state(&process.image), partition.topic_id(&process.image));
    let leadership = Leadership { topic_id, epoch: state.leader_epoch, is_sole_replica: state.replicas.len() == 1 };
    (state.leader == Some(process.node)).then_some(leadership)
}

impl Replication<'_> {
    pub(super) fn wake_member(&mut self, shard: usize, number: usize) {
        self.schedule.at(self.millis + self.workload_random.between(10, 120), Event::WakeMember { shard, number });
        if self.groups[shard].pause.contains(&self.millis) {
            return;
        }
        if number >= MEMBERS {
            return match self.groups[shard].threads.is_empty() {
                true => self.wake_consumer(shard, number),
                false => self.wake_stream_thread(shard, number),
            };
        }
        let Some(coordinator) = self.find_leader(Partition::OFFSETS[shard]) else { return };
        let (member, in_flight) = &mut self.groups[shard].members[number];
        if in_flight.strong_count() == 0 {
            member.ask_again();
        }
        let Some(command) = member.wake(&mut self.workload_random, self.millis) else { return };
        let request = Rc::new(GroupRequest { shard, member: number, command });
        *in_flight = Rc::downgrade(&request);
        self.send(coordinator, &[], ProcessEvent::Group(request));
    }

    pub(super) fn handle_group_request(&mut self, process: &mut Process, request: Rc<GroupRequest>) {
        process.shards.handle(
            self.now(process),
            request.shard as i32,
            request.command.clone(),
            GroupToken::Member(request),
        );
    }

    pub(super) fn elect_coordinators(&self, process: &mut Process) {
        for (shard, partition) in (0..).zip(Partition::OFFSETS) {
            match leadership(process, partition) {
                Some(leadership) => process.shards.elected(self.now(process), shard, leadership),
                None => process.shards.resigned(shard),
            }
        }
        match self.config.queue.and_then(|_| leadership(process, Partition::ShareState)) {
            Some(leadership) => process.share.shards.elected(self.now(process), 0, leadership),
            None => process.share.shards.resigned(0),
        }
        match self.config.has_transactions.then(|| leadership(process, Partition::Transactions)).flatten() {
            Some(leadership) => process.coordinator.shards.elected(self.now(process), 0, leadership),
            None => process.coordinator.shards.resigned(0),
        }
    }

    pub(super) fn poll_coordinator(&mut self, process: &mut Process) -> Checked {
        let now = self.now(process);
        // As the broker does. Only stream threads that expire together write more than a segment at once.
        for (shard, partition) in (0..).zip(Partition::OFFSETS) {
            if !self.groups[shard as usize].threads.is_empty() {
                process.shards.limit_batches(shard, partition.log_config().segment_bytes_max as usize);
            }
        }
        let Effects { reads, appends, replies, notices, events, .. } =
            process.shards.poll(now, |shard| log_state(process.replicas.get(&Partition::OFFSETS[shard as usize])));
        events.iter().for_each(|event| self.note(format_args!("{event}")));
        for (shard, notice) in notices {
            if has_met_damage(process, Partition::OFFSETS[shard as usize], &notice) {
                continue;
            }
            promise!(
                matches!(notice, Notice::Loaded { .. }),
                "coordinator {shard} on broker {}: {notice:?}",
                process.node
            );
            self.trace.outcome("replication/coordinator-loaded");
        }
        self.audit_loads(process, !reads.is_empty())?;
        for load in reads {
            let delay = self.schedule.random().between(1, 30);
            self.after(delay, process, ProcessEvent::CoordinatorRead(Box::new(load)));
        }
        for (id, append) in appends {
            let delay = self.schedule.random().below(8);
            self.after(delay, process, ProcessEvent::CoordinatorAppend(id, append));
        }
        for (token, reply) in replies {
            let request = match token {
                GroupToken::Member(request) => request,
                GroupToken::Hold { leader } => {
                    if let Some(leader) = leader {
                        self.send_position(process.node, leader, reply.ok());
                    }
                    continue;
                }
                GroupToken::Transaction(caller) => {
                    self.handle_group_reply(process, caller, reply);
                    continue;
                }
            };
            let hosted = process.replicas.get(&Partition::OFFSETS[request.shard]);
            if let (Ok(reply), Some(hosted)) = (reply, hosted) {
                self.deliver_group_reply(&request, &reply, hosted.replica.leader_epoch())?;
            }
        }
        Ok(())
    }

    pub(super) fn read_for_coordinator(&self, process: &mut Process, mut load: Load<Groups<GroupToken>>) {
        let Some(hosted) = process.replicas.get(&Partition::OFFSETS[load.id().shard as usize]) else { return };
        load.read(|offset| hosted.reader().read_intact(offset, LOAD_CHUNK_BYTES, ReadBound::LogEnd));
        process.shards.read_finished(self.now(process), load);
    }

    pub(super) fn append_for_coordinator(
        &mut self,
        process: &mut Process,
        id: LoadId,
        append: stream_coordinator::Append,
    ) -> Checked {
        let (partition, now) = (Partition::OFFSETS[id.shard as usize], self.now(process));
        let base_offset = self.append_for_shard(process, partition, id, append);
        let is_expected = base_offset.is_none_or(|offset| process.shards.appended(now, id, offset));
        promise!(
            is_expected,
            "{partition:?}: the log on broker {} has records that its coordinator does not know",
            process.node
        );
        Ok(())
    }

    /// Returns where the log has placed the batch, unless it has refused it.
    pub(super) fn append_for_shard(
        &mut self,
        process: &mut Process,
        partition: Partition,
        id: LoadId,
        append: stream_coordinator::Append,
    ) -> Option<Offset> {
        let base_offset = Rc::default();
        let token = Token::Coordinator { partition, id, end: append.end, base_offset: Rc::clone(&base_offset) };
        let batch = CheckedBatch::trusted(append.batch).expect("the coordinator builds valid batches");
        let append = Append {
            batch,
            origin: AppendOrigin::Coordinator,
            acks: Acks::All,
            leader_epoch: Some(append.leader_epoch),
            token,
        };
        let effects = process.replicas.get(&partition)?.replica.writer().append(self.now(process), vec![append]);
        self.carry_out(process, partition, effects);
        base_offset.get()
    }

    fn deliver_group_reply(&mut self, request: &Rc<GroupRequest>, reply: &GroupReply, epoch: LeaderEpoch) -> Checked {
        if let GroupReply::Streams(reply) = reply {
            return self.deliver_streams_reply(request, reply, epoch);
        }
        if let GroupReply::ConsumerHeartbeat(reply) = reply {
            return self.deliver_consumer_reply(request, reply, epoch);
        }
        let partition = Partition::OFFSETS[request.shard];
        // As in Kafka, a replaced coordinator serves stale reads until it learns of its successor. Its commits do count.
        let history = self.history(partition);
        let counts = history.epoch() == epoch || history.counts(epoch) && matches!(reply, GroupReply::CommitOffsets(_));
        let Group { members, oracle, .. } = &mut self.groups[request.shard];
        let (member, in_flight) = &mut members[request.member];
        if !counts || !in_flight.ptr_eq(&Rc::downgrade(request)) {
            return Ok(());
        }
        judge_group(oracle, member.generation, &member.member_id, &request.command, reply)
            .map_err(|violation| Violation(format!("{partition:?}: {violation}")))?;
        member.answered(reply);
        if let GroupReply::CommitOffsets(reply) = reply
            && reply.topics.iter().flat_map(|topic| &topic.partitions).any(|result| result.error == ErrorCode::None)
        {
            self.trace.outcome("replication/offsets-committed");
            self.unserved.remove(&partition);
        }
        Ok(())
    }
}
