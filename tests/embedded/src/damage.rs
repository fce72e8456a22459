//! Damage to the segments of a node, running or not, and the operator's command for it.

use std::path::{Path, PathBuf};

use stream_client::{AcceptLoss, ClientError, LossReport};
use stream_codec::batch::BatchHeader;
use stream_log::disk::Disk;

use crate::cluster::LOG_DIR;
use crate::requests::describe;
use crate::{Cluster, retry};

impl Cluster {
    /// The `.log` files of a replica, oldest first. `partition` is as `orders-0`.
    pub fn segments(&self, node: i32, partition: &str) -> Vec<PathBuf> {
        let dir = Path::new(LOG_DIR).join(partition);
        let names = self.disk(node).list(&dir).into_iter().flatten().map(|entry| entry.name);
        let mut segments: Vec<PathBuf> =
            names.filter(|name| name.ends_with(".log")).map(|name| dir.join(name)).collect();
        segments.sort();
        segments
    }

    /// Flips a bit in the last byte of the batch that has `offset`, if the replica has one.
    pub fn flip_bit(&self, node: i32, partition: &str, offset: i64) -> bool {
        let Some((path, end)) = self.find_batch(node, partition, offset) else { return false };
        self.note(format_args!("flip a bit at offset {offset} in {} on {node}", path.display()));
        let (file, mut byte) = (self.disk(node).open(&path).expect("it was just read"), [0]);
        let flipped = file.read_at(&mut byte, end - 1).and_then(|_| file.write_at(&[byte[0] ^ 1], end - 1));
        flipped.and_then(|()| file.sync_data()).expect("the disk has power");
        true
    }

    /// Removes the files of the segment that has `offset`, if the replica has one.
    pub fn remove_segment(&self, node: i32, partition: &str, offset: i64) -> bool {
        let Some((path, _)) = self.find_batch(node, partition, offset) else { return false };
        self.note(format_args!("remove {} on {node}", path.display()));
        let disk = self.disk(node);
        for extension in ["log", "index", "timeindex", "txnindex", "snapshot"] {
            let _ = disk.remove(&path.with_extension(extension));
        }
        disk.sync_dir(&Path::new(LOG_DIR).join(partition)).expect("the disk has power");
        true
    }

    /// `cluster accept-loss`, for the partition's leader. Retries until that responds; the report may be a refusal.
    pub async fn accept_loss(&self, topic: &str, partition: i32, dry_run: bool) -> LossReport {
        let request = AcceptLoss { topic: topic.to_owned(), partition, dry_run, force: false };
        retry("the leader reports its losses", async || {
            let leader = describe(&self.client, topic, partition).await.map_err(Some)?.leader;
            let report = self.new_client().accept_loss(leader, &request).await.map_err(Some)?;
            if report.is_leader { Ok(report) } else { Err(None::<ClientError>) }
        })
        .await
    }

    /// The segment, and the position after the batch.
    fn find_batch(&self, node: i32, partition: &str, offset: i64) -> Option<(PathBuf, u64)> {
        for path in self.segments(node, partition) {
            let (bytes, mut end) = (self.disk(node).read(&path, usize::MAX / 2).unwrap_or_default(), 0);
            while let Some(header) = bytes.get(end..).and_then(|rest| BatchHeader::parse(rest).ok()) {
                end += header.size();
                if end <= bytes.len() && (header.base_offset.get()..header.next_offset().get()).contains(&offset) {
                    return Some((path, end as u64));
                }
            }
        }
        None
    }
}
