//! One node is a whole quorum: it founds, leads, commits, restarts and compacts alone.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use stream_disk::Disk;
use stream_disk::file::FileDisk;
use stream_disk::memory::{Fault, Loss, MemoryDisk};
use stream_quorum::{Effects, Leadership, Node, NodeConfig, ProposeError, QuorumError, Replica, Salvage};
use stream_types::{LeaderEpoch, NodeId, Now, Offset, Uuid};

struct TempDir(PathBuf);

impl TempDir {
    fn new(name: &str) -> TempDir {
        let path = std::env::temp_dir().join(format!("stream-quorum-{name}-{}", std::process::id()));
        let _ = std::fs::remove_dir_all(&path);
        TempDir(path)
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

fn config() -> NodeConfig {
    NodeConfig {
        node_id: NodeId(1),
        directory_id: Uuid([1; 16]),
        voters: vec![NodeId(1)],
        cluster_id: None,
        new_cluster_id: "cluster".to_owned(),
    }
}

fn open(dir: &Path) -> Node {
    Node::open(Arc::new(FileDisk), &dir.join("hanzo-metadata"), config(), 7).unwrap()
}

fn advance(node: &mut Node) -> Effects {
    node.advance(Now::default()).unwrap()
}

fn data(effects: &Effects) -> Vec<&[u8]> {
    effects.committed.iter().map(|entry| entry.data.as_ref()).collect()
}

#[test]
fn an_empty_directory_becomes_a_leader_at_once() {
    let dir = TempDir::new("found");
    let mut node = open(&dir.0);
    let effects = advance(&mut node);
    assert!(matches!(effects.leadership, Some(Leadership::Leading { .. })));
    assert_eq!(effects.cluster_id.as_deref(), Some("cluster"));
    assert!(effects.messages.is_empty());
    assert_eq!(effects.installed_snapshot, None);
    assert_eq!(node.next_deadline(), None);
    assert_eq!(advance(&mut node), Effects::default());
}

#[test]
fn entries_are_committed_in_order_and_handed_out_again_after_a_restart() {
    let dir = TempDir::new("restart");
    let mut node = open(&dir.0);
    let first = advance(&mut node);
    let Some(Leadership::Leading { epoch }) = first.leadership else { panic!("not leading: {first:?}") };
    let index = node.propose(Bytes::from_static(b"a")).unwrap();
    node.propose(Bytes::from_static(b"b")).unwrap();
    let effects = advance(&mut node);
    assert_eq!(data(&effects), [b"a", b"b"]);
    assert_eq!(effects.committed[0].index, index);
    assert_eq!(effects.committed[0].offset(), Offset(index as i64 - 1));
    assert_eq!(effects.committed[0].leader_epoch(), epoch);
    drop(node);

    let mut node = open(&dir.0);
    let effects = advance(&mut node);
    assert_eq!(data(&effects), [b"a", b"b"]);
    assert_eq!(effects.leadership, Some(Leadership::Leading { epoch: LeaderEpoch(epoch.0 + 1) }));
    assert_eq!(node.cluster_id(), Some("cluster"));
}

#[test]
fn a_snapshot_replaces_the_entries_before_it() {
    let dir = TempDir::new("snapshot");
    let mut node = open(&dir.0);
    advance(&mut node);
    for number in 0..2_000u32 {
        node.propose(Bytes::copy_from_slice(&number.to_be_bytes())).unwrap();
        if number % 100 == 0 {
            advance(&mut node);
        }
    }
    let committed = advance(&mut node).committed;
    let last = committed.last().unwrap().index;
    node.snapshot(last - 3, Bytes::from_static(b"state")).unwrap();
    assert_eq!(node.snapshot_index(), last - 3);
    node.propose(Bytes::from_static(b"after")).unwrap();
    advance(&mut node);
    drop(node);

    let mut node = open(&dir.0);
    let effects = advance(&mut node);
    let snapshot = effects.installed_snapshot.as_ref().unwrap();
    assert_eq!((snapshot.index, snapshot.data.as_ref()), (last - 3, b"state".as_ref()));
    assert_eq!(effects.committed.first().unwrap().index, last - 2);
    assert_eq!(effects.committed.last().unwrap().data.as_ref(), b"after");
    assert!(matches!(effects.leadership, Some(Leadership::Leading { .. })));
}

#[test]
fn a_snapshot_without_space_does_not_stop_the_node() {
    let disk = MemoryDisk::new(1);
    let mut node = Node::open(Arc::new(disk.clone()), Path::new("/hanzo-metadata"), config(), 7).unwrap();
    advance(&mut node);
    let index = node.propose(Bytes::from_static(b"a")).unwrap();
    advance(&mut node);
    let state = Bytes::from(vec![0; 32 << 20]);
    disk.set_capacity(Some(state.len() as u64));
    assert!(matches!(node.snapshot(index, state.clone()), Err(QuorumError::NoSpaceForSnapshot { .. })));
    let files = disk.list(Path::new("/hanzo-metadata")).unwrap();
    assert!(files.iter().all(|file| !file.name.contains(".checkpoint")), "the partial snapshot keeps the disk full");
    // This disk gives the space of a removed file back only at a crash.
    disk.set_capacity(None);
    node.propose(Bytes::from_static(b"b")).unwrap();
    assert_eq!(data(&advance(&mut node)), [b"b"]);
    node.snapshot(index, state).unwrap();
    assert_eq!(node.snapshot_index(), index);
}

#[test]
fn a_follower_of_nobody_refuses_proposals() {
    let dir = TempDir::new("refuse");
    let mut waits = config();
    waits.voters = vec![NodeId(1), NodeId(2)];
    let mut node = Node::open(Arc::new(FileDisk), &dir.0, waits, 7).unwrap();
    let effects = advance(&mut node);
    assert!(matches!(effects.leadership, Some(Leadership::Following { leader: None, .. })));
    assert_eq!(node.propose(Bytes::from_static(b"x")), Err(ProposeError::NotLeader { leader: None }));
}

#[test]
fn a_directory_of_another_cluster_or_node_is_refused() {
    let dir = TempDir::new("foreign");
    advance(&mut open(&dir.0));
    let at = dir.0.join("hanzo-metadata");
    let reopen = |config| Node::open(Arc::new(FileDisk), &at, config, 7).map(|_| ());
    let other_cluster = NodeConfig { cluster_id: Some("other".to_owned()), ..config() };
    let other_node = NodeConfig { node_id: NodeId(2), ..config() };
    let other_directory = NodeConfig { directory_id: Uuid([2; 16]), ..config() };
    assert!(matches!(reopen(other_cluster), Err(QuorumError::Foreign { field: "cluster.id", .. })));
    assert!(matches!(reopen(other_node), Err(QuorumError::Foreign { field: "node.id", .. })));
    assert!(matches!(reopen(other_directory), Err(QuorumError::Foreign { field: "directory.id", .. })));
    assert!(reopen(config()).is_ok());
}

#[test]
fn what_was_committed_is_never_cut_off() {
    let dir = TempDir::new("damage");
    let mut node = open(&dir.0);
    advance(&mut node);
    for _ in 0..5 {
        node.propose(Bytes::from_static(b"entry")).unwrap();
        advance(&mut node);
    }
    drop(node);
    let at = dir.0.join("hanzo-metadata");
    let segment = at.join("00000000000000000000.log");
    let whole = std::fs::read(&segment).unwrap();

    // A tail that is cut short is cut off; damage before a later synced entry is an error.
    std::fs::write(&segment, [whole.as_slice(), b"torn"].concat()).unwrap();
    assert!(Node::open(Arc::new(FileDisk), &at, config(), 7).is_ok());
    assert_eq!(std::fs::read(&segment).unwrap().len(), whole.len());
    let mut damaged = whole.clone();
    damaged[whole.len() / 2] ^= 1;
    std::fs::write(&segment, &damaged).unwrap();
    assert!(matches!(Node::open(Arc::new(FileDisk), &at, config(), 7), Err(QuorumError::Corrupt { .. })));
    std::fs::write(&segment, &whole).unwrap();
    std::fs::remove_file(at.join("quorum-state")).unwrap();
    let with_peers = NodeConfig { voters: vec![NodeId(1), NodeId(2)], ..config() };
    assert!(matches!(Node::open(Arc::new(FileDisk), &at, with_peers, 7), Err(QuorumError::VoteLost { .. })));
}

const PLACE: &str = "/metadata";

fn open_in(disk: &MemoryDisk, config: NodeConfig) -> Result<Node, QuorumError> {
    Node::open(Arc::new(disk.clone()), Path::new(PLACE), config, 7)
}

/// A log with the entries `first`, `second` and `third`, after a clean stop.
fn stopped() -> MemoryDisk {
    let disk = MemoryDisk::new(0);
    let mut node = open_in(&disk, config()).unwrap();
    advance(&mut node);
    for entry in ["first", "second", "third"] {
        node.propose(Bytes::from_static(entry.as_bytes())).unwrap();
        advance(&mut node);
    }
    node.close().unwrap();
    disk
}

fn segment() -> PathBuf {
    Path::new(PLACE).join("00000000000000000000.log")
}

/// Flips a bit in an entry, and returns the segment's content.
fn damage(disk: &MemoryDisk, entry: &str) -> Vec<u8> {
    let mut content = disk.read(&segment(), 1 << 20).unwrap();
    let position = content.windows(entry.len()).position(|bytes| bytes == entry.as_bytes()).unwrap();
    content[position] ^= 1;
    disk.replace(&segment(), &content).unwrap();
    content
}

#[test]
fn a_clean_stop_has_no_torn_tail() {
    for keeps_state in [true, false] {
        let disk = stopped();
        let damaged = damage(&disk, "third");
        if !keeps_state {
            disk.remove(&Path::new(PLACE).join("quorum-state")).unwrap();
        }
        assert!(open_in(&disk, config()).is_err_and(|error| error.is_damage()));
        assert_eq!(disk.read(&segment(), 1 << 20).unwrap(), damaged);
    }
}

#[test]
fn only_the_sole_voter_itself_rebuilds_its_state() {
    let disk = stopped();
    disk.replace(&Path::new(PLACE).join("quorum-state"), b"\0\0\0").unwrap();
    assert!(
        open_in(&disk, NodeConfig { directory_id: Uuid([2; 16]), ..config() }).is_err_and(|error| error.is_damage())
    );
    let mut node = open_in(&disk, config()).unwrap();
    assert!(node.rebuilt_state().is_some());
    assert_eq!(data(&advance(&mut node)), [&b"first"[..], b"second", b"third"]);
    assert_eq!(open_in(&disk, config()).unwrap().rebuilt_state(), None);
}

#[test]
fn a_replacement_survives_a_power_loss_at_any_step() {
    let replica = Replica { node: NodeId(1), directory: Uuid([1; 16]) };
    for step in 0.. {
        let disk = stopped();
        damage(&disk, "second");
        let read = || Salvage::read(Arc::new(disk.clone()), Path::new(PLACE), Some(config())).unwrap();
        let replace = |salvage: Salvage| {
            let parts: Vec<Bytes> = salvage.snapshot.iter().chain(salvage.entries.values()).cloned().collect();
            salvage.replace(replica, "cluster", parts.concat().into(), 0)
        };
        let salvage = read();
        assert_eq!(salvage.lost_entries, 1);
        disk.inject(disk.operations() + step, Fault::PowerLoss);
        let is_done = replace(salvage).is_ok();
        disk.crash(Loss::Random);
        if read().damage.is_some() {
            assert!(!is_done);
            replace(read()).unwrap();
        }
        let effects = advance(&mut open_in(&disk, config()).unwrap());
        assert_eq!(effects.installed_snapshot.unwrap().data, "firstthird", "step {step}");
        if is_done {
            break;
        }
    }
}
