//! How long a queue retries a task. An outage of the workers' dependencies that lasts longer turns tasks into dead letters.

use std::collections::BTreeMap;

use serde::Serialize;
use stream_client::{Client, ConfigResource, ResourceType};

use crate::figure::duration;
use crate::share_config::DEAD_LETTER_TOPIC_KEY;

const LIMIT_KEY: &str = "share.delivery.count.limit";
const BACKOFF_KEY: &str = "hanzo.share.retry.backoff.ms";
const BACKOFF_MAX_KEY: &str = "hanzo.share.retry.backoff.max.ms";
const DROP_KEY: &str = "hanzo.share.drop.at.limit";

/// What happens to a task that fails every time.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
pub struct Retries {
    /// Including the first.
    pub deliveries: u16,
    /// The sum of the backoffs between them.
    pub total_backoff_ms: u64,
    /// The backoff with which the task is still retried afterwards, if it is not given up.
    #[serde(skip)]
    pub later_backoff_ms: Option<u64>,
}

impl Retries {
    /// Those of a group once it has the `planned` settings; `None` if its configuration cannot be read.
    pub async fn of_group(client: &Client, group: &str, planned: &BTreeMap<String, String>) -> Option<Retries> {
        let resource = ConfigResource { resource_type: ResourceType::Group, name: group.to_owned() };
        let entries = client.describe_configs(&resource, false).await.ok()?;
        let text = |key: &str| {
            let current = entries.iter().find(|entry| entry.name == key).and_then(|entry| entry.value.as_deref());
            planned.get(key).map(String::as_str).or(current).map(str::trim)
        };
        let number = |key: &str| -> Option<u64> { text(key)?.parse().ok() };

        let deliveries = u16::try_from(number(LIMIT_KEY)?).ok()?;
        // Apache Kafka has no backoff.
        let first_ms = number(BACKOFF_KEY).unwrap_or(0);
        // As on the broker, the maximum limits only the doubling.
        let max_ms = number(BACKOFF_MAX_KEY).unwrap_or(0).max(first_ms);
        let backoffs = std::iter::successors(Some(first_ms), |ms| Some(ms.saturating_mul(2).min(max_ms)));
        let total_backoff_ms = backoffs.take(deliveries.saturating_sub(1).into()).fold(0, u64::saturating_add);

        // A planned limit changes the key's default, and a broker without the key drops the task.
        let is_chosen = planned.contains_key(DROP_KEY)
            || entries.iter().any(|entry| entry.name == DROP_KEY && !entry.source.is_default());
        let is_kept = (is_chosen || !planned.contains_key(LIMIT_KEY))
            && text(DROP_KEY).is_some_and(|drops| drops.eq_ignore_ascii_case("false"))
            && text(DEAD_LETTER_TOPIC_KEY).is_none_or(str::is_empty);
        Some(Retries { deliveries, total_backoff_ms, later_backoff_ms: is_kept.then_some(max_ms) })
    }

    /// How long they last, and how to change that.
    pub fn lines(self, group: &str) -> [String; 2] {
        let backoff = match self.total_backoff_ms {
            0 => "no backoff".to_owned(),
            ms => format!("{} of backoff in total", duration(ms as f64 / 1000.0)),
        };
        if let Some(ms) = self.later_backoff_ms {
            let (deliveries, later) = (self.deliveries, duration(ms as f64 / 1000.0));
            return [
                format!("a failing task gets {deliveries} deliveries, with {backoff}, and then one every {later}"),
                format!("to give it up instead, set {DEAD_LETTER_TOPIC_KEY} with 'configs alter --group {group}'"),
            ];
        }

        [
            format!("a failing task is given up after {} deliveries, with {backoff}", self.deliveries),
            format!("to retry longer, raise {LIMIT_KEY} or {BACKOFF_KEY} with 'configs alter --group {group}'"),
        ]
    }
}
