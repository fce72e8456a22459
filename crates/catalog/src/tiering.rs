//! `tiering` of a topic. Only tiered and compacted topics have their records in backups.

use std::collections::BTreeMap;

use crate::error::CatalogError;
use crate::fields::Fields;

/// The topic configuration that `tiering` sets.
pub const TIERING_KEY: &str = "remote.storage.enable";

/// Where a topic is tiered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Tiering {
    /// A cluster without tiered storage refuses the topic.
    Required,
    /// Only where the brokers have tiered storage.
    Optional,
}

impl Tiering {
    pub(crate) fn parse(
        fields: Fields<'_>,
        config: &BTreeMap<String, String>,
    ) -> Result<Option<Tiering>, CatalogError> {
        let Some(node) = fields.node("tiering") else { return Ok(None) };
        let is_compacted = config.get("cleanup.policy").is_some_and(|policy| policy.contains("compact"));
        let problem = match fields.text("tiering")? {
            _ if config.contains_key(TIERING_KEY) => {
                "tiering and remote.storage.enable in config are the same; keep one"
            }
            _ if is_compacted => "a compacted topic cannot be tiered; backups have its records anyway",
            Some("required") => return Ok(Some(Tiering::Required)),
            Some("optional") => return Ok(Some(Tiering::Optional)),
            _ => "tiering is required or optional",
        };
        Err(CatalogError::new(node.at, problem))
    }
}

#[cfg(test)]
mod tests {
    use crate::Catalog;

    #[test]
    fn contradictions_are_refused() {
        for (topic, problem) in [
            ("{tiering: true}", "required or optional"),
            ("{tiering: optional, config: {remote.storage.enable: false}}", "keep one"),
            ("{tiering: optional, config: {cleanup.policy: compact}}", "cannot be tiered"),
        ] {
            let error = Catalog::parse(&format!("topics: {{t: {topic}}}")).unwrap_err();
            assert!(error.to_string().contains(problem), "{error}");
        }
    }
}
