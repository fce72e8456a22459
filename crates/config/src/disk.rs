//! How the log directories are used and watched.

use std::num::NonZeroU64;
use std::time::Duration;

use super::disk_priority::DiskPriority;
use super::error::ConfigError;
use super::load::millis;
use super::reader::Reader;

/// The settings that apply to each log directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DiskSettings {
    /// `hanzo.disk.reserve.bytes`
    pub reserve_bytes: u64,
    /// `hanzo.disk.priority.*`
    pub priority: DiskPriority,
    /// `hanzo.journal.bytes`
    pub journal_bytes_max: u64,
    /// `hanzo.set.aside.max.bytes`
    pub set_aside_bytes_max: u64,
    /// `hanzo.scrub.bytes.per.second`; `None` if it is 0.
    pub scrub_bytes_per_second: Option<NonZeroU64>,
    /// `hanzo.disk.timeout.ms`
    pub timeout: Duration,
}

impl DiskSettings {
    pub(super) fn read(reader: Reader<'_>) -> Result<DiskSettings, ConfigError> {
        let unsigned = |key| reader.long(key).map(|number| number as u64);
        Ok(DiskSettings {
            set_aside_bytes_max: unsigned("hanzo.set.aside.max.bytes")?,
            scrub_bytes_per_second: NonZeroU64::new(unsigned("hanzo.scrub.bytes.per.second")?),
            timeout: millis(reader, "hanzo.disk.timeout.ms")?,
            journal_bytes_max: unsigned("hanzo.journal.bytes")?,
            reserve_bytes: unsigned("hanzo.disk.reserve.bytes")?,
            priority: DiskPriority::read(reader)?,
        })
    }
}
