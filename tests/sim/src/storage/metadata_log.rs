//! The scenario `damaged-metadata`: one fault on a file of the metadata log.
//!
//! - A log that does not open reports damage, which makes a node with other voters copy it again. Set aside, it has all its files.
//! - A log that opens has its entries unchanged and in order. Only a fault that leaves a valid shorter log takes entries from its end.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use stream_disk::Disk;
use stream_disk::memory::{Loss, MemoryDisk};
use stream_quorum::{LogPresence, Node, NodeConfig, QuorumError, log_presence, set_damaged_log_aside};
use stream_types::{NodeId, Now, Uuid};

use super::{Damage, Fault, Versions, files, kind};
use crate::random::{Random, Stream};
use crate::trace::Trace;
use crate::violation::{Checked, promise};

/// The kinds of file that the scenario damages.
pub const KINDS: &[&str] = &["log", "checkpoint", "quorum-state"];

const DIR: &str = "/data/hanzo-metadata";
const HEALTHY: &str = "nothing is damaged yet";

/// Runs one seed.
pub fn run(seed: u64, trace: &mut Trace) -> Checked {
    let (mut random, disk, dir) = (Random::new(seed, Stream::Disk), MemoryDisk::new(seed), Path::new(DIR));
    disk.create_dir(Path::new("/data")).expect(HEALTHY);
    let (mut versions, mut written) = (Versions::default(), Vec::new());
    for _ in 0..3 {
        let (mut node, _) = open(&disk).expect(HEALTHY);
        versions.record(&disk, &files(&disk, dir));
        for _ in 0..=random.below(20) {
            written.push(written.len() as u8);
            node.propose(Bytes::copy_from_slice(&written[written.len() - 1..])).expect("a sole voter leads");
            drop(node.advance(Now::default()).expect(HEALTHY));
            if random.chance(50) {
                node.snapshot(node.applied(), Bytes::from(written.clone())).expect(HEALTHY);
                trace.note(format_args!("a snapshot of {} entries", written.len()));
            }
        }
        trace.note(format_args!("the node stops with {} entries", written.len()));
    }
    disk.crash(Loss::Nothing);
    let Some(damage) = versions.damage(&disk, &files(&disk, dir), |_| false, &mut random, trace) else { return Ok(()) };
    let file_count = files(&disk, dir).len();
    match open(&disk) {
        Ok((_, found)) => {
            // A flipped bit in the last entry looks like a torn write.
            let may_lose = if may_shorten(&damage) { written.len() } else { usize::from(kind(&damage.path) == "log") };
            promise!(written.starts_with(&found), "the log has other entries: {found:?}");
            promise!(written.len() - found.len() <= may_lose, "{} of {} entries are left", found.len(), written.len());
        }
        Err(error) => {
            promise!(error.is_damage(), "the node would not copy its log again: {error}");
            promise!(set_damaged_log_aside(&disk, dir).is_ok(), "the log cannot be set aside");
            promise!(log_presence(&disk, dir) == LogPresence::SetAside, "a part of the damaged log is still in use");
            // A segment that ends before the snapshot has nothing of its own.
            promise!(files(&disk, dir).len() + usize::from(may_shorten(&damage)) >= file_count, "a file was deleted");
            trace.outcome("storage/set-aside");
        }
    }
    Ok(())
}

fn may_shorten(damage: &Damage) -> bool {
    kind(&damage.path) == "log" && !matches!(damage.fault, Fault::FlippedBit | Fault::ReadError)
}

/// A sole voter, and its state: the bytes of all entries.
fn open(disk: &MemoryDisk) -> Result<(Node, Vec<u8>), QuorumError> {
    let config = NodeConfig {
        node_id: NodeId(1),
        directory_id: Uuid([1; 16]),
        voters: vec![NodeId(1)],
        cluster_id: None,
        new_cluster_id: "cluster".to_owned(),
    };
    let mut node = Node::open(Arc::new(disk.clone()), Path::new(DIR), config, 0)?;
    let effects = node.advance(Now::default())?;
    let mut state = effects.installed_snapshot.map_or_else(Vec::new, |snapshot| snapshot.data.to_vec());
    effects.committed.iter().for_each(|entry| state.extend_from_slice(&entry.data));
    Ok((node, state))
}
