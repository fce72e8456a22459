//! A running broker: the state machines that `server` runs, and the effects that they return.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use stream_coordinator::{Groups, Load, LoadId, Shards};
use stream_log::{Appended, LogReader, SyncWork};
use stream_metadata::recovery::LogReporter;
use stream_metadata::{MetadataImage, Reply};
use stream_partition::{
    Appender, EarlyRejections, Effects, FetchedPartition, LogDirs, Outcome, Replica, RunFacts, Shared,
};
use stream_replica::{IsrProposer, PartitionKey, Repair};
use stream_types::{LeaderEpoch, NodeId, Offset};

use super::Replication;
use super::config::Partition;
use super::fetch::{FetchRequest, Fetcher};
use super::groups::{GroupRequest, GroupToken};
use super::hold::HoldEvent;
use super::machine::Trash;
use super::maintenance::Compaction;
use super::membership::Purpose;
use super::producer::ProduceRequest;
use super::queues::{Call, ShareEvent, ShareHost};
use super::storage_faults::Unopened;
use super::tiering::{TierEvent, Uploads};
use super::transactions::{BrokerEvent, Caller, Coordinator};
use crate::journal;
use crate::violation::Checked;

/// The delay of a sync that no acknowledgement waits for.
const SYNC_SOON_MILLIS: u64 = 150;

/// What happens to one process. It is dropped if that process has ended.
#[derive(Debug)]
pub(super) enum ProcessEvent {
    Tick,
    Image {
        version: usize,
    },
    /// `None` is a timeout.
    ControllerResponse {
        purpose: Purpose,
        response: Option<Box<(Reply, usize)>>,
    },
    Produce(ProduceRequest),
    DeleteRecords,
    LoadIds,
    Hold(HoldEvent),
    Group(Rc<GroupRequest>),
    CoordinatorRead(Box<Load<Groups<GroupToken>>>),
    CoordinatorAppend(LoadId, stream_coordinator::Append),
    Transaction(Box<BrokerEvent>),
    Share(Box<ShareEvent>),
    Tier(Box<TierEvent>),
    SendFetch {
        leader: NodeId,
    },
    Fetch(FetchRequest),
    FetchResponse {
        leader: NodeId,
        number: u64,
        partitions: Vec<(Partition, FetchedPartition)>,
    },
    BeginSync(Partition),
    FinishSync(Partition),
    Maintain,
    MaintainJournals,
    Checkpoint,
    ShutDown,
}

/// The origin of an append.
#[derive(Debug)]
pub(super) enum Token {
    Producer(ProduceRequest),
    Transaction(Caller),
    DeadLetters(Call),
    Coordinator { partition: Partition, id: LoadId, end: Offset, base_offset: Rc<Cell<Option<Offset>>> },
}

impl Appender for Token {
    fn placed(&self, appended: &Appended) {
        if let Token::Coordinator { base_offset, .. } = self {
            base_offset.set(Some(appended.first_offset));
        }
    }
}

/// A replica, and the work in progress on it.
#[derive(Debug)]
pub(super) struct Hosted {
    pub(super) replica: Replica<Token>,
    pub(super) sync: Option<SyncWork>,
    is_sync_scheduled: bool,
    pub(super) compaction: Option<Compaction>,
    /// The log start of a DeleteRecords request that waits for followers.
    pub(super) deletion: Option<Offset>,
    pub(super) is_damaged: bool,
    /// Reading the whole log fails. The oracle knows that before the broker does.
    pub(super) is_unreadable: bool,
    pub(super) repair: Option<Repair>,
    /// Since when its coordinator could read the log, and has not.
    pub(super) loadable_since: Option<u64>,
    /// The leader epoch and the high watermark that the oracle saw last.
    pub(super) observed: (LeaderEpoch, Offset),
}

impl Hosted {
    pub(super) fn new(replica: Replica<Token>) -> Hosted {
        let observed = (LeaderEpoch::NONE, Offset::ZERO);
        Hosted {
            replica,
            sync: None,
            is_sync_scheduled: false,
            compaction: None,
            deletion: None,
            is_damaged: false,
            is_unreadable: false,
            repair: None,
            loadable_since: None,
            observed,
        }
    }

    pub(super) fn reader(&self) -> &Arc<LogReader> {
        self.replica.reader().expect("the log is open")
    }

    pub(super) fn key(&self) -> PartitionKey {
        (self.replica.topic_id, self.replica.id.partition)
    }
}

#[derive(Debug)]
pub(super) struct Process {
    pub(super) node: NodeId,
    pub(super) life: u64,
    /// -1 until it has registered.
    pub(super) broker_epoch: i64,
    pub(super) shared: Shared,
    pub(super) run: RunFacts,
    pub(super) dirs: LogDirs,
    pub(super) trash: Arc<Trash>,
    pub(super) image: Arc<MetadataImage>,
    pub(super) image_version: Option<usize>,
    pub(super) replicas: BTreeMap<Partition, Hosted>,
    pub(super) unopened: BTreeMap<Partition, Unopened>,
    pub(super) has_checkpointed: bool,
    pub(super) early_rejections: EarlyRejections,
    pub(super) proposer: IsrProposer,
    pub(super) reporter: LogReporter,
    pub(super) shards: Shards<Groups<GroupToken>>,
    pub(super) coordinator: Coordinator,
    pub(super) share: ShareHost,
    pub(super) fetchers: BTreeMap<NodeId, Fetcher>,
    pub(super) uploads: Option<Uploads>,
    /// Appends whose outcome has not been delivered yet.
    pub(super) completed: Vec<(Token, Outcome)>,
    /// The controlled shutdown has got its response, or has timed out.
    pub(super) may_stop: bool,
}

impl Process {
    pub(super) fn is_registered(&self) -> bool {
        self.broker_epoch >= 0
    }
}

impl Replication<'_> {
    pub(super) fn handle(&mut self, process: &mut Process, event: ProcessEvent) -> Checked {
        match event {
            ProcessEvent::Tick => self.tick(process)?,
            ProcessEvent::Image { version } => self.apply_image(process, version)?,
            ProcessEvent::ControllerResponse { purpose, response } => {
                self.handle_response(process, purpose, response.map(|response| *response))?;
            }
            ProcessEvent::Produce(request) => self.handle_produce(process, request),
            ProcessEvent::DeleteRecords => self.handle_delete_records(process)?,
            ProcessEvent::LoadIds => self.load_ids(process)?,
            ProcessEvent::Hold(event) => self.handle_hold_event(process, event)?,
            ProcessEvent::Group(request) => self.handle_group_request(process, request),
            ProcessEvent::CoordinatorRead(load) => self.read_for_coordinator(process, *load),
            ProcessEvent::CoordinatorAppend(id, append) => self.append_for_coordinator(process, id, append)?,
            ProcessEvent::Transaction(event) => self.handle_transaction_event(process, *event)?,
            ProcessEvent::Share(event) => self.handle_share_event(process, *event)?,
            ProcessEvent::Tier(event) => self.handle_tier_event(process, *event)?,
            ProcessEvent::SendFetch { leader } => {
                self.send_fetch(process, leader);
                return Ok(());
            }
            ProcessEvent::Fetch(request) => self.handle_fetch(process, request)?,
            ProcessEvent::FetchResponse { leader, number, partitions } => {
                self.handle_fetch_response(process, leader, number, partitions)?;
            }
            ProcessEvent::BeginSync(partition) => self.begin_sync(process, partition),
            ProcessEvent::FinishSync(partition) => self.finish_sync(process, partition),
            ProcessEvent::Maintain => self.maintain(process)?,
            ProcessEvent::MaintainJournals => journal::maintain(&process.dirs)?,
            ProcessEvent::Checkpoint => self.checkpoint(process)?,
            ProcessEvent::ShutDown => self.request_shutdown(process),
        }
        if process.is_registered() && self.machine(process.node).disk.has_power() { self.poll(process) } else { Ok(()) }
    }

    /// Shows the oracle what an event has committed, then sends the responses and requests that are due.
    fn poll(&mut self, process: &mut Process) -> Checked {
        self.observe_leaders(process)?;
        for (token, outcome) in std::mem::take(&mut process.completed) {
            match (token, outcome) {
                (Token::Producer(request), outcome) => self.complete_produce(process, request, &outcome)?,
                (Token::Transaction(caller), outcome) => {
                    self.complete_transactional_append(process, caller, &outcome)?
                }
                (Token::Coordinator { partition: Partition::Transactions, id, end, .. }, outcome) => match outcome {
                    Ok(_) => process.coordinator.shards.committed(id, end),
                    Err(_) => _ = process.coordinator.shards.append_failed(self.now(process), id),
                },
                (Token::Coordinator { partition: Partition::ShareState, id, end, .. }, outcome) => match outcome {
                    Ok(_) => process.share.shards.committed(id, end),
                    Err(_) => _ = process.share.shards.append_failed(self.now(process), id),
                },
                (Token::DeadLetters(call), Ok(_)) => self.dead_letters_committed(process, call),
                (Token::DeadLetters(_), Err(_)) => {}
                (Token::Coordinator { id, end, .. }, Ok(_)) => process.shards.committed(id, end),
                (Token::Coordinator { id, .. }, Err(_)) => _ = process.shards.append_failed(self.now(process), id),
            }
        }
        self.poll_deletion(process);
        self.poll_proposer(process);
        if self.config.has_transactions {
            self.poll_transactions(process)?;
        }
        if self.config.queue.is_some() {
            self.poll_queue(process)?;
            self.poll_share_coordinator(process)?;
        }
        self.poll_coordinator(process)
    }

    pub(super) fn carry_out(&mut self, process: &mut Process, partition: Partition, effects: Effects<Token>) {
        assert!(effects.synced_meanwhile.is_none(), "there is one thread");
        process.completed.extend(effects.replies);
        if effects.loads_ids {
            self.schedule_id_load(process);
        }
        let Some(hosted) = process.replicas.get_mut(&partition) else { return };
        let syncs_soon = effects.syncs_soon && !std::mem::replace(&mut hosted.is_sync_scheduled, true);
        if let Some(work) = effects.sync {
            assert!(hosted.sync.replace(work).is_none(), "a log has one sync in progress");
            let delay = self.schedule.random().between(1, 40);
            self.after(delay, process, ProcessEvent::FinishSync(partition));
        }
        if syncs_soon {
            self.after(SYNC_SOON_MILLIS, process, ProcessEvent::BeginSync(partition));
        }
    }

    pub(super) fn begin_sync(&mut self, process: &mut Process, partition: Partition) {
        let Some(hosted) = process.replicas.get_mut(&partition) else { return };
        hosted.is_sync_scheduled = false;
        let sync = hosted.replica.writer().sync_now();
        self.carry_out(process, partition, Effects { sync, ..Effects::default() });
    }

    pub(super) fn finish_sync(&mut self, process: &mut Process, partition: Partition) {
        let Some(hosted) = process.replicas.get_mut(&partition) else { return };
        let Some(work) = hosted.sync.take() else { return };
        let journal = work.journal().cloned();
        let mut round = Vec::new();
        for (other, hosted) in &mut process.replicas {
            round.extend(
                hosted.sync.take_if(|waiting| journal::share_a_round(&work, waiting)).map(|work| (*other, work)),
            );
        }
        round.push((partition, work));
        for (partition, work, result) in journal::run_round(round, |partition| &process.replicas[&partition].replica) {
            let effects = process.replicas[&partition].replica.sync_ended(&work, result);
            self.carry_out(process, partition, effects);
        }
        if journal.is_some_and(|journal| journal.needs_maintenance()) {
            let delay = self.schedule.random().between(1, 80);
            self.after(delay, process, ProcessEvent::MaintainJournals);
        }
    }

    /// The last step of a controlled shutdown.
    pub(super) fn close_logs(&mut self, process: &mut Process) -> Checked {
        while let Some((partition, _)) = process.replicas.iter().find(|(_, hosted)| hosted.sync.is_some()) {
            self.finish_sync(process, *partition);
        }
        self.observe_leaders(process)?;
        let replicas: Vec<_> = process.replicas.values().map(|hosted| &hosted.replica).collect();
        let unopened = process.unopened.values().map(|unopened| &unopened.replica);
        match process.dirs.close(&replicas.into_iter().chain(unopened).collect::<Vec<_>>(), process.broker_epoch) {
            Err(error) if !error.is_damage() => Err(error.into()),
            _ => Ok(()),
        }
    }
}
