//! One leader on a disk in memory. Its high watermark moves when a test syncs it.

use std::sync::Arc;

use stream_codec::batch::BatchBuilder;
use stream_disk::memory::MemoryDisk;
use stream_log::{AppendError, AppendOrigin, Appended, CheckedBatch, Log};
use stream_replication::FlushPolicy;
use stream_types::{
    NodeId, Now, Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence, TopicPartition, Uuid, WallMillis,
};

use super::TransactionProtocol::{Abortable, Original, Version2};
use super::*;
use crate::dirs::tests::config;
use crate::role::ReplicaConfig;
use crate::{Acks, Append, Appender, Assignment, Effects, Refusal};

const NODE: NodeId = NodeId(1);

#[derive(Debug)]
struct Client;

impl Appender for Client {
    fn placed(&self, _: &Appended) {}
}

fn leader() -> Replica<Client> {
    let (id, topic_id) = (TopicPartition::new("t", PartitionIndex(0)), Uuid([1; 16]));
    let replica = Replica::new(id, topic_id, Assignment::alone(NODE, LeaderEpoch(0)));
    let log = Log::create(Arc::new(MemoryDisk::new(1)), "/t-0".as_ref(), topic_id, config(), WallMillis(0));
    let replica_config = ReplicaConfig { node: NODE, flush_policy: FlushPolicy::Auto, flush_messages: i64::MAX };
    replica.activate(Now::default().monotonic, log.expect("creates"), replica_config, Offset::ZERO);
    replica
}

fn batch(epoch: i16, sequence: i32) -> CheckedBatch {
    let builder = BatchBuilder::new().transactional(true);
    let mut builder = builder.producer(ProducerId(7), ProducerEpoch(epoch), Sequence(sequence));
    builder.push(0, None, Some(b"v"), &[]);
    CheckedBatch::trusted(builder.build().expect("builds")).expect("a batch")
}

fn abort(epoch: i16) -> Append<Client> {
    let (producer_id, producer_epoch) = (ProducerId(7), ProducerEpoch(epoch));
    let marker = Marker { producer_id, producer_epoch, is_commit: false, coordinator_epoch: 0 };
    let batch = CheckedBatch::marker(marker, false, WallMillis(0));
    Append { batch, origin: AppendOrigin::Coordinator, acks: Acks::All, leader_epoch: None, token: Client }
}

fn guard(replica: &Replica<Client>, protocol: TransactionProtocol) -> VerificationGuard {
    match replica.begin_verification(batch(0, 0).header(), protocol) {
        Verification::AskCoordinator(guard) => guard,
        other => panic!("{other:?}"),
    }
}

fn produce(sequence: i32, guard: VerificationGuard) -> Append<Client> {
    let mut batch = batch(0, sequence);
    batch.set_guard(guard);
    Append { batch, origin: AppendOrigin::Client, acks: Acks::Leader, leader_epoch: None, token: Client }
}

fn append(replica: &Replica<Client>, appends: Vec<Append<Client>>) -> Effects<Client> {
    replica.writer().append(Now::default(), appends)
}

#[test]
fn only_the_first_batch_of_a_transaction_needs_the_coordinator_and_all_wait_for_the_commit() {
    let replica = leader();
    let effects = append(&replica, vec![produce(0, guard(&replica, Original))]);
    assert!(effects.replies.is_empty(), "acks=1 is not enough");
    assert_eq!(replica.sync_ended(&effects.sync.expect("a sync"), Ok(())).replies.len(), 1);
    assert!(matches!(replica.begin_verification(batch(0, 1).header(), Original), Verification::Append(_)));
    assert!(matches!(replica.begin_verification(batch(1, 0).header(), Original), Verification::AskCoordinator(_)));
    drop(append(&replica, vec![abort(1)]));
    let fenced = replica.begin_verification(batch(0, 1).header(), Original);
    assert_eq!(fenced, Verification::Reject(ErrorCode::InvalidProducerEpoch));
}

#[test]
fn a_marker_or_an_election_voids_a_guard() {
    let replica = leader();
    let (old, new) = (guard(&replica, Original), guard(&replica, Version2));
    let replies = append(&replica, vec![abort(0), produce(0, old)]).replies;
    assert!(matches!(replies[..], [(_, Err(Refusal::Log(AppendError::NotInTransaction { .. })))]));
    let replies = append(&replica, vec![produce(0, new)]).replies;
    assert!(matches!(replies[..], [(_, Err(Refusal::Log(AppendError::TransactionEnded { .. })))]), "it is retriable");
    let Verification::AskCoordinator(again) =
        replica.end_verification(batch(0, 0).header(), Version2, new, ErrorCode::None)
    else {
        panic!("version 2 asks again");
    };
    drop(replica.writer().assign(Now::default().monotonic, Assignment::alone(NODE, LeaderEpoch(1))));
    assert!(matches!(append(&replica, vec![produce(0, again)]).replies[..], [(_, Err(Refusal::NotLeader))]));
}

#[test]
fn a_marker_does_not_switch_off_duplicate_detection_for_the_batches_behind_it() {
    let replica = leader();
    let guard = guard(&replica, Original);
    drop(append(&replica, vec![produce(0, guard)]));
    drop(append(&replica, vec![abort(0), produce(0, guard)]));
    assert_eq!(replica.reader().expect("open").log_end(), Offset(2));
}

#[test]
fn no_batch_overtakes_one_whose_coordinator_was_not_available() {
    let replica = leader();
    let (guard, first) = (guard(&replica, Original), batch(0, 0));
    let step = replica.end_verification(first.header(), Original, guard, ErrorCode::CoordinatorLoadInProgress);
    assert_eq!(step, Verification::Reject(ErrorCode::NotEnoughReplicas));
    replica.rejected(Now::default().monotonic, first.header(), ErrorCode::NotEnoughReplicas);
    let replies = append(&replica, vec![produce(1, guard)]).replies;
    assert!(matches!(replies[..], [(_, Err(Refusal::EarlierBatchRejected(_)))]));
    assert!(append(&replica, vec![produce(0, guard), produce(1, guard)]).replies.is_empty());
}

#[test]
fn a_rejected_marker_holds_back_no_batch() {
    let replica = leader();
    let stale = Append { leader_epoch: Some(LeaderEpoch(9)), ..abort(0) };
    assert!(matches!(append(&replica, vec![stale]).replies[..], [(_, Err(Refusal::NotLeader))]));
    assert!(append(&replica, vec![produce(5, guard(&replica, Original))]).replies.is_empty());
}

#[test]
fn each_protocol_gets_errors_that_it_knows() {
    use ErrorCode::{ConcurrentTransactions, InvalidTxnState, NotEnoughReplicas, TransactionAbortable};
    let replica = leader();
    for (response, expected) in [
        (TransactionAbortable, [InvalidTxnState, TransactionAbortable, TransactionAbortable]),
        (ConcurrentTransactions, [NotEnoughReplicas, NotEnoughReplicas, ConcurrentTransactions]),
        (ErrorCode::ProducerFenced, [ErrorCode::InvalidProducerEpoch; 3]),
        (ErrorCode::NotCoordinator, [NotEnoughReplicas; 3]),
    ] {
        let step =
            |protocol| replica.end_verification(batch(0, 0).header(), protocol, guard(&replica, protocol), response);
        assert_eq!([Original, Abortable, Version2].map(step), expected.map(Verification::Reject));
    }
}
