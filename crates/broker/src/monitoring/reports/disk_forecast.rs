//! When each log directory will refuse its first topic, and which topic causes that.
//!
//! A topic with a size limit grows for hours before a segment is deleted. So it counts only with the room that its limit leaves it, unless
//! it is already beyond that, as when the object store is down.

use std::path::Path;

use stream_admin::figure::{rate, size};
use stream_admin::problems::FillingCause;
use stream_security::acl::ResourceType;

use super::Reporter;
use crate::broker::Broker;
use crate::monitoring::disk_usage::{TopicUsage, local_limits};
use crate::storage::data_dir::LOCK;
use crate::telemetry::history::DiskPeriod;

/// The last minutes say nothing about a later time than this.
const SHORT_FORECAST_SECONDS: f64 = 3_600.0;
/// Beyond retention's interval, the time that a segment may take to be uploaded, verified and deleted.
const DELETION_SECONDS: f64 = 60.0;
/// A topic is named if it has at least this part of the growth.
const NAMED_PART_MIN: f64 = 0.1;

/// How one topic grows on a file system.
#[derive(Clone, Copy, Debug)]
struct Growth {
    bytes_per_second: f64,
    /// What it may still add before retention stops it; `None` if nothing does.
    room_bytes: Option<f64>,
}

#[derive(Clone, Copy, PartialEq, Debug)]
struct Forecast {
    seconds: f64,
    /// The index of the topic that adds the most until then.
    cause: Option<usize>,
}

impl Reporter<'_> {
    /// The log directories that will be full, each with the seconds until then.
    pub(super) fn disk_forecasts(self, usages: &[TopicUsage]) -> Vec<(FillingCause, f64)> {
        let mut forecasts = Vec::new();
        for (path, space, _) in self.broker.disk_space.known().filter(|(.., is_full)| !is_full) {
            let left = space.free_bytes.saturating_sub(self.broker.config.disk_floor_bytes());
            let periods = [DiskPeriod::Hour, DiskPeriod::TenMinutes].into_iter();
            let both = periods.filter_map(|period| self.forecast_of(path, left, usages, period));
            forecasts.extend(both.min_by(|(_, one), (_, other)| one.total_cmp(other)));
        }
        forecasts
    }

    fn forecast_of(
        self,
        path: &Path,
        left: u64,
        usages: &[TopicUsage],
        period: DiskPeriod,
    ) -> Option<(FillingCause, f64)> {
        let broker = self.broker;
        let trends = broker.history.disk_trends(period);
        let mut shrink_rate = -trends.free.get(&*path.to_string_lossy())?;

        let dirs = dirs_on_file_system(broker, path);
        let mut topics = Vec::new();
        let mut growths = Vec::new();
        for usage in usages.iter().filter(|usage| dirs.contains(&usage.dir)) {
            if let Some(&bytes_per_second) = trends.topic_sizes.get(&usage.series_name()) {
                topics.push(usage);
                growths.push(Growth { bytes_per_second, room_bytes: room_bytes(broker, usage, bytes_per_second) });
            }
        }

        let is_recent = period == DiskPeriod::TenMinutes;
        if is_recent {
            // A burst of other files, such as a compaction's, is no trend.
            shrink_rate = shrink_rate.min(growths.iter().map(|growth| growth.bytes_per_second).sum());
        }
        let Forecast { seconds, cause } = forecast(left as f64, shrink_rate, &growths)?;
        if is_recent && seconds > SHORT_FORECAST_SECONDS {
            return None;
        }

        let advice = cause.and_then(|index| self.advice(topics[index], growths[index], left));
        let path = path.to_string_lossy().into_owned();
        Some((FillingCause { broker: broker.node_id().get(), path, is_recent, advice }, seconds))
    }

    fn advice(self, usage: &TopicUsage, growth: Growth, left: u64) -> Option<String> {
        let topic = &usage.topic;
        if !self.sees(ResourceType::Topic, topic) {
            return None;
        }

        let cause = format!("topic {topic} has {} and grows by {}", size(usage.bytes), rate(growth.bytes_per_second));
        if !self.sees_config_of(topic) {
            return Some(cause);
        }
        Some(format!("{cause}; {}", self.remedy(usage, growth.room_bytes.is_some(), usage.bytes.saturating_add(left))))
    }
}

/// The indexes of the log directories that share their free space with this one, and its own.
fn dirs_on_file_system(broker: &Broker, path: &Path) -> Vec<usize> {
    let mount = |dir: &Path| broker.host.dir_identity(dir, &dir.join(LOCK)).mount_id;
    let dirs = broker.config.log_dirs.iter().enumerate();
    dirs.filter(|(_, dir)| dir.as_path() == path || mount(dir) == mount(path)).map(|(index, _)| index).collect()
}

/// Retention keeps up to one segment more than the limit, and what arrives between two of its checks.
fn room_bytes(broker: &Broker, usage: &TopicUsage, bytes_per_second: f64) -> Option<f64> {
    let config = usage.log_config(broker);
    let kept = local_limits(&config).bytes?.saturating_add(config.segment_bytes_max) as f64;
    let delay = broker.config.log.retention_check_interval.as_secs_f64() + DELETION_SECONDS;
    let arriving = bytes_per_second.max(0.0) * delay;

    // By partition, so that the room of idle ones does not hide one whose segments are not deleted.
    let excess: f64 = usage.logs.iter().map(|log| (log.size().bytes as f64 - kept).max(0.0)).sum();
    // A topic at its limit has hardly a trend, however much arrives. What it has gained lately is not overdue.
    let recent = broker.history.topic_gain(&usage.series_name(), 2.0 * delay);
    if excess > recent.max(arriving) {
        return None;
    }

    let below_limit = kept * usage.logs.len() as f64 - usage.bytes as f64;
    Some(below_limit.max(0.0) + arriving)
}

/// `None` if the `left` bytes are never used up. `shrink_rate` is that of the free space, which includes the topics' growth.
fn forecast(left: f64, shrink_rate: f64, topics: &[Growth]) -> Option<Forecast> {
    if shrink_rate <= 0.0 {
        return None;
    }

    let mut limited_rate = 0.0;
    let mut unlimited_rate = 0.0;
    let mut room = 0.0;
    for topic in topics.iter().filter(|topic| topic.bytes_per_second > 0.0) {
        match topic.room_bytes {
            Some(bytes) => {
                limited_rate += topic.bytes_per_second;
                room += bytes;
            }
            None => unlimited_rate += topic.bytes_per_second,
        }
    }

    // What the limited topics leave is filled by the rest alone.
    let mut seconds = left / shrink_rate;
    if room < left {
        let lasting_rate = (shrink_rate - limited_rate).max(unlimited_rate);
        if lasting_rate <= 0.0 {
            return None;
        }
        seconds = seconds.max((left - room) / lasting_rate);
    }

    let added = |topic: &Growth| (topic.bytes_per_second * seconds).min(topic.room_bytes.unwrap_or(f64::MAX));
    let largest = topics.iter().map(added).enumerate().max_by(|(_, one), (_, other)| one.total_cmp(other));
    let cause = largest.filter(|(_, bytes)| *bytes >= left * NAMED_PART_MIN).map(|(index, _)| index);
    Some(Forecast { seconds, cause })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limited_topic_fills_only_its_room() {
        let limited = |room| Growth { bytes_per_second: 9.0, room_bytes: Some(room) };
        let unlimited = Growth { bytes_per_second: 1.0, room_bytes: None };
        let full = |seconds, cause| Some(Forecast { seconds, cause });

        assert_eq!(forecast(900.0, 9.0, &[limited(200.0)]), None);
        assert_eq!(forecast(900.0, 9.0, &[limited(2000.0)]), full(100.0, Some(0)));
        assert_eq!(forecast(900.0, 10.0, &[limited(200.0), unlimited]), full(700.0, Some(1)));
        assert_eq!(forecast(900.0, 100.0, &[unlimited]), full(9.0, None), "other files fill the disk");
        assert_eq!(forecast(900.0, 0.0, &[unlimited]), None, "as much is deleted elsewhere");
    }
}
