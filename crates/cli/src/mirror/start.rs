//! `mirror start`.

use clap::Args;
use serde_json::json;
use stream_mirror::api::{Change, Changed, StartOptions};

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
    /// Set aside this cluster's records above the source's promotion offsets, and mirror from there
    #[arg(long, conflicts_with = "from")]
    rejoin: bool,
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
    let options =
        StartOptions { except: arguments.except.clone(), from_timestamp: arguments.from, rejoin: arguments.rejoin };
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
    for topic in plan.topics.iter().filter(|topic| topic.set_aside_records > 0) {
        text += &format!(
            "to set aside: the records of {} that the source does not have ({})\n",
            topic.name, topic.set_aside_records
        );
    }
    let refused = refused.iter().map(|(topic, reason)| format!("topic {topic}: {reason}"));
    text.extend(refused.chain(plan.not_copied.iter().cloned()).map(|line| format!("not copied: {}\n", escaped(&line))));
    text
}
