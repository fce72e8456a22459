//! The subscriptions in the metadata, and what they request of one client.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use stream_coordinator::TopicRegex;
use stream_metadata::{ConfigResourceType, MetadataImage};
use stream_types::limits::CLIENT_SELECTOR_COMPILED_BYTES_MAX;

use super::Sender;

/// Also how often a client without a subscription asks again.
const DEFAULT_INTERVAL_MS: i32 = 300_000;
const ALL_METRICS: &str = "*";
/// In the order of [`selector_values`].
const SELECTORS: [&str; 6] = [
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];

/// Expressions by index into [`SELECTORS`].
type Selectors = Vec<(usize, TopicRegex)>;

#[derive(Debug, Default)]
pub(super) struct Subscriptions(BTreeMap<String, Arc<Subscription>>);

#[derive(Debug)]
struct Subscription {
    config: Arc<BTreeMap<String, String>>,
    /// `None` matches no client. Earlier releases stored `match` without checking it.
    selectors: Option<Selectors>,
}

/// The union of the subscriptions that match a client.
#[derive(Debug)]
pub(crate) struct Requested {
    pub(crate) id: i32,
    pub(crate) interval_ms: i32,
    pub(crate) prefixes: BTreeSet<String>,
}

impl Subscriptions {
    /// Compiles only the subscriptions that have changed.
    pub(super) fn updated(&self, image: &MetadataImage) -> Subscriptions {
        let stored = image.configs().iter().filter(|(resource, _)| resource.kind == ConfigResourceType::ClientMetrics);
        let subscriptions = stored.map(|(resource, config)| {
            let known = self.0.get(&resource.name).filter(|known| known.config == *config).cloned();
            (resource.name.clone(), known.unwrap_or_else(|| Arc::new(Subscription::new(&resource.name, config))))
        });
        Subscriptions(subscriptions.collect())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn requested_of(&self, sender: Sender<'_>) -> Requested {
        let values = selector_values(sender);
        let matching: Vec<_> = self.0.values().filter(|subscription| subscription.matches(&values)).collect();
        let interval_ms = matching.iter().map(|one| one.interval_ms()).min().unwrap_or(DEFAULT_INTERVAL_MS);
        let lists = matching.iter().filter_map(|subscription| subscription.config.get("metrics"));
        let mut prefixes: BTreeSet<String> = lists.flat_map(|list| items(list)).map(str::to_owned).collect();
        if prefixes.contains(ALL_METRICS) {
            prefixes.retain(|prefix| prefix == ALL_METRICS);
        }
        // FNV-1a, which is the same on every broker and in every release.
        let bytes = prefixes.iter().flat_map(|prefix| prefix.bytes().chain(*b","));
        let bytes = bytes.chain(interval_ms.to_be_bytes()).chain(sender.instance_id.0);
        let hash = bytes.fold(0x811c_9dc5, |hash: u32, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
        Requested { id: hash.cast_signed(), interval_ms, prefixes }
    }
}

impl Subscription {
    fn new(name: &str, config: &Arc<BTreeMap<String, String>>) -> Subscription {
        let selectors = parse_selectors(config.get("match").map_or("", String::as_str));
        let selectors = selectors
            .inspect_err(|problem| tracing::warn!("the client metrics subscription {name} is ignored: {problem}"));
        Subscription { config: Arc::clone(config), selectors: selectors.ok() }
    }

    fn matches(&self, values: &[String; SELECTORS.len()]) -> bool {
        self.selectors.as_ref().is_some_and(|all| all.iter().all(|(index, regex)| regex.matches(&values[*index])))
    }

    fn interval_ms(&self) -> i32 {
        self.config.get("interval.ms").and_then(|text| text.trim().parse().ok()).unwrap_or(DEFAULT_INTERVAL_MS)
    }
}

impl Requested {
    pub(super) fn interval(&self) -> Duration {
        Duration::from_millis(self.interval_ms.unsigned_abs().into())
    }

    pub(super) fn includes(&self, metric: &str) -> bool {
        self.prefixes.iter().any(|prefix| prefix == ALL_METRICS || metric.starts_with(prefix))
    }
}

/// Validates a value of the key `match`.
pub(crate) fn check_selectors(list: &str) -> Result<(), String> {
    parse_selectors(list).map(drop)
}

/// As in Kafka, the last expression of a selector counts.
fn parse_selectors(list: &str) -> Result<Selectors, String> {
    let mut expressions = BTreeMap::new();
    for item in items(list) {
        let parsed = item.split_once('=').and_then(|(name, expression)| {
            Some((SELECTORS.iter().position(|known| *known == name.trim())?, expression.trim()))
        });
        let (index, expression) = parsed.ok_or_else(|| {
            format!("each entry of match must be SELECTOR=REGEX, with one of {}", SELECTORS.join(", "))
        })?;
        expressions.insert(index, expression);
    }
    let compile =
        |(index, expression): (usize, &str)| match TopicRegex::within(expression, CLIENT_SELECTOR_COMPILED_BYTES_MAX) {
            Ok(regex) => Ok((index, regex)),
            Err(rejection) => Err(format!("{} in match: {}", SELECTORS[index], rejection.message)),
        };
    expressions.into_iter().map(compile).collect()
}

fn selector_values(sender: Sender<'_>) -> [String; SELECTORS.len()] {
    let (software, peer) = (sender.session.visit.software(), sender.session.peer);
    [
        sender.instance_id.to_string(),
        sender.client_id.to_owned(),
        software.map_or("unknown", |software| &software.name).to_owned(),
        software.map_or("unknown", |software| &software.version).to_owned(),
        peer.ip().to_canonical().to_string(),
        peer.port().to_string(),
    ]
}

fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty())
}
