//! The output of `topics stats`.

use std::io::{self, IsTerminal};

use serde_json::{Map, Value, json};
use stream_admin::csv::{field_cell, text_cell};
use stream_admin::dead_letters::Unreplayed;
use stream_admin::figure;
use stream_admin::record::put;

use super::groups::{GROUPS_MAX, Ranking, Totals};
use super::sample::{GroupBy, Name};
use super::{Stats, StatsArguments};
use crate::consume::gaps::Gap;
use crate::error::CliError;
use crate::output::{self, Format, Rows, cell, escaped, list, print_json};
use crate::time::format_second;

pub(super) struct Report<'a> {
    pub(super) arguments: &'a StatsArguments,
    pub(super) stats: &'a Stats,
    pub(super) ranking: Ranking,
    pub(super) is_compacted: bool,
    pub(super) dead_letters: Unreplayed,
}

impl Report<'_> {
    pub(super) fn print(&self) -> Result<(), CliError> {
        let notes = self.notes();
        match self.arguments.connection.output {
            Format::Json => print_json(&self.as_json(&notes)),
            Format::Table => output::print(&self.as_text(&notes)),
            Format::Csv => {
                for note in notes {
                    eprintln!("hanzo-stream: note: {}", escaped(&note));
                }
                let print = if io::stdout().is_terminal() { output::print } else { output::print_raw };
                print(&self.as_csv())
            }
        }
    }

    /// What the figures leave out.
    fn notes(&self) -> Vec<String> {
        let mut notes = self.stats.gaps.notes(&self.arguments.selection);
        if self.ranking.count.is_none() {
            notes.push(format!(
                "the groups are an estimate, because there are more than {}: each may have up to {} records that were \
                 not counted, and one of that size may be missing; the figures of the partitions are exact",
                figure::count(GROUPS_MAX as u64),
                self.ranking.dropped_max
            ));
        }
        if !self.stats.blocked.is_empty() {
            notes.push(format!(
                "an open transaction ends the log, so its records and later ones are not counted (partitions {})",
                list(&self.stats.blocked)
            ));
        }
        notes.extend(self.dead_letters.note.clone());
        if self.is_compacted {
            let until = if self.arguments.selection.source.archive { "" } else { " until compaction removes them" };
            notes.push(format!("the topic is compacted: a key's old versions and tombstones are counted too{until}"));
        }

        let records = self.stats.total.records;
        for (path, sum) in self.arguments.sum.iter().zip(&self.stats.total.sums) {
            if sum.records < records {
                notes.push(format!("records without a number at {path}: {} of {records}", records - sum.records));
            }
        }
        notes
    }

    fn as_text(&self, notes: &[String]) -> String {
        let Totals { records, bytes, timestamps, .. } = self.stats.total;
        let period = match timestamps {
            Some((oldest, newest)) => format!(", from {} to {}", format_second(oldest), format_second(newest)),
            None => String::new(),
        };
        let mut text = format!("{}  records {records}, {}{period}\n", self.arguments.name, output::bytes(bytes as i64));
        text += &self.partition_rows().render();

        let shown = self.ranking.first.len();
        if shown > 0 {
            text += &format!("\n{}", self.group_rows().render());
        }
        if let Some(count) = self.ranking.count.filter(|count| shown > 0 && *count > shown) {
            text += &format!("{shown} of {} groups; --top N shows more\n", figure::count(count as u64));
        }
        for note in notes {
            text += &format!("note: {}\n", escaped(note));
        }
        text
    }

    fn sum_headings(&self) -> Vec<String> {
        match &self.arguments.sum[..] {
            [_] => vec!["SUM".to_owned()],
            paths => paths.iter().map(|path| format!("SUM({path})")).collect(),
        }
    }

    fn partition_rows(&self) -> Rows {
        let sum_headings = self.sum_headings();
        let mut headings = vec!["PARTITION", "RECORDS", "BYTES", "MIN-SIZE", "MEAN-SIZE", "MAX-SIZE"];
        headings.extend(sum_headings.iter().map(String::as_str));

        let mut rows = Rows::new(&headings);
        let partitions = self.stats.partitions.iter().map(|(index, totals)| (index.to_string(), totals));
        for (name, totals) in partitions.chain([("total".to_owned(), &self.stats.total)]) {
            let mut cells = vec![
                name,
                totals.records.to_string(),
                totals.bytes.to_string(),
                cell(totals.sizes.map(|(least, _)| least)),
                cell(mean_size(totals)),
                cell(totals.sizes.map(|(_, most)| most)),
            ];
            cells.extend(sums(totals));
            rows.push(cells);
        }
        rows
    }

    fn group_rows(&self) -> Rows {
        let name_headings: Vec<String> = match &self.arguments.by[..] {
            [by] => vec![by.kind().to_uppercase()],
            several => several.iter().map(GroupBy::label).collect(),
        };
        let sum_headings = self.sum_headings();
        let is_by_key = self.arguments.by.iter().any(|by| matches!(by, GroupBy::Key));
        let is_estimate = self.ranking.count.is_none();

        let mut headings: Vec<&str> = name_headings.iter().map(String::as_str).collect();
        headings.extend(is_by_key.then_some("PARTITION"));
        headings.extend(["RECORDS", "PERCENT", "BYTES"]);
        headings.extend(sum_headings.iter().map(String::as_str));
        headings.extend(is_estimate.then_some("MAX-UNCOUNTED"));

        let mut rows = Rows::new(&headings);
        for (names, group) in &self.ranking.first {
            let totals = &group.totals;
            let percent = 100.0 * totals.records as f64 / self.stats.total.records as f64;

            let mut cells: Vec<String> = names.iter().map(|name| name_cell(name.as_ref())).collect();
            if is_by_key {
                cells.push(group.partition.map_or_else(|| "several".to_owned(), |index| index.to_string()));
            }
            cells.extend([totals.records.to_string(), format!("{percent:.1}"), totals.bytes.to_string()]);
            cells.extend(sums(totals));
            cells.extend(is_estimate.then(|| group.uncounted_max.to_string()));
            rows.push(cells);
        }
        rows
    }

    /// Only the groups, so that a column can be added up.
    fn as_csv(&self) -> String {
        let mut headings: Vec<String> = self.arguments.by.iter().map(|by| text_cell(&by.label())).collect();
        headings.extend(["records", "bytes"].map(text_cell));
        headings.extend(self.arguments.sum.iter().map(|path| text_cell(&format!("sum({path})"))));

        let mut text = headings.join(",") + "\n";
        for (names, group) in &self.ranking.first {
            let name = |name: &Option<Name>| name.as_ref().map(|name| field_cell(&name_text(name))).unwrap_or_default();
            let mut cells: Vec<String> = names.iter().map(name).collect();
            cells.extend([group.totals.records.to_string(), group.totals.bytes.to_string()]);
            cells.extend(sums(&group.totals));
            text += &cells.join(",");
            text.push('\n');
        }
        text
    }

    fn as_json(&self, notes: &[String]) -> Value {
        let mut partitions = Vec::new();
        for (index, totals) in &self.stats.partitions {
            let mut object = self.totals_as_json(totals);
            object.insert("partition".into(), json!(index));
            partitions.push(object);
        }

        let mut ranked = Vec::new();
        for (names, group) in &self.ranking.first {
            let mut object = self.totals_as_json(&group.totals);
            if let [name] = &names[..] {
                object.extend(name_as_json(name.as_ref()));
            } else {
                let names = names.iter().map(|name| Value::Object(name_as_json(name.as_ref())));
                object.insert("names".into(), names.collect());
            }
            object.insert("partition".into(), json!(group.partition));
            object.insert("max_uncounted".into(), json!(group.uncounted_max));
            ranked.push(object);
        }

        let gaps: Vec<Value> = self.stats.gaps.missing.iter().map(gap_as_json).collect();
        let status = if gaps.is_empty() { "complete" } else { "partial" };
        json!({
            "topic": self.arguments.name,
            "status": status,
            "gaps": gaps,
            "unreplayed_dead_letters": self.dead_letters.count,
            "total": self.totals_as_json(&self.stats.total),
            "partitions": partitions,
            "groups": ranked,
            "group_count": self.ranking.count,
            "estimate": self.ranking.count.is_none(),
            "notes": notes,
        })
    }

    /// A sum is text: most parsers would round a number.
    fn totals_as_json(&self, totals: &Totals) -> Map<String, Value> {
        let mut fields = vec![
            ("records", json!(totals.records)),
            ("bytes", json!(totals.bytes)),
            ("min_size", json!(totals.sizes.map(|(least, _)| least))),
            ("mean_size", json!(mean_size(totals))),
            ("max_size", json!(totals.sizes.map(|(_, most)| most))),
            ("oldest_timestamp", json!(totals.timestamps.map(|(oldest, _)| oldest))),
            ("newest_timestamp", json!(totals.timestamps.map(|(_, newest)| newest))),
        ];
        match &totals.sums[..] {
            [] => {}
            [sum] => fields.extend([("sum", json!(sum.value.to_string())), ("summed_records", json!(sum.records))]),
            several => {
                let sums = self.arguments.sum.iter().zip(several).map(|(path, sum)| {
                    json!({"path": path.to_string(), "sum": sum.value.to_string(), "summed_records": sum.records})
                });
                fields.push(("sums", sums.collect()));
            }
        }
        fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
    }
}

fn name_cell(name: Option<&Name>) -> String {
    match name {
        None => "(none)".to_owned(),
        Some(name) if name.bytes.is_empty() => "(empty)".to_owned(),
        Some(name) => name_text(name),
    }
}

fn name_text(name: &Name) -> String {
    let text = str::from_utf8(&name.bytes).map_or_else(|_| name.bytes.escape_ascii().to_string(), str::to_owned);
    if name.rest.is_some() { text + "..." } else { text }
}

fn name_as_json(name: Option<&Name>) -> Map<String, Value> {
    let mut object = Map::new();
    put(&mut object, "name", name.map(|name| &name.bytes[..]));
    object.insert("name_truncated".into(), json!(name.is_some_and(|name| name.rest.is_some())));
    object
}

fn gap_as_json(Gap { partition: (_, index), offsets }: &Gap) -> Value {
    json!({"partition": index, "first_offset": offsets.start, "last_offset": offsets.end - 1})
}

fn mean_size(totals: &Totals) -> Option<u64> {
    (totals.bytes + totals.records / 2).checked_div(totals.records)
}

fn sums(totals: &Totals) -> impl Iterator<Item = String> {
    totals.sums.iter().map(|sum| sum.value.to_string())
}
