//! The controller's thread.

use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use parking_lot::{Condvar, Mutex};
use serde::{Deserialize, Serialize};
use stream_controller::{QuorumController, Refused, SnapshotLimits, Turn};
use stream_host::{Host, spawn_thread};
use stream_log::disk::Disk;
use stream_metadata::config_def::StaticConfig;
use stream_metadata::{Command, MetadataImage, RandomSource, Reply};
use stream_quorum::{Leadership, MemberChange, Node, NodeConfig, QuorumError, QuorumStatus, StepError};
use stream_rpc::quorum::{PeerListener, PeerSettings, Peers};
use stream_types::{ErrorCode, Monotonic, NodeId};
use tokio::sync::{mpsc, oneshot, watch};

use super::complaints::PeerWarnings;
use super::fatal;
use super::keep_alive::KeepAlive;
use super::members::refusal;
use super::publisher::Published;
use crate::clock::{self, Clock};

/// Commands that may wait for the controller.
const MAILBOX_EVENTS_MAX: usize = 1024;
/// Longer than an election takes.
const LEADERLESS_WARNING_AFTER: Duration = Duration::from_secs(5);
/// Entries applied since the last snapshot that make the next one worth writing.
const SNAPSHOT_ENTRIES: u64 = 10_000;

/// A reply, and the newest entry of the metadata log that it depends on.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Decided {
    pub(crate) reply: Reply,
    pub(crate) index: i64,
}

/// Where a reply goes.
pub(crate) type ReplyTo = oneshot::Sender<Result<Decided, ErrorCode>>;

/// Everything that can happen to the controller.
#[derive(Debug)]
enum Event {
    Command {
        command: Box<Command>,
        reply: ReplyTo,
    },
    /// A change of the voters.
    Members {
        change: MemberChange,
        reply: oneshot::Sender<Result<(), ErrorCode>>,
    },
    /// A Raft message of another node.
    Message {
        from: NodeId,
        message: Bytes,
    },
    /// The process of another node is gone.
    Gone {
        node: NodeId,
    },
    /// This node is about to stop: another one is to lead the quorum.
    Resign,
    /// Ends the thread. An abort is not clean: it leaves the files as a crash would.
    Stop {
        is_clean: bool,
    },
}

#[derive(Debug, Default)]
struct Mailbox {
    events: Mutex<VecDeque<Event>>,
    arrived: Condvar,
}

impl PeerListener for Mailbox {
    fn peer_is_gone(&self, node: NodeId) {
        self.events.lock().push_back(Event::Gone { node });
        self.arrived.notify_one();
    }

    fn receive(&self, from: NodeId, message: Bytes) {
        self.events.lock().push_back(Event::Message { from, message });
        self.arrived.notify_one();
    }
}

/// The latest status of the quorum.
pub(crate) type QuorumView = Arc<ArcSwap<QuorumStatus>>;

/// How to reach the controller; cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct ControllerHandle {
    mailbox: Arc<Mailbox>,
    status: QuorumView,
    leaderless_since: Arc<Mutex<Option<Monotonic>>>,
    pub(super) clock: Clock,
    pub(super) peers: Arc<Peers>,
    pub(super) keep_alive: Arc<KeepAlive>,
    /// The newest entry of the metadata log that this broker works with.
    pub(super) applied: Arc<watch::Sender<i64>>,
    /// The newest entry that was handed to the publisher; `applied` follows it.
    pub(super) published_index: Arc<AtomicI64>,
    is_stopped: Arc<AtomicBool>,
    thread: Arc<Mutex<Option<JoinHandle<()>>>>,
    /// Neither the configuration nor the metadata log named another node when the log was opened.
    started_alone: bool,
    /// Where the log ended then.
    opened_end: i64,
}

impl ControllerHandle {
    /// Has `command` decided, committed and applied on this broker, as the active controller.
    ///
    /// # Errors
    /// NOT_CONTROLLER when another node leads; REQUEST_TIMED_OUT when the mailbox is full.
    pub(crate) async fn decide(&self, command: Command) -> Result<Decided, ErrorCode> {
        let (reply, response) = oneshot::channel();
        self.send(Event::Command { command: Box::new(command), reply })?;
        // A stopping thread drops the commands that it has not completed.
        response.await.unwrap_or(Err(ErrorCode::NotController))
    }

    /// Begins a change of the voters, as the leader of the quorum.
    ///
    /// # Errors
    /// NOT_CONTROLLER where it may be tried again, here or at another node.
    pub(crate) async fn propose_members(&self, change: MemberChange) -> Result<(), ErrorCode> {
        let (reply, response) = oneshot::channel();
        self.send(Event::Members { change, reply })?;
        response.await.unwrap_or(Err(ErrorCode::NotController))
    }

    /// The latest status of the quorum.
    pub(crate) fn status(&self) -> Arc<QuorumStatus> {
        self.status.load_full()
    }

    /// Whether this node is the active controller.
    pub(crate) fn is_active(&self) -> bool {
        self.status().leader == Some(self.peers.node_id())
    }

    /// The voters, and the addresses of their controller listeners.
    pub(crate) fn voters(&self) -> BTreeMap<NodeId, Option<String>> {
        let status = self.status();
        status.voters.iter().map(|voter| (voter.replica.node, self.peers.address_of(voter.replica.node))).collect()
    }

    /// How long the quorum has had no leader.
    pub(crate) fn leaderless_for(&self) -> Duration {
        let since = *self.leaderless_since.lock();
        since.map(|since| self.clock.monotonic().since(since)).unwrap_or_default()
    }

    /// Whether this node was the whole cluster when it started. Its own list of voters may be older than the metadata log.
    pub(crate) fn started_alone(&self) -> bool {
        self.started_alone
    }

    /// No earlier process of this node can have seen a later metadata entry, unless the cluster has lost it. For a registered broker.
    pub(crate) fn newest_entry_before_start(&self) -> i64 {
        if self.started_alone { self.opened_end } else { self.published_index.load(Ordering::Acquire) }
    }

    /// Whether this node is the whole cluster.
    pub(crate) fn is_alone(&self) -> bool {
        self.started_alone && self.peers.is_empty()
    }

    /// Whether the thread was told to stop.
    pub(super) fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Acquire)
    }

    /// Polls the voters for Raft messages, on a node without a controller listener.
    pub(crate) fn start_polling(&self) {
        self.peers.start_polling();
    }

    /// The Raft messages for a node without a controller listener.
    pub(crate) async fn poll_messages(&self, node: NodeId) -> Bytes {
        self.peers.poll(node).await
    }

    /// The broker-only nodes that have stopped requesting their messages.
    pub(crate) fn overdue_brokers(&self) -> Vec<NodeId> {
        self.peers.overdue()
    }

    /// The process of a node is gone.
    pub(crate) fn lost(&self, node: NodeId) {
        self.mailbox.peer_is_gone(node);
    }

    /// Passes on a Raft message, and records its sender's address.
    pub(crate) fn receive(&self, from: NodeId, address: &str, message: Bytes) {
        self.peers.learn(from, address);
        // Raft retransmits what a full mailbox drops.
        let _ = self.send(Event::Message { from, message });
    }

    /// Hands the leadership of the quorum over, if this node has it.
    pub(crate) fn resign(&self) {
        let _ = self.send(Event::Resign);
    }

    /// This broker works with the metadata log up to here.
    pub(crate) fn set_applied(&self, index: i64) {
        // The reply to a command without effect comes with the same index. If that woke its sender, such as the log reporter of a
        // leaderless partition, it would repeat the command without a pause.
        self.applied.send_if_modified(|applied| std::mem::replace(applied, index) != index);
    }

    /// The newest entry of the metadata log that this broker works with, now and later.
    pub(crate) fn follow_applied(&self) -> watch::Receiver<i64> {
        self.applied.subscribe()
    }

    /// Ends the thread after what is queued, and closes the metadata log.
    pub(crate) fn stop(&self) {
        self.end(true);
    }

    /// As [`ControllerHandle::stop`], without closing the log.
    pub(crate) fn abort(&self) {
        self.end(false);
    }

    fn end(&self, is_clean: bool) {
        self.is_stopped.store(true, Ordering::Release);
        self.mailbox.events.lock().push_back(Event::Stop { is_clean });
        self.mailbox.arrived.notify_one();
        if let Some(thread) = self.thread.lock().take() {
            // A panic in the controller has aborted the process already.
            let _ = thread.join();
        }
    }

    fn send(&self, event: Event) -> Result<(), ErrorCode> {
        let mut events = self.mailbox.events.lock();
        if events.len() >= MAILBOX_EVENTS_MAX {
            return Err(ErrorCode::RequestTimedOut);
        }
        events.push_back(event);
        self.mailbox.arrived.notify_one();
        Ok(())
    }
}

/// What the controller needs to start.
#[derive(Debug)]
pub(crate) struct ControllerStart {
    pub(crate) host: Arc<dyn Host>,
    pub(crate) disk: Arc<dyn Disk>,
    /// `hanzo-metadata/`.
    pub(crate) dir: PathBuf,
    pub(crate) node: NodeConfig,
    /// The image before the first record.
    pub(crate) image: MetadataImage,
    /// This broker's own configuration.
    pub(crate) static_config: Arc<StaticConfig>,
    pub(crate) clock: Clock,
    /// How to reach the other nodes.
    pub(crate) peers: PeerSettings,
    /// `broker.session.timeout.ms`
    pub(crate) session_timeout: Duration,
    pub(crate) snapshot_limits: SnapshotLimits,
    /// Where committed images go.
    pub(crate) published: mpsc::Sender<Published>,
}

struct SystemRandom;

impl RandomSource for SystemRandom {
    fn fill(&mut self, bytes: &mut [u8]) {
        clock::fill_random(bytes);
    }
}

/// Gives the controller a thread, a clock and a source of random numbers.
struct Driver {
    host: Arc<dyn Host>,
    controller: QuorumController<ReplyTo>,
    clock: Clock,
    published: mpsc::Sender<Published>,
    published_index: Arc<AtomicI64>,
    status: QuorumView,
    leaderless_since: Arc<Mutex<Option<Monotonic>>>,
    /// Set while there is a leader, so that its loss is logged once.
    warns_without_leader: bool,
    peers: Arc<Peers>,
    keep_alive: Arc<KeepAlive>,
    complaints: PeerWarnings,
    /// Images were not published, because the metadata log was being copied again.
    has_withheld_image: bool,
}

/// Opens the metadata log, replays it and starts the thread.
///
/// # Errors
/// When the metadata log cannot be opened or the operating system gives no thread.
pub(crate) fn start(start: ControllerStart) -> Result<ControllerHandle, QuorumError> {
    let lists_others = start.node.voters != [start.node.node_id];
    let node = match Node::open(Arc::clone(&start.disk), &start.dir, start.node, clock::random_u64()) {
        Err(error) if lists_others && error.is_damage() => fatal::replace_damaged_log(
            &*start.host,
            &error,
            &stream_quorum::set_damaged_log_aside(&*start.disk, &start.dir)?,
        ),
        opened => opened?.expecting_restores(),
    };
    if let Some(damage) = node.rebuilt_state() {
        tracing::warn!("{damage}; it is rebuilt from the log, because this node is the only voter");
    }
    let started_alone = !lists_others && !node.knows_others();
    let status: QuorumView = Arc::new(ArcSwap::from_pointee(node.status()));
    let opened_end = node.status().log_end_offset.get();
    let leaderless_since = Arc::new(Mutex::new(Some(start.clock.monotonic())));
    let published_index = Arc::new(AtomicI64::new(-1));
    let mailbox = Arc::new(Mailbox::default());
    let peers = Arc::new(Peers::new(start.peers, Arc::clone(&mailbox) as Arc<dyn PeerListener>));
    let controller = QuorumController::new(node, start.image, start.static_config, SNAPSHOT_ENTRIES);
    let mut driver = Driver {
        host: Arc::clone(&start.host),
        controller: controller.with_session_timeout(start.session_timeout).with_snapshot_limits(start.snapshot_limits),
        clock: start.clock,
        published: start.published,
        published_index: Arc::clone(&published_index),
        status: Arc::clone(&status),
        leaderless_since: Arc::clone(&leaderless_since),
        warns_without_leader: false,
        peers: Arc::clone(&peers),
        keep_alive: Arc::default(),
        complaints: PeerWarnings::default(),
        has_withheld_image: false,
    };
    let keep_alive = Arc::clone(&driver.keep_alive);
    let in_thread = Arc::clone(&mailbox);
    let thread =
        spawn_thread(&start.host, thread::Builder::new().name("controller".into()), move || driver.run(&in_thread))
            .map_err(|error| QuorumError::Io { action: "starting the thread", file: "controller".into(), error })?;
    Ok(ControllerHandle {
        mailbox,
        status,
        leaderless_since,
        clock: start.clock,
        peers,
        keep_alive,
        applied: Arc::new(watch::Sender::new(-1)),
        published_index,
        is_stopped: Arc::default(),
        thread: Arc::new(Mutex::new(Some(thread))),
        started_alone,
        opened_end,
    })
}

impl Driver {
    fn run(&mut self, mailbox: &Mailbox) {
        self.advance();
        loop {
            let events = {
                let mut events = mailbox.events.lock();
                if events.is_empty() {
                    match self.until_deadline() {
                        Some(wait) => drop(mailbox.arrived.wait_for(&mut events, wait)),
                        None => mailbox.arrived.wait(&mut events),
                    }
                }
                std::mem::take(&mut *events)
            };
            for event in events {
                match event {
                    Event::Command { command, reply } => {
                        self.controller.decide(self.clock.now(), &mut SystemRandom, *command, reply);
                    }
                    Event::Members { change, reply } => {
                        // The caller may have timed out.
                        let _ = reply.send(self.change_members(change));
                    }
                    Event::Message { from, message } => self.step(from, message),
                    Event::Gone { node } => self.controller.peer_is_gone(node),
                    Event::Resign => drop(self.controller.resign()),
                    Event::Stop { is_clean } => {
                        self.advance();
                        if is_clean && let Err(error) = self.controller.close() {
                            tracing::warn!("the clean stop is not recorded in the metadata log: {error}");
                        }
                        return;
                    }
                }
            }
            if let Some(endpoints) = self.peers.take_endpoints() {
                self.controller.set_endpoints(endpoints);
                self.controller.set_discovered_voters(self.peers.discovered());
            }
            self.controller.tick(self.clock.now());
            self.controller.take_fenced().iter().for_each(|fenced| tracing::info!("{fenced}"));
            self.advance();
        }
    }

    fn step(&mut self, from: NodeId, message: Bytes) {
        let Err(error) = self.controller.step(from, message) else { return };
        if !self.complaints.is_new(self.clock.monotonic(), from, &error.to_string()) {
            return;
        }
        match error {
            StepError::EntriesLost { .. } => tracing::warn!("{error}"),
            _ => tracing::warn!("node {from} does not belong to this cluster: {error}"),
        }
    }

    fn change_members(&mut self, change: MemberChange) -> Result<(), ErrorCode> {
        // No node could reach it as the active controller.
        if matches!(change, MemberChange::Promote(replica) if self.peers.address_of(replica.node).is_none()) {
            return Err(ErrorCode::InvalidVoterKey);
        }
        self.controller.change_members(change).map_err(|error| refusal(&error))
    }

    /// How long nothing is due.
    fn until_deadline(&self) -> Option<Duration> {
        Some(self.controller.next_deadline()?.since(self.clock.monotonic()))
    }

    fn advance(&mut self) {
        self.keep_alive.begin(self.clock.monotonic(), self.controller.keep_alives());
        loop {
            match self.controller.advance(self.clock.now(), &mut SystemRandom) {
                Ok(turn) if turn.is_idle => {
                    self.take(turn);
                    break;
                }
                Ok(turn) => self.take(turn),
                Err(error) => fatal::end(&*self.host, &error),
            }
        }
        self.keep_alive.end();
        let status = self.controller.status();
        self.warn_without_leader(&status);
        self.status.store(Arc::new(status));
    }

    /// Logs once that the cluster has lost its controller. Before the first election, the broker's start logs what it waits for.
    fn warn_without_leader(&mut self, status: &QuorumStatus) {
        let now = self.clock.monotonic();
        let mut since = self.leaderless_since.lock();
        if status.leader.is_some() {
            (*since, self.warns_without_leader) = (None, true);
            return;
        }
        let is_missed = now.since(*since.get_or_insert(now)) >= LEADERLESS_WARNING_AFTER;
        if is_missed && std::mem::take(&mut self.warns_without_leader) {
            let voters: Vec<String> = status.voters.iter().map(|voter| voter.replica.node.to_string()).collect();
            tracing::warn!(
                "the cluster has no active controller, so topics, users and configurations cannot be changed: a \
                 majority of the voters {} must be running and able to reach each other",
                voters.join(", ")
            );
        }
    }

    /// Refuses what is not carried out, and publishes the committed image with the replies that it holds the changes of.
    fn take(&mut self, mut turn: Turn<ReplyTo>) {
        match turn.leadership.filter(|_| !self.peers.is_empty()) {
            Some(Leadership::Leading { .. }) => tracing::info!("this node is the active controller"),
            Some(Leadership::Following { leader: Some(leader), .. }) => {
                tracing::info!("node {leader} is the active controller");
            }
            Some(Leadership::Following { leader: None, .. }) | None => {}
        }
        if let Some(Err(error)) = &turn.snapshot {
            tracing::error!("the metadata snapshot was not written: {error}");
        }
        for (to, message) in std::mem::take(&mut turn.messages) {
            self.peers.send(to, message);
        }
        if turn.has_image() {
            self.peers.follow(self.controller.committed());
        }
        let is_rejoining = self.controller.is_rejoining();
        let was_withheld = std::mem::replace(&mut self.has_withheld_image, is_rejoining);
        let has_image = !is_rejoining && (was_withheld || turn.has_image());
        for Refused { token, reason } in turn.refused {
            if let Some(reason) = reason {
                tracing::warn!("the controller could not write a metadata change: {reason}");
            }
            // The caller may be gone; nothing was changed.
            let _ = token.send(Err(ErrorCode::NotController));
        }
        if has_image || !turn.replies.is_empty() {
            let (image, offset) = (Arc::clone(self.controller.committed()), self.controller.committed_index() as i64);
            self.published_index.store(offset, Ordering::Release);
            // Before the replies leave: `catch_up` on any broker must cover what they acknowledge.
            self.status.store(Arc::new(self.controller.status()));
            let published = Published { image, offset, replies: turn.replies };
            // The publisher ends only with the broker.
            let _ = self.published.blocking_send(published);
        }
    }
}
