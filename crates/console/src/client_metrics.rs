//! The part of `/clients` that shows the metrics that clients push (KIP-714).

use std::cmp::{Ordering, Reverse};
use std::collections::{BTreeMap, BTreeSet};

use maud::{Html, html};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::address::Address;
use super::parts::table::{Column, paged, plain};
use super::parts::text::foreign;
use super::parts::time::time;

/// One producer, consumer or admin client that pushes metrics.
#[derive(Clone, PartialEq, Debug, Default, JsonSchema, Serialize, Deserialize)]
pub struct ClientInstance {
    /// Its client instance id.
    pub instance_id: String,
    /// Its `client.id`.
    pub client_id: String,
    /// Its principal.
    pub user: String,
    /// The broker that it pushes to.
    pub broker: i32,
    /// Its last push (milliseconds since 1970).
    pub pushed_at: i64,
    /// How many series it has.
    pub series: usize,
    /// Its values; null unless the parameter `instance` names it.
    pub metrics: Option<Vec<ClientMetric>>,
}

/// One series of a client instance.
#[derive(Clone, PartialEq, Debug, Default, JsonSchema, Serialize, Deserialize)]
pub struct ClientMetric {
    /// The metric's name.
    pub name: String,
    /// The data point's attributes.
    pub labels: BTreeMap<String, String>,
    /// The last value of a gauge, or the total of a counter.
    pub value: f64,
}

const fn column<T>(title: &'static str, is_number: bool, cell: fn(&T) -> Html) -> Column<T> {
    Column { key: title, title, is_number, order: |_, _| Ordering::Equal, cell }
}

const INSTANCES: &[Column<ClientInstance>] = &[
    column("Client id", false, |row| foreign(&row.client_id)),
    column(
        "Instance",
        false,
        |row| html! { a href={ "/clients?instance=" (row.instance_id) "#values" } { (row.instance_id) } },
    ),
    column("User", false, |row| foreign(row.user.strip_prefix("User:").unwrap_or(&row.user))),
    column("Series", true, |row| html! { (row.series) }),
    column("Last push", false, |row| html! { (time(row.pushed_at)) div.note { "to broker " (row.broker) } }),
];

const METRICS: &[Column<ClientMetric>] = &[
    column("Metric", false, |row| foreign(&row.name)),
    column("Labels", false, |row| html! { @for (name, value) in &row.labels { div { (name) "=" (foreign(value)) } } }),
    column("Value", true, |row| html! { (format!("{:.3}", row.value).trim_end_matches('0').trim_end_matches('.')) }),
];

/// Sorts by client id. Of an instance that has changed brokers, the latest push counts.
pub(super) fn merge(instances: &mut Vec<ClientInstance>) {
    instances.sort_by_key(|instance| Reverse(instance.pushed_at));
    let mut seen = BTreeSet::new();
    instances.retain(|instance| seen.insert((instance.instance_id.clone(), instance.user.clone())));
    instances.sort_by(|a, b| (&a.client_id, &a.instance_id).cmp(&(&b.client_id, &b.instance_id)));
}

pub(super) fn section(address: &Address, instances: &[ClientInstance]) -> Html {
    let selected: Vec<_> = instances.iter().filter_map(|one| Some((one, one.metrics.as_ref()?))).collect();
    html! {
        h2 #metrics { "Client metrics" }
        @if instances.is_empty() { p.note { "No client pushes metrics. Clients do so when a client metrics subscription matches them." } }
        @else { (paged(address, ("Client instances", "instances"), INSTANCES, instances)) }
        @if address.text("instance").is_some() {
            div #values {
                @if selected.is_empty() { p.empty { "This client instance has not pushed metrics recently." } }
                @for (instance, metrics) in selected {
                    h3 { (foreign(&instance.client_id)) " " span.note { (instance.instance_id) } }
                    (plain("Metrics of the instance", METRICS, metrics))
                }
            }
        }
    }
}
