//! The samples on disk: entries of offset, wall time and checksum. An entry replaces earlier ones with the same or a higher offset.
//!
//! An entry is written before its records, and synced with them. Entries that are damaged or in the future are ignored.

use std::io;
use std::sync::Arc;

use bytes::{Buf, BufMut};
use stream_codec::batch::crc32c;
use stream_types::{Now, Offset, WallMillis};

use super::samples::{SampleAge, Samples, millis};
use crate::error::{Context, DiskError};
use crate::log::Log;

pub(crate) const FILE_NAME: &str = "hanzo-append-times";
const FILE_BYTES_MAX: usize = 1024 * 1024;
const ENTRY_BYTES: usize = 20;
/// The file is rewritten without its expired entries after this many were added.
const ADDED_MAX: usize = 1024;
/// The wall clock was set if it has moved this far against the monotonic one.
const CLOCK_STEP_MS: u64 = 1_000;

#[derive(Debug)]
pub(super) struct SampleFile {
    /// The file differs from the samples in memory.
    pub(super) is_stale: bool,
    added: usize,
    /// When the process started, by the wall clock of the file's entries.
    started_ms: i64,
}

impl Log {
    pub(super) fn read_samples(&self, now: Now) -> (SampleFile, Samples) {
        let content = self.sample_file();
        let mut is_stale = content.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::InvalidData);
        let (content, mut samples) = (content.unwrap_or_default(), Samples::default());
        for entry in content.as_chunks::<ENTRY_BYTES>().0 {
            match decode(now, entry) {
                Some(sample) => {
                    samples.truncate(sample.offset);
                    samples.insert(now.monotonic, sample);
                }
                None => is_stale = true,
            }
        }
        is_stale |= samples.truncate(self.log_end());
        (SampleFile { is_stale, added: content.len() / ENTRY_BYTES, started_ms: started_ms(now) }, samples)
    }

    /// For a log that was filled from a backup, which has noted these times. Only the ids of the log's own records are loaded.
    ///
    /// # Errors
    /// When the disk refuses.
    pub fn restore_append_times(&mut self, now: Now, times: &[(Offset, WallMillis)]) -> Result<(), DiskError> {
        let times = times.iter().filter(|(offset, _)| *offset < self.log_end());
        let samples: Vec<_> =
            times.map(|&(offset, time)| SampleAge { offset, age_ms: now.wall.0.saturating_sub(time.0) }).collect();
        if !samples.is_empty() {
            let path = self.dir().join(FILE_NAME);
            self.disk().replace(&path, &encode(now, &samples)).context("replace", &path)?;
            self.unsynced_samples = None;
        }
        let config = self.dedup.as_ref().map(|dedup| dedup.config.clone());
        self.set_dedup(now, config);
        Ok(())
    }

    pub(crate) fn sample_file(&self) -> io::Result<Vec<u8>> {
        self.disk().read(&self.dir().join(FILE_NAME), FILE_BYTES_MAX)
    }

    /// Stores the newest samples, and rewrites the file if that is due. On a full disk they wait in memory.
    pub(super) fn save_samples(&mut self, now: Now, newest: &[SampleAge]) {
        let is_outdated = |file: &SampleFile| {
            file.is_stale || file.added >= ADDED_MAX || file.started_ms.abs_diff(started_ms(now)) > CLOCK_STEP_MS
        };
        let rewrites = self.dedup.as_ref().is_some_and(|dedup| is_outdated(&dedup.file));
        if (newest.is_empty() && !rewrites) || self.check_online().is_err() {
            return;
        }
        let saved = if rewrites { self.rewrite_samples(now) } else { self.append_samples(now, newest) };
        if let Some(dedup) = &mut self.dedup {
            dedup.file.added += newest.len();
            dedup.file.is_stale = saved.is_err();
        }
        if let Err(error) = saved {
            self.write_failed(error);
        }
    }

    fn rewrite_samples(&mut self, now: Now) -> Result<(), DiskError> {
        let Some(dedup) = &mut self.dedup else { return Ok(()) };
        (dedup.file.added, dedup.file.started_ms) = (0, started_ms(now));
        let (path, samples) = (self.dir.join(FILE_NAME), dedup.samples.ages_from(now.monotonic, Offset::ZERO));
        self.disk().replace(&path, &encode(now, &samples)).context("replace", &path)?;
        self.unsynced_samples = None;
        Ok(())
    }

    fn append_samples(&mut self, now: Now, samples: &[SampleAge]) -> Result<(), DiskError> {
        let path = self.dir().join(FILE_NAME);
        let open = self.unsynced_samples.as_ref().and_then(|file| file.upgrade());
        let file = match open.filter(|open| self.dirty.files.iter().any(|file| Arc::ptr_eq(file, open))) {
            Some(file) => file,
            None => {
                let mut opened = self.disk().open(&path);
                if opened.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::NotFound) {
                    self.dirty.name_changed();
                    opened = self.disk().create(&path);
                }
                let file = opened.context("open", &path)?;
                self.unsynced_samples = Some(Arc::downgrade(&file));
                self.dirty.files.push(Arc::clone(&file));
                file
            }
        };
        let len = file.len().context("measure", &path)?;
        file.write_at(&encode(now, samples), len - len % ENTRY_BYTES as u64).context("write", &path)
    }
}

fn started_ms(now: Now) -> i64 {
    now.wall.0.saturating_sub(millis(now.monotonic))
}

fn encode(now: Now, samples: &[SampleAge]) -> Vec<u8> {
    let mut content = Vec::with_capacity(samples.len() * ENTRY_BYTES);
    for sample in samples {
        let start = content.len();
        content.put_i64(sample.offset.get());
        content.put_i64(now.wall.0.saturating_sub(sample.age_ms));
        content.put_u32(crc32c(&content[start..]));
    }
    content
}

fn decode(now: Now, mut entry: &[u8]) -> Option<SampleAge> {
    let checksum = crc32c(&entry[..ENTRY_BYTES - size_of::<u32>()]);
    let (offset, age_ms) = (Offset(entry.get_i64()), now.wall.0.saturating_sub(entry.get_i64()));
    (entry.get_u32() == checksum && age_ms >= -(CLOCK_STEP_MS as i64)).then_some(SampleAge { offset, age_ms })
}
