//! The checklist's backup, and whether retention fits the disks: by the topics' size limits, and by their growth.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use stream_admin::checklist::{State, Verdict};
use stream_admin::figure::{duration, size};
use stream_admin::problems::FILLING_SECONDS;
use stream_config::ServerConfig;
use stream_metadata::MetadataImage;
use stream_store::StoreUrl;

use super::{Reporter, or_ok};
use crate::broker::Broker;
use crate::features::store::backup::empty_topics;
use crate::monitoring::disk_usage::{TopicUsage, local_limits};
use crate::monitoring::health;
use crate::monitoring::reports::retention_advice::disk_limit;
use crate::telemetry::history::DiskPeriod;

const FIT_REMEDY: &str = "enlarge the volume, or lower the retention (docs/production.md#disk)";

fn backup(broker: &Broker, image: &MetadataImage) -> Verdict {
    if broker.config.backup_tail_interval.is_none() {
        let has_checkpoints = broker.config.backup_interval.is_some();
        let message =
            if has_checkpoints { "only tiered and compacted topics are backed up" } else { "there is no backup" };
        let remedy = "set hanzo.store.url and hanzo.backup.continuous=true (docs/backup.md#continuous-backup)";
        return Verdict::warning(message, remedy);
    }
    if image.is_clone() {
        return Verdict::warning("a clone takes no backups", "restore without --clone (docs/backup.md#restore)");
    }

    if image.brokers().count() == 1
        && let Some(dir) = log_dir_beside_store(&broker.config)
    {
        let message = format!("the backup is on the file system of {}, and would be lost with it", dir.display());
        return Verdict::warning(message, "use a bucket, or another machine's disk (docs/object-storage.md)");
    }

    // Only the kind is shown, because a problem's message may name any topic.
    let findings: Vec<_> = health::findings(broker).into_iter().filter(|it| it.is_about_backup()).collect();
    let of_store = broker.store.client.iter().flat_map(|store| store.problems()).map(|problem| problem.kind);
    let of_backup = findings.iter().filter(|finding| finding.is_problem).map(|finding| finding.kind.clone());
    if let Some(kind) = of_store.chain(of_backup).next() {
        let remedy = format!("{} See {}", kind.next_step(), kind.manual());
        return Verdict::warning(format!("'cluster status' reports {kind}"), remedy);
    }

    if findings.iter().any(|finding| finding.lag_ms.is_some()) {
        Verdict::ok("the continuous backup is up to date")
    } else {
        Verdict::unknown("the backup is not known to have every partition yet")
    }
}

fn log_dir_beside_store(config: &ServerConfig) -> Option<&PathBuf> {
    let StoreUrl::Directory(store) = &config.store.as_ref()?.url else { return None };
    let device = |path: &PathBuf| fs::metadata(path).ok().map(|file| file.dev());
    let of_store = device(store)?;
    config.log_dirs.iter().find(|dir| device(dir) == Some(of_store))
}

impl Reporter<'_> {
    pub(super) fn check_backup(self, image: &MetadataImage) -> Vec<Verdict> {
        let mut found = vec![backup(self.broker, image)];

        // A continuous backup lacks exactly the topics that opt out.
        let opted_out = empty_topics(image, &self.broker.static_config, true);
        if let Some(topics) = self.name_topics(opted_out.iter().map(String::as_str)) {
            found.retain(|verdict| verdict.state != State::Ok);
            found.push(Verdict::warning(
                format!("hanzo.backup.enable is false in {topics}, so a restore returns only their tiered records"),
                "hanzo-stream configs alter --topic TOPIC --set hanzo.backup.enable=true",
            ));
        }
        found
    }

    pub(super) fn check_retention(self, usages: &[TopicUsage]) -> Vec<Verdict> {
        let broker = self.broker;
        let mut found = Vec::new();
        for (index, dir) in broker.config.log_dirs.iter().enumerate() {
            let Some((_, space, _)) = broker.disk_space.known().find(|(path, ..)| *path == dir.as_path()) else {
                found.push(Verdict::unknown(format!("the size of {} is not known", dir.display())));
                continue;
            };

            let of_dir = usages.iter().filter(|usage| usage.dir == index);
            let limits: Vec<_> = of_dir.filter_map(|usage| Some((&*usage.topic, size_limit(broker, usage)?))).collect();
            let allowed = limits.iter().map(|(_, bytes)| *bytes).fold(0, u64::saturating_add);
            let capacity = space.total_bytes.saturating_sub(broker.config.disk_floor_bytes());
            if allowed > capacity {
                let topics = self.name_topics(limits.iter().map(|(topic, _)| *topic)).unwrap_or_default();
                let [allowed, capacity] = [allowed, capacity].map(size);
                let message =
                    format!("retention.bytes allows {allowed} in {topics}, but {} holds {capacity}", dir.display());
                found.push(Verdict::warning(message, FIT_REMEDY));
            }
        }
        or_ok(found, "no size limits exceed the disks; the forecast covers retention by time")
    }

    pub(super) fn check_forecast(self, usages: &[TopicUsage]) -> Vec<Verdict> {
        let broker = self.broker;
        let forecasts = self.disk_forecasts(usages);
        let trends = broker.history.disk_trends(DiskPeriod::Hour);

        let mut found = Vec::new();
        for (path, space, is_full) in broker.disk_space.known() {
            let name = path.to_string_lossy();
            let left = space.free_bytes.saturating_sub(broker.config.disk_floor_bytes());
            let soon = forecasts.iter().find(|(cause, seconds)| cause.path == name && *seconds < FILLING_SECONDS);

            let of_dir = usages.iter().filter(|usage| broker.config.log_dirs[usage.dir] == path);
            let growth = |usage: &TopicUsage| growth(broker, usage, *trends.topic_sizes.get(&usage.series_name())?);
            let needed = of_dir.filter_map(growth).fold(0, u64::saturating_add);

            if is_full {
                found.push(Verdict::warning(format!("{name} is full"), "free space (docs/storage.md#disk-full)"));
            } else if let Some((cause, seconds)) = soon {
                let message = format!("{name} will be full in {}", duration(*seconds));
                found.push(Verdict::warning(message, cause.advice.as_deref().unwrap_or(FIT_REMEDY)));
            } else if needed > left {
                let [needed, left] = [needed, left].map(size);
                let message =
                    format!("at the last hour's rate, retention needs {needed} more, but {name} has {left} left");
                found.push(Verdict::warning(message, FIT_REMEDY));
            } else if !trends.free.contains_key(&*name) {
                found.push(Verdict { state: State::NoHistory, ..Verdict::unknown("there is not enough history yet") });
            }
        }
        found.dedup();
        or_ok(found, "at the last hour's rate, retention fits the disks")
    }
}

/// Of all the topic's replicas in one log directory.
fn size_limit(broker: &Broker, usage: &TopicUsage) -> Option<u64> {
    Some(disk_limit(&usage.log_config(broker))?.saturating_mul(usage.logs.len() as u64))
}

/// What a topic will add at this rate until its retention by time applies. `None` if it has none.
fn growth(broker: &Broker, usage: &TopicUsage, bytes_per_second: f64) -> Option<u64> {
    let config = usage.log_config(broker);
    if config.compact {
        return None;
    }

    let by_time = (bytes_per_second * local_limits(&config).ms? as f64 / 1000.0) as u64;
    Some(by_time.min(size_limit(broker, usage).unwrap_or(u64::MAX)).saturating_sub(usage.bytes))
}
