//! This broker's verdicts for `cluster check`. They reveal its configuration, so they need DescribeConfigs on the
//! cluster. Every topic is checked, but only those that the user may describe are named.

mod replication;
mod restart;
mod security;
mod settings;
mod storage;
mod voters;

use std::time::Duration;

use stream_admin::checklist::{Checklist, Item, Verdict};
use stream_admin::problems::NAMED_MAX;
use stream_security::acl::{Operation, ResourceType};

use super::Reporter;
use crate::broker::Broker;
use crate::monitoring::disk_usage;

/// Prometheus regards an older sample as stale.
const SCRAPE_AGE_MAX: Duration = Duration::from_secs(300);

impl Reporter<'_> {
    pub(super) fn checklist(self) -> Checklist {
        let broker = self.broker;
        let items = Item::of_brokers();
        if !broker.would_let_on_cluster(self.session, Operation::DescribeConfigs) {
            let denied = Verdict::unknown("this needs DescribeConfigs on the cluster");
            return items.map(|item| (item.name().to_owned(), vec![denied.clone()])).collect();
        }

        let image = &broker.image();
        let usages = disk_usage::measure(broker);
        let verdicts = |item| match item {
            Item::Logins => security::logins(&broker.config, image),
            Item::Tls => security::tls(&broker.config, image),
            Item::Acls => vec![security::acls(&broker.config)],
            Item::Replicas => self.check_replicas(image),
            Item::MinIsr => self.check_min_isr(image),
            Item::Racks => vec![self.check_racks(image)],
            Item::Voters => voters::check(broker, image),
            Item::Backup => self.check_backup(image),
            Item::Retention => self.check_retention(&usages),
            Item::DiskForecast => self.check_forecast(&usages),
            Item::Certificates => vec![security::certificates(broker)],
            Item::Metrics => vec![metrics(broker)],
            Item::Settings => settings::values(broker, image),
            Item::Restart => restart::check(broker, broker.would_show_everything(self.session)),
            Item::Reachable | Item::Registry | Item::Health => Vec::new(),
        };
        items.map(|item| (item.name().to_owned(), verdicts(item))).collect()
    }

    /// Such as `topics a, b and 3 more`. `None` if there are none.
    fn name_topics<'a>(self, topics: impl Iterator<Item = &'a str>) -> Option<String> {
        let (mut visible, hidden): (Vec<&str>, Vec<&str>) = topics.partition(|it| self.sees(ResourceType::Topic, it));
        visible.sort_by_key(|topic| (topic.starts_with('_'), *topic));

        let named = visible[..visible.len().min(NAMED_MAX)].join(", ");
        let others = if hidden.is_empty() { "" } else { " and topics that you may not describe" };
        Some(match visible.len() {
            0 => others.strip_prefix(" and ")?.to_owned(),
            1 => format!("topic {named}{others}"),
            2..=NAMED_MAX => format!("topics {named}{others}"),
            count => format!("topics {named} and {} more{others}", count - NAMED_MAX),
        })
    }
}

fn metrics(broker: &Broker) -> Verdict {
    if broker.config.http_listener.is_none() {
        return Verdict::warning("the metrics are off", "set hanzo.http.listener=https://:8080");
    }

    let scraped_at = *broker.metrics.scraped_at.read();
    if scraped_at.is_some_and(|at| broker.clock.monotonic().since(at) < SCRAPE_AGE_MAX) {
        return Verdict::ok("/metrics was read in the last five minutes");
    }

    let period = if scraped_at.is_some() { "in the last five minutes" } else { "since the start" };
    Verdict::warning(
        format!("nothing has read /metrics {period}, so no alert can fire"),
        "let Prometheus scrape every broker, with a login that it accepts, and load the rules (docs/metrics.md#alerts)",
    )
}

/// `found`, or that all is well.
fn or_ok(mut found: Vec<Verdict>, message: &str) -> Vec<Verdict> {
    if found.is_empty() {
        found.push(Verdict::ok(message));
    }
    found
}
