//! Addresses of pages: what they are about is in the path, how it is shown behind the question mark. Everything that a page shows is in its
//! address, to be kept or sent to somebody.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use stream_http::percent_decode;

/// The address that was asked for.
#[derive(Clone, Debug, Default)]
pub(crate) struct Address {
    path: String,
    pairs: Vec<(String, String)>,
}

impl Address {
    /// Both as they came.
    pub(crate) fn parse(path: &str, query: &str) -> Address {
        let pairs = form_urlencoded::parse(query.as_bytes()).into_owned();
        Address { path: path.to_owned(), pairs: pairs.collect() }
    }

    /// The names behind the question mark with their values.
    pub(crate) fn into_pairs(self) -> Vec<(String, String)> {
        self.pairs
    }

    /// The names behind the question mark.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.pairs.iter().map(|(name, _)| name.as_str())
    }

    /// The path as it came.
    pub(crate) fn path(&self) -> &str {
        &self.path
    }

    /// The parts of the path.
    pub(crate) fn parts(&self) -> Vec<String> {
        self.path.split('/').filter(|part| !part.is_empty()).map(percent_decode).collect()
    }

    /// The last value of this name that is not empty.
    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        let found = self.pairs.iter().rev().find(|(known, _)| known == name);
        found.map(|(_, value)| value.as_str()).filter(|value| !value.is_empty())
    }

    /// The same as a number; none where it is none.
    pub(crate) fn number<T: std::str::FromStr>(&self, name: &str) -> Option<T> {
        self.text(name)?.trim().parse().ok()
    }

    /// Everything but what these names say.
    pub(crate) fn others<'a>(&'a self, names: &'a [&str]) -> impl Iterator<Item = (&'a str, &'a str)> {
        let others = self.pairs.iter().filter(|(name, _)| name != "part" && !names.contains(&name.as_str()));
        others.map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// The same page shown otherwise; an empty value takes the name away.
    pub(crate) fn with(&self, changes: &[(&str, &str)]) -> String {
        let names: Vec<&str> = changes.iter().map(|(name, _)| *name).collect();
        let pairs = self.others(&names).chain(changes.iter().copied()).filter(|(_, value)| !value.is_empty());
        let pairs: Vec<String> = pairs.map(|(name, value)| format!("{}={}", encode(name), encode(value))).collect();
        if pairs.is_empty() { self.path.clone() } else { format!("{}?{}", self.path, pairs.join("&")) }
    }

    /// The same as JSON.
    pub(crate) fn as_json(&self) -> String {
        match self.path.as_str() {
            "/" => "/api/v1/overview".to_owned(),
            // Unlike the page, the API defaults to one broker.
            "/history" if ["broker", "topic", "group"].iter().all(|name| self.text(name).is_none()) => {
                format!("/api/v1{}", self.with(&[("broker", "all")]))
            }
            "/history" => format!("/api/v1{}", self.with(&[])),
            // The JSON of other pages has no charts.
            _ => format!("/api/v1{}", self.with(&[("hours", "")])),
        }
    }
}

/// The path of these parts.
pub(crate) fn path(parts: &[&str]) -> String {
    parts.iter().map(|part| format!("/{}", encode(part))).collect()
}

/// Spells everything but letters, digits and `-._~`.
fn encode(text: &str) -> String {
    const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, ENCODED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_page_shows_is_in_its_address() {
        let address = Address::parse("/topics", "q=a%26b&page=3&part=live&sort=");
        assert_eq!(address.text("q"), Some("a&b"));
        assert_eq!(address.number::<usize>("page"), Some(3));
        assert_eq!(address.with(&[("page", ""), ("sort", "lag")]), "/topics?q=a%26b&sort=lag");
        assert_eq!(address.as_json(), "/api/v1/topics?q=a%26b&page=3");
        assert_eq!(Address::parse("/", "").as_json(), "/api/v1/overview");
    }

    #[test]
    fn names_come_back_from_their_path() {
        let name = "a/b?c=<d>&é \u{202e}";
        let address = Address::parse(&path(&["groups", name]), "");
        assert_eq!(address.parts(), ["groups", name]);
    }
}
