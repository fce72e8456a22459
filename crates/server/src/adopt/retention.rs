//! The first start after an adoption suspends deletion if its retention would delete what Kafka kept.
//!
//! Kafka's static configuration is not in the data directory, so a lost `log.retention.hours` shows only in its effect.
//! `hanzo-metadata/adopted-retention` has the time at which Kafka stopped, and stays until a broker that passed the check has served,
//! or the suspension is acknowledged. A start that is refused after the check is often followed by another configuration.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use stream_client::clock;
use stream_config::ServerConfig;
use stream_disk::Disk;
use stream_log::{RetentionLimits, forecast_retention, offset_checkpoint};
use stream_metadata::config_def::{ConfigEntry, ConfigSource, StaticConfig, describe_topic, effective_topic_config};
use stream_metadata::{MetadataImage, suspended_deletion};
use stream_quorum::NodeConfig;
use stream_types::{Offset, WallMillis};

use super::error::{AdoptError, io_error};
use super::survey::{self, KafkaDir};
use super::{METADATA_DIR, found_quorum, undo};

const MARKER: &str = "adopted-retention";
const MARKER_BYTES_MAX: usize = 1024;
/// Follows the time in the marker, once deletion is suspended.
const SUSPENDED: &str = "suspended";
/// Kafka checks every five minutes, so it leaves what has expired just before it stopped.
const KAFKA_CHECK_MILLIS: i64 = 6 * 60 * 1000;
/// Topics that a message names.
const NAMES_MAX: usize = 5;

/// What the first retention check would delete.
#[derive(Debug, Default)]
pub(super) struct Forecast {
    /// Counted in offsets, so transaction markers are included.
    pub(super) records: u64,
    /// Those that were over the limit while Kafka ran, by topic.
    unexplained: BTreeMap<String, u64>,
}

impl Forecast {
    pub(super) fn of(
        disk: &dyn Disk,
        dirs: &[KafkaDir],
        image: &MetadataImage,
        config: &ServerConfig,
        stopped: WallMillis,
    ) -> Result<Forecast, AdoptError> {
        let configured = StaticConfig::new(config.node_id, config.static_config());
        let (now, mut forecast) = (clock::wall_millis(), Forecast::default());
        for dir in dirs {
            let starts = offset_checkpoint::read(disk, &dir.path, offset_checkpoint::LOG_START)?;
            // If this file is damaged, Kafka may have compacted any log.
            let compacted = offset_checkpoint::read(disk, &dir.path, offset_checkpoint::CLEANER).ok();
            for (partition, path) in dir.partitions.iter().filter(|(it, _)| image.topic(&it.topic).is_some()) {
                let topic = effective_topic_config(image, &configured, &partition.topic);
                if !topic.cleanup_policy.delete {
                    continue;
                }
                let (ms, bytes) = (topic.retention_ms, u64::try_from(topic.retention_bytes).ok());
                let expired = |at: Option<i64>, bytes| {
                    let oldest = at.filter(|_| ms >= 0).map(|at| WallMillis(at.saturating_sub(ms)));
                    forecast_retention(disk, path, RetentionLimits { oldest, bytes }).map_err(io_error("read", path))
                };
                let start = starts.get(partition).copied().unwrap_or(Offset::ZERO);
                let records = count(&expired(Some(now), bytes)?, start);
                if records == 0 {
                    continue;
                }

                // A limit in the metadata is the one that Kafka had. But if Kafka compacted the log and we would not, a static
                // `log.cleanup.policy` may be lost, under which that limit never applied.
                let entries = describe_topic(image, &configured, &partition.topic);
                let may_have_lost_policy = compacted.as_ref().is_none_or(|logs| logs.contains_key(partition))
                    && !topic.cleanup_policy.compact
                    && !is_stored(&entries, "cleanup.policy");
                let may_differ = |key: &str| may_have_lost_policy || !is_stored(&entries, key);

                let mut unexplained = 0;
                if may_differ("retention.ms") {
                    let last_check = now.min(stopped.0) - KAFKA_CHECK_MILLIS.min(ms / 10);
                    unexplained = count(&expired(Some(last_check), None)?, start);
                }
                // Nothing grows while Kafka is down.
                if may_differ("retention.bytes") {
                    unexplained = unexplained.max(count(&expired(None, bytes)?, start));
                }
                forecast.records += records;
                if unexplained > 0 {
                    *forecast.unexplained.entry(partition.topic.to_string()).or_default() += unexplained;
                }
            }
        }
        Ok(forecast)
    }

    pub(super) fn unexplained(&self) -> u64 {
        self.unexplained.values().sum()
    }

    /// Without a subject, such as "would delete 7 records at once".
    pub(super) fn describe(&self) -> String {
        let deleted = format!("would delete {} records at once", self.records);
        if self.unexplained.is_empty() {
            return if self.records > 0 {
                format!("{deleted}, which have reached its limits since Kafka stopped")
            } else {
                deleted
            };
        }
        let mut names: Vec<&str> = self.unexplained.keys().take(NAMES_MAX).map(String::as_str).collect();
        names.extend((self.unexplained.len() > NAMES_MAX).then_some("..."));
        format!(
            "{deleted}, and Kafka's downtime does not explain {} of them (in {})",
            self.unexplained(),
            names.join(", ")
        )
    }
}

/// Whether the effective value of a topic's key comes from the metadata. A stored value that is invalid here has no effect.
fn is_stored(entries: &[ConfigEntry], key: &str) -> bool {
    let Some(entry) = entries.iter().find(|entry| entry.name == key) else { return false };
    entry.synonyms.first().is_some_and(|first| {
        !matches!(first.source, ConfigSource::StaticBroker | ConfigSource::Default) && first.value == entry.value
    })
}

fn count(segments: &[Range<Offset>], log_start: Offset) -> u64 {
    segments.iter().map(|offsets| (offsets.end.get() - offsets.start.max(log_start).get()).max(0).unsigned_abs()).sum()
}

/// Leaves the check to the first start, which has the configuration.
pub(super) fn mark(disk: &dyn Disk, metadata_dir: &Path, stopped: WallMillis) -> Result<(), AdoptError> {
    let path = metadata_dir.join(MARKER);
    disk.replace(&path, format!("{}\n", stopped.0).as_bytes()).map_err(io_error("write", path))
}

/// Runs before the quorum starts. Returns why deletion is suspended, if that is because of the adoption.
pub(super) fn check(disk: &Arc<dyn Disk>, config: &ServerConfig) -> Result<Option<String>, AdoptError> {
    let path = config.first_log_dir().join(METADATA_DIR).join(MARKER);
    if disk.file_len(&path).is_err() {
        return Ok(None);
    }
    let _lock = survey::lock(&**disk, config.first_log_dir())?;
    let text = disk.read(&path, MARKER_BYTES_MAX).map_err(io_error("read", &path))?;
    let text = String::from_utf8_lossy(&text);
    // If the time is damaged, no downtime explains anything.
    let stopped = WallMillis(text.lines().next().and_then(|line| line.parse().ok()).unwrap_or(i64::MAX));
    let was_suspended = text.contains(SUSPENDED);
    let forecast = match suspend(disk, config, stopped, was_suspended) {
        Ok(forecast) => forecast,
        // Deletion stays suspended without a count, and the start reports what cannot be read.
        Err(_) if was_suspended => return Ok(None),
        Err(error) => return Err(error),
    };
    let Some(forecast) = forecast else {
        return if was_suspended {
            disk.remove(&path).map(|()| None).map_err(io_error("remove", path))
        } else {
            Ok(None)
        };
    };
    // After the record: a crash between the two repeats the check.
    disk.replace(&path, format!("{}\n{SUSPENDED}\n", stopped.0).as_bytes()).map_err(io_error("write", &path))?;
    let advice = match forecast.unexplained() {
        0 => "check that no retention was shortened since",
        _ => {
            "compare log.retention.* and log.cleanup.policy with Kafka's configuration, and restart the broker to count again"
        }
    };
    let (node, found) = (config.node_id, forecast.describe());
    let cause = format!("since the adoption: the retention that broker {node} started with {found}; {advice}");
    tracing::warn!("retention and compaction are suspended {cause}; then run: {}", suspended_deletion::RESUME_COMMAND);
    Ok(Some(cause))
}

/// Runs once the node serves. If the removal fails, the next start only checks again.
pub(crate) fn end_check(disk: &dyn Disk, config: &ServerConfig) {
    let path = config.first_log_dir().join(METADATA_DIR).join(MARKER);
    if disk.read(&path, MARKER_BYTES_MAX).is_ok_and(|text| !String::from_utf8_lossy(&text).contains(SUSPENDED)) {
        let _ = disk.remove(&path);
    }
}

/// The forecast, if deletion is suspended afterwards.
fn suspend(
    disk: &Arc<dyn Disk>,
    config: &ServerConfig,
    stopped: WallMillis,
    was_suspended: bool,
) -> Result<Option<Forecast>, AdoptError> {
    let (cluster_id, node_id, dirs) = survey::look_into_all(&**disk, &formatted_dirs(&**disk, config))?;
    let dir = config.first_log_dir();
    let node = NodeConfig {
        node_id,
        directory_id: dirs[0].id.unwrap_or_default(),
        cluster_id: Some(cluster_id.clone()),
        new_cluster_id: cluster_id,
        voters: vec![node_id],
    };
    let mut image = match undo::read_ours(&**disk, dir, node.clone(), clock::random_u64()) {
        Ok(read) => read.image,
        // The cluster has grown, so this is not its first start.
        Err(AdoptError::Kept { .. }) => return Ok(None),
        Err(error) => return Err(error),
    };
    let is_suspended = image.is_deletion_suspended();
    if was_suspended && !is_suspended {
        return Ok(None);
    }
    let resumed = image.replay(&suspended_deletion::resume_record());
    resumed.map_err(|source| AdoptError::Contradiction { dir: dir.to_owned(), source })?;
    let forecast = Forecast::of(&**disk, &dirs, &image, config, stopped)?;
    if !is_suspended {
        if forecast.unexplained.is_empty() {
            tracing::info!("after the adoption, retention {}", forecast.describe());
            return Ok(None);
        }
        found_quorum(disk, &dir.join(METADATA_DIR), node, &[suspended_deletion::record()], clock::random_u64())?;
    }
    Ok(Some(forecast))
}

/// The first directory, and those others that are not new.
fn formatted_dirs(disk: &dyn Disk, config: &ServerConfig) -> Vec<PathBuf> {
    let is_formatted = |dir: &&PathBuf| disk.file_len(&dir.join("meta.properties")).is_ok();
    config.log_dirs[..1].iter().chain(config.log_dirs[1..].iter().filter(is_formatted)).cloned().collect()
}
