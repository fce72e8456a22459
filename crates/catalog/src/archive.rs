//! `archive` of a topic: `jsonl`, `off`, or a mapping with `group`, `interval` and `optional`.

use std::collections::BTreeMap;

use stream_metadata::image::{ARCHIVE_GAP_KEY, ARCHIVE_GROUP_KEY, ARCHIVE_INTERVAL_KEY, ARCHIVE_KEY};

use crate::error::CatalogError;
use crate::fields::Fields;
use crate::units::parse_millis;
use crate::yaml::{Node, Value};

/// How a topic is archived.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ArchiveDeclaration {
    /// `archive: off`.
    pub is_off: bool,
    /// `hanzo.archive.group`.
    pub group: Option<String>,
    /// `hanzo.archive.interval.ms`.
    pub interval_ms: Option<i64>,
    /// Whether it applies only to a cluster that has an object store.
    pub is_optional: bool,
}

impl ArchiveDeclaration {
    pub(crate) fn parse(node: &Node) -> Result<ArchiveDeclaration, CatalogError> {
        match &node.value {
            Value::Text(text) if text == "jsonl" || text == "off" => {
                return Ok(ArchiveDeclaration { is_off: text == "off", ..ArchiveDeclaration::default() });
            }
            Value::Map(_) => {}
            _ => return Err(CatalogError::new(node.at, "archive is jsonl, off, or {group, interval, optional}")),
        }
        let fields = Fields::of(node, "archive", &["group", "interval", "optional"])?;
        let place = fields.node("interval").map_or(node.at, |node| node.at);
        let interval_ms = fields.text("interval")?.map(parse_millis).transpose();
        Ok(ArchiveDeclaration {
            is_off: false,
            group: fields.text("group")?.map(str::to_owned),
            interval_ms: interval_ms.map_err(|problem| CatalogError::new(place, format!("interval: {problem}")))?,
            is_optional: fields.flag("optional")?,
        })
    }

    /// The declaration that says the archive keys among a topic's own values, which it takes out. `None` if it is not archived.
    pub fn take_from(values: &mut BTreeMap<String, String>) -> Option<ArchiveDeclaration> {
        // It concerns the past of one cluster.
        values.remove(ARCHIVE_GAP_KEY);
        values.get(ARCHIVE_KEY).filter(|format| *format == "jsonl")?;
        values.remove(ARCHIVE_KEY);
        let interval_ms = values.remove(ARCHIVE_INTERVAL_KEY).and_then(|millis| millis.trim().parse().ok());
        Some(ArchiveDeclaration { group: values.remove(ARCHIVE_GROUP_KEY), interval_ms, ..Default::default() })
    }

    /// The topic's keys. None for `off`: Apache Kafka does not know them.
    pub(crate) fn settings(&self) -> impl Iterator<Item = (String, String)> {
        let values = [
            (ARCHIVE_KEY, (!self.is_off).then(|| "jsonl".to_owned())),
            (ARCHIVE_GROUP_KEY, self.group.clone()),
            (ARCHIVE_INTERVAL_KEY, self.interval_ms.map(|millis| millis.to_string())),
        ];
        values.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?)))
    }
}

#[cfg(test)]
mod tests {
    use crate::Catalog;

    fn settings(topic: &str) -> Result<String, String> {
        let catalog = Catalog::parse(&format!("topics: {{t: {topic}}}")).map_err(|error| error.to_string())?;
        let settings = catalog.topics[0].settings_over(|key| key == "hanzo.archive");
        Ok(settings.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn one_line_sets_the_keys() {
        assert_eq!(settings("{archive: jsonl}").unwrap(), "hanzo.archive=jsonl");
        assert_eq!(settings("{archive: off}").unwrap(), "hanzo.archive=off");
        assert_eq!(
            settings("{archive: {group: g, interval: 1m}}").unwrap(),
            "hanzo.archive=jsonl hanzo.archive.group=g hanzo.archive.interval.ms=60000"
        );
        for (topic, problem) in [
            ("{archive: parquet}", "archive is jsonl, off"),
            ("{archive: {grop: g}}", "did you mean group?"),
            ("{archive: {interval: soon}}", "interval: "),
            ("{archive: jsonl, config: {hanzo.archive.group: g}}", "keep one"),
        ] {
            assert!(settings(topic).unwrap_err().contains(problem), "{topic}");
        }
    }
}
