//! What this broker did over the last hours, and what that says of the next.

use std::collections::HashMap;

use stream_cli::REPLAY_GROUP;
use stream_http::console::{Certificate, GroupRow, History, Past, PastOf, Signs, Track};

use super::{Pages, clients};
use crate::broker::Broker;
use crate::config::{HTTP_LISTENER, REGISTRY_LISTENER};
use crate::history::Range;

/// Refusals are a sign of something for so long (milliseconds).
const REFUSALS_MILLIS: i64 = 600_000;

impl History for Pages {
    fn past(&self, subject: PastOf<'_>, hours: u32) -> Past {
        let (history, range) = (&self.broker.history, Range::of(hours));
        let disk = || history.of_fullest_disk(range).map(|values| ("disk_free_bytes", values));
        let known = match subject {
            PastOf::Broker if !self.sees_cluster() => Vec::new(),
            PastOf::Broker => history.of_broker(range).into_iter().chain(disk()).collect(),
            PastOf::Topic(topic) => {
                history.of_topic(topic, range).map(|values| ("records_in_per_second", values)).into_iter().collect()
            }
            PastOf::Group(group) => history.of_group(group, range),
        };
        let tracks = known.into_iter().map(|(name, values)| Track { name, values }).collect();
        let times = history.times();
        Past { step_seconds: range.step_seconds(), end: times.end, since: times.began, tracks }
    }
}

/// What the history, the groups and the clients show that may be a problem.
pub(super) fn signs(pages: &Pages, groups: &[GroupRow]) -> Signs {
    let broker = &pages.broker;
    let now = broker.clock.wall().0;
    let restless = broker.history.restless_groups().into_iter().filter(|(group, _)| pages.sees_group(group));
    let of_groups = Signs {
        now,
        behind: groups.iter().filter(|group| group.lag > 0 && group.group != REPLAY_GROUP).cloned().collect(),
        restless: restless.map(|(group, times)| (group.into(), times)).collect(),
        ..Signs::default()
    };
    if !pages.sees_cluster() {
        return of_groups;
    }
    // A client that was refused for what it does all the time knows of it by now.
    let refusals = clients::refusals(broker).into_iter().filter(|refusal| now - refusal.at < REFUSALS_MILLIS);
    Signs { filling: filling(broker), certificates: certificates(broker), refusals: refusals.collect(), ..of_groups }
}

/// Disks that have less and less room, with the seconds until records are refused.
fn filling(broker: &Broker) -> Vec<(String, f64)> {
    let trends: HashMap<Box<str>, f64> = broker.history.disk_trends().into_iter().collect();
    let disks = broker.disk_space.known().filter_map(|(path, space, is_full)| {
        let path = path.to_string_lossy();
        let less = -trends.get(&*path)?;
        let left = space.free_bytes.saturating_sub(broker.config.disk_reserve_bytes) as f64;
        (less > 0.0 && !is_full).then(|| (path.into_owned(), left / less))
    });
    disks.collect()
}

fn certificates(broker: &Broker) -> Vec<Certificate> {
    let address = |listener: &str| {
        if listener == HTTP_LISTENER {
            return broker.config.http_listener.as_ref().map(|http| http.endpoint.to_string());
        }
        if listener == REGISTRY_LISTENER {
            return broker.config.registry_listener.as_ref().map(|registry| registry.endpoint.to_string());
        }
        let mut known = broker.config.advertised_listeners.iter().chain(&broker.config.listeners);
        known.find(|known| known.name == listener).map(|known| known.endpoint.to_string())
    };
    let certificates = broker.certificates.iter().map(|tls| Certificate {
        listener: tls.listener().to_owned(),
        address: address(tls.listener()).unwrap_or_default(),
        ends: tls.not_after_seconds().saturating_mul(1000),
    });
    certificates.collect()
}
