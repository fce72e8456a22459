//! What happens around the uploaders: producing, replication, elections, crashes, local retention and backups.

use std::sync::Arc;

use stream_codec::batch::BatchBuilder;
use stream_codec::stored::metadata::{ConfigRecord, PartitionChangeRecord, PartitionRecord, TopicRecord};
use stream_log::{LogState, ReadBound, RemoteRange};
use stream_metadata::{MetadataImage, MetadataRecord, features};
use stream_store_logic::tier::SegmentState;
use stream_types::{LeaderEpoch, Offset, Uuid};

use super::replica::failed;
use super::{KEY, REPLICAS, World};
use crate::violation::{Checked, Violation};

const TOPIC: &str = "events";

pub(super) fn first_image() -> MetadataImage {
    let replicas: Vec<i32> = (0..REPLICAS as i32).collect();
    let partition = PartitionRecord {
        topic_id: KEY.topic_id,
        partition_id: 0,
        isr: replicas.clone(),
        directories: vec![Uuid::ZERO; REPLICAS],
        replicas,
        leader: 0,
        leader_epoch: 0,
        partition_epoch: 0,
        ..PartitionRecord::default()
    };
    let (name, value) = ("remote.storage.enable".into(), Some("true".into()));
    let mut records = features::bootstrap_records();
    records.push(TopicRecord { name: TOPIC.into(), topic_id: KEY.topic_id }.into());
    records.push(partition.into());
    records.push(ConfigRecord { resource_type: 2, resource_name: TOPIC.into(), name, value }.into());
    let mut image = MetadataImage::empty("sim");
    image.replay_all(&records).expect("the records are consistent");
    image
}

/// The leader's index and epoch.
pub(super) fn leader_of(image: &MetadataImage) -> Option<(usize, LeaderEpoch)> {
    let partition = image.topics().by_id(KEY.topic_id)?.partition(KEY.partition)?;
    Some((partition.leader?.0 as usize, partition.leader_epoch))
}

impl World<'_> {
    pub(super) fn record(&mut self, records: &[MetadataRecord]) -> Checked {
        let mut image = MetadataImage::clone(self.image());
        image.replay_all(records).map_err(failed)?;
        self.images.push(Arc::new(image));
        self.image_times.push(self.millis);
        Ok(())
    }

    pub(super) fn inject_faults(&mut self) -> Checked {
        let index = self.random.below(REPLICAS as u64) as usize;
        if self.random.chance(5) {
            self.note(format_args!("{index} crashes"));
            self.trace.outcome("tier/crash");
            let now = self.now().wall;
            self.replicas[index].crash(now)?;
            self.see(index, self.replicas[index].seen);
        } else if self.random.chance(8) {
            self.note(format_args!("{index} is cut off"));
            self.replicas[index].cut_off_until = self.millis + self.random.between(1_000, 25_000);
        } else if self.random.chance(if self.is_connected(self.leader) { 6 } else { 100 }) {
            self.elect(index)?;
        }
        Ok(())
    }

    /// What clients do.
    pub(super) fn work(&mut self) -> Checked {
        let Some(epoch) = self.serving_epoch() else { return Ok(()) };
        let end = self.replicas[self.leader].reader().log_end();
        if self.random.chance(100) {
            self.produce(epoch, end)?;
        } else if self.random.chance(15) {
            self.archived = end;
        } else if self.random.chance(2) && !self.config.has_unclean_elections {
            let limit = if self.config.has_archive { self.archived } else { end };
            let offset = Offset(self.random.below(limit.0 as u64 + 1) as i64);
            self.note(format_args!("DeleteRecords below {offset}"));
            self.floor = self.floor.max(offset);
            self.replicas[self.leader].log.advance_log_start(offset)?;
        }
        Ok(())
    }

    /// What a broker does by itself.
    pub(super) fn maintain(&mut self, index: usize) -> Checked {
        if self.is_connected(index) && self.random.chance(300) {
            self.see(index, self.images.len() - 1);
            if !self.replicas[index].is_in_sync && self.serving_epoch().is_some() && self.random.chance(100) {
                self.rejoin(index)?;
            }
        }
        let (now, replica) = (self.now(), &mut self.replicas[index]);
        if self.config.has_backups && self.random.chance(70) {
            match replica.running_backup.take() {
                Some(image) => {
                    self.backups.push(image);
                    replica.backups += 1;
                }
                None => replica.running_backup = Some(replica.seen),
            }
        }
        if self.random.chance(100) {
            let high_watermark = replica.reader().high_watermark();
            let limit = if self.config.has_archive { self.archived.min(high_watermark) } else { high_watermark };
            let removal = replica.log.expire(now, limit)?;
            removal.run().map_err(failed)?;
            if !removal.is_empty() {
                let local_start = replica.reader().local_start();
                self.note(format_args!("{index} deletes local segments below {local_start}"));
                self.trace.outcome("tier/local-deletion");
            }
        }
        Ok(())
    }

    /// Gives a broker the metadata up to an image.
    pub(super) fn see(&mut self, index: usize, image: usize) {
        let replica = &mut self.replicas[index];
        replica.seen = replica.seen.max(image);
        let range = self.images[replica.seen].tiered(KEY.topic_id, KEY.partition);
        let remote =
            range.map(|range| RemoteRange { start: range.start, end: range.end, last_epoch: range.last_epoch });
        replica.reader().set_remote(remote);
    }

    fn is_connected(&self, index: usize) -> bool {
        self.millis >= self.replicas[index].cut_off_until
    }

    /// The leader's epoch, if it knows of it and can reach the others.
    fn serving_epoch(&self) -> Option<LeaderEpoch> {
        let current = leader_of(self.image());
        let is_known = leader_of(&self.images[self.replicas[self.leader].seen]) == current;
        current.filter(|_| is_known && self.is_connected(self.leader)).map(|(_, epoch)| epoch)
    }

    fn produce(&mut self, epoch: LeaderEpoch, offset: Offset) -> Checked {
        let now = self.now();
        let mut builder = BatchBuilder::new();
        for _ in 0..self.random.between(1, 4) {
            builder.push(now.wall.0, None, Some(format!("{epoch}-{}", self.random.draw()).as_bytes()), &[]);
        }
        let mut batch = builder.build().map_err(failed)?.to_vec();
        // The checksum covers neither the base offset nor the leader epoch.
        batch[..8].copy_from_slice(&offset.0.to_be_bytes());
        batch[12..16].copy_from_slice(&epoch.0.to_be_bytes());
        let batch = bytes::Bytes::from(batch);
        let log_start = self.replicas[self.leader].reader().log_start();
        for index in 0..REPLICAS {
            let is_connected = self.is_connected(index);
            let replica = &mut self.replicas[index];
            replica.is_in_sync &= is_connected;
            if replica.is_in_sync {
                replica.log.append_as_follower(now, &batch).map_err(failed)?;
                replica.commit_all()?;
                replica.log.advance_log_start(log_start)?;
            }
        }
        self.history.insert(offset, batch);
        Ok(())
    }

    pub(super) fn elect(&mut self, index: usize) -> Checked {
        let reader = self.replicas[index].reader();
        let end = reader.log_end();
        let is_behind =
            self.config.has_unclean_elections && end > reader.local_start() && self.common_end(index) == end;
        // After an unclean election, only the leader may have the records between the cut manifest and this replica's log.
        let has_gap = reader.local_start() > self.committed().map_or(self.floor, |range| range.end.max(self.floor));
        if !self.is_connected(index) || has_gap || !(self.replicas[index].is_in_sync || is_behind) {
            return Ok(());
        }
        self.note(format_args!("{index} is elected with its log ending at {end}"));
        if !self.replicas[index].is_in_sync {
            self.history.split_off(&end);
            self.floor = self.floor.min(end);
            self.replicas.iter_mut().for_each(|replica| replica.is_in_sync = false);
            self.replicas[index].is_in_sync = true;
        }
        self.leader = index;
        let change = PartitionChangeRecord { topic_id: KEY.topic_id, partition_id: 0, ..Default::default() };
        self.record(&[PartitionChangeRecord { leader: index as i32, ..change }.into()])
    }

    /// The offset up to which a replica's local batches are the committed ones.
    fn common_end(&self, index: usize) -> Offset {
        let reader = self.replicas[index].reader();
        let mut offset = reader.local_start();
        while let Some(batch) =
            reader.read_batches(offset, 1, ReadBound::LogEnd).ok().and_then(|read| read.into_iter().next())
            && self.history.get(&batch.header().base_offset) == Some(batch.bytes())
        {
            offset = batch.header().next_offset();
        }
        offset
    }

    /// A follower truncates what the leader lacks, starts from the tier if it has to, and fetches the rest.
    fn rejoin(&mut self, index: usize) -> Checked {
        let (now, leader, common) = (self.now(), self.replicas[self.leader].reader(), self.common_end(index));
        if common >= leader.local_start() && common > self.replicas[index].reader().local_start() {
            self.replicas[index].log.truncate_to(common, now.wall)?;
        } else if leader.local_start() == leader.log_start() {
            self.replicas[index].log.truncate_fully(leader.log_start(), now.wall)?;
        } else {
            let Some(state) = self.remote_state()?.filter(|state| state.offset >= leader.local_start()) else {
                return Ok(());
            };
            self.trace.outcome("tier/replica-starts-from-the-tier");
            if self.replicas[index].reader().log_end() > state.offset {
                self.replicas[index].log.truncate_fully(leader.log_start(), now.wall)?;
            }
            self.replicas[index].log.reset_tiered(leader.log_start(), &state, now.wall, |_| Ok(()))?;
        }
        let replica = &mut self.replicas[index];
        while replica.reader().log_end() < leader.log_end() {
            let slice = leader.read(replica.reader().log_end(), 1, ReadBound::LogEnd, true).map_err(failed)?;
            let batch = stream_codec::batch::Batch::parse(&slice.to_bytes().map_err(failed)?).map_err(failed)?;
            if batch.header().base_offset < replica.reader().log_end() {
                replica.log.truncate_fully(batch.header().base_offset, now.wall)?;
            }
            replica.log.append_as_follower(now, batch.bytes()).map_err(failed)?;
        }
        replica.is_in_sync = true;
        replica.commit_all()?;
        self.note(format_args!("{index} is in sync again"));
        self.see(index, 0);
        Ok(())
    }

    /// Gives a replica the state of its tiered records, as a broker's repair does. Its uploads wait for that.
    pub(super) fn restore_tiered_state(&mut self, index: usize) -> Checked {
        let Some(range) = self.committed() else { return Ok(()) };
        let (now, reader, manifest) = (self.now(), self.replicas[index].reader(), self.load(range)?);
        let local = reader.local_start()..=reader.log_end();

        for segment in manifest.segments().filter(|segment| local.contains(&segment.id.end)) {
            let stored = SegmentState::decode(self.object(&KEY.state(&segment.id))?, &segment.id).map_err(failed)?;
            let state = LogState { offset: segment.id.end, epochs: stored.epochs, producers: stored.producers };
            if self.replicas[index].log.restore_tiered_state(&state, now.wall)? {
                self.note(format_args!("{index} takes its state at {} from the tier", state.offset));
                break;
            }
        }
        Ok(())
    }

    /// The state at the end of the committed manifest, if the leader's log continues it.
    fn remote_state(&self) -> Result<Option<LogState>, Violation> {
        let Some(range) = self.committed() else { return Ok(None) };
        let leader = self.replicas[self.leader].reader();
        let is_continued =
            range.end <= leader.log_end() && leader.epoch_of(range.end.plus(-1)) == Some(range.last_epoch);
        let manifest = self.load(range)?;
        let Some(last) = manifest.segments().next_back().filter(|last| is_continued && last.end == last.id.end) else {
            return Ok(None);
        };
        let state = SegmentState::decode(self.object(&KEY.state(&last.id))?, &last.id).map_err(failed)?;
        Ok(Some(LogState { offset: last.end, epochs: state.epochs, producers: state.producers }))
    }
}
