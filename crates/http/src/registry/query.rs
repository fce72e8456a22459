//! What stands behind the question mark, and in the parts of a path.

use serde_json::Value;
use stream_schema::registry::RegistryError;

/// `name=value` pairs; the last one counts.
#[derive(Debug)]
pub(super) struct Query(Vec<(String, String)>);

/// `offset` and `limit` of a list.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Page {
    pub(super) offset: usize,
    pub(super) limit: Option<usize>,
}

impl Page {
    pub(super) fn of(&self, list: Value) -> Value {
        let Value::Array(entries) = list else { return list };
        entries.into_iter().skip(self.offset).take(self.limit.unwrap_or(usize::MAX)).collect()
    }
}

impl Query {
    pub(super) fn parse(text: &str) -> Query {
        Query(form_urlencoded::parse(text.as_bytes()).into_owned().collect())
    }

    pub(super) fn text(&self, name: &str) -> Option<&str> {
        let found = self.0.iter().rev().find(|(known, _)| known == name);
        found.map(|(_, value)| value.as_str()).filter(|value| !value.is_empty())
    }

    /// Python writes `False`.
    pub(super) fn is_set(&self, name: &str) -> bool {
        self.text(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// As in Confluent's registry, a limit that is not positive counts as none.
    pub(super) fn page(&self) -> Result<Page, RegistryError> {
        let [offset, limit] =
            [self.number("offset")?, self.number("limit")?].map(|number| usize::try_from(number?).ok());
        Ok(Page { offset: offset.unwrap_or_default(), limit: limit.filter(|limit| *limit > 0) })
    }

    fn number(&self, name: &str) -> Result<Option<i64>, RegistryError> {
        let parse = |text: &str| {
            text.parse().map_err(|_| {
                let shown: String = text.chars().take(40).collect();
                RegistryError::new(400, format!("{name} is a number, not '{shown}'"))
            })
        };
        self.text(name).map(parse).transpose()
    }
}

/// Takes away percent signs; what they do not spell stays as it is.
pub fn percent_decode(text: &str) -> String {
    percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_decoded() {
        let query = Query::parse("deleted=True&normalize=False&subjectPrefix=%3A*%3Aa+b%2Fc&limit=x&subject=&odd=100%");
        assert!(query.is_set("deleted") && !query.is_set("normalize") && !query.is_set("missing"));
        assert_eq!(query.text("subjectPrefix"), Some(":*:a b/c"));
        assert_eq!((query.text("subject"), query.text("odd")), (None, Some("100%")));
        assert!(query.number("limit").is_err_and(|error| error.message == "limit is a number, not 'x'"));
    }
}
