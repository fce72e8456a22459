//! The section of a share group's page with its settings, its HTTP workers and what became of its records.

use maud::{Html, html};
use stream_admin::queues::QueueActivity;

use super::model::Group;
use super::parts::figure::count;
use super::parts::table::{Column, plain};
use super::parts::text::foreign;

const OUTCOMES: &[Column<QueueActivity>] = &[
    Column::unsorted("Topic", false, |row| foreign(&row.topic)),
    Column::unsorted("Accepted", true, |row| html! { (count(row.accepted)) }),
    Column::unsorted("Released", true, |row| html! { (count(row.released)) }),
    Column::unsorted("Expired", true, |row| html! { (count(row.expired)) }),
    Column::unsorted("Dead letters", true, |row| html! { (count(row.dead_lettered)) }),
    Column::unsorted("Dropped", true, |row| html! { (count(row.dropped)) }),
    Column::unsorted("Deleted", true, |row| html! { (count(row.deleted)) }),
    Column::unsorted("HTTP workers", false, |row| {
        foreign(&Vec::from_iter(row.http_workers.iter().cloned()).join(", "))
    }),
];

const SETTINGS: &[Column<(String, String)>] =
    &[Column::unsorted("Key", false, |row| foreign(&row.0)), Column::unsorted("Value", false, |row| foreign(&row.1))];

pub(super) fn section(group: &Group) -> Html {
    let has_workers = !group.members.is_empty()
        || group.in_flight.iter().any(|row| row.locked > 0)
        || group.queues.iter().any(|queue| !queue.http_workers.is_empty());
    html! {
        @if group.row.group_type.eq_ignore_ascii_case("share") {
            h2 { "Queue" }
            @if group.row.lag > 0 && !has_workers { p.warning role="status" { "Stalled: no worker is running" } }
            @for stall in group.queues.iter().flat_map(|queue| &queue.stalls) { p.warning role="status" { "Stalled: " (foreign(stall)) } }
            @if !group.queues.is_empty() {
                p { "Counted since the brokers started." }
                (plain("Outcomes", OUTCOMES, &group.queues))
            }
            @if !group.settings.is_empty() { (plain("Settings", SETTINGS, &Vec::from_iter(group.settings.clone()))) }
        }
    }
}
