//! Metrics that all users of the object store share. They have no samples without `hanzo.store.url`.

use stream_store::Task;

use super::families::{Families, Kind};
use crate::broker::Broker;

#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct StoreMetrics {
    errors: Vec<(Task, u64)>,
    lag_seconds: Vec<(Task, f64)>,
}

impl StoreMetrics {
    pub(super) fn take(broker: &Broker) -> StoreMetrics {
        let Some(store) = &broker.store.client else { return StoreMetrics::default() };
        let now = broker.clock.wall();
        StoreMetrics {
            errors: Task::ALL.map(|task| (task, store.errors(task))).into(),
            lag_seconds: Task::WRITERS.map(|task| (task, store.lag(task, now).as_secs_f64())).into(),
        }
    }

    pub(super) fn errors_of(&self, task: Task) -> u64 {
        self.errors.iter().find(|(known, _)| *known == task).map_or(0, |(_, count)| *count)
    }

    pub(super) fn write(&self, families: &mut Families) {
        let help = "Failed operations on the object store, by task.";
        let mut family = families.family("hanzo_store_errors_total", Kind::Counter, help);
        for (task, count) in &self.errors {
            family.integer(&[("task", task.name())], *count);
        }
        let help = "How long the oldest unfinished upload of a task has been due (seconds).";
        let mut family = families.family("hanzo_store_lag_seconds", Kind::Gauge, help);
        for (task, seconds) in &self.lag_seconds {
            family.sample(&[("task", task.name())], *seconds);
        }
    }
}
