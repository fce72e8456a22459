//! The controller's thread, which does the I/O for [`QuorumController`].
//!
//! Each pass of its loop takes all queued events, passes them to the controller, and advances it. Then it sends the Raft messages, and
//! passes the committed image to the publisher (`node/publish.rs`), together with the replies that waited for that image.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::thread;
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use parking_lot::Mutex;
use stream_controller::{DescribeChange, Parked, QuorumController, Refused, SnapshotLimits, Turn};
use stream_disk::Disk;
use stream_host::{Host, spawn_thread};
use stream_metadata::config_def::StaticConfig;
use stream_metadata::{MetadataImage, RandomSource, migration};
use stream_quorum::{Leadership, MemberChange, Node, NodeConfig, QuorumError, QuorumStatus, StepError};
use stream_rpc::quorum::{PeerListener, PeerSettings, Peers};
use stream_types::{ErrorCode, Monotonic, NodeId};
use tokio::sync::{mpsc, watch};

use super::complaints::PeerWarnings;
use super::fatal;
use super::handle::{ControllerHandle, QuorumView};
use super::keep_alive::KeepAlive;
use super::mailbox::{Event, Mailbox, ReplyTo};
use super::members::refusal;
use super::publisher::Published;
use crate::clock::{self, Clock};

/// Longer than an election takes.
const LEADERLESS_WARNING_AFTER: Duration = Duration::from_secs(5);
/// A snapshot is written after this many entries.
const SNAPSHOT_ENTRIES: u64 = 10_000;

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
    /// `hanzo.metadata.max.bytes`
    pub(crate) metadata_bytes_max: u64,
    /// The audit events of a command.
    pub(crate) describe_change: DescribeChange,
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
    is_migrated: watch::Sender<bool>,
    status: QuorumView,
    leaderless_since: Arc<Mutex<Option<Monotonic>>>,
    /// Set while there is a leader, so that its loss is logged once.
    warns_without_leader: bool,
    peers: Arc<Peers>,
    keep_alive: Arc<KeepAlive>,
    peer_warnings: PeerWarnings,
    /// Images were not published, because the metadata log was being copied again.
    has_withheld_image: bool,
}

/// Opens the metadata log, replays it and starts the thread.
///
/// # Errors
/// When the metadata log cannot be opened or the operating system cannot start a thread.
pub(crate) fn start(start: ControllerStart) -> Result<ControllerHandle, QuorumError> {
    let has_other_voters = start.node.voters != [start.node.node_id];
    let node = match Node::open(Arc::clone(&start.disk), &start.dir, start.node, clock::random_u64()) {
        // A damaged log can be replaced only if another voter has a replica of it.
        Err(error) if has_other_voters && error.is_damage() => {
            let set_aside = stream_quorum::set_damaged_log_aside(&*start.disk, &start.dir)?;
            fatal::replace_damaged_log(&*start.host, &error, &set_aside)
        }
        opened => opened?.expecting_restores(),
    };
    if let Some(damage) = node.rebuilt_state() {
        tracing::warn!("{damage}; it is rebuilt from the log, because this node is the only voter");
    }

    let started_alone = !has_other_voters && !node.knows_others();
    let status: QuorumView = Arc::new(ArcSwap::from_pointee(node.status()));
    let opened_end = node.status().log_end_offset.get();
    let leaderless_since = Arc::new(Mutex::new(Some(start.clock.monotonic())));
    let published_index = Arc::new(AtomicI64::new(-1));
    let mailbox = Arc::new(Mailbox::default());
    let peers = Arc::new(Peers::new(start.peers, Arc::clone(&mailbox) as Arc<dyn PeerListener>));

    let controller = QuorumController::new(node, start.image, start.static_config, SNAPSHOT_ENTRIES)
        .with_metadata_bytes_max(start.metadata_bytes_max)
        .with_audit(start.describe_change);
    let mut driver = Driver {
        host: Arc::clone(&start.host),
        controller: controller.with_session_timeout(start.session_timeout).with_snapshot_limits(start.snapshot_limits),
        clock: start.clock,
        published: start.published,
        published_index: Arc::clone(&published_index),
        is_migrated: watch::Sender::new(false),
        status: Arc::clone(&status),
        leaderless_since: Arc::clone(&leaderless_since),
        warns_without_leader: false,
        peers: Arc::clone(&peers),
        keep_alive: Arc::default(),
        peer_warnings: PeerWarnings::default(),
        has_withheld_image: false,
    };

    let keep_alive = Arc::clone(&driver.keep_alive);
    let is_migrated = driver.is_migrated.subscribe();
    let driver_mailbox = Arc::clone(&mailbox);
    let builder = thread::Builder::new().name("controller".into());
    let thread = spawn_thread(&start.host, builder, move || driver.run(&driver_mailbox))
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
        is_migrated,
        is_stopped: Arc::default(),
        thread: Arc::new(Mutex::new(Some(thread))),
        started_alone,
        opened_end,
    })
}

impl Driver {
    fn run(&mut self, mailbox: &Mailbox) {
        // Replays the metadata log before the first command.
        self.advance();

        loop {
            // Commands are only proposed here. `advance` writes them, so that the whole batch shares one fsync.
            for event in mailbox.take_all(self.time_to_deadline()) {
                match event {
                    Event::Command { command, reply } => {
                        self.controller.decide(self.clock.now(), &mut SystemRandom, *command, reply);
                    }
                    Event::ChangeVoters { change, reply } => {
                        // The caller may have timed out.
                        let _ = reply.send(self.change_members(change));
                    }
                    Event::Message { from, message } => self.step(from, message),
                    Event::PeerGone { node } => self.controller.peer_is_gone(node),
                    Event::Resign => {
                        self.controller.resign();
                    }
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
            for fenced in self.controller.take_fenced() {
                tracing::info!("{fenced}");
            }

            self.advance();
        }
    }

    fn step(&mut self, from: NodeId, message: Bytes) {
        let Err(error) = self.controller.step(from, message) else { return };
        if !self.peer_warnings.is_new(self.clock.monotonic(), from, &error.to_string()) {
            return;
        }

        match error {
            StepError::EntriesLost { .. } => tracing::warn!("{error}"),
            _ => tracing::warn!("node {from} does not belong to this cluster: {error}"),
        }
    }

    fn change_members(&mut self, change: MemberChange) -> Result<(), ErrorCode> {
        // A voter can become the active controller, so the other nodes need its address.
        if let MemberChange::Promote(replica) = &change
            && self.peers.address_of(replica.node).is_none()
        {
            return Err(ErrorCode::InvalidVoterKey);
        }

        self.controller.change_members(change).map_err(|error| refusal(&error))
    }

    /// The time until the controller's next timer, if it has one.
    fn time_to_deadline(&self) -> Option<Duration> {
        let deadline = self.controller.next_deadline()?;
        Some(deadline.since(self.clock.monotonic()))
    }

    /// Advances the controller until it is idle.
    fn advance(&mut self) {
        // This thread may block in an fsync. Another task sends its heartbeats meanwhile, so that a slow disk causes no election.
        self.keep_alive.begin(self.clock.monotonic(), self.controller.keep_alives());
        loop {
            let turn = match self.controller.advance(self.clock.now(), &mut SystemRandom) {
                Ok(turn) => turn,
                Err(error) => fatal::end(&*self.host, &error),
            };

            let is_idle = turn.is_idle;
            self.process_turn(turn);
            if is_idle {
                break;
            }
        }
        self.keep_alive.end();

        let status = self.controller.status();
        self.warn_without_leader(&status);
        self.status.store(Arc::new(status));
    }

    /// Sends the turn's Raft messages, fails its rejected commands, and publishes its image.
    fn process_turn(&mut self, turn: Turn<ReplyTo>) {
        self.log_turn(&turn);

        let has_image = turn.has_image();
        for (to, message) in turn.messages {
            self.peers.send(to, message);
        }
        if has_image {
            self.peers.follow(self.controller.committed());
        }

        for Refused { token, reason } in turn.refused {
            if let Some(reason) = reason {
                tracing::warn!("the controller could not write a metadata change: {reason}");
            }
            // The caller may have timed out.
            let _ = token.send(Err(ErrorCode::NotController));
        }

        // While the metadata log is being copied again, its image can be older than the one that this broker has applied.
        let is_rejoining = self.controller.is_rejoining();
        let is_image_due = !is_rejoining && (has_image || self.has_withheld_image);
        self.has_withheld_image = is_rejoining;
        if is_image_due || !turn.replies.is_empty() {
            self.publish(turn.replies);
        }
    }

    /// Passes the committed image to the publisher, which sends the replies once it has applied it.
    fn publish(&self, replies: Vec<Parked<ReplyTo>>) {
        let image = Arc::clone(self.controller.committed());
        let offset = self.controller.committed_index() as i64;

        // Stored before the replies are sent: `catch_up` on any broker must cover the changes that they acknowledge.
        self.published_index.store(offset, Ordering::Release);
        self.status.store(Arc::new(self.controller.status()));
        self.is_migrated.send_replace(migration::is_migrated(&image));

        // This fails only when the broker is stopping.
        let _ = self.published.blocking_send(Published { image, offset, replies });
    }

    fn log_turn(&self, turn: &Turn<ReplyTo>) {
        // The election of a single node is not worth a line.
        if let Some(leadership) = turn.leadership
            && !self.peers.is_empty()
        {
            match leadership {
                Leadership::Leading { .. } => tracing::info!("this node is the active controller"),
                Leadership::Following { leader: Some(leader), .. } => {
                    tracing::info!("node {leader} is the active controller");
                }
                Leadership::Following { leader: None, .. } => {}
            }
        }

        if let Some(Err(error)) = &turn.snapshot {
            tracing::error!("the metadata snapshot was not written: {error}");
        }
    }

    /// Logs once that the cluster has lost its controller. Before the first election, the broker's start logs what it waits for.
    fn warn_without_leader(&mut self, status: &QuorumStatus) {
        let now = self.clock.monotonic();
        let mut leaderless_since = self.leaderless_since.lock();
        if status.leader.is_some() {
            *leaderless_since = None;
            self.warns_without_leader = true;
            return;
        }

        let since = *leaderless_since.get_or_insert(now);
        if self.warns_without_leader && now.since(since) >= LEADERLESS_WARNING_AFTER {
            self.warns_without_leader = false;

            let voters: Vec<String> = status.voters.iter().map(|voter| voter.replica.node.to_string()).collect();
            tracing::warn!(
                "the cluster has no active controller, so topics, users and configurations cannot be changed: a \
                 majority of the voters {} must be running and able to reach each other",
                voters.join(", ")
            );
        }
    }
}
