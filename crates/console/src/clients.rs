//! `/clients`: the clients of all brokers, and what was rejected.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use axum::response::Response;
use maud::{Html, html};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stream_admin::problems::RefusalKind;

use super::Asked;
use super::address::Address;
use super::client_metrics::{self, ClientInstance};
use super::frame::Page;
use super::parts::figure::{count, duration, many};
use super::parts::missing::{Missing, banner};
use super::parts::table::{Column, Rows, choose, plain, table};
use super::parts::text::foreign;
use super::parts::time::time;

/// APIs that are named in the list; JSON has all.
const APIS_SHOWN: usize = 3;
/// Rejections of the whole cluster that are listed.
const REFUSALS_MAX: usize = 100;

/// The cluster's clients.
pub trait Clients {
    /// The list of each broker that responded, and what is missing. Only `instance` comes with its metrics.
    fn clients(&self, instance: Option<&str>) -> (Vec<ClientList>, Vec<Missing>);
}

/// The clients of one broker.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct ClientList {
    /// Those that are connected, or were recently.
    pub clients: Vec<Client>,
    /// Connections whose clients exceed the limit of that list.
    pub unlisted: usize,
    /// The last rejections.
    pub refusals: Vec<TurnedAway>,
    /// Those that push metrics.
    #[serde(default)]
    pub instances: Vec<ClientInstance>,
}

/// The connections of one program from one address.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize, Deserialize)]
pub struct Client {
    /// Its `client.id`.
    pub client_id: String,
    /// The client library; empty if the client does not report it.
    pub software: String,
    /// The library's version.
    pub version: String,
    /// Its address.
    pub address: String,
    /// Its principal.
    pub user: String,
    /// The listener that it is connected to.
    pub listener: String,
    /// The brokers that it uses.
    pub brokers: Vec<i32>,
    /// When it first connected (milliseconds since 1970).
    pub since: i64,
    /// Its open connections.
    pub connections: usize,
    /// Its requests by API, most frequent first.
    pub apis: Vec<ApiUse>,
    /// Its authorization failures.
    pub refused: u64,
    /// How long quotas throttled it (milliseconds).
    pub paused_ms: u64,
}

/// A client's use of one API.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize, Deserialize)]
pub struct ApiUse {
    /// The API's name.
    pub name: String,
    /// Completed requests.
    pub requests: u64,
    /// Errors in their responses, counted per partition.
    pub errors: u64,
}

/// A rejected connection, login or request.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize, Deserialize)]
pub struct TurnedAway {
    /// The last time (milliseconds since 1970).
    pub at: i64,
    /// How often since the broker's start.
    pub count: u64,
    /// The address; empty where there was none.
    pub address: String,
    /// The listener.
    pub listener: String,
    /// What was rejected.
    pub kind: RefusalKind,
    /// The reason.
    pub why: String,
}

impl Client {
    /// Adds what another broker knows of the same client.
    fn add(&mut self, other: Client) {
        self.brokers.extend(other.brokers);
        self.since = self.since.min(other.since);
        self.connections += other.connections;
        self.refused += other.refused;
        self.paused_ms += other.paused_ms;
        for api in other.apis {
            if let Some(known) = self.apis.iter_mut().find(|known| known.name == api.name) {
                known.requests += api.requests;
                known.errors += api.errors;
            } else {
                self.apis.push(api);
            }
        }
    }

    fn requests(&self) -> u64 {
        self.apis.iter().map(|api| api.requests).sum()
    }

    fn errors(&self) -> u64 {
        self.apis.iter().map(|api| api.errors).sum()
    }

    fn library(&self) -> (&str, &str) {
        (&self.software, &self.version)
    }
}

const COLUMNS: &[Column<Client>] = &[
    Column {
        key: "client",
        title: "Client id",
        is_number: false,
        order: |a, b| a.client_id.cmp(&b.client_id),
        cell: name,
    },
    Column {
        key: "software",
        title: "Software",
        is_number: false,
        order: |a, b| a.library().cmp(&b.library()),
        cell: software,
    },
    Column {
        key: "address",
        title: "Address",
        is_number: false,
        order: |a, b| (&a.address, &a.listener).cmp(&(&b.address, &b.listener)),
        cell: |row| html! { (row.address) " " span.note { (row.listener) } },
    },
    Column {
        key: "user",
        title: "User",
        is_number: false,
        order: |a, b| a.user.cmp(&b.user),
        cell: |row| foreign(row.user.strip_prefix("User:").unwrap_or(&row.user)),
    },
    Column {
        key: "connections",
        title: "Connections",
        is_number: true,
        order: |a, b| a.connections.cmp(&b.connections),
        cell: connections,
    },
    Column {
        key: "requests",
        title: "Requests",
        is_number: true,
        order: |a, b| a.requests().cmp(&b.requests()),
        cell: requests,
    },
    Column {
        key: "errors",
        title: "Errors",
        is_number: true,
        order: |a, b| a.errors().cmp(&b.errors()),
        cell: |row| bad(row.errors()),
    },
    Column {
        key: "refused",
        title: "Denied",
        is_number: true,
        order: |a, b| a.refused.cmp(&b.refused),
        cell: |row| bad(row.refused),
    },
    Column {
        key: "paused",
        title: "Throttled",
        is_number: true,
        order: |a, b| a.paused_ms.cmp(&b.paused_ms),
        cell: |row| html! { @if row.paused_ms == 0 { "–" } @else { (duration(row.paused_ms as f64 / 1e3)) } },
    },
];

const REFUSALS: &[Column<TurnedAway>] = &[
    Column {
        key: "why",
        title: "Reason",
        is_number: false,
        order: |a, b| a.why.cmp(&b.why),
        cell: |row| foreign(&row.why),
    },
    Column {
        key: "address",
        title: "Address",
        is_number: false,
        order: |a, b| a.address.cmp(&b.address),
        cell: |row| html! { (row.address) " " span.note { (row.listener) } },
    },
    Column {
        key: "count",
        title: "Count",
        is_number: true,
        order: |a, b| a.count.cmp(&b.count),
        cell: |row| html! { (count(row.count)) },
    },
    Column { key: "at", title: "Last seen", is_number: false, order: |a, b| a.at.cmp(&b.at), cell: |row| time(row.at) },
];

fn name(row: &Client) -> Html {
    html! {
        @if row.client_id.is_empty() { span.note { "no client id" } } @else { (foreign(&row.client_id)) }
        div.note { "since " (time(row.since)) }
    }
}

fn software(row: &Client) -> Html {
    html! {
        @if row.software.is_empty() { span.note { "not reported" } }
        @else { div.software { (foreign(&row.software)) div.note { (foreign(&row.version)) } } }
    }
}

fn connections(row: &Client) -> Html {
    let brokers: Vec<String> = row.brokers.iter().map(i32::to_string).collect();
    html! {
        @if row.connections == 0 { span.note { "disconnected" } } @else {
            (row.connections)
            div.note { @if brokers.len() == 1 { "broker " } @else { "brokers " } (brokers.join(", ")) }
        }
    }
}

fn bad(number: u64) -> Html {
    html! { @if number > 0 { span.state.warning { (count(number)) } } @else { "0" } }
}

fn requests(row: &Client) -> Html {
    html! {
        (count(row.requests()))
        @for api in row.apis.iter().take(APIS_SHOWN) { div.note { (api.name) " " (count(api.requests)) } }
        @if row.apis.len() > APIS_SHOWN { div.note { (many(row.apis.len() - APIS_SHOWN, "other", "others")) } }
    }
}

/// What the page and its JSON have.
#[derive(JsonSchema, Serialize)]
pub(super) struct ClientsPage {
    #[serde(flatten)]
    rows: Rows<Client>,
    unlisted_connections: usize,
    refusals: Vec<TurnedAway>,
    /// The clients that push metrics.
    instances: Vec<ClientInstance>,
    /// What this result lacks; empty if it is complete.
    missing: Vec<Missing>,
}

pub(crate) fn answer(asked: &Asked) -> Response {
    let (lists, missing) = asked.visit.console.clients(asked.address.text("instance"));
    let ClientList { clients, unlisted, refusals, instances } = merge(lists);
    let rows = choose(&asked.address, COLUMNS, clients, Some(|client| &client.client_id));
    let model = ClientsPage { rows, unlisted_connections: unlisted, refusals, instances, missing };
    asked.show(&model, |model| page(&asked.address, model, &asked.actions().limited_view()))
}

/// One row for each client, the busiest first, and the newest rejections first.
fn merge(lists: Vec<ClientList>) -> ClientList {
    let (mut merged, mut clients) = (ClientList::default(), BTreeMap::new());
    for list in lists {
        merged.unlisted += list.unlisted;
        merged.refusals.extend(list.refusals);
        merged.instances.extend(list.instances);
        for client in list.clients {
            let Client { client_id, software, version, address, user, listener, .. } = &client;
            match clients.entry([client_id, software, version, address, user, listener].map(String::clone)) {
                Entry::Vacant(entry) => _ = entry.insert(client),
                Entry::Occupied(entry) => entry.into_mut().add(client),
            }
        }
    }
    merged.clients = clients.into_values().collect();
    for client in &mut merged.clients {
        client.apis.sort_by_key(|api| Reverse(api.requests));
    }
    merged.clients.sort_by_cached_key(|client| Reverse(client.requests()));
    merged.refusals.sort_by_key(|refusal| Reverse(refusal.at));
    merged.refusals.truncate(REFUSALS_MAX);
    client_metrics::merge(&mut merged.instances);
    merged
}

fn page(address: &Address, model: &ClientsPage, limited_view: &Html) -> Page {
    let live = html! {
        h1 { "Clients" }
        (banner(&model.missing))
        @if model.rows.total == 0 {
            p.empty { "No client is connected. The " a href="/" { "overview" } " shows how to connect one." }
        } @else { (table(address, "Clients", COLUMNS, &model.rows)) }
        @if model.unlisted_connections > 0 {
            p.note { (many(model.unlisted_connections, "more connection is", "more connections are")) " not listed: there are too many clients." }
        }
        p.note { "Connections with the same client id, software, user and address count as one client. Disconnected clients stay listed for ten minutes." }
        h2 #refused { "Rejected connections and requests" }
        (limited_view)
        @if model.refusals.is_empty() { p.empty { "None since the brokers started." } }
        @else { (plain("Rejections", REFUSALS, &model.refusals)) }
        (client_metrics::section(address, &model.instances))
    };
    Page { title: "Clients".to_owned(), live, still: Html::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_clients_say_of_themselves_is_text() {
        let api = |name: &str, requests, errors| ApiUse { name: name.to_owned(), requests, errors };
        let client = Client {
            client_id: "<b>\u{202e}".into(),
            software: "librdkafka".into(),
            version: "2.6.1".into(),
            connections: 2,
            apis: vec![api("Fetch", 1200, 3), api("Metadata", 2, 0), api("Heartbeat", 1, 0), api("SyncGroup", 1, 0)],
            paused_ms: 2500,
            ..Client::default()
        };
        let address = Address::parse("/clients", "");
        let rows = choose(&address, COLUMNS, vec![client], Some(|client| &client.client_id));
        let refusal = TurnedAway { why: "<i>".into(), count: 1000, ..TurnedAway::default() };
        let page = page(
            &address,
            &ClientsPage {
                rows,
                unlisted_connections: 3,
                refusals: vec![refusal],
                instances: Vec::new(),
                missing: Vec::new(),
            },
            &Html::default(),
        )
        .live
        .into_string();
        for text in [
            "U+202E",
            "librdkafka</bdi>",
            "2.6.1</bdi>",
            "1,204",
            "1 other<",
            "2.5 s",
            "3 more connections are",
            "&lt;i&gt;",
            "1,000",
        ] {
            assert!(page.contains(text), "{text} is missing in {page}");
        }
        assert!(!page.contains("<b>") && !page.contains("<i>"), "{page}");
    }
}
