//! The file `queue-handovers`: what a clean stop could not hand to another broker. It has a CRC-32C in four bytes, and then JSON.
//!
//! The next start reads and removes it. It lies beside the metadata log, where Apache Kafka and backups ignore it.
//! It is disposable, so no failure here fails a stop or a start.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use stream_codec::batch::crc32c;
use stream_rpc::to_json;
use stream_types::{Uuid, WallMillis};

use super::Handover;
use crate::features::share::Queues;
use crate::storage::data_dir::DataDir;

const FILE_NAME: &str = "queue-handovers";
/// About 700,000 locks and backoffs.
const HANDOVERS_BYTES_MAX: usize = 64 << 20;
const FILE_BYTES_MAX: usize = HANDOVERS_BYTES_MAX + 1024;
const CONSEQUENCE: &str = "delayed and locked tasks are delivered early, as after a crash";

/// This node's file.
#[derive(Debug)]
pub(crate) struct HandoverFile {
    path: PathBuf,
    directory_id: Uuid,
}

#[derive(Serialize, Deserialize)]
struct Content {
    directory_id: Uuid,
    /// The handovers' times count from here.
    saved_at: WallMillis,
    handovers: Vec<Handover>,
}

impl HandoverFile {
    pub(crate) fn of(data_dir: &DataDir) -> HandoverFile {
        HandoverFile { path: data_dir.metadata_dir().join(FILE_NAME), directory_id: data_dir.directory_id }
    }

    fn decode(&self, bytes: &[u8]) -> io::Result<Content> {
        let intact = bytes.split_first_chunk().filter(|(crc, json)| u32::from_be_bytes(**crc) == crc32c(json));
        let (_, json) = intact.ok_or_else(|| io::Error::other("its checksum is wrong"))?;
        let content: Content = serde_json::from_slice(json)?;
        if content.directory_id != self.directory_id {
            return Err(io::Error::other("it belongs to another data directory"));
        }
        Ok(content)
    }
}

impl Queues {
    /// For a broker that serves no more requests. Blocks.
    pub(crate) fn save_handovers(&self, file: &HandoverFile) {
        let now = self.context.clock.now();
        for handover in self.all().iter().filter_map(|queue| Handover::of(queue, now.monotonic)) {
            self.handovers.insert(now.monotonic, handover);
        }
        let all = self.handovers.keys().into_iter().filter_map(|key| self.handovers.take(now.monotonic, &key));
        let mut handovers = Vec::new();
        let mut bytes = 0;
        for handover in all.map(Handover::without_session_locks).filter(|handover| !handover.entries.is_empty()) {
            bytes += to_json(&handover).len() + 1;
            if bytes > HANDOVERS_BYTES_MAX {
                tracing::warn!("{} is full: some {CONSEQUENCE}", file.path.display());
                break;
            }
            handovers.push(handover);
        }
        if handovers.is_empty() {
            return;
        }
        let json = to_json(&Content { directory_id: file.directory_id, saved_at: now.wall, handovers });
        let content = [&crc32c(&json).to_be_bytes()[..], &json].concat();
        if let Err(error) = self.context.host.disk().replace(&file.path, &content) {
            tracing::warn!("cannot write {}: {error}; {CONSEQUENCE}", file.path.display());
        }
    }

    /// For a broker that serves no requests yet. Blocks.
    pub(crate) fn restore_handovers(&self, file: &HandoverFile) {
        let disk = self.context.host.disk();
        match disk.read(&file.path, FILE_BYTES_MAX).and_then(|bytes| file.decode(&bytes)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return,
            Err(error) => tracing::warn!("ignoring {}: {error}; {CONSEQUENCE}", file.path.display()),
            Ok(Content { saved_at, handovers, .. }) => {
                let now = self.context.clock.now();
                // A clock that went back must not add to the time that was left at the stop.
                let downtime = Duration::from_millis(now.wall.0.saturating_sub(saved_at.0).try_into().unwrap_or(0));
                for handover in handovers {
                    self.handovers.insert(now.monotonic, handover.after(downtime));
                }
            }
        }
        // No sync is needed: if the file comes back, its epochs show which queues were loaded since.
        if let Err(error) = disk.remove(&file.path) {
            tracing::warn!("cannot remove {}: {error}", file.path.display());
        }
    }
}
