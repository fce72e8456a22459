//! `/find?q=`: topics and groups whose names contain it, those that begin with it first.

use axum::response::{IntoResponse, Redirect, Response};
use maud::{Html, html};
use schemars::JsonSchema;
use serde::Serialize;

use super::Asked;
use super::address::{Address, path};
use super::frame::Page;
use super::parts::missing::{Missing, Partial, banner};
use super::parts::text::foreign;

const FOUND_MAX: usize = 50;

/// What was found, of each kind so many at most.
#[derive(Debug, Default, JsonSchema, Serialize)]
pub(crate) struct Found {
    pub(crate) topics: Vec<String>,
    pub(crate) groups: Vec<String>,
    /// What this result lacks; empty if it is complete.
    pub(crate) missing: Vec<Missing>,
}

pub(super) fn answer(asked: &Asked) -> Response {
    let console = &asked.visit.console;
    let found = find(&asked.address, console.topic_names(), console.group_names());
    match found.only(&asked.address) {
        Some(page) if !asked.is_json() => Redirect::to(&page).into_response(),
        _ => asked.show(&found, |found| page(&asked.address, found)),
    }
}

fn find(address: &Address, topics: Vec<String>, groups: Partial<String>) -> Found {
    let sought = address.text("q").unwrap_or_default().to_lowercase();
    Found { topics: choose(&sought, topics), groups: choose(&sought, groups.rows), missing: groups.missing }
}

fn choose(sought: &str, names: Vec<String>) -> Vec<String> {
    let place = |name: &String| name.to_lowercase().find(sought).map(|place| (place, name.len()));
    let mut found: Vec<_> = names.into_iter().filter_map(|name| Some((place(&name)?, name))).collect();
    found.sort();
    found.into_iter().map(|(_, name)| name).take(FOUND_MAX).collect()
}

impl Found {
    /// The page to go to at once: that of the one name which was meant.
    fn only(&self, address: &Address) -> Option<String> {
        let sought = address.text("q")?;
        let is_exact = |names: &[String]| names.iter().any(|name| name == sought);
        match (self.topics.as_slice(), self.groups.as_slice()) {
            ([topic], []) if self.missing.is_empty() => Some(path(&["topics", topic])),
            ([], [group]) if self.missing.is_empty() => Some(path(&["groups", group])),
            (topics, groups) if is_exact(topics) && !is_exact(groups) => Some(path(&["topics", sought])),
            (topics, groups) if is_exact(groups) && !is_exact(topics) => Some(path(&["groups", sought])),
            _ => None,
        }
    }
}

fn page(address: &Address, found: &Found) -> Page {
    let list = |title: &str, kind: &str, names: &[String]| {
        html! {
            @if !names.is_empty() {
                h2 { (title) }
                ul.names { @for name in names { li { a href=(path(&[kind, name])) { (foreign(name)) } } } }
            }
        }
    };
    let still = html! {
        h1 { "Names containing “" (foreign(address.text("q").unwrap_or_default())) "”" }
        (banner(&found.missing))
        @if found.topics.is_empty() && found.groups.is_empty() { p.empty { "No topic or group was found. " a href="/topics" { "All topics" } } }
        (list("Topics", "topics", &found.topics))
        (list("Groups", "groups", &found.groups))
    };
    Page { title: "Find".to_owned(), live: Html::default(), still }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(sought: &str) -> (Found, Option<String>) {
        let address = Address::parse("/find", &format!("q={sought}"));
        let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let found = find(&address, names(&["usage", "llm_usage", "orders"]), names(&["billing", "usage-agg"]).into());
        let only = found.only(&address);
        (found, only)
    }

    #[test]
    fn names_that_begin_so_come_first() {
        let (all, only) = found("US");
        assert_eq!(
            (all.topics, all.groups, only),
            (vec!["usage".into(), "llm_usage".into()], vec!["usage-agg".into()], None)
        );
    }

    #[test]
    fn who_names_one_gets_its_page() {
        assert_eq!(found("usage").1.as_deref(), Some("/topics/usage"));
        assert_eq!(found("ord").1.as_deref(), Some("/topics/orders"));
        assert_eq!(found("bill").1.as_deref(), Some("/groups/billing"));
        assert_eq!(found("nothing").1, None);
    }
}
