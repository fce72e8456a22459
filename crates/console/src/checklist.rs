//! `/cluster/checklist`: the brokers' verdicts on the items of `cluster check`.

use axum::response::Response;
use maud::{Html, html};
use schemars::JsonSchema;
use serde::Serialize;

use super::Asked;
use super::frame::Page;
use super::parts::table::{Column, plain};
use super::parts::text::foreign;

pub(super) const PATH: &str = "/cluster/checklist";

/// The production checklist, without the items that only a client can test.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, JsonSchema)]
pub struct Checklist {
    /// In the order of `cluster check`. An item can have several, the worst first.
    pub findings: Vec<ChecklistFinding>,
}

/// One verdict on an item.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, JsonSchema)]
pub struct ChecklistFinding {
    /// The item's name, as `cluster check --skip` takes it.
    pub item: String,
    /// `ok`, `note`, `unknown` or `warning`.
    pub state: String,
    /// Whether `cluster check` succeeds with it.
    pub passes: bool,
    /// What was found.
    pub message: String,
    /// Of a warning.
    pub remedy: Option<String>,
}

const FINDINGS: &[Column<ChecklistFinding>] = &[
    Column::unsorted("Item", false, |row| html! { (row.item) }),
    Column::unsorted("State", false, |row| html! { span.state.well[row.passes].warning[!row.passes] { (row.state) } }),
    Column::unsorted("Finding", false, finding),
];

fn finding(row: &ChecklistFinding) -> Html {
    html! {
        (foreign(&row.message))
        @if let Some(remedy) = &row.remedy { br; "Remedy: " (foreign(remedy)) }
    }
}

pub(super) fn answer(asked: &Asked) -> Response {
    asked.show(&asked.visit.console.checklist(), |model| {
        // The page does not refresh itself, because every broker reads its files again for it.
        let still = html! {
            p.trail { a href="/cluster" { "Cluster" } }
            h1 { "Production checklist" }
            p.note {
                "The " a href="/" { "overview" } " has the cluster's health. To test that clients reach every broker too, run "
                code { "hanzo-stream cluster check" } " where they run."
            }
            (plain("Checklist", FINDINGS, &model.findings))
        };
        Page { title: "Production checklist".to_owned(), live: Html::default(), still }
    })
}
