//! Stuck partitions, on their group's page and in the overview.

use maud::{Html, html};
use stream_admin::problems::{NAMED_MAX, StuckPartition};

use super::address::path;
use super::model::{Address, Group};
use super::parts::command::{command, shown};
use super::parts::text::inert;
use super::{Action, Actions};

/// The first stuck partitions of a group, each with its record and the skip.
pub(super) fn section(clients: &Address, group: &Group, actions: Actions<'_>) -> Html {
    let stuck = group.positions.iter().filter_map(|position| position.stuck.as_deref());
    html! {
        @for partition in stuck.take(NAMED_MAX) {
            p.warning role="status" { "The group " (inert(&partition.text())) "." (record_link(partition, actions)) }
            (skip(clients, &group.row.group, partition, actions))
        }
    }
}

/// Empty for a user who may not read the topic.
pub(super) fn record_link(stuck: &StuckPartition, actions: Actions<'_>) -> Html {
    let query = format!("?partition={}&from={}&limit=1&order=oldest&uncommitted=true", stuck.partition, stuck.offset);
    let link = path(&["topics", &stuck.topic, "messages"]) + &query;
    html! { @if actions.may(Action::ReadRecords(&stuck.topic)) { " " a href=(link) { "Show the record" } } }
}

/// A caption and its command: the preview of the skip, or the group's offsets where none is offered.
pub(super) fn next_command(clients: &Address, group: &str, stuck: &StuckPartition) -> (String, String) {
    match stuck.skip_arguments() {
        Some(arguments) => {
            let caveat = StuckPartition::SKIP_CAVEAT;
            let caption =
                format!("Look at the record first: {caveat}. To skip it, stop the group and preview the reset:");
            (caption, command(clients, &arguments, Some(group)))
        }
        None => (format!("{} Its offsets:", no_skip(stuck)), command(clients, "groups describe", Some(group))),
    }
}

fn skip(clients: &Address, group: &str, stuck: &StuckPartition, actions: Actions<'_>) -> Html {
    let Some(offset) = stuck.skip_to() else { return html! { p { (no_skip(stuck)) } } };
    if !actions.may(Action::ResetOffsets(group)) || !actions.may(Action::ReadRecords(&stuck.topic)) {
        return Html::default();
    }

    let query = format!("?topic={}&partition={}&to=offset&offset={offset}", stuck.topic, stuck.partition);
    let link = path(&["groups", group, "offsets"]) + &query;
    let (_, command) = next_command(clients, group, stuck);
    html! {
        p {
            "Look at the record first: " (StuckPartition::SKIP_CAVEAT) ". "
            "To skip it, stop the group. Then " a href=(link) { "preview the reset" } ", here or with the CLI:"
        }
        (shown(&command))
    }
}

fn no_skip(stuck: &StuckPartition) -> String {
    format!("No skip is offered: {}.", stuck.no_skip_reason.as_deref().unwrap_or_default())
}
