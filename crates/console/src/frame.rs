//! What is around every page: its head, the way to the others, and the keys.

use maud::{DOCTYPE, Html, html};
use stream_admin::text::escaped;

use super::actions::{Action, Actions};
use super::address::Address;
use super::api;
use super::auth::{Settings, Visit};
use super::parts::text::foreign;

/// Where a page belongs, in the order of the menu: its path, its name, and the letter after `g`.
const MENU: &[(&str, &str, &str)] = &[
    ("/", "Overview", "o"),
    ("/topics", "Topics", "t"),
    ("/groups", "Groups", "g"),
    ("/transactions", "Transactions", "x"),
    ("/schemas", "Schemas", "s"),
    ("/dead-letters", "Dead letters", "d"),
    ("/clients", "Clients", "u"),
    ("/history", "History", "h"),
    ("/cluster", "Cluster", "c"),
    ("/access", "Access", "a"),
];

/// Pages that need Describe on the cluster.
const CLUSTER_PAGES: &[&str] = &["/clients", "/history", "/cluster", "/access"];

const KEYS: &[(&str, &str)] = &[
    ("/", "find a topic or a group"),
    ("g o", "overview"),
    ("g t", "topics"),
    ("g g", "groups"),
    ("g x", "transactions"),
    ("g s", "schemas"),
    ("g d", "dead letters"),
    ("g u", "clients"),
    ("g h", "history"),
    ("g c", "cluster"),
    ("g a", "access"),
    ("f", "follow new messages"),
    ("v", "show values in another way"),
    ("j k", "next and previous row"),
    ("Enter", "open the row"),
    ("?", "this list"),
];

/// A page without what is around it.
pub(crate) struct Page {
    pub(crate) title: String,
    /// What the script asks for again and again.
    pub(crate) live: Html,
    /// What stays as it is.
    pub(crate) still: Html,
}

/// What browsers need to know of a page.
pub(crate) fn head(title: &str) -> Html {
    html! {
        head {
            meta charset="utf-8";
            meta name="viewport" content="width=device-width, initial-scale=1";
            meta name="color-scheme" content="light dark";
            title { (title) " · hanzo-stream" }
            link rel="icon" type="image/svg+xml" href="/assets/icon.svg";
            link rel="stylesheet" href="/assets/console.css";
            script src="/assets/console.js" defer {}
        }
    }
}

/// False for a link to a cluster page that the user may not open.
pub(super) fn is_offered(link: &str, actions: Actions<'_>) -> bool {
    let page = link.split('#').next().unwrap_or(link);
    !CLUSTER_PAGES.contains(&page) || actions.may(Action::DescribeCluster)
}

/// The whole document. Unless it `refreshes`, the live part is shown once, like the rest.
pub(crate) fn frame(address: &Address, page: &Page, refreshes: bool, visit: &Visit, settings: &Settings) -> Html {
    let parts = address.parts();
    let names: Vec<&str> = parts.iter().map(String::as_str).collect();
    let here = parts.first().map_or_else(|| "/".to_owned(), |part| format!("/{part}"));
    let menu = MENU.iter().filter(|(path, ..)| is_offered(path, Actions(&*visit.permissions)));
    let has_live_part = !page.live.clone().into_string().is_empty();
    let is_live = has_live_part && refreshes;
    html! {
        (DOCTYPE)
        html lang="en" {
            (head(&page.title))
            body {
                a.skip href="#main" { "Skip to content" }
                header {
                    a.brand href="/" { img src="/assets/icon.svg" alt="" width="24" height="24"; "hanzo-stream" }
                    nav aria-label="Pages" {
                        @for (path, name, key) in menu {
                            a href=(path) data-key=(key) aria-current=[(*path == here).then_some("page")] { (name) }
                        }
                    }
                    form.find action="/find" role="search" aria-label="Search" {
                        input #find type="search" name="q" placeholder="Find a topic or group" aria-label="Find a topic or a group" aria-keyshortcuts="/" autocomplete="off" spellcheck="false";
                    }
                    (who(visit))
                }
                main #main {
                    p #stale role="alert" hidden { "The broker is not responding. This page may be out of date." }
                    @if let Some(notice) = &visit.notice { p.warning role="status" { (notice) } }
                    @if is_live { div #live data-live=(address.with(&[("part", "live")])) { (page.live) } }
                    @else if has_live_part { div { (page.live) } }
                    (page.still)
                }
                footer {
                    @if names.is_empty() || api::knows("get", &names) { a href=(address.as_json()) { "This page as JSON" } }
                    button #keys-open type="button" { "Keyboard shortcuts" }
                    span.note { "Served by broker " (settings.node_id) }
                }
                (keys())
            }
        }
    }
}

/// Who looks, and the way out or in.
fn who(visit: &Visit) -> Html {
    html! {
        @if let Some(user) = &visit.user {
            form.who method="post" action="/logout" {
                input type="hidden" name="form_key" value=(visit.form_key);
                span title={ "The ACLs of " (escaped(user)) " apply" @if !visit.groups.is_empty() { ", and those of the groups " (visit.groups.join(", ")) } } { (foreign(user)) }
                button type="submit" { "Log out" }
            }
        } @else if visit.can_log_in { a.who href="/login" { "Log in" } }
    }
}

fn keys() -> Html {
    html! {
        dialog #keys aria-labelledby="keys-title" {
            form method="dialog" {
                h2 #keys-title { "Keyboard shortcuts" }
                dl { @for (key, what) in KEYS { dt { @for key in key.split(' ') { kbd { (key) } " " } } dd { (what) } } }
                button { "Close" }
            }
        }
    }
}

/// A page that only says something.
pub(crate) fn note(title: &str, text: &Html) -> Page {
    Page { title: title.to_owned(), live: html! { h1 { (title) } (text) }, still: Html::default() }
}
