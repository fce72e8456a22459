//! Tables that sort, filter and turn their pages on the server, so that five thousand rows are as quick as five. How a table is shown is in
//! the page's address.

use std::cmp::Ordering;

use maud::{Html, html};
use schemars::JsonSchema;
use serde::Serialize;

use super::figure::count;
use crate::address::Address;

/// Rows of one page.
const ROWS_MAX: usize = 100;

/// A column.
pub(crate) struct Column<T> {
    /// What it is called in the address.
    pub(crate) key: &'static str,
    /// What it is called on the page.
    pub(crate) title: &'static str,
    /// Whether it has numbers: those stand at the right, and the largest come first.
    pub(crate) is_number: bool,
    pub(crate) order: fn(&T, &T) -> Ordering,
    pub(crate) cell: fn(&T) -> Html,
}

impl<T> Column<T> {
    /// For a [`plain`] table.
    pub(crate) const fn unsorted(title: &'static str, is_number: bool, cell: fn(&T) -> Html) -> Column<T> {
        Column { key: title, title, is_number, order: |_, _| Ordering::Equal, cell }
    }
}

/// One page of rows.
#[derive(Debug, JsonSchema, Serialize)]
pub(crate) struct Rows<T> {
    pub(crate) rows: Vec<T>,
    /// Those that fit the filter.
    pub(crate) found: usize,
    /// All.
    pub(crate) total: usize,
    pub(crate) page: usize,
    pub(crate) pages: usize,
    /// Whether they have names to look for.
    #[serde(skip)]
    has_names: bool,
}

/// Which column counts, and whether its largest value comes first.
fn order_of<'a, T>(address: &Address, columns: &'a [Column<T>]) -> Option<(&'a Column<T>, bool)> {
    let sort = address.text("sort")?;
    let (key, is_down) = sort.strip_prefix('-').map_or((sort, false), |key| (key, true));
    columns.iter().find(|column| column.key == key).map(|column| (column, is_down))
}

/// The rows that the address asks for: those whose `name` contains its filter, sorted by its column, else as they come.
pub(crate) fn choose<T>(
    address: &Address,
    columns: &[Column<T>],
    mut rows: Vec<T>,
    name: Option<fn(&T) -> &str>,
) -> Rows<T> {
    let total = rows.len();
    if let (Some(name), Some(filter)) = (name, address.text("q").map(str::to_lowercase)) {
        rows.retain(|row| name(row).to_lowercase().contains(&filter));
    }
    if let Some((column, is_down)) = order_of(address, columns) {
        rows.sort_by(|a, b| if is_down { (column.order)(b, a) } else { (column.order)(a, b) });
    }
    let found = rows.len();
    let pages = found.div_ceil(ROWS_MAX).max(1);
    let page = address.number("page").unwrap_or(1).clamp(1, pages);
    let rows = rows.into_iter().skip((page - 1) * ROWS_MAX).take(ROWS_MAX).collect();
    Rows { rows, found, total, page, pages, has_names: name.is_some() }
}

/// The rows with what sorts, filters and turns them.
pub(crate) fn table<T>(address: &Address, what: &str, columns: &[Column<T>], rows: &Rows<T>) -> Html {
    html! {
        @if rows.has_names { (filter(address, what, rows)) }
        @if rows.rows.is_empty() {
            p.empty { "No name contains “" (super::text::foreign(address.text("q").unwrap_or_default())) "”. " a href=(address.with(&[("q", ""), ("page", "")])) { "Show all" } }
        } @else {
            div.scroll tabindex="0" role="region" aria-label=(what) {
                table {
                    thead { tr { @for column in columns { (heading(address, columns, column)) } } }
                    tbody { @for row in &rows.rows { (cells(columns, row)) } }
                }
            }
        }
        (pages(address, ("More rows", "page"), rows.page, rows.pages))
    }
}

/// The same without anything to choose.
pub(crate) fn plain<T>(what: &str, columns: &[Column<T>], rows: &[T]) -> Html {
    html! {
        div.scroll tabindex="0" role="region" aria-label=(what) {
            table {
                thead { tr { @for column in columns { th class=[class(column)] scope="col" { (column.title) } } } }
                tbody { @for row in rows { (cells(columns, row)) } }
            }
        }
    }
}

/// The same a page at a time, for a second table of a page: `parameter` has the number of the page in the address.
pub(crate) fn paged<T>(address: &Address, (what, parameter): (&str, &str), columns: &[Column<T>], rows: &[T]) -> Html {
    let count = rows.len().div_ceil(ROWS_MAX).max(1);
    let page = address.number(parameter).unwrap_or(1).clamp(1, count);
    html! {
        (plain(what, columns, rows.chunks(ROWS_MAX).nth(page - 1).unwrap_or_default()))
        (pages(address, (&format!("More {}", what.to_lowercase()), parameter), page, count))
    }
}

fn class<T>(column: &Column<T>) -> Option<&'static str> {
    column.is_number.then_some("number")
}

fn cells<T>(columns: &[Column<T>], row: &T) -> Html {
    html! {
        tr {
            @for (index, column) in columns.iter().enumerate() {
                @if index == 0 {
                    th class=[class(column)] scope="row" { ((column.cell)(row)) }
                } @else {
                    td class=[class(column)] { ((column.cell)(row)) }
                }
            }
        }
    }
}

fn heading<T>(address: &Address, columns: &[Column<T>], column: &Column<T>) -> Html {
    let now = order_of(address, columns).filter(|(sorted, _)| sorted.key == column.key).map(|(_, is_down)| is_down);
    // Whoever sorts by a number looks for the largest.
    let next_is_down = now.map_or(column.is_number, |is_down| !is_down);
    let sort = format!("{}{}", if next_is_down { "-" } else { "" }, column.key);
    let (state, mark) = match now {
        Some(true) => (Some("descending"), " ↓"),
        Some(false) => (Some("ascending"), " ↑"),
        None => (None, ""),
    };
    html! {
        th class=[class(column)] scope="col" aria-sort=[state] {
            a href=(address.with(&[("sort", &sort), ("page", "")])) { (column.title) (mark) }
        }
    }
}

fn filter<T>(address: &Address, what: &str, rows: &Rows<T>) -> Html {
    let label = format!("Filter {}", what.to_lowercase());
    html! {
        form.filter role="search" aria-label=(label) {
            @for (name, value) in address.others(&["q", "page"]) { input type="hidden" name=(name) value=(value); }
            input type="search" name="q" value=(address.text("q").unwrap_or_default()) placeholder=(label) aria-label=(label) autocomplete="off" spellcheck="false";
            button type="submit" { "Filter" }
            span.note role="status" {
                (count(rows.found as u64))
                @if rows.found != rows.total { " of " (count(rows.total as u64)) }
            }
        }
    }
}

fn pages(address: &Address, (label, parameter): (&str, &str), page: usize, count: usize) -> Html {
    let to = |page: usize| address.with(&[(parameter, &page.to_string())]);
    html! {
        @if count > 1 {
            nav.pages aria-label=(label) {
                @if page > 1 { a href=(to(page - 1)) rel="prev" { "← Previous" } }
                span.note { "Page " (page) " of " (count) }
                @if page < count { a href=(to(page + 1)) rel="next" { "Next →" } }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const COLUMNS: &[Column<(String, u64)>] = &[
        Column {
            key: "name",
            title: "Name",
            is_number: false,
            order: |a, b| a.0.cmp(&b.0),
            cell: |row| html! { (row.0) },
        },
        Column {
            key: "size",
            title: "Size",
            is_number: true,
            order: |a, b| a.1.cmp(&b.1),
            cell: |row| html! { (row.1) },
        },
    ];

    fn shown(query: &str) -> (Vec<String>, usize, usize, String) {
        let address = Address::parse("/topics", query);
        let all = (0..250).map(|n| (format!("t{n:03}"), n)).collect();
        let rows = choose(&address, COLUMNS, all, Some(|row| &row.0));
        let names = rows.rows.iter().map(|row| row.0.clone()).collect();
        (names, rows.found, rows.pages, table(&address, "Topics", COLUMNS, &rows).into_string())
    }

    #[test]
    fn a_page_is_what_its_address_asks_for() {
        let (names, found, pages, page) = shown("sort=-size&page=2");
        assert_eq!((names[0].as_str(), names.len(), found, pages), ("t149", 100, 250, 3));
        assert!(page.contains("aria-sort=\"descending\"") && page.contains("href=\"/topics?sort=size\""), "{page}");
        assert!(page.contains("href=\"/topics?sort=-size&amp;page=3\""), "{page}");
    }

    #[test]
    fn a_filter_is_text_and_can_be_taken_back() {
        let (names, _, _, page) = shown("q=T01&page=9");
        assert_eq!(names.len(), 10);
        assert!(page.contains("10 of 250"), "{page}");
        let (names, _, _, page) = shown("q=%3Cscript%3E");
        assert!(names.is_empty() && page.contains("&lt;script&gt;") && !page.contains("<script>"), "{page}");
    }
}
