//! Parses the URL's parameters. If one is invalid, nothing is scanned.

use std::str::FromStr;

use stream_schema::FieldPath;

use super::Cursor;
use super::download::PIECE_RECORDS_MAX;
use crate::address::Address;
use crate::record::{Fault, FileFormat, MessageQuery, Order, Rendering, SearchFilter, View};

pub(super) const LIMIT: usize = 50;
const LIMIT_MAX: usize = 500;
/// Shown of each key and value in a list, and of a single record (bytes).
const LISTED_BYTES_MAX: usize = 2 * 1024;
const SINGLE_BYTES_MAX: usize = 8 * 1024 * 1024;
/// The same for a single record on a page: a browser needs about two seconds to lay out each megabyte.
pub(super) const SINGLE_PAGE_BYTES_MAX: usize = 128 * 1024;
const WHERES_MAX: usize = 10;
pub(super) const COLUMNS_MAX: usize = 10;

pub(super) fn parse(address: &Address) -> (MessageQuery, Vec<Fault>) {
    let text = |name| address.text(name).unwrap_or_default().to_owned();
    let mut faults = Vec::new();
    let partition = parsed(address, "partition", "enter a partition number", &mut faults);
    let from = parsed(address, "from", "enter an offset", &mut faults);
    let [cursor, after] = ["cursor", "after"].map(|name| parsed(address, name, "start the search again", &mut faults));
    let file = parsed(address, "file", "the formats are jsonl and csv", &mut faults);
    let order = parsed(address, "order", "the orders are newest and oldest", &mut faults).unwrap_or_default();
    let allows_partial = parsed(address, "partial", "write true or false", &mut faults).unwrap_or(false);
    let reads_uncommitted = parsed(address, "uncommitted", "write true or false", &mut faults).unwrap_or(false);
    let scans_to_end = parsed(address, "scan_to_end", "write true or false", &mut faults).unwrap_or(false);
    if file.is_some() && cursor.as_ref().is_some_and(|cursor: &Cursor| cursor.is_cut_at_time) {
        let reason = "this search has left out later offsets: download without the cursor".to_owned();
        faults.push(Fault { field: "cursor", reason });
    }
    let wheres = address.others(&[]).filter(|(name, value)| *name == "where" && !value.trim().is_empty());
    let wheres: Vec<String> = wheres.map(|(_, value)| value.to_owned()).collect();
    let columns: Vec<String> = FieldPath::split_list(&text("columns")).into_iter().map(str::to_owned).collect();
    for (field, count, max) in [("where", wheres.len(), WHERES_MAX), ("columns", columns.len(), COLUMNS_MAX)] {
        if count > max {
            faults.push(Fault { field, reason: format!("at most {max} paths are allowed") });
        }
    }
    let limit = address.number("limit").unwrap_or(LIMIT).clamp(1, LIMIT_MAX);
    let rendering = rendering(address, limit, file, &mut faults);
    let search = SearchFilter {
        since: text("since"),
        until: text("until"),
        before: text("before"),
        key: text("key"),
        header: text("header"),
        text: text("text"),
        wheres,
    };
    let limit = match file {
        _ if !faults.is_empty() => 0,
        Some(_) => address.number("limit").unwrap_or(PIECE_RECORDS_MAX).clamp(1, PIECE_RECORDS_MAX),
        None => limit,
    };
    let query = MessageQuery {
        partition,
        order,
        from,
        limit,
        search,
        reads_uncommitted,
        columns,
        cursor,
        after,
        rendering,
        file,
        allows_partial,
        scans_to_end,
    };
    (query, faults)
}

fn rendering(address: &Address, limit: usize, file: Option<FileFormat>, faults: &mut Vec<Fault>) -> Rendering {
    let view = match address.text("as") {
        Some("text") => View::Text,
        Some("hex") => View::Hex,
        _ => View::Decoded,
    };
    let is_page = address.parts().first().is_none_or(|part| part != "api");
    // People read pages and spreadsheets. JSON is for programs, which get what `consume --decode` prints.
    let is_for_people = file.map_or(is_page, |format| format == FileFormat::Csv);
    Rendering {
        bytes_max: match (limit, is_page) {
            (1, true) => SINGLE_PAGE_BYTES_MAX,
            (1, false) => SINGLE_BYTES_MAX,
            _ => LISTED_BYTES_MAX,
        },
        view,
        // A page indents while it highlights.
        is_indented: address.text("as") == Some("json") && !is_page,
        shows_decimals: parsed(address, "decimals", "write true or false", faults).unwrap_or(is_for_people),
    }
}

fn parsed<T: FromStr>(address: &Address, name: &'static str, advice: &str, faults: &mut Vec<Fault>) -> Option<T> {
    let text = address.text(name)?;
    let value = text.trim().parse().ok();
    if value.is_none() {
        let shown: String = text.chars().take(40).collect();
        faults.push(Fault { field: name, reason: format!("'{shown}' is invalid: {advice}") });
    }
    value
}

impl MessageQuery {
    /// Whether it asks for exactly one record.
    pub(super) fn is_one(&self) -> bool {
        self.limit == 1 && self.partition.is_some() && self.from.is_some() && self.search.is_empty()
    }
}

impl FromStr for Order {
    type Err = ();

    fn from_str(name: &str) -> Result<Order, ()> {
        match name {
            "newest" => Ok(Order::NewestFirst),
            "oldest" => Ok(Order::OldestFirst),
            _ => Err(()),
        }
    }
}

impl FromStr for FileFormat {
    type Err = ();

    fn from_str(name: &str) -> Result<FileFormat, ()> {
        [FileFormat::JsonLines, FileFormat::Csv].into_iter().find(|format| format.extension() == name).ok_or(())
    }
}

impl FileFormat {
    /// As in the parameter `file`.
    pub fn extension(self) -> &'static str {
        match self {
            FileFormat::JsonLines => "jsonl",
            FileFormat::Csv => "csv",
        }
    }
}
