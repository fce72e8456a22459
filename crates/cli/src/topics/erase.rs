//! `topics erase`. Its stdout never has the key, because it may be kept as the proof of the erasure.

use std::collections::{BTreeMap, BTreeSet};

use clap::{Args, Parser};
use clap_complete::ArgValueCandidates;
use serde_json::{Value, json};
use stream_admin::erase::{ErasePlan, Erasure, blocker_lines, erase};
use stream_admin::text::{list, quoted};
use stream_client::{Client, FetchedBatch};
use stream_codec::batch::{RecordHeader, RecordView};
use stream_schema::KEY_SCHEMA_HEADER;

use crate::cluster_name::ClusterName;
use crate::completions;
use crate::confirm::{DRY_RUN, Preview, can_ask, confirm_destruction};
use crate::connection::ConnectionArguments;
use crate::consume::filter::Filter;
use crate::consume::selection::Selection;
use crate::error::CliError;
use crate::output::{escaped, print, print_json};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream topics erase customers --key 42 --dry-run
  hanzo-stream topics erase customers --key 42 --yes";

/// Arguments of `topics erase`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct EraseArguments {
    /// The name of a compacted topic
    #[arg(value_name = "TOPIC", add = ArgValueCandidates::new(completions::topics))]
    name: String,
    /// The key, as consume --decode --key matches it: its bytes, or with a schema its JSON
    #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
    key: String,
    /// Do not prompt for confirmation (needed without a terminal)
    #[arg(short, long)]
    yes: bool,
    /// Show where the key is, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// The schema registry that decodes keys [default: as for consume]
    #[arg(long, value_name = "URL", value_hint = clap::ValueHint::Url, help_heading = "Connection")]
    registry: Option<String>,
    #[command(flatten)]
    connection: ConnectionArguments,
}

/// The options of `consume` that select the same records.
#[derive(Parser)]
struct ConsumeOptions {
    #[command(flatten)]
    selection: Selection,
}

/// The key as a JSON string, which is how REST's JSON format stores it. It may be somebody else's key, so it is only reported.
struct QuotedKey {
    text: String,
    /// Those that serve a value of it.
    partitions: BTreeSet<i32>,
}

impl QuotedKey {
    /// A clause without the key; none if it has no values.
    fn finding(&self) -> Option<String> {
        let indexes: Vec<i32> = self.partitions.iter().copied().collect();
        let place = partitions(&indexes);
        (!indexes.is_empty())
            .then(|| format!("the key in double quotes is another key, and keeps its values in {place}"))
    }

    /// For stderr, because its command has the key.
    fn warning(&self, topic: &str) -> Option<String> {
        let (finding, topic, key) = (self.finding()?, quoted(topic), quoted(&self.text));
        Some(format!(
            "{finding}; REST's JSON format writes keys that way. To erase it too, run: hanzo-stream topics erase {topic} --key {key}"
        ))
    }
}

pub(crate) async fn run(arguments: EraseArguments) -> Result<(), CliError> {
    let (client, name) = (arguments.connection.client()?, &arguments.name);
    let (plan, quoted_key) = Box::pin(find(&client, &arguments)).await?;
    if arguments.dry_run {
        return report_dry_run(&arguments, &plan, &quoted_key);
    }
    if !arguments.yes {
        let cluster = ClusterName::of(&arguments.connection, &client).await?;
        confirm_destruction(&cluster, async || Ok(preview(&plan, &quoted_key))).await?;
    }

    if can_ask() && plan.values() > 0 {
        eprintln!("waiting for the replicas to compact; after Ctrl-C, run the command again to complete the erasure");
    }
    let erasure = Box::pin(erase(&client, &plan)).await?;
    if arguments.connection.is_json() {
        print_json(&as_json(&plan, &quoted_key, &erasure, false))?;
    } else {
        print(&report(&plan, &quoted_key, &erasure))?;
    }
    if let Some(warning) = quoted_key.warning(name) {
        eprintln!("hanzo-stream: warning: {warning}");
    }

    if erasure.blockers.is_empty() {
        return Ok(());
    }
    let reasons = blocker_lines(&erasure.blockers).join("; ");
    Err(CliError::refused(
        format!("erasing a key from topic '{name}'"),
        format!("old values may still be served: {reasons}; run the command again when that has ended"),
    ))
}

/// Keys with a schema are always decoded: without that, a forgotten option would report a person as erased.
async fn find(client: &Client, arguments: &EraseArguments) -> Result<(ErasePlan, QuotedKey), CliError> {
    let mut words = vec!["consume".to_owned(), "--decode".to_owned(), format!("--key={}", arguments.key)];
    words.extend(arguments.registry.iter().map(|url| format!("--registry={url}")));
    let options = ConsumeOptions::try_parse_from(words).map_err(|error| CliError::usage(error.to_string()))?;
    let mut filter = Filter::new(client, &arguments.connection, &options.selection).for_fields(Default::default());

    let mut quoted_key = QuotedKey { text: json!(arguments.key).to_string(), partitions: BTreeSet::new() };
    let mut undecodable: BTreeMap<i32, i64> = BTreeMap::new();
    let select = async |fetched: &FetchedBatch, record: RecordView| -> Result<Option<Vec<RecordHeader>>, CliError> {
        let (offset, has_value) = (fetched.batch.offset_of(&record).get(), record.value.is_some());
        let is_quoted = record.key.as_deref() == Some(quoted_key.text.as_bytes());
        let failures = filter.undecodable_keys;
        let Some(mut record) = filter.apply(fetched, record).await? else {
            if has_value && filter.undecodable_keys > failures {
                undecodable.entry(fetched.partition).or_insert(offset);
            }
            if has_value && is_quoted {
                quoted_key.partitions.insert(fetched.partition);
            }
            return Ok(None);
        };
        record.headers.retain(|header| header.key == KEY_SCHEMA_HEADER);
        Ok(Some(record.headers))
    };
    let mut plan = ErasePlan::of(client, &arguments.name, arguments.key.as_bytes(), select).await?;

    for (partition, offset) in undecodable {
        plan.add_undecodable_key(partition, offset);
    }
    Ok((plan, quoted_key))
}

fn preview(plan: &ErasePlan, quoted_key: &QuotedKey) -> Preview {
    let mut preview = Preview::default();
    for line in blocker_lines(&plan.expected_blockers) {
        preview.warn(escaped(&line));
    }
    if let Some(warning) = quoted_key.warning(&plan.topic.name) {
        preview.warn(warning);
    }
    if plan.values() > 0 {
        preview.lines.push("note: the compaction also removes the old values of other keys there".to_owned());
        preview.question = Some(format!("erase {} from topic '{}'", found_values(plan), plan.topic.name));
    }
    preview
}

/// `3 values of the key in partitions 0,2`
fn found_values(plan: &ErasePlan) -> String {
    let with_values = plan.partitions.iter().filter(|(_, partition)| partition.values > 0);
    let indexes: Vec<i32> = with_values.map(|(index, _)| *index).collect();
    let values = plan.values();
    format!("{values} value{} of the key in {}", if values == 1 { "" } else { "s" }, partitions(&indexes))
}

fn partitions(indexes: &[i32]) -> String {
    format!("partition{} {}", if indexes.len() == 1 { "" } else { "s" }, list(indexes))
}

fn report_dry_run(arguments: &EraseArguments, plan: &ErasePlan, quoted_key: &QuotedKey) -> Result<(), CliError> {
    let preview = preview(plan, quoted_key);
    preview.print();
    if arguments.connection.is_json() {
        let expected = Erasure { blockers: plan.expected_blockers.clone(), ..Erasure::default() };
        return print_json(&as_json(plan, quoted_key, &expected, true));
    }
    match preview.question {
        Some(question) => print(&format!("would {question}\n{DRY_RUN}")),
        None => print(&format!("found no value of the key in topic '{}'\n{DRY_RUN}", plan.topic.name)),
    }
}

fn report(plan: &ErasePlan, quoted_key: &QuotedKey, erasure: &Erasure) -> String {
    let name = &plan.topic.name;
    let mut lines = Vec::new();
    if !erasure.written.is_empty() {
        lines.push(format!("{name}: wrote tombstones to {}", partitions(&erasure.written)));
    }

    if erasure.blockers.is_empty() {
        lines.push(if plan.values() > 0 {
            format!("{name}: erased {}", found_values(plan))
        } else if plan.partitions.is_empty() {
            format!("{name}: no record has this key, so nothing was erased; check its spelling")
        } else {
            format!("{name}: only tombstones of the key are left")
        });
        lines.push(format!("no replica serves a value of the key ({} searched)", erasure.confirmed_replicas));
        lines.extend(quoted_key.finding());
        lines.push("copies can remain in:".to_owned());
        lines.extend(erasure.copies.iter().map(|copy| format!("  {:<12}  {}", copy.place, escaped(&copy.text))));
    }
    lines.iter().flat_map(|line| [line.as_str(), "\n"]).collect()
}

fn as_json(plan: &ErasePlan, quoted_key: &QuotedKey, erasure: &Erasure, is_dry_run: bool) -> Value {
    let mut partitions = Vec::new();
    for (index, found) in &plan.partitions {
        let tombstones = if is_dry_run || erasure.written.contains(index) { found.tombstone_count() } else { 0 };
        partitions.push(json!({"partition": index, "values": found.values, "tombstones": tombstones}));
    }
    json!({
        "name": plan.topic.name,
        "erased": !is_dry_run && erasure.blockers.is_empty(),
        "partitions": partitions,
        "quoted_key_partitions": quoted_key.partitions,
        "confirmed_replicas": erasure.confirmed_replicas,
        "blockers": erasure.blockers,
        "copies": erasure.copies,
        "dry_run": is_dry_run,
    })
}
