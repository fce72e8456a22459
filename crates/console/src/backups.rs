//! `/cluster/backups`: what a lost volume would cost, the changes that can be undone, and the kept backups.

use axum::response::Response;
use maud::{Html, html};
use schemars::JsonSchema;
use serde::Serialize;
use stream_admin::text::list;
use stream_admin::time::format_moment;

use super::Asked;
use super::frame::Page;
use super::parts::command::quoted;
use super::parts::missing::{Missing, banner};
use super::parts::table::{Column, paged, plain};
use super::parts::text::foreign;
use super::parts::time::time;

pub(super) const PATH: &str = "/cluster/backups";

/// The backups of the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, JsonSchema)]
pub struct Backups {
    /// The URL of the object store; none if there is no store.
    pub store: Option<String>,
    /// Every registered broker.
    pub brokers: Vec<BrokerBackup>,
    /// Of the topics that the user may describe, the newest first.
    pub undoable: Vec<UndoableChange>,
    /// The newest first.
    pub checkpoints: Vec<BackupCheckpoint>,
    /// What this result lacks; empty if it is complete.
    pub missing: Vec<Missing>,
}

/// The backup of the partitions that one broker leads.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, JsonSchema)]
pub struct BrokerBackup {
    /// Its id.
    pub broker: i32,
    /// False if it is fenced or unreachable. Its state is then `unknown`, and `missing` says why.
    pub has_responded: bool,
    /// The store has every backed-up record that is older than this; none while that is not known.
    pub lag_ms: Option<u64>,
    /// As in `cluster status`; none if the broker takes no backups.
    pub state: Option<String>,
    /// Whether it is behind or overdue.
    pub is_problem: bool,
}

/// A change that has deleted records, which `topics restore` can bring back.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, JsonSchema)]
pub struct UndoableChange {
    /// The topic.
    pub topic: String,
    /// `deletion`, `purge` or `retention change`.
    pub cause: String,
    /// When it was made, in milliseconds since 1970.
    pub timestamp: i64,
    /// Whether a topic of that name exists, so that the restored one needs another.
    pub is_name_taken: bool,
}

/// A time that can be restored. A continuous backup also has the seconds in between.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, JsonSchema)]
pub struct BackupCheckpoint {
    /// In milliseconds since 1970.
    pub timestamp: i64,
    /// It rises with each restore and takeover.
    pub generation: u64,
    /// The brokers that had changes to back up.
    pub brokers: Vec<i32>,
}

const BROKERS: &[Column<BrokerBackup>] = &[
    Column::unsorted("Broker", true, |row| html! { a href={ "/cluster/brokers/" (row.broker) } { (row.broker) } }),
    Column::unsorted("State", false, |row| match &row.state {
        Some(state) if !row.has_responded => html! { span.state.warning { (state) } },
        Some(state) if row.is_problem => html! { span.state.warning { "behind" } " " (state) },
        Some(state) => html! { (state) },
        None => html! { "takes no backups" },
    }),
];

const CHANGES: &[Column<UndoableChange>] = &[
    Column::unsorted("Topic", false, |row| foreign(&row.topic)),
    Column::unsorted("Change", false, |row| html! { (row.cause) }),
    Column::unsorted("Time", false, |row| time(row.timestamp)),
    Column::unsorted("To undo it", false, undo_command),
];

const CHECKPOINTS: &[Column<BackupCheckpoint>] = &[
    Column::unsorted("Time", false, |row| time(row.timestamp)),
    Column::unsorted("Generation", true, |row| html! { (row.generation) }),
    Column::unsorted("Brokers", false, |row| html! { (list(&row.brokers)) }),
];

fn undo_command(change: &UndoableChange) -> Html {
    let rename = if change.is_name_taken { " --as NAME" } else { "" };
    html! { code { "hanzo-stream topics restore " (quoted(&change.topic)) " --at " (format_moment(change.timestamp)) (rename) } }
}

pub(super) fn answer(asked: &Asked) -> Response {
    asked.show(&asked.visit.console.backups(), |model| {
        let live = html! {
            p.trail { a href="/cluster" { "Cluster" } }
            h1 { "Backups" }
            (banner(&model.missing))
            @if let Some(store) = &model.store {
                p.note { "In the object store " code { (store) } }
                (plain("Brokers", BROKERS, &model.brokers))
                h2 { "Changes that can be undone" }
                @if model.undoable.is_empty() { p.empty { "No kept backup records a deletion, a purge or a lowered retention." } }
                @else { (paged(&asked.address, ("Changes", "changes_page"), CHANGES, &model.undoable)) }
                h2 { "Checkpoints" }
                @if model.checkpoints.is_empty() { p.empty { "No backup is listed." } }
                @else { (paged(&asked.address, ("Checkpoints", "page"), CHECKPOINTS, &model.checkpoints)) }
            } @else {
                p.empty { "Backups are off. Set hanzo.store.url and hanzo.backup.continuous=true on every broker." }
            }
        };
        Page { title: "Backups".to_owned(), live, still: Html::default() }
    })
}
