//! What `groups describe` shows of offsets that stand still.

use serde_json::{Value, json};
use stream_admin::figure::duration_or_more;
use stream_admin::problems::{NAMED_MAX, StuckPartition};

use super::progress::PartitionRow;
use crate::output::{Rows, cell};

/// A table of `rows`, with a last column for the standstill if any has one.
pub(super) fn table(
    headings: &[&'static str],
    rows: &[PartitionRow],
    cells: impl Fn(&PartitionRow) -> Vec<String>,
) -> Rows {
    let has_column = rows.iter().any(|row| row.standstill.is_some());
    let mut headings = headings.to_vec();
    if has_column {
        headings.push("STANDSTILL");
    }

    let mut table = Rows::new(&headings);
    for row in rows {
        let mut cells = cells(row);
        if has_column {
            cells.push(cell(row.standstill.map(|it| duration_or_more(it.seconds(), it.is_lower_bound))));
        }
        table.push(cells);
    }
    table
}

/// The first stuck partitions, each with its commands.
pub(super) fn stuck_lines(group: &str, rows: &[PartitionRow]) -> String {
    let stuck: Vec<&StuckPartition> = rows.iter().filter_map(|row| row.stuck.as_ref()).collect();
    let mut lines = String::new();
    for partition in stuck.iter().take(NAMED_MAX) {
        lines += &format!("the group {}\n", partition.text());
        for advice in partition.advice(group) {
            lines += &format!("  {advice}\n");
        }
    }

    if stuck.len() > NAMED_MAX {
        lines += &format!("it is stuck in {} partitions; --output json has all\n", stuck.len());
    }
    lines
}

/// Null unless the group is stuck in this partition.
pub(super) fn stuck_json(group: &str, row: &PartitionRow) -> Value {
    let Some(stuck) = &row.stuck else { return Value::Null };
    json!({
        "offset": stuck.offset,
        "age_seconds": stuck.age_seconds,
        "record_command": stuck.record_command(),
        "skip_command": stuck.skip_command(group),
        "skip_caveat": stuck.skip_to().map(|_| StuckPartition::SKIP_CAVEAT),
        "no_skip_reason": stuck.no_skip_reason,
    })
}
