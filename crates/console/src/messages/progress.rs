//! The progress of a search, and the link to its next piece.

use maud::{Html, html};

use crate::address::Address;
use crate::parts::figure::{count, many};
use crate::parts::text::inert;
use crate::parts::time::time;
use crate::record::{MessageQuery, Messages, Order};

/// The script reads the attributes: where new records begin, and whether the piece ended before it had enough.
pub(super) fn progress(address: &Address, query: &MessageQuery, found: &Messages) -> Html {
    let next = found.cursor.as_ref().map(|cursor| address.with(&[("cursor", &cursor.to_string()), ("after", "")]));
    let is_search = !query.search.is_empty();
    let continues = is_search && next.is_some() && found.records.len() < query.limit;
    let label = match query.order {
        _ if is_search => "Continue search →",
        Order::NewestFirst => "Older →",
        Order::OldestFirst => "Newer →",
    };
    html! {
        div #progress data-after=(found.after) data-limit=(query.limit) data-continues[continues] {
            @if is_search && found.faults.is_empty() { p { (summary(query.order, found)) } }
            @if let Some(hint) = &found.hint { p.note { "Hint: " (inert(hint)) "." } }
            @if let (Some(next), false) = (next, query.is_one()) {
                nav.pages aria-label="More messages" { a #go-on href=(next) rel="next" data-here[is_search] { (label) } }
            }
        }
    }
}

fn summary(order: Order, found: &Messages) -> Html {
    let scanned = many(usize::try_from(found.looked).unwrap_or(usize::MAX), "record", "records");
    let reached = if order == Order::NewestFirst { ", back to " } else { ", up to " };
    html! {
        @match (found.cursor.is_some(), found.found) {
            (false, number) if found.is_partial() => { strong { (count(number)) " found, but the search is incomplete." } " Scanned " (scanned) "; see above for what is missing." }
            (false, 0) => { strong { "Nothing found." } " Search complete: " (scanned) " scanned." }
            (false, number) => { strong { (count(number)) " found." } " Search complete: " (scanned) " scanned." }
            (true, number) => {
                strong { @if number == 0 { "Nothing found yet" } @else { (count(number)) " found so far" } }
                " in " (scanned) @if let Some(back_to) = found.back_to { (reached) (time(back_to)) }
                ". " (count(found.left)) " are left."
            }
        }
    }
}
