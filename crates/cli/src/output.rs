//! Tables for people, JSON for scripts.
//!
//! Clients choose group ids, client ids and much else that is printed here, so control characters are escaped on the way out.

use std::io::{self, IsTerminal, Write};

use clap::ValueEnum;
use comfy_table::{CellAlignment, ColumnConstraint, ContentArrangement, Table};
use rustix::termios::tcgetwinsize;
use serde_json::Value;

pub(crate) use stream_admin::text::{bytes, escaped, escaped_lines, list, printable, quoted};

use crate::error::{CliError, Tried};

/// Batches that are fetched already share one [`write_records`] up to this size (bytes).
pub(crate) const WRITE_BYTES: usize = 64 * 1024;

/// How results are printed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum Format {
    /// A table
    Table,
    /// JSON
    Json,
    /// Only `topics stats` offers it.
    #[value(skip)]
    Csv,
}

/// Columns of a terminal that has room for whole times beside other cells.
const WIDE: u16 = 80;

/// Rows under a heading each; columns of numbers are aligned to the right.
#[derive(Clone, Debug)]
pub struct Rows {
    headings: Vec<String>,
    rows: Vec<Vec<String>>,
}

impl Rows {
    /// A table without rows.
    pub fn new(headings: &[&str]) -> Rows {
        Rows { headings: headings.iter().copied().map(escaped).collect(), rows: Vec::new() }
    }

    /// Adds a row: a cell for each heading.
    pub fn push(&mut self, row: Vec<String>) {
        assert_eq!(row.len(), self.headings.len(), "a cell for each heading");
        self.rows.push(row.iter().map(|cell| escaped(cell)).collect());
    }

    /// The table as text: a line for each row, or more where a terminal is too narrow for it.
    pub(crate) fn render(&self) -> String {
        self.render_within(terminal_width())
    }

    fn render_within(&self, width: Option<u16>) -> String {
        let mut table = Table::new();
        table.load_style(comfy_table::presets::NOTHING);
        if let Some(width) = width {
            table.set_content_arrangement(ContentArrangement::Dynamic).set_width(width);
        }
        table.set_header(self.headings.clone());
        table.add_rows(self.rows.clone());
        for (index, column) in table.column_iter_mut().enumerate() {
            let padding = if index == 0 { (0, 1) } else { (1, 1) };
            column.set_padding(padding);
            let are_all = |kind: fn(&str) -> bool| {
                !self.rows.is_empty() && self.rows.iter().filter_map(|row| row.get(index)).all(|cell| kind(cell))
            };
            if are_all(is_number) {
                column.set_cell_alignment(CellAlignment::Right);
            } else if are_all(is_moment) && width.is_some_and(|width| width >= WIDE) {
                column.set_constraint(ColumnConstraint::ContentWidth);
            }
        }
        let lines: Vec<String> = table.lines().map(|line| line.trim_end().to_owned()).collect();
        lines.join("\n") + "\n"
    }

    /// The table, or in its place what it means that there is no row.
    pub(crate) fn render_or(&self, if_empty: &str) -> String {
        if self.rows.is_empty() { format!("{if_empty}\n") } else { self.render() }
    }

    /// Prints the table, or `if_empty` if it has no row.
    pub fn print_or(&self, if_empty: &str) -> Result<(), CliError> {
        print(&self.render_or(if_empty))
    }
}

/// Columns of the terminal, if people read what is printed.
fn terminal_width() -> Option<u16> {
    let out = io::stdout();
    let size = if out.is_terminal() { tcgetwinsize(&out).ok()? } else { return None };
    (size.ws_col > 0).then_some(size.ws_col)
}

fn is_number(cell: &str) -> bool {
    let digits = cell.trim_start_matches('-');
    cell == "-" || (!digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.'))
}

/// As `time::format_moment` writes it: in two lines nobody could read it.
fn is_moment(cell: &str) -> bool {
    cell == "-"
        || (cell.ends_with('Z')
            && cell.get(10..11) == Some("T")
            && cell.starts_with(|char: char| char.is_ascii_digit()))
}

/// Prints JSON over several lines.
pub fn print_json(value: &Value) -> Result<(), CliError> {
    print(&format!("{value:#}\n"))
}

/// Prints lines of text or JSON, with control characters other than newlines and tabs escaped.
pub fn print(text: &str) -> Result<(), CliError> {
    print_raw(&escaped_lines(text))
}

/// Prints text as it is: for the output of Kafka's tools, and for our own terminal commands.
pub(crate) fn print_raw(text: &str) -> Result<(), CliError> {
    let mut out = io::stdout().lock();
    out.write_all(text.as_bytes()).and_then(|()| out.flush()).tried(|| "writing to standard output".to_owned())
}

/// Writes to standard output on another thread. A slow reader would otherwise stall the client's only thread, and its requests would
/// time out.
pub(crate) async fn write_records(lines: Vec<u8>) -> io::Result<()> {
    if lines.is_empty() {
        return Ok(());
    }

    let write = move || {
        let mut out = io::stdout().lock();
        out.write_all(&lines).and_then(|()| out.flush())
    };
    tokio::task::spawn_blocking(write).await.map_err(io::Error::other)?
}

/// A cell for what may be missing.
pub(crate) fn cell(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_align_numbers_to_the_right() {
        let mut rows = Rows::new(&["NAME", "LAG", "HOST"]);
        rows.push(vec!["a".into(), "5".into(), "x".into()]);
        rows.push(vec!["long-name".into(), "1234".into(), "-".into()]);
        assert_eq!(rows.render(), "NAME        LAG  HOST\na             5  x\nlong-name  1234  -\n");
    }

    #[test]
    fn a_table_keeps_its_columns_where_the_terminal_is_narrow() {
        let mut rows = Rows::new(&["MEMBER", "CLIENT", "LAG"]);
        rows.push(vec!["consumer-1-".to_owned() + &"0123456789abcdef-".repeat(3), "a client ".repeat(5), "7".into()]);
        let narrow = rows.render_within(Some(40));
        assert!(narrow.lines().count() > 2 && narrow.lines().all(|line| line.chars().count() <= 40), "{narrow}");
        assert_eq!(rows.render_within(None).lines().count(), 2);
    }

    #[test]
    fn times_are_not_broken() {
        let mut rows = Rows::new(&["REASON", "FIRST", "LAST"]);
        let time = "2026-03-01T12:00:00Z";
        rows.push(vec!["a long reason ".repeat(5), time.into(), time.into()]);
        let narrow = rows.render_within(Some(WIDE));
        assert_eq!(narrow.matches(time).count(), 2, "{narrow}");
        assert!(narrow.lines().all(|line| line.chars().count() <= WIDE.into()), "{narrow}");
    }

    #[test]
    fn cells_are_escaped_and_json_keeps_its_meaning() {
        let id = "a\u{1b}]0;\u{7}\n\u{9b}\u{202e}";
        let mut rows = Rows::new(&["GROUP"]);
        rows.push(vec![id.to_owned()]);
        assert_eq!(rows.render(), "GROUP\na\\u{1b}]0;\\u{7}\\n\\u009b\\u202e\n");
        let json = escaped_lines(&format!("{:#}", Value::from([id])));
        assert!(json.is_ascii(), "{json}");
        assert_eq!(serde_json::from_str::<Value>(&json).unwrap()[0], id);
    }

    #[test]
    fn lists_are_short() {
        assert_eq!(list(&[1, 2, 3]), "1,2,3");
        assert_eq!(list(&[]), "-");
        assert_eq!(cell(None::<i32>), "-");
    }
}
