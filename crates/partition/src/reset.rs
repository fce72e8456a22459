//! Resetting a follower's log: all its records go, and it continues at another offset.
//!
//! A Fetch tells the leader that the follower has every record below the fetch offset. During a reset, and after one that failed, the
//! follower's log end is that of records which may be gone. So it sends no Fetch until a reset has succeeded.

use stream_log::{Log, LogError};
use stream_replication::Phase;
use stream_types::planted;

use crate::replica::{Replica, Writer};
use crate::role::{Role, end_of};

impl<Token> Replica<Token> {
    /// Runs `reset` on the log of a follower, whose lock the caller holds.
    pub(crate) fn reset_log(
        &self,
        log: &mut Log,
        reset: impl FnOnce(&mut Log) -> Result<(), LogError>,
    ) -> Result<(), LogError> {
        let is_resetting = !planted::is("a-follower-fetches-during-a-reset");
        if !is_resetting {
            self.recovery(|state| state.advance(Phase::AwaitsCopy, Phase::Serving));
        }
        let was_resetting = std::mem::replace(&mut self.state.lock().is_resetting, is_resetting);
        if let Err(error) = reset(log) {
            // A log that lacked space and is still online has not changed. The next response starts the reset again.
            if error.is_no_space() && log.reader().offline().is_none() {
                self.state.lock().is_resetting = was_resetting;
            }
            return Err(error);
        }
        // One lock for both, so that the next Fetch has the new log end.
        let mut state = self.state.lock();
        let Role::Following(follower) = &mut state.role else { unreachable!("roles change under the log's lock") };
        follower.truncated(end_of(&log.reader()));
        state.is_resetting = false;
        Ok(())
    }
}

impl<Token> Writer<'_, Token> {
    /// Whether the last reset has failed. No response will lead to another, so the caller has to treat the log as damaged.
    pub fn has_failed_reset(&self) -> bool {
        self.replica.state.lock().is_resetting
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use stream_codec::batch::BatchBuilder;
    use stream_disk::memory::MemoryDisk;
    use stream_log::LogState;
    use stream_replication::{FetchResult, FlushPolicy};
    use stream_types::{LeaderEpoch, NodeId, Now, Offset, PartitionIndex, TopicPartition, Uuid, WallMillis};

    use super::*;
    use crate::dirs::tests::config;
    use crate::role::ReplicaConfig;
    use crate::{Assignment, FetchedPartition, RemoteStart};

    /// Resets the log, and calls the hook in the middle of that; whether it succeeded.
    type Reset = fn(&Replica<()>, &dyn Fn(Offset) -> Result<(), LogError>) -> bool;

    /// Each way to a reset, and the log end after it.
    const RESETS: [(Reset, Offset); 3] = [(repair, Offset(0)), (out_of_range, Offset(7)), (tiered, Offset(9))];

    fn repair(replica: &Replica<()>, hook: &dyn Fn(Offset) -> Result<(), LogError>) -> bool {
        replica.writer().discard_damaged(Now::default(), Offset::ZERO, hook).is_ok()
    }

    fn out_of_range(replica: &Replica<()>, hook: &dyn Fn(Offset) -> Result<(), LogError>) -> bool {
        let result = FetchResult::OutOfRange { log_start: Offset(7), log_end: Offset(20) };
        let position = replica.next_fetch().expect("it fetches");
        let response = FetchedPartition { position, result, records: Bytes::new(), samples: Vec::new() };
        replica.writer().follow(Now::default(), &response, || Offset::ZERO, hook).0.is_ok()
    }

    fn tiered(replica: &Replica<()>, hook: &dyn Fn(Offset) -> Result<(), LogError>) -> bool {
        let state = LogState { offset: Offset(9), epochs: Vec::new(), producers: Bytes::new() };
        let start = RemoteStart { position: replica.next_fetch().expect("it fetches"), log_start: Offset(0), state };
        replica.writer().restart_tiered(Now::default(), &start, hook).is_ok()
    }

    fn assignment(leader: Option<NodeId>) -> Assignment {
        Assignment { leader, replicas: vec![NodeId(1), NodeId(2)], ..Assignment::alone(NodeId(1), LeaderEpoch(0)) }
    }

    /// A follower with one record.
    fn follower() -> Replica<()> {
        let id = TopicPartition::new("t", PartitionIndex(0));
        let replica = Replica::new(id, Uuid([1; 16]), assignment(Some(NodeId(1))));
        let log = Log::create(Arc::new(MemoryDisk::new(1)), "/t-0".as_ref(), replica.topic_id, config(), WallMillis(0));
        let mut log = log.expect("creates");
        let mut batch = BatchBuilder::new();
        batch.push(0, None, Some(b"v"), &[]);
        log.append_replicated(Now::default(), &batch.build().expect("builds"), &[]).expect("appends");
        // Nobody would run its syncs here, and a reset waits for those.
        let replica_config =
            ReplicaConfig { node: NodeId(2), flush_policy: FlushPolicy::Never, flush_messages: i64::MAX };
        replica.activate(Now::default().monotonic, log, replica_config, Offset::ZERO);
        assert_eq!(fetch_offset(&replica), Some(Offset(1)));
        replica
    }

    fn fetch_offset(replica: &Replica<()>) -> Option<Offset> {
        replica.next_fetch().map(|position| position.fetch_offset)
    }

    #[test]
    fn no_fetch_is_sent_during_a_reset() {
        for (reset, log_end) in RESETS {
            let replica = follower();
            assert!(reset(&replica, &|_| {
                assert_eq!(fetch_offset(&replica), None);
                Ok(())
            }));
            assert_eq!(fetch_offset(&replica), Some(log_end));
        }
    }

    #[test]
    fn a_fetch_does_not_report_the_log_start_from_before_a_reset() {
        let replica = follower();
        replica.set_saved_log_start(Offset(1));
        assert!(repair(&replica, &|_| Ok(())));
        assert_eq!(replica.next_fetch().map(|position| position.log_start), Some(Offset::ZERO));
    }

    #[test]
    fn after_a_failed_reset_no_fetch_is_sent_until_one_succeeds() {
        for (reset, _) in RESETS {
            let replica = follower();
            assert!(!reset(&replica, &|_| Err(LogError::Malformed { path: "/".into(), reason: "a fault".into() })));
            assert!(replica.writer().has_failed_reset());
            for leader in [Some(NodeId(1)), None, Some(NodeId(1))] {
                let _ = replica.writer().assign(Now::default().monotonic, assignment(leader));
                assert_eq!(fetch_offset(&replica), None);
            }
            assert!(repair(&replica, &|_| Ok(())));
            assert_eq!(fetch_offset(&replica), Some(Offset::ZERO));
        }
    }
}
