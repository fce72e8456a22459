//! `schemas list`.

use std::collections::BTreeMap;

use clap::Args;
use serde_json::{Value, json};
use stream_client::{Registry, SchemaVersion};
use tokio::task::JoinSet;

use crate::error::{CliError, Tried};
use crate::output::{Rows, cell, print_json};
use crate::registry::RegistryArguments;

const EXAMPLES: &str = "\
Examples:
  hanzo-stream schemas list
  hanzo-stream schemas list --deleted --output json";

/// Levels that are asked for at the same time.
const QUESTIONS_MAX: usize = 8;

/// Arguments of `schemas list`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct ListArguments {
    /// Include soft-deleted subjects and versions
    #[arg(long)]
    deleted: bool,
    #[command(flatten)]
    registry: RegistryArguments,
}

/// A subject in the list.
#[derive(Debug, Default, PartialEq, Eq)]
struct Listed {
    versions: Vec<i32>,
    deleted: Vec<i32>,
    schema_type: String,
    level: Option<String>,
}

pub(crate) async fn run(arguments: ListArguments) -> Result<(), CliError> {
    let registry = arguments.registry.registry().await?;
    let tried = || "listing schemas".to_owned();
    let live = registry.versions(false).await.tried(tried)?;
    let all = if arguments.deleted { registry.versions(true).await.tried(tried)? } else { Vec::new() };
    let mut subjects = by_subject(&live, &all);
    let names: Vec<String> = subjects.keys().cloned().collect();
    for names in names.chunks(QUESTIONS_MAX) {
        for (name, level) in levels(&registry, names).await.tried(tried)? {
            subjects.entry(name).or_default().level = level;
        }
    }
    if arguments.registry.is_json() {
        return print_json(&as_json(&subjects, arguments.deleted));
    }
    as_rows(&subjects, arguments.deleted)
        .print_or("there are no schemas; 'hanzo-stream schemas register SUBJECT FILE' registers one")
}

fn by_subject(live: &[SchemaVersion], all: &[SchemaVersion]) -> BTreeMap<String, Listed> {
    let mut subjects: BTreeMap<String, Listed> = BTreeMap::new();
    for version in live {
        let listed = subjects.entry(version.subject.clone()).or_default();
        listed.versions.push(version.version);
        listed.schema_type.clone_from(&version.schema_type);
    }
    for version in all {
        let listed = subjects.entry(version.subject.clone()).or_default();
        if !listed.versions.contains(&version.version) {
            listed.deleted.push(version.version);
        }
        if listed.versions.is_empty() {
            listed.schema_type.clone_from(&version.schema_type);
        }
    }
    subjects
}

type Levels = Vec<(String, Option<String>)>;

async fn levels(registry: &Registry, names: &[String]) -> Result<Levels, stream_client::RegistryError> {
    let mut questions = JoinSet::new();
    for name in names {
        let (registry, name) = (registry.clone(), name.clone());
        questions.spawn(async move {
            let level = registry.level_in_force(&name).await;
            (name, level)
        });
    }
    let mut levels = Vec::new();
    for (name, level) in questions.join_all().await {
        levels.push((name, level?));
    }
    Ok(levels)
}

fn as_rows(subjects: &BTreeMap<String, Listed>, deleted: bool) -> Rows {
    let headings = ["SUBJECT", "VERSIONS", "TYPE", "LEVEL", "DELETED"];
    let columns = if deleted { headings.len() } else { headings.len() - 1 };
    let mut rows = Rows::new(&headings[..columns]);
    for (name, listed) in subjects {
        let mut row = vec![
            name.clone(),
            ranges(&listed.versions),
            listed.schema_type.clone(),
            cell(listed.level.as_ref()),
            ranges(&listed.deleted),
        ];
        row.truncate(columns);
        rows.push(row);
    }
    rows
}

fn as_json(subjects: &BTreeMap<String, Listed>, deleted: bool) -> Value {
    let subject = |(name, listed): (&String, &Listed)| {
        let mut shown = json!({
            "subject": name,
            "versions": listed.versions,
            "type": listed.schema_type,
            "level": listed.level,
        });
        if deleted {
            shown["deleted"] = json!(listed.deleted);
        }
        shown
    };
    subjects.iter().map(subject).collect()
}

/// Numbers in few words: `1-4,7`.
fn ranges(numbers: &[i32]) -> String {
    let mut ranges: Vec<(i32, i32)> = Vec::new();
    for number in numbers {
        match ranges.last_mut() {
            Some((_, last)) if *last + 1 == *number => *last = *number,
            _ => ranges.push((*number, *number)),
        }
    }
    let texts = ranges.iter().map(|(first, last)| match first == last {
        true => first.to_string(),
        false => format!("{first}-{last}"),
    });
    let texts: Vec<String> = texts.collect();
    if texts.is_empty() { "-".to_owned() } else { texts.join(",") }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version(subject: &str, version: i32, schema_type: &str) -> SchemaVersion {
        let (subject, schema_type) = (subject.to_owned(), schema_type.to_owned());
        SchemaVersion { subject, version, id: 1, schema_type, text: String::new(), references: Vec::new() }
    }

    #[test]
    fn a_subject_is_one_line_whatever_was_deleted_of_it() {
        let live = [version("a", 2, "AVRO"), version("a", 3, "JSON")];
        let all = [version("a", 1, "AVRO"), version("a", 2, "AVRO"), version("a", 3, "JSON"), version("b", 1, "AVRO")];
        let subjects = by_subject(&live, &all);
        assert_eq!(
            as_rows(&subjects, true).render(),
            "SUBJECT  VERSIONS  TYPE  LEVEL  DELETED\na        2-3       JSON      -        1\nb        -         AVRO      -        1\n"
        );
        assert_eq!(as_json(&subjects, true)[0]["deleted"], json!([1]));
        assert_eq!(as_json(&by_subject(&live, &[]), false)[0]["deleted"], Value::Null);
    }

    #[test]
    fn versions_are_told_in_few_words() {
        assert_eq!(ranges(&[1, 2, 3, 5, 7, 8]), "1-3,5,7-8");
        assert_eq!(ranges(&[]), "-");
    }
}
