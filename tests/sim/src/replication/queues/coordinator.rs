//! The I/O of the share coordinator and of the dead-letter topic. Each has one partition.

use stream_codec::batch::BatchBuilder;
use stream_coordinator::share_state::{StateCommand, StateReply};
use stream_coordinator::{Effects, Notice};
use stream_log::{AppendOrigin, ReadBound};
use stream_partition::{Acks, Append};
use stream_types::Offset;
use stream_types::share::ShareKey;

use super::{Call, ShareEvent};
use crate::broker::partition::check;
use crate::replication::Replication;
use crate::replication::config::Partition;
use crate::replication::groups::log_state;
use crate::replication::process::{Process, ProcessEvent, Token};
use crate::violation::{Checked, promise};

const LOAD_CHUNK_BYTES: usize = 4096;

impl Replication<'_> {
    pub(in crate::replication) fn handle_share_event(&mut self, process: &mut Process, event: ShareEvent) -> Checked {
        let (now, source) = (self.now(process), self.source());
        match event {
            ShareEvent::Fetch(demand) => self.acquire(process, demand)?,
            ShareEvent::Acknowledge(owner, acknowledgements) => self.acknowledge(process, &owner, &acknowledgements),
            ShareEvent::StateResponse(number, result) => self.handle_state_response(process, number, result),
            ShareEvent::DeadLettersWritten(number) => self.finish_dead_letters(process, number),
            ShareEvent::AppendDeadLetters(call, offsets) => self.append_dead_letters(process, call, &offsets),
            ShareEvent::Operate(call, operation) => {
                let key = ShareKey {
                    group_id: "workers".into(),
                    topic_id: source.topic_id(&process.image),
                    partition: source.index(),
                };
                process.share.shards.handle(now, 0, StateCommand::Operate(key, operation), call);
            }
            ShareEvent::Read(mut load) => {
                let Some(hosted) = process.replicas.get(&Partition::ShareState) else { return Ok(()) };
                load.read(|offset| hosted.reader().read_intact(offset, LOAD_CHUNK_BYTES, ReadBound::LogEnd));
                process.share.shards.read_finished(now, *load);
            }
            ShareEvent::Append(id, append) => {
                let base_offset = self.append_for_shard(process, Partition::ShareState, id, append);
                let is_expected = base_offset.is_none_or(|offset| process.share.shards.appended(now, id, offset));
                promise!(
                    is_expected,
                    "the log on broker {} has records that its share coordinator does not know",
                    process.node
                );
            }
        }
        Ok(())
    }

    pub(in crate::replication) fn poll_share_coordinator(&mut self, process: &mut Process) -> Checked {
        let now = self.now(process);
        process.share.shards.tick(now);
        let Effects { reads, appends, replies, notices, .. } =
            process.share.shards.poll(now, |_| log_state(process.replicas.get(&Partition::ShareState)));
        for (_, notice) in notices {
            promise!(
                matches!(notice, Notice::Loaded { .. }),
                "the share coordinator on broker {}: {notice:?}",
                process.node
            );
        }
        let reads = reads.into_iter().map(|load| ShareEvent::Read(Box::new(load)));
        for event in reads.chain(appends.into_iter().map(|(id, append)| ShareEvent::Append(id, append))) {
            let delay = self.schedule.random().below(8);
            self.after(delay, process, ProcessEvent::Share(Box::new(event)));
        }
        // The leader's timeout covers a coordinator that is not available.
        for (call, reply) in replies {
            if let Ok(StateReply::Result(result)) = reply {
                self.unserved.remove(&Partition::ShareState);
                self.send_share_event(process, call.sender, ShareEvent::StateResponse(call.number, result));
            }
        }
        Ok(())
    }

    pub(in crate::replication) fn dead_letters_committed(&mut self, process: &Process, call: Call) {
        self.unserved.remove(&Partition::DeadLetters);
        self.send_share_event(process, call.sender, ShareEvent::DeadLettersWritten(call.number));
    }

    fn append_dead_letters(&mut self, process: &mut Process, call: Call, offsets: &[Offset]) {
        let Some(hosted) = process.replicas.get(&Partition::DeadLetters) else { return };
        let mut builder = BatchBuilder::new();
        offsets
            .iter()
            .for_each(|offset| builder.push(self.millis as i64, None, Some(&offset.get().to_be_bytes()), &[]));
        let (batch, token) = (check(builder.build().expect("small records make a batch")), Token::DeadLetters(call));
        let append = Append { batch, origin: AppendOrigin::Client, acks: Acks::All, leader_epoch: None, token };
        let effects = hosted.replica.writer().append(self.now(process), vec![append]);
        self.carry_out(process, Partition::DeadLetters, effects);
    }
}
