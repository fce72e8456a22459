//! How much clients may send, read and ask for.

use std::collections::BTreeMap;

use crate::error::CatalogError;
use crate::fields::Fields;
use crate::units::plain_value;
use crate::yaml::{Node, Position};

/// Whom a quota is for: our key, and Kafka's word.
const WHOSE: &[(&str, &str)] = &[("user", "user"), ("client", "client-id"), ("ip", "ip")];
/// What Kafka limits.
const LIMITS: &[&str] = &[
    "producer_byte_rate",
    "consumer_byte_rate",
    "request_percentage",
    "controller_mutation_rate",
    "connection_creation_rate",
];
/// The name that stands for all who have no quotas of their own.
const DEFAULT: &str = "<default>";

/// One entry of the `quotas` part.
#[derive(Clone, PartialEq, Debug)]
pub struct QuotaDeclaration {
    /// Where it begins.
    pub at: Position,
    /// `user`, `client-id` or `ip` and the name; none is the default of all who have no quotas of their own.
    pub entity: Vec<(String, Option<String>)>,
    /// The limits by Kafka's keys.
    pub limits: BTreeMap<String, f64>,
}

impl QuotaDeclaration {
    pub(crate) fn parse(node: &Node) -> Result<QuotaDeclaration, CatalogError> {
        let keys: Vec<&'static str> = WHOSE.iter().map(|(key, _)| *key).chain(LIMITS.iter().copied()).collect();
        let fields = Fields::of(node, "a quota", &keys)?;
        let mut entity = Vec::new();
        for (key, kind) in WHOSE {
            if let Some(name) = fields.text(key)? {
                entity.push(((*kind).to_owned(), (name != DEFAULT).then(|| name.to_owned())));
            }
        }
        let is_address = entity.iter().any(|(kind, _)| kind == "ip");
        if entity.is_empty() || (is_address && entity.len() > 1) {
            let problem = "a quota is for a user, a client, both together, or an ip: give user: NAME";
            return Err(CatalogError::new(fields.at, problem));
        }
        let mut limits = BTreeMap::new();
        for key in LIMITS {
            let Some(text) = fields.text(key)? else { continue };
            let place = fields.node(key).map_or(fields.at, |node| node.at);
            // Connections are limited by address, everything else by who asks.
            if (*key == "connection_creation_rate") != is_address {
                let problem = format!("{key} is not for {}", if is_address { "an ip" } else { "users and clients" });
                return Err(CatalogError::new(place, problem));
            }
            let limit = plain_value(key, text).parse::<f64>().ok().filter(|limit| limit.is_finite() && *limit > 0.0);
            let limit = limit.ok_or_else(|| {
                CatalogError::new(place, format!("{key} must be a number above 0, or for bytes a size such as 10MB"))
            })?;
            limits.insert((*key).to_owned(), limit);
        }
        if limits.is_empty() {
            return Err(CatalogError::new(
                fields.at,
                format!("a quota has no limit; give one of {}", LIMITS.join(", ")),
            ));
        }
        Ok(QuotaDeclaration { at: fields.at, entity, limits })
    }
}
