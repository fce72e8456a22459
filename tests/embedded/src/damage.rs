//! Damage to the segments of a node, running or not, and the operator's command for it.

use std::path::{Path, PathBuf};

use stream_client::{AcceptLoss, ClientError, LossReport};
use stream_codec::batch::BatchHeader;
use stream_disk::Disk;

use crate::cluster::LOG_DIR;
use crate::requests::describe;
use crate::{Cluster, retry};

impl Cluster {
    /// A replica's directory, in whichever log directory it is. `partition` is as `orders-0`.
    pub fn partition_dir(&self, node: i32, partition: &str) -> PathBuf {
        let disk = self.disk(node);
        let root = Path::new(LOG_DIR);
        let mut nested = disk.list(root).into_iter().flatten().map(|entry| root.join(entry.name).join(partition));
        nested.find(|dir| disk.list(dir).is_ok()).unwrap_or_else(|| root.join(partition))
    }

    /// The `.log` files of a replica, oldest first. `partition` is as `orders-0`.
    pub fn segments(&self, node: i32, partition: &str) -> Vec<PathBuf> {
        let dir = self.partition_dir(node, partition);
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
        disk.sync_dir(&self.partition_dir(node, partition)).expect("the disk has power");
        true
    }

    /// `cluster accept-loss`, for the partition's leader. Retries until that responds; the report may be a refusal.
    pub async fn accept_loss(&self, topic: &str, partition: i32, dry_run: bool) -> LossReport {
        let request = AcceptLoss { topic: topic.to_owned(), partition, dry_run, force: false, truncates: false };
        retry("the leader reports its losses", async || {
            let leader = describe(&self.client, topic, partition).await.map_err(Some)?.leader;
            let report = self.new_client().accept_loss(leader, &request).await.map_err(Some)?;
            if report.is_leader { Ok(report) } else { Err(None::<ClientError>) }
        })
        .await
    }

    /// `cluster accept-loss --force`, for the replica on `node`.
    pub async fn force_loss(&self, node: i32, topic: &str) -> LossReport {
        let request =
            AcceptLoss { topic: topic.to_owned(), partition: 0, dry_run: false, force: true, truncates: true };
        retry("the loss is accepted", async || {
            let report = self.new_client().accept_loss(node, &request).await.map_err(Err)?;
            report.refusal.clone().map_or(Ok(report), |refusal| Err(Ok::<_, ClientError>(refusal)))
        })
        .await
    }

    /// The segment, and the position after the batch.
    fn find_batch(&self, node: i32, partition: &str, offset: i64) -> Option<(PathBuf, u64)> {
        for path in self.segments(node, partition) {
            let has_offset =
                |header: &BatchHeader| (header.base_offset.get()..header.next_offset().get()).contains(&offset);
            if let Some((position, header)) = self.headers(node, &path).iter().find(|(_, header)| has_offset(header)) {
                return Some((path, (position + header.size()) as u64));
            }
        }
        None
    }

    /// The positions and headers of a segment's whole batches.
    pub(crate) fn headers(&self, node: i32, segment: &Path) -> Vec<(usize, BatchHeader)> {
        let bytes = self.disk(node).read_ignoring_errors(segment);
        let mut headers = Vec::new();
        let mut position = 0;
        while let Ok(header) = BatchHeader::parse(&bytes[position..])
            && position + header.size() <= bytes.len()
        {
            headers.push((position, header));
            position += header.size();
        }
        headers
    }
}

/// The offset in a segment's name.
pub(crate) fn base_offset(segment: &Path) -> i64 {
    segment.file_stem().and_then(|stem| stem.to_str()?.parse().ok()).expect("a segment is named by its base offset")
}
