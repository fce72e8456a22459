//! When a shorter retention deletes the records that are beyond its limits. It deletes only whole segments.

use stream_client::RetentionForecast;

use crate::figure::{count, minute};

/// When records are deleted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum LossSchedule {
    /// Retention does not decide it.
    #[default]
    NotByRetention,
    /// A leader did not tell.
    Unknown,
    /// All of them at the next retention check.
    Now,
    /// Some of them later.
    Later(LaterLoss),
}

/// A loss of which the next retention check leaves a rest.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LaterLoss {
    /// How many records that check deletes, at most.
    pub records_now: i64,
    /// When the segments of the rest have expired (ms since 1970); none if only `retention.bytes` deletes them.
    pub rest_at: Option<i64>,
    /// Whether producers still append to one of them.
    pub may_grow: bool,
    /// Whether one has to be archived or tiered first.
    pub waits_for_store: bool,
    /// Whether named groups have to read one first.
    pub waits_for_groups: bool,
}

impl LossSchedule {
    /// Continues "up to 200 records". `now` is in ms since 1970.
    pub(crate) fn text(self, now: i64) -> String {
        let later = match self {
            LossSchedule::NotByRetention => return String::new(),
            LossSchedule::Unknown => return ", as their segments expire (when could not be checked)".to_owned(),
            LossSchedule::Now => return ", all at the next retention check".to_owned(),
            LossSchedule::Later(later) => later,
        };

        let mut rest = match later.rest_at {
            None => "as new records arrive".to_owned(),
            Some(at) if at <= now => "soon".to_owned(),
            Some(at) if later.may_grow => {
                format!("at about {}, or later if producers add to their segment", minute(at))
            }
            Some(at) => format!("at about {}", minute(at)),
        };
        if later.waits_for_store {
            rest += ", but not before the object store has them";
        }
        if later.waits_for_groups {
            rest += ", but not before the groups that retention waits for have read their segment";
        }
        match later.records_now {
            0 => format!(": none now, because only whole segments are deleted, and all {rest}"),
            records => {
                format!(": up to {} at the next retention check, and the rest {rest}", count(records.unsigned_abs()))
            }
        }
    }
}

impl LaterLoss {
    /// Adds a partition that has a rest.
    pub(crate) fn add_rest(&mut self, forecast: RetentionForecast) {
        self.rest_at = self.rest_at.max(forecast.rest_at);
        self.may_grow |= forecast.may_grow;
        self.waits_for_store |= forecast.waits_for_store;
        self.waits_for_groups |= forecast.waits_for_groups;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_says_what_goes_now_and_when_the_rest_goes() {
        let text = |later| LossSchedule::Later(later).text(1000);
        let tomorrow = LaterLoss { rest_at: Some(86_400_000), ..LaterLoss::default() };

        assert_eq!(
            text(tomorrow),
            ": none now, because only whole segments are deleted, and all at about 1970-01-02 00:00 UTC"
        );
        assert_eq!(
            text(LaterLoss { records_now: 1200, rest_at: None, ..tomorrow }),
            ": up to 1,200 at the next retention check, and the rest as new records arrive"
        );
        assert!(
            text(LaterLoss { may_grow: true, ..tomorrow }).ends_with("UTC, or later if producers add to their segment")
        );
    }
}
