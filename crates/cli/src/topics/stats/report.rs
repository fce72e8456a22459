//! The output of `topics stats`.

use serde_json::{Map, Value, json};
use stream_admin::figure;
use stream_admin::record::put;

use super::groups::{GROUPS_MAX, Group, Totals};
use super::sample::{GroupBy, Name};
use super::{Stats, StatsArguments};
use crate::error::CliError;
use crate::output::{self, Rows, cell, escaped, list, print_json};
use crate::time::format_second;

type Ranked<'a> = [(Option<&'a Name>, &'a Group)];

pub(super) fn print(arguments: &StatsArguments, stats: &Stats) -> Result<(), CliError> {
    let groups = stats.groups.first(arguments.top as usize, arguments.sort);
    let notes = notes(arguments, stats);
    if arguments.connection.is_json() {
        return print_json(&as_json(arguments, stats, &groups, &notes));
    }

    let mut text = summary(arguments, stats) + &partition_rows(arguments, stats).render();
    if !groups.is_empty() {
        text += &format!("\n{}", group_rows(arguments, stats, &groups).render());
    }
    if let Some(count) = stats.groups.count().filter(|count| !groups.is_empty() && *count > groups.len()) {
        text += &format!("{} of {} groups; --top N shows more\n", groups.len(), figure::count(count as u64));
    }
    for note in notes {
        text += &format!("note: {}\n", escaped(&note));
    }
    output::print(&text)
}

/// What the figures leave out.
fn notes(arguments: &StatsArguments, stats: &Stats) -> Vec<String> {
    let mut notes = Vec::new();
    if stats.groups.count().is_none() {
        notes.push(format!(
            "the groups are an estimate, because there are more than {}: each may have up to {} records that were not \
             counted, and one of that size may be missing; the figures of the partitions are exact",
            figure::count(GROUPS_MAX as u64),
            stats.groups.dropped_max()
        ));
    }
    if !stats.stopped_early.is_empty() {
        notes.push(format!(
            "this is an estimate: reading stopped where the records were past --until (partitions {}), so late \
             arrivals may be missing; --scan-to-end counts them",
            list(&stats.stopped_early)
        ));
    }
    for (partitions, note) in [
        (&stats.expired, "the log begins after --at, so deleted records may have been in the range"),
        (&stats.blocked, "an open transaction ends the log, so its records and later ones are not counted"),
    ] {
        if !partitions.is_empty() {
            notes.push(format!("{note} (partitions {})", list(partitions)));
        }
    }

    let Totals { records, summed_records, .. } = stats.total;
    if let Some(path) = &arguments.sum
        && summed_records < records
    {
        notes.push(format!("records without a number at {path}: {} of {records}", records - summed_records));
    }
    notes
}

fn summary(arguments: &StatsArguments, stats: &Stats) -> String {
    let period = match stats.total.timestamps {
        Some((oldest, newest)) => format!(", from {} to {}", format_second(oldest), format_second(newest)),
        None => String::new(),
    };
    format!(
        "{}  records {}, {}{period}\n",
        arguments.name,
        stats.total.records,
        output::bytes(stats.total.bytes as i64)
    )
}

fn partition_rows(arguments: &StatsArguments, stats: &Stats) -> Rows {
    let mut headings = vec!["PARTITION", "RECORDS", "BYTES", "MIN-SIZE", "MEAN-SIZE", "MAX-SIZE"];
    headings.extend(arguments.sum.as_ref().map(|_| "SUM"));

    let mut rows = Rows::new(&headings);
    let partitions = stats.partitions.iter().map(|(index, totals)| (index.to_string(), totals));
    for (name, totals) in partitions.chain([("total".to_owned(), &stats.total)]) {
        let mut cells = vec![
            name,
            totals.records.to_string(),
            totals.bytes.to_string(),
            cell(totals.sizes.map(|(least, _)| least)),
            cell(mean_size(totals)),
            cell(totals.sizes.map(|(_, most)| most)),
        ];
        cells.extend(sum(arguments, totals));
        rows.push(cells);
    }
    rows
}

fn group_rows(arguments: &StatsArguments, stats: &Stats, groups: &Ranked<'_>) -> Rows {
    let heading = match arguments.by {
        GroupBy::Key => "KEY",
        GroupBy::Header(_) => "HEADER",
        GroupBy::Field(_) => "FIELD",
        GroupBy::Hour => "HOUR",
    };
    let is_by_key = matches!(arguments.by, GroupBy::Key);
    let is_estimate = stats.groups.count().is_none();

    let mut headings = vec![heading];
    headings.extend(is_by_key.then_some("PARTITION"));
    headings.extend(["RECORDS", "PERCENT", "BYTES"]);
    headings.extend(arguments.sum.as_ref().map(|_| "SUM"));
    headings.extend(is_estimate.then_some("MAX-UNCOUNTED"));

    let mut rows = Rows::new(&headings);
    for (name, group) in groups {
        let totals = &group.totals;
        let percent = 100.0 * totals.records as f64 / stats.total.records as f64;

        let mut cells = vec![name.map_or_else(|| "(none)".to_owned(), name_text)];
        if is_by_key {
            cells.push(group.partition.map_or_else(|| "several".to_owned(), |index| index.to_string()));
        }
        cells.extend([totals.records.to_string(), format!("{percent:.1}"), totals.bytes.to_string()]);
        cells.extend(sum(arguments, totals));
        cells.extend(is_estimate.then(|| group.uncounted_max.to_string()));
        rows.push(cells);
    }
    rows
}

fn name_text(name: &Name) -> String {
    let text = match str::from_utf8(&name.bytes) {
        Ok("") => "(empty)".to_owned(),
        Ok(text) => text.to_owned(),
        Err(_) => name.bytes.escape_ascii().to_string(),
    };
    if name.rest.is_some() { text + "..." } else { text }
}

fn mean_size(totals: &Totals) -> Option<u64> {
    (totals.bytes + totals.records / 2).checked_div(totals.records)
}

/// As text, also in JSON: most parsers would round a number.
fn sum(arguments: &StatsArguments, totals: &Totals) -> Option<String> {
    arguments.sum.as_ref().map(|_| totals.sum.to_string())
}

fn as_json(arguments: &StatsArguments, stats: &Stats, groups: &Ranked<'_>, notes: &[String]) -> Value {
    let mut partitions = Vec::new();
    for (index, totals) in &stats.partitions {
        let mut object = totals_as_json(arguments, totals);
        object.insert("partition".into(), json!(index));
        partitions.push(object);
    }

    let mut ranked = Vec::new();
    for (name, group) in groups {
        let mut object = totals_as_json(arguments, &group.totals);
        put(&mut object, "name", name.map(|name| &name.bytes[..]));
        object.insert("name_truncated".into(), json!(name.is_some_and(|name| name.rest.is_some())));
        object.insert("partition".into(), json!(group.partition));
        object.insert("max_uncounted".into(), json!(group.uncounted_max));
        ranked.push(object);
    }

    json!({
        "topic": arguments.name,
        "total": totals_as_json(arguments, &stats.total),
        "partitions": partitions,
        "groups": ranked,
        "group_count": stats.groups.count(),
        "estimate": stats.groups.count().is_none() || !stats.stopped_early.is_empty(),
        "notes": notes,
    })
}

fn totals_as_json(arguments: &StatsArguments, totals: &Totals) -> Map<String, Value> {
    let mut fields = vec![
        ("records", json!(totals.records)),
        ("bytes", json!(totals.bytes)),
        ("min_size", json!(totals.sizes.map(|(least, _)| least))),
        ("mean_size", json!(mean_size(totals))),
        ("max_size", json!(totals.sizes.map(|(_, most)| most))),
        ("oldest_timestamp", json!(totals.timestamps.map(|(oldest, _)| oldest))),
        ("newest_timestamp", json!(totals.timestamps.map(|(_, newest)| newest))),
    ];
    if let Some(sum) = sum(arguments, totals) {
        fields.extend([("sum", json!(sum)), ("summed_records", json!(totals.summed_records))]);
    }
    fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}
