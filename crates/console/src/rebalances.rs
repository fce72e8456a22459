//! The section of a group's page with its last rebalances.

use maud::{Html, html};

use super::model::Rebalance;
use super::parts::table::{Column, plain};
use super::parts::text::foreign;
use super::parts::time::time;

const COLUMNS: &[Column<Rebalance>] = &[
    Column::unsorted("Time", false, |row| time(row.timestamp)),
    Column::unsorted("Cause", false, |row| foreign(&row.cause)),
];

pub(super) fn section(rows: &[Rebalance]) -> Html {
    html! {
        @if !rows.is_empty() {
            h2 { "Last rebalances" }
            (plain("Last rebalances", COLUMNS, rows))
        }
    }
}
