//! The machines of one cluster, and what can happen to them.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::{Ipv4Addr, SocketAddrV4, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use stream_client::{Client, ClientConfig};
use stream_config::{Arguments, ServerConfig};
use stream_disk::Disk;
use stream_disk::memory::{Fault, Loss, MemoryDisk};

use crate::disk::{DirFailure, FailingOpens, Jitter, Operation, Pause};
use crate::eventually;
use crate::host::EmbeddedHost;
use crate::process::Process;
use crate::trace::Trace;
use crate::virtual_host::is_virtual;

/// On each node's own disk in memory.
pub(crate) const LOG_DIR: &str = "/in-memory";
/// Each cluster has a loopback address of its own, which it reserves by listening on this port. The ports above it are its nodes'. All are
/// outside the ephemeral range, so no connection takes the port of a stopped node.
const FIRST_PORT: i32 = 31_000;
const FIRST_CONTROLLER_PORT: i32 = FIRST_PORT + 10;
/// Small internal topics, and short intervals for background work.
const SETTINGS: &str = "hanzo.http.listener= hanzo.registry.listener= hanzo.memory.bytes=67108864 hanzo.journal.bytes=262144 \
    hanzo.disk.reserve.bytes=0 hanzo.disk.timeout.ms=0 offsets.topic.num.partitions=1 transaction.state.log.num.partitions=1 \
    share.coordinator.state.topic.num.partitions=1 group.initial.rebalance.delay.ms=0 auto.create.topics.enable=false \
    auto.leader.rebalance.enable=false log.retention.check.interval.ms=200 log.cleaner.backoff.ms=200 controller.listener.names=CONTROLLER";

/// Nodes with ids from 1. The test fails if one panics or exits by itself, and then prints all their log lines.
#[derive(Debug)]
pub struct Cluster {
    /// A client of all brokers.
    pub client: Client,
    brokers: Vec<i32>,
    voters: Vec<i32>,
    machines: RefCell<BTreeMap<i32, Machine>>,
    settings: RefCell<String>,
    address: Ipv4Addr,
    _reservation: TcpListener,
    trace: Arc<Trace>,
}

#[derive(Debug)]
struct Machine {
    /// Of the running process, or of the next.
    host: EmbeddedHost,
    process: Option<Process>,
}

impl Cluster {
    /// Starts three nodes that are brokers and controllers. `settings` are `key=value`, separated by white space.
    pub async fn of_three(settings: &str) -> Cluster {
        let cluster = Cluster::new(&[1, 2, 3], &[1, 2, 3], settings);
        cluster.start_all().await;
        cluster
    }

    /// Starts three brokers and a dedicated controller, node 4. Any number of the brokers can then fail.
    pub async fn with_controller(settings: &str) -> Cluster {
        let cluster = Cluster::new(&[1, 2, 3], &[4], settings);
        cluster.start_all().await;
        cluster
    }

    /// Machines with empty disks. In `settings`, `{id}` is the node's id, `{address}` the cluster's IP address, and `{dir}` the
    /// parent for several `log.dirs`.
    pub fn new(brokers: &[i32], voters: &[i32], settings: &str) -> Cluster {
        Cluster::with_bugs(brokers, voters, settings, "")
    }

    /// The same with planted bugs on the nodes' threads, separated by commas.
    pub fn with_bugs(brokers: &[i32], voters: &[i32], settings: &str, bugs: &'static str) -> Cluster {
        let reserve = |address| Some((address, TcpListener::bind(format!("{address}:{FIRST_PORT}")).ok()?));
        let (address, _reservation) = (1..=254)
            .map(|last| Ipv4Addr::new(127, 57, 0, last))
            .find_map(reserve)
            .expect("a loopback address is free");
        let trace = Arc::new(Trace::new(address.octets()[3]));
        let machine = |&node: &i32| {
            let disk = MemoryDisk::new(node as u64);
            let machine = u32::from(address.octets()[3]) * 100 + node as u32;
            let trace = Arc::clone(&trace);
            let host = EmbeddedHost { node, machine, disk, boots: 0, gate: Arc::default(), trace, bugs };
            (node, Machine { host, process: None })
        };
        let bootstrap = brokers.iter().map(|node| format!("{address}:{}", FIRST_PORT + node)).collect();
        Cluster {
            // Gives up soon on a dead broker. Callers retry, with new metadata.
            client: Client::new(ClientConfig::new(bootstrap, Duration::from_secs(1))),
            machines: RefCell::new(brokers.iter().chain(voters).map(machine).collect()),
            brokers: brokers.to_vec(),
            voters: voters.to_vec(),
            settings: RefCell::new(settings.to_owned()),
            address,
            _reservation,
            trace,
        }
    }

    pub fn brokers(&self) -> &[i32] {
        &self.brokers
    }

    pub fn voters(&self) -> &[i32] {
        &self.voters
    }

    /// Brokers and controllers.
    pub fn nodes(&self) -> Vec<i32> {
        self.machines.borrow().keys().copied().collect()
    }

    pub fn address(&self) -> Ipv4Addr {
        self.address
    }

    /// A client with connections of its own, so that a request that waits delays no other.
    pub fn new_client(&self) -> Client {
        self.client.within(Duration::MAX)
    }

    /// A client that gets its metadata from this broker first.
    pub(crate) fn client_of(&self, node: i32) -> Client {
        let mut config = self.client.config().clone();
        config.bootstrap.retain(|address| address.ends_with(&format!(":{}", FIRST_PORT + node)));
        Client::new(config)
    }

    /// Starts every node, and waits until the cluster would survive the loss of any one.
    pub async fn start_all(&self) {
        self.start(&self.nodes()).await;
        self.wait_for_quorum().await;
    }

    /// Starts these nodes, and waits until they serve.
    pub async fn start(&self, nodes: &[i32]) {
        self.launch(nodes);
        self.wait_until_serving(nodes).await;
    }

    /// Like a service manager, it starts a node again whose start has failed for lack of descriptors.
    pub async fn wait_until_serving(&self, nodes: &[i32]) {
        eventually("the nodes serve", async || {
            for node in nodes.iter().copied().filter(|node| self.has_failed_to_start(*node)) {
                self.forget_process(node);
                self.launch(&[node]);
            }
            self.all_are(nodes, Process::is_ready)
        })
        .await;
    }

    fn has_failed_to_start(&self, node: i32) -> bool {
        self.all_are(&[node], |process| process.has_ended() && !process.is_ready()) && self.has_failed_open(node)
    }

    /// Starts these nodes without waiting.
    pub fn launch(&self, nodes: &[i32]) {
        self.note(format_args!("start {nodes:?}"));
        for node in nodes {
            let config = self.config_in(*node, Path::new(LOG_DIR));
            self.machine(*node, |machine| {
                assert!(machine.process.is_none(), "node {node} runs already");
                machine.process = Some(Process::launch(config, machine.host.clone()));
            });
        }
    }

    /// Overrides keys for every later start.
    pub fn change_settings(&self, settings: &str) {
        self.note(format_args!("configure {settings}"));
        self.settings.borrow_mut().extend([" ", settings]);
    }

    /// From its next start on, this node is only a controller.
    pub fn remove_broker_role(&mut self, node: i32) {
        self.brokers.retain(|broker| *broker != node);
    }

    /// A controlled shutdown.
    pub async fn stop(&self, nodes: &[i32]) {
        self.note(format_args!("stop {nodes:?}"));
        self.end(nodes, Process::stop).await;
    }

    /// kill -9: unsynced writes stay in the page cache.
    pub async fn kill(&self, nodes: &[i32]) {
        self.note(format_args!("kill {nodes:?}"));
        self.end(nodes, Process::kill).await;
    }

    /// Kills a node, and keeps, drops or tears each of its unsynced writes.
    pub async fn lose_power(&self, node: i32) {
        self.lose_power_on(&[node], Loss::Random).await;
    }

    /// The same for several nodes at one moment, with this loss.
    pub async fn lose_power_on(&self, nodes: &[i32], loss: Loss) {
        self.note(format_args!("power loss on {nodes:?}"));
        self.end(nodes, Process::kill).await;
        for node in nodes {
            self.machine(*node, |machine| {
                machine.host.disk.crash(loss);
                machine.host.boots += 1;
            });
        }
    }

    /// Sets a node's wall clock ahead. Only on the virtual host.
    pub fn set_clock_lead(&self, node: i32, lead: Duration) {
        self.note(format_args!("the clock of {node} is {lead:?} ahead"));
        self.machine(node, |machine| stream_scheduler::set_clock_lead(machine.host.machine, lead));
    }

    /// Sets every wall clock ahead, also that of the object store's threads, which belong to no node. Only on the virtual host.
    pub fn skip_ahead(&self, lead: Duration) {
        self.nodes().into_iter().for_each(|node| self.set_clock_lead(node, lead));
        stream_scheduler::set_clock_lead(0, lead);
    }

    /// SIGSTOP, until [`Cluster::thaw`] or a kill. Only on the virtual host.
    pub fn freeze(&self, node: i32) {
        self.note(format_args!("freeze {node}"));
        self.machine(node, |machine| stream_scheduler::set_frozen(machine.host.machine, true));
    }

    /// SIGCONT.
    pub fn thaw(&self, node: i32) {
        self.note(format_args!("thaw {node}"));
        self.machine(node, |machine| stream_scheduler::set_frozen(machine.host.machine, false));
    }

    /// Holds back everything that these nodes send to those, until [`Cluster::heal`]. Clients still reach all. Only on the virtual host.
    pub fn cut(&self, senders: &[i32], receivers: &[i32]) {
        self.note(format_args!("cut from {senders:?} to {receivers:?}"));
        self.set_cut(senders, receivers, true);
    }

    /// Cuts a node off from all others, in both directions.
    pub fn isolate(&self, node: i32) {
        let others: Vec<i32> = self.nodes().into_iter().filter(|other| *other != node).collect();
        self.cut(&[node], &others);
        self.cut(&others, &[node]);
    }

    /// Ends a cut. What was held back arrives now.
    pub fn heal(&self, senders: &[i32], receivers: &[i32]) {
        self.note(format_args!("heal from {senders:?} to {receivers:?}"));
        self.set_cut(senders, receivers, false);
    }

    /// Ends every cut.
    pub fn heal_network(&self) {
        self.heal(&self.nodes(), &self.nodes());
    }

    /// A node's listeners: the broker's, the controller's, or both.
    pub fn ports(&self, node: i32) -> Vec<SocketAddrV4> {
        let broker = self.brokers.contains(&node).then_some(FIRST_PORT + node);
        let controller = self.voters.contains(&node).then_some(FIRST_CONTROLLER_PORT + node);
        broker.into_iter().chain(controller).map(|port| SocketAddrV4::new(self.address, port as u16)).collect()
    }

    /// Holds back, or lets through again, all traffic of one listener. Only on the virtual host.
    pub fn set_silent(&self, port: SocketAddrV4, is_silent: bool) {
        self.note(format_args!("{port} {}", if is_silent { "is silent" } else { "responds" }));
        stream_scheduler::set_silent(port, is_silent);
    }

    fn set_cut(&self, senders: &[i32], receivers: &[i32], is_cut: bool) {
        let machine = |node: &i32| self.machine(*node, |machine| machine.host.machine);
        for sender in senders.iter().map(machine) {
            receivers.iter().for_each(|receiver| stream_scheduler::set_cut(sender, machine(receiver), is_cut));
        }
    }

    /// The node's disk itself, past any pause.
    pub fn disk(&self, node: i32) -> MemoryDisk {
        self.machine(node, |machine| machine.host.disk.clone())
    }

    /// Gives a stopped node an empty disk.
    pub fn replace_disk(&self, node: i32) {
        self.note(format_args!("new disk in {node}"));
        self.machine(node, |machine| machine.host.disk = MemoryDisk::new(node as u64));
    }

    /// Removes the files of a partition's oldest segment on a stopped node, if there is another segment. `partition` is as `orders-0`.
    pub fn remove_oldest_segment(&self, node: i32, partition: &str) -> bool {
        let disk = self.disk(node);
        let dir = self.partition_dir(node, partition);
        let files: Vec<PathBuf> = disk.list(&dir).into_iter().flatten().map(|entry| dir.join(entry.name)).collect();
        let segments = files.iter().filter(|file| file.extension().is_some_and(|extension| extension == "log"));
        let Some(oldest) = segments.clone().min().filter(|_| segments.count() > 1) else { return false };
        self.note(format_args!("remove {} on {node}", oldest.display()));
        for file in files.iter().filter(|file| file.file_stem() == oldest.file_stem()) {
            disk.remove(file).expect("it was just listed");
        }
        disk.sync_dir(&dir).expect("the disk has power");
        true
    }

    /// Pauses the disk operations of a node's running or next process for which `when` is true. Its last argument is `false` before the
    /// operation, and `true` after it.
    pub fn pause_disk(&self, node: i32, when: impl FnMut(Operation, &Path, bool) -> bool + Send + 'static) -> Pause {
        self.machine(node, |machine| machine.host.gate.pause(when))
    }

    /// For the node's running or next process.
    pub(crate) fn set_jitter(&self, node: i32, jitter: Option<Jitter>) {
        self.machine(node, |machine| machine.host.gate.set_jitter(jitter));
    }

    /// An fsync of the node takes up to this much virtual time, also after a restart.
    pub fn set_sync_latency(&self, node: i32, longest: Duration) {
        self.machine(node, |machine| machine.host.gate.set_sync_latency(longest));
    }

    /// The running process's next fsync of a path that contains this text fails, and drops its data. The node may then exit; kill it
    /// in any case.
    pub fn fail_next_sync(&self, node: i32, path: &'static str) {
        self.note(format_args!("the next fsync of *{path}* fails on {node}"));
        self.machine(node, |machine| machine.host.gate.fail_next_sync(path, machine.host.disk.clone(), Fault::Io));
    }

    /// As [`Cluster::fail_next_sync`], with ENOSPC.
    pub fn fail_next_sync_for_space(&self, node: i32, path: &'static str) {
        self.note(format_args!("the next fsync of *{path}* finds no space on {node}"));
        let disk = self.disk(node);
        self.machine(node, |machine| machine.host.gate.fail_next_sync(path, disk, Fault::NoSpaceAtSync));
    }

    /// Whether that has happened.
    pub fn has_failed_sync(&self, node: i32) -> bool {
        self.machine(node, |machine| machine.host.gate.has_failed_sync())
    }

    /// Opens fail with EMFILE, also after a restart, until `None` ends it.
    pub fn set_failing_opens(&self, node: i32, failing: Option<FailingOpens>) {
        self.note(format_args!("failing opens on {node}, per mille: {:?}", failing.as_ref().map(|it| it.per_mille)));
        self.machine(node, |machine| machine.host.gate.set_failing_opens(failing));
    }

    /// Whether one has failed in the node's running process.
    pub fn has_failed_open(&self, node: i32) -> bool {
        self.machine(node, |machine| machine.host.gate.has_failed_open())
    }

    /// While it is full, the running process can neither create nor extend a file, except for its metadata log.
    pub fn set_disk_full(&self, node: i32, is_full: bool) {
        self.note(format_args!("the disk of {node} {}", if is_full { "is full" } else { "has room" }));
        self.machine(node, |machine| machine.host.gate.set_full(is_full));
    }

    /// The node's file systems report this much free space from now on, also after a restart. No write fails because of it.
    pub fn set_free_bytes(&self, node: i32, bytes: u64) {
        self.note(format_args!("the disk of {node} has {bytes} bytes free"));
        self.machine(node, |machine| machine.host.gate.set_free_bytes(bytes));
    }

    /// The directory fails, also after a restart, until `None` repairs it.
    pub(crate) fn set_dir_failure(&self, node: i32, dir: &Path, failure: Option<DirFailure>) {
        self.note(format_args!("the failure of {} on {node} is {failure:?}", dir.display()));
        self.machine(node, |machine| machine.host.gate.set_dir_failure(dir, failure));
    }

    /// The node's running or next process may not open this file. It keeps a file that is open already.
    pub fn deny_file(&self, node: i32, file: Option<&Path>) {
        self.note(format_args!("{node} may not open {file:?}"));
        self.machine(node, |machine| machine.host.gate.set_denied(file));
    }

    /// Panics if a node has panicked or exited by itself.
    pub(crate) fn assert_no_failure(&self) {
        assert_eq!(self.trace.failure(), None);
    }

    /// Adds a line of the test's own to the trace.
    pub fn note(&self, line: impl Display) {
        self.trace.add(format_args!("TEST {line}"));
    }

    /// The lines of the trace that contain `text`.
    pub fn logged(&self, text: &str) -> Vec<String> {
        self.trace.lines_with(text)
    }

    /// Waits for the first such line.
    pub async fn wait_for_line(&self, text: &str) -> String {
        eventually(text, async || !self.logged(text).is_empty()).await;
        self.logged(text).swap_remove(0)
    }

    /// Waits until every broker is unfenced, and every voter has the whole metadata log.
    pub async fn wait_for_quorum(&self) {
        eventually("the quorum is complete", async || {
            let Ok(quorum) = self.client.describe_quorum().await else { return false };
            let caught_up = quorum.voters.iter().filter(|voter| voter.log_end_offset >= quorum.high_watermark);
            caught_up.count() == self.voters.len()
                && self.client.describe_cluster().await.is_ok_and(|cluster| cluster.brokers.len() == self.brokers.len())
        })
        .await;
    }

    async fn end(&self, nodes: &[i32], signal: fn(&Process)) {
        for node in nodes {
            self.machine(*node, |machine| signal(machine.process.as_ref().expect("the node runs")));
        }
        eventually("the nodes exit", async || self.all_are(nodes, Process::has_ended)).await;
        nodes.iter().for_each(|node| self.forget_process(*node));
    }

    fn forget_process(&self, node: i32) {
        self.machine(node, |machine| {
            machine.process = None;
            machine.host.gate = Arc::new(machine.host.gate.successor());
        });
    }

    /// Panics if a node has failed.
    fn all_are(&self, nodes: &[i32], holds: fn(&Process) -> bool) -> bool {
        self.assert_no_failure();
        nodes.iter().all(|node| self.machine(*node, |machine| machine.process.as_ref().is_some_and(holds)))
    }

    fn machine<T>(&self, node: i32, with: impl FnOnce(&mut Machine) -> T) -> T {
        with(self.machines.borrow_mut().get_mut(&node).expect("the cluster has this node"))
    }

    /// The configuration of a node with this log directory.
    pub(crate) fn config_in(&self, node: i32, log_dir: &Path) -> ServerConfig {
        let address = self.address;
        let controller = |node: i32| format!("{address}:{}", FIRST_CONTROLLER_PORT + node);
        let voters: Vec<String> = self.voters.iter().map(|voter| format!("{voter}@{}", controller(*voter))).collect();
        let roles = [
            self.brokers.contains(&node).then(|| ("broker", format!("PLAINTEXT://{address}:{}", FIRST_PORT + node))),
            self.voters.contains(&node).then(|| ("controller", format!("CONTROLLER://{}", controller(node)))),
        ];
        let (roles, listeners): (Vec<_>, Vec<_>) = roles.into_iter().flatten().unzip();
        let settings = format!(
            "{SETTINGS} node.id={node} hanzo.cluster.id=embedded-{} process.roles={} listeners={} controller.quorum.voters={} {}",
            address.octets()[3],
            roles.join(","),
            listeners.join(","),
            voters.join(","),
            self.settings.borrow().replace("{id}", &node.to_string()).replace("{address}", &address.to_string()),
        );
        let data_dir = (!settings.contains("{dir}")).then(|| log_dir.to_owned());
        let mut set: Vec<_> = pairs(&settings.replace("{dir}", &log_dir.to_string_lossy()));
        // No keys of the broker.
        let [tail_object_bytes, rewrite_after_ms] = ["tail.object.bytes", "rewrite.after.ms"].map(|name| {
            let (_, value) = set.extract_if(.., |(key, _)| key == name).last()?;
            Some(value.parse::<u64>().expect("it is a number"))
        });
        let arguments = Arguments { set, data_dir, ignore_environment: true, ..Arguments::default() };
        let mut config = stream_broker::load_config(&arguments).unwrap_or_else(|error| panic!("{error}")).config;
        config.backup_overrides.tail_object_bytes = tail_object_bytes.map(|bytes| bytes as usize);
        config.backup_overrides.rewrite_after = rewrite_after_ms.map(Duration::from_millis);
        config
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let processes: Vec<Process> =
            self.machines.take().into_values().filter_map(|machine| machine.process).collect();
        processes.iter().for_each(Process::kill);
        // The next cluster at this address needs their ports. A node that hangs has closed them, and is left behind.
        for _ in (0..3000).take_while(|_| !processes.iter().all(Process::has_ended)) {
            std::thread::sleep(Duration::from_millis(10));
        }
        let failure = self.trace.failure();
        if (std::thread::panicking() || failure.is_some()) && !is_virtual() {
            println!("{}", self.logged("").join("\n"));
        }
        assert!(std::thread::panicking() || failure.is_none(), "{failure:?}");
    }
}

/// Splits `key=value key=value`.
pub(crate) fn pairs(settings: &str) -> Vec<(String, String)> {
    let pair = |setting: &str| setting.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned()));
    settings.split_whitespace().map(|setting| pair(setting).expect("a setting is key=value")).collect()
}
