//! What a page says about the records of aborted and open transactions, which it leaves out by default.

use maud::{Html, html};

use crate::record::Messages;

/// Partitions that the note names.
const NAMED_MAX: usize = 5;

/// Says where open transactions end the result. `with_uncommitted` is the address that shows the rest.
pub(super) fn note(found: &Messages, with_uncommitted: &str) -> Html {
    let blocked = &found.open_transactions;
    html! {
        @if !blocked.is_empty() {
            p.note role="status" {
                "Reading stopped at an open transaction in "
                @for (index, end) in blocked.iter().take(NAMED_MAX).enumerate() {
                    @if index > 0 { ", " }
                    "partition " (end.partition) " at offset " (end.offset)
                }
                @if blocked.len() > NAMED_MAX { ", and " (blocked.len() - NAMED_MAX) " more" }
                ". Its records and later ones are left out here and in downloads. " (link(with_uncommitted))
            }
        }
    }
}

pub(super) fn link(with_uncommitted: &str) -> Html {
    html! { a href=(with_uncommitted) { "Show uncommitted records" } }
}
