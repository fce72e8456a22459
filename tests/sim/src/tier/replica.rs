//! One broker: its log, its view of the metadata, and its uploader.

use std::path::Path;
use std::sync::Arc;

use stream_disk::Disk;
use stream_disk::memory::{Loss, MemoryDisk};
use stream_log::{LocalRetention, Log, LogConfig, LogReader, Recovery};
use stream_types::WallMillis;

use super::KEY;
use super::uploads::Leadership;
use crate::random::Random;
use crate::violation::{Checked, Violation};

const DIR: &str = "/data/events-0";

pub(super) struct Replica {
    disk: Arc<MemoryDisk>,
    pub(super) log: Log,
    /// The index of its metadata image.
    pub(super) seen: usize,
    /// Until then it gets neither metadata nor records.
    pub(super) cut_off_until: u64,
    pub(super) is_in_sync: bool,
    pub(super) leadership: Option<Leadership>,
    /// The backups that this process has completed.
    pub(super) backups: u64,
    /// The image of the backup that it is writing.
    pub(super) running_backup: Option<usize>,
}

impl Replica {
    pub(super) fn new(random: &mut Random) -> Result<Replica, Violation> {
        let config = LogConfig {
            segment_bytes_max: random.between(400, 1_200),
            segment_ms: i64::MAX / 2,
            segment_jitter_ms: 0,
            segment_index_bytes_max: 1 << 20,
            index_interval_bytes: 256,
            delete: true,
            compact: false,
            retention_ms: None,
            retention_grace_ms: 0,
            retention_bytes: None,
            local_retention: Some(LocalRetention { ms: None, bytes: Some(random.between(1, 2_000)) }),
            delete_retention_ms: 0,
            producer_id_expiration_ms: i64::MAX / 2,
            tail_cache_bytes_max: 512,
            disk_reserve_bytes: 0,
            closed_aborts_max: stream_log::CLOSED_ABORTS_MAX,
        };
        let disk = Arc::new(MemoryDisk::new(random.draw()));
        let shared: Arc<dyn Disk> = disk.clone();
        let parent = Path::new("/data");
        shared.create_dir(parent).and_then(|()| shared.sync_dir(Path::new("/"))).map_err(failed)?;
        let mut log = Log::create(shared, Path::new(DIR), KEY.topic_id, config, WallMillis(0))?;
        log.sync_now().map_err(failed)?;
        let (leadership, running_backup) = (None, None);
        Ok(Replica { disk, log, seen: 0, cut_off_until: 0, is_in_sync: true, leadership, backups: 0, running_backup })
    }

    pub(super) fn reader(&self) -> Arc<LogReader> {
        self.log.reader()
    }

    /// Loses power and starts again at once. Its checkpoints count as current.
    pub(super) fn crash(&mut self, now: WallMillis) -> Checked {
        let (reader, config) = (self.reader(), self.log.config().clone());
        let high_watermark = reader.high_watermark();
        let recovery = Recovery { log_start: reader.log_start(), high_watermark, ..Recovery::default() };
        self.disk.crash(Loss::Random);
        self.log = Log::open(self.disk.clone(), Path::new(DIR), KEY.topic_id, config, recovery, now)?;
        (self.leadership, self.backups, self.running_backup) = (None, 0, None);
        self.commit_all()
    }

    /// Makes everything in the log durable and committed.
    pub(super) fn commit_all(&mut self) -> Checked {
        self.log.sync_now().map_err(failed)?;
        let reader = self.reader();
        reader.set_high_watermark(reader.log_end());
        Ok(())
    }
}

pub(super) fn failed(error: impl std::fmt::Display) -> Violation {
    Violation(format!("an operation failed without a fault: {error}"))
}
