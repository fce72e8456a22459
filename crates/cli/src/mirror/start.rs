//! `mirror start`.

use clap::Args;
use serde_json::json;
use stream_mirror::api::{Change, Changed, PlannedTopic, StartOptions};

use super::TopicSelection;
use super::session::Session;
use crate::connection::ConnectionArguments;
use crate::error::CliError;
use crate::output::{Rows, bytes, cell, escaped, print, print_json};
use crate::time;

const EXAMPLES: &str = "\
Examples:
  hanzo-stream mirror start --all --dry-run
      what would be copied, and what would not
  hanzo-stream mirror start --all --except 'tmp-.*'
      also topics that the source gets later
  hanzo-stream mirror start orders --from 2026-01-01
  hanzo-stream mirror start --all --rejoin
      on the former primary, after a failover";

/// Arguments of `mirror start`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct StartArguments {
    #[command(flatten)]
    selection: TopicSelection,
    /// With --all, leave out topics whose whole name matches this regular expression; may be repeated
    #[arg(long, value_name = "PATTERN", conflicts_with = "topics", value_parser = pattern)]
    except: Vec<String>,
    /// Begin at the first record of this time or later; schemas are always copied whole
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = moment)]
    from: Option<i64>,
    /// Follow the cluster that was promoted in this one's place, and set aside the records that it lacks
    #[arg(long, conflicts_with = "from")]
    rejoin: bool,
    /// Leave this out from now on, as 'mirror skip' does; may be repeated
    #[arg(long, value_name = "ITEM", value_parser = stream_mirror::skip::parse)]
    skip: Vec<String>,
    /// Print the report, and change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connection: ConnectionArguments,
}

fn pattern(text: &str) -> Result<String, &'static str> {
    regex::Regex::new(text).map(|_| text.to_owned()).map_err(|_| "write a regular expression, such as 'tmp-.*'")
}

fn moment(text: &str) -> Result<i64, String> {
    time::parse_moment(text, stream_client::wall_millis())
}

pub(super) async fn run(arguments: &StartArguments) -> Result<(), CliError> {
    let session = Session::new(&arguments.connection, "starting the mirror")?;
    let StartArguments { except, from, rejoin, skip, .. } = arguments;
    if !skip.is_empty() {
        // Release 0.4.0 refuses this request, and would ignore the option.
        session.change(&arguments.selection.request(Change::Skip { items: skip.clone(), undo: false }, true)).await?;
    }
    let options = StartOptions { except: except.clone(), from_timestamp: *from, rejoin: *rejoin, skip: skip.clone() };
    let changed = session.change(&arguments.selection.request(Change::Start(options), arguments.dry_run)).await?;
    if arguments.connection.is_json() {
        let mut report = json!(changed.plan);
        (report["refused"], report["dry_run"]) = (json!(changed.refused), json!(arguments.dry_run));
        print_json(&report)?;
    } else if !changed.topics.is_empty() || changed.refused.is_empty() {
        print(&report(&changed, arguments.dry_run))?;
    }
    super::print_warnings(&changed.warnings);
    session.check(&changed.refused)
}

fn report(Changed { plan, refused, .. }: &Changed, is_dry_run: bool) -> String {
    let mut rows = Rows::new(&["TOPIC", "PARTITIONS", "OFFSETS LEFT", "SIZE IN SOURCE", "CONFIGURATION"]);
    for topic in &plan.topics {
        let configs: Vec<String> = topic.configs.iter().map(|(key, value)| format!("{key}={value}")).collect();
        let (partitions, records) = (topic.partitions.to_string(), topic.records.to_string());
        rows.push(vec![topic.name.clone(), partitions, records, cell(topic.bytes.map(bytes)), configs.join(" ")]);
    }
    let mut text = rows.render_or("no new topics to mirror");
    text += &format!(
        "\n{} from cluster {}: topics {} ({}), groups {}, ACLs {}, quotas {}\n",
        if is_dry_run { "would copy" } else { "copying" },
        plan.source_cluster_id,
        plan.topics.len(),
        bytes(plan.topics.iter().filter_map(|topic| topic.bytes).sum()),
        plan.groups.len(),
        plan.acls,
        plan.quotas,
    );
    for PlannedTopic { name, set_aside_records, replaced, has_replaced_partitions, .. } in &plan.topics {
        if let Some(reason) = replaced {
            text += &format!(
                "to set aside: all of {name} ({set_aside_records}), because {reason}; no object in the store is deleted\n"
            );
        } else if *has_replaced_partitions {
            text += &format!(
                "to set aside: whole partitions of {name} ({set_aside_records}), which are copied again; the source may have most of \
                 these records, so compare before you produce any again\n"
            );
        } else if *set_aside_records > 0 {
            text +=
                &format!("to set aside: the records of {name} that the source does not have ({set_aside_records})\n");
        }
    }
    text.extend(plan.removed.iter().map(|line| format!("to remove, as the source has: {}\n", escaped(line))));
    let refused = refused.iter().map(|(topic, reason)| format!("topic {topic}: {reason}"));
    text.extend(refused.chain(plan.not_copied.iter().cloned()).map(|line| format!("not copied: {}\n", escaped(&line))));
    text + &super::difference_lines(&plan.differences)
}
