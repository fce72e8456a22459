//! The section of a share group's page with its locked and waiting records.

use maud::{Html, html};

use super::model::InFlightRow;
use super::parts::figure::count;
use super::parts::table::{Column, plain};
use super::parts::text::foreign;

/// The JSON has all.
const ROWS_MAX: usize = 100;

const COLUMNS: &[Column<InFlightRow>] = &[
    Column::unsorted("Topic", false, |row| foreign(&row.topic)),
    Column::unsorted("Partition", true, |row| html! { (row.partition) }),
    Column::unsorted("Locked", true, |row| html! { (count(row.locked)) }),
    Column::unsorted("In backoff", true, |row| html! { (count(row.waiting)) }),
    Column::unsorted("Pending dead letters", true, |row| html! { (count(row.archiving)) }),
    Column::unsorted(
        "Oldest lock",
        true,
        |row| html! { @if let Some(offset) = row.oldest_locked_offset { (offset) } @else { "–" } },
    ),
    Column::unsorted("Held by", false, |row| foreign(row.holder.as_deref().unwrap_or("–"))),
];

pub(super) fn section(rows: &[InFlightRow]) -> Html {
    html! {
        @if !rows.is_empty() {
            h2 { "Records in flight" }
            @if let Some(error) = rows.iter().find_map(|row| row.dead_letter_error.as_ref()) {
                p.warning role="status" { "Dead letters cannot be written: " (foreign(error)) }
            }
            (plain("Records in flight", COLUMNS, &rows[..rows.len().min(ROWS_MAX)]))
            @if rows.len() > ROWS_MAX { p { "And " (rows.len() - ROWS_MAX) " more partitions." } }
        }
    }
}
