//! Metrics of backups. They have no samples while backups are off.

use super::families::{Families, Kind};
use crate::broker::Broker;

#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct BackupMetrics {
    age_seconds: Option<f64>,
    /// With a continuous backup.
    lag_seconds: Option<f64>,
    uploaded_bytes: Option<u64>,
}

impl BackupMetrics {
    pub(super) fn take(broker: &Broker) -> BackupMetrics {
        let age_seconds = broker.store.backups.age_ms(broker.clock.wall()).map(|millis| millis as f64 / 1000.0);
        // Not 0: a broker that restarts while the store is down must not look up to date.
        let lag = || broker.store.backup_lag().known().map_or(f64::INFINITY, |lag| lag.as_secs_f64());
        let lag_seconds = age_seconds.and(broker.config.backup_tail_interval).map(|_| lag());
        BackupMetrics {
            age_seconds,
            lag_seconds,
            uploaded_bytes: age_seconds.map(|_| broker.store.backups.uploaded_bytes()),
        }
    }

    pub(super) fn write(&self, families: &mut Families) {
        let help =
            "Age of this broker's last completed backup, or the time since its start if it knows none (seconds).";
        let mut family = families.family("hanzo_backup_age_seconds", Kind::Gauge, help);
        self.age_seconds.into_iter().for_each(|seconds| family.sample(&[], seconds));
        let help =
            "At most the age of the oldest record that the continuous backup lacks; +Inf until it is known (seconds).";
        let mut family = families.family("hanzo_backup_lag_seconds", Kind::Gauge, help);
        self.lag_seconds.into_iter().for_each(|seconds| family.sample(&[], seconds));
        let help = "Bytes that backups have written to the object store.";
        let mut family = families.family("hanzo_backup_uploaded_bytes_total", Kind::Counter, help);
        self.uploaded_bytes.into_iter().for_each(|bytes| family.integer(&[], bytes));
    }
}
