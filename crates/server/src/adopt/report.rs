//! What was found, for people and for scripts.

use std::io::{self, Write};
use std::path::Path;

use serde_json::{Value, json};
use stream_metadata::MetadataImage;

use super::retention::Forecast;
use super::state_topics::StateTopics;
use super::survey::{KafkaDir, Survey};
use super::undo::Undo;

/// How the result is printed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReportFormat {
    /// A table
    Table,
    /// JSON
    Json,
}

/// Prints what was found. `adopts`: it is about to be adopted; in JSON this is the whole output.
pub(super) fn print(
    survey: &Survey,
    forecast: Option<&Forecast>,
    format: ReportFormat,
    adopts: bool,
) -> io::Result<()> {
    match format {
        ReportFormat::Table => to_stdout(&(table(survey) + &forecast.map(retention_line).unwrap_or_default())),
        // Said when it is done.
        ReportFormat::Json if adopts => Ok(()),
        ReportFormat::Json => {
            let mut json = as_json(survey, false);
            if let Some(forecast) = forecast {
                json["retention"] = json!({ "records": forecast.records, "unexplained": forecast.unexplained() });
            }
            to_stdout(&format!("{json:#}\n"))
        }
    }
}

fn retention_line(forecast: &Forecast) -> String {
    let outcome =
        if forecast.unexplained() > 0 { "; the first start would suspend retention and compaction" } else { "" };
    format!("\nwith this configuration, retention {}{outcome}\n", forecast.describe())
}

/// Prints that it is done, and what to do next.
pub(super) fn print_done(survey: &Survey, format: ReportFormat) -> io::Result<()> {
    let dirs = names(&survey.dirs);
    match format {
        ReportFormat::Table => {
            to_stdout(&format!("\nadopted; start it with node.id={} and log.dirs={}\n", survey.node_id, dirs.join(",")))
        }
        ReportFormat::Json => to_stdout(&format!("{:#}\n", as_json(survey, true))),
    }
}

/// Prints what an undo finds, and, when `is_done`, that the directory is Kafka's; JSON is printed once.
pub(super) fn print_undo(undo: &Undo, format: ReportFormat, is_done: bool, more_follows: bool) -> io::Result<()> {
    match format {
        ReportFormat::Table if is_done => {
            let dirs = names(&undo.dirs).join(",");
            to_stdout(&format!("\nundone; start Apache Kafka with node.id={} and log.dirs={dirs}\n", undo.node_id))
        }
        ReportFormat::Table => to_stdout(&table_of_undo(undo)),
        ReportFormat::Json if more_follows => Ok(()),
        ReportFormat::Json => {
            let json = json!({
                "undone": is_done,
                "cluster_id": undo.cluster_id,
                "node_id": undo.node_id.get(),
                "log_dirs": names(&undo.dirs),
                "found": found_json(&undo.image, &undo.state),
                "refused": undo.way.refused,
                "not_carried": undo.way.not_carried,
                "changed": undo.way.changed,
            });
            to_stdout(&format!("{json:#}\n"))
        }
    }
}

/// Prints that the directory is Kafka's already.
pub(super) fn print_undone_before(dir: &Path, format: ReportFormat) -> io::Result<()> {
    match format {
        ReportFormat::Table => to_stdout(&format!("{} has already been returned to Apache Kafka\n", dir.display())),
        ReportFormat::Json => to_stdout(&format!("{:#}\n", json!({ "undone": true, "already": true }))),
    }
}

/// Prints that there is nothing to do.
pub(super) fn print_adopted_before(dir: &Path, format: ReportFormat) -> io::Result<()> {
    match format {
        ReportFormat::Table => {
            to_stdout(&format!("{} is already a hanzo-stream directory: there is nothing to adopt\n", dir.display()))
        }
        ReportFormat::Json => to_stdout(&format!("{:#}\n", json!({ "adopted": true, "already": true }))),
    }
}

/// The report as lines of text; the server logs them when it adopts by itself.
pub(crate) fn table(survey: &Survey) -> String {
    let adoption = &survey.adoption;
    let whose = format!(
        "Apache Kafka node {} of cluster {} in {}",
        survey.node_id,
        survey.cluster_id,
        survey.metadata_dir().display()
    );
    let found = found(survey.read.metadata.image(), &survey.state);
    as_table(&whose, &found, [&adoption.refused, &adoption.not_carried, &adoption.changed])
}

/// What is given back to Apache Kafka, as lines of text.
fn table_of_undo(undo: &Undo) -> String {
    let Undo { node_id, cluster_id, way, .. } = undo;
    let whose = format!("hanzo-stream node {node_id} of cluster {cluster_id} in {}", undo.metadata_dir().display());
    as_table(&whose, &found(&undo.image, &undo.state), [&way.refused, &way.not_carried, &way.changed])
}

fn as_table(whose: &str, found: &[(&'static str, usize)], lists: [&Vec<String>; 3]) -> String {
    let mut text = format!("{whose}\n\n");
    for (name, count) in found {
        text.push_str(&format!("{name:<22}{count:>9}\n"));
    }
    for (heading, lines) in ["refused", "not migrated", "will change"].into_iter().zip(lists) {
        if !lines.is_empty() {
            text.push_str(&format!("\n{heading}:\n"));
        }
        for line in lines {
            text.push_str(&format!("  - {}\n", line.escape_debug()));
        }
    }
    text
}

fn as_json(survey: &Survey, adopted: bool) -> Value {
    json!({
        "adopted": adopted,
        "cluster_id": survey.cluster_id,
        "node_id": survey.node_id.get(),
        "log_dirs": names(&survey.dirs),
        "snapshot": survey.read.snapshot,
        "metadata_end_offset": survey.read.metadata.next_offset().get(),
        "found": found_json(survey.read.metadata.image(), &survey.state),
        "refused": survey.adoption.refused,
        "not_carried": survey.adoption.not_carried,
        "changed": survey.adoption.changed,
    })
}

fn names(dirs: &[KafkaDir]) -> Vec<String> {
    dirs.iter().map(|dir| dir.path.display().to_string()).collect()
}

fn found_json(image: &MetadataImage, state: &StateTopics) -> serde_json::Map<String, Value> {
    found(image, state).into_iter().map(|(name, count)| (name.replace(' ', "_"), json!(count))).collect()
}

fn found(image: &MetadataImage, state: &StateTopics) -> Vec<(&'static str, usize)> {
    let security = image.security();
    let users: std::collections::BTreeSet<&str> = security.scram.keys().map(|(user, _)| user.as_str()).collect();
    vec![
        ("topics", image.topics().len()),
        ("partitions", image.topics().partition_count()),
        ("configurations", image.configs().iter().map(|(_, keys)| keys.len()).sum()),
        ("groups", state.groups()),
        ("committed offsets", state.offsets()),
        ("transactional ids", state.transactional_ids()),
        ("SCRAM users", users.len()),
        ("ACLs", security.acls.len()),
        ("quotas", security.quotas.len()),
        ("delegation tokens", security.tokens.len()),
    ]
}

fn to_stdout(text: &str) -> io::Result<()> {
    let mut out = io::stdout().lock();
    out.write_all(text.as_bytes())?;
    out.flush()
}
