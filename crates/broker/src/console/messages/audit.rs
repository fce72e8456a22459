//! The audit event of a search or a download.

use stream_console::{MessageQuery, SearchFilter};

use crate::console::Pages;
use crate::security::audit::{AccessKind, Browsing};

pub(in crate::console) fn audit(pages: &Pages, topic: &str, query: &MessageQuery) {
    let kind = if query.file.is_some() { AccessKind::Download } else { AccessKind::Search };
    let browsing = Browsing {
        selection: selection(query),
        identity: (query.partition, &query.search),
        // Each piece of a search, and each poll of Follow, is a request. A download is a single one.
        is_continued: query.file.is_none() && (query.cursor.is_some() || query.after.is_some()),
    };
    pages.broker.audit.browsed(&pages.session, kind, topic, &browsing);
}

/// Names the filters without their values, which are often the personal data that the topic holds.
fn selection(query: &MessageQuery) -> String {
    let SearchFilter { since, until, before, key, header, text, wheres } = &query.search;
    let partition = query.partition.map_or_else(|| "all".to_owned(), |partition| partition.to_string());
    let mut parts = vec![format!("partition={partition}")];
    parts.extend(query.from.map(|offset| format!("from={offset}")));

    for (name, time) in [("since", since), ("until", until), ("before", before)] {
        if !time.is_empty() {
            parts.push(format!("{name}={time}"));
        }
    }

    let is_unused = [
        ("key", key.is_empty()),
        ("header", header.is_empty()),
        ("text", text.is_empty()),
        ("where", wheres.is_empty()),
    ];
    let filters: Vec<&str> = is_unused.into_iter().filter(|(_, is_unused)| !is_unused).map(|(name, _)| name).collect();
    if !filters.is_empty() {
        parts.push(format!("filters={}", filters.join(",")));
    }

    parts.extend(query.file.map(|format| format!("file={}", format.extension())));
    parts.join(" ")
}
