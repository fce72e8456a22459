//! `mirror start`.

use clap::Args;
use serde_json::json;
use stream_mirror::api::{Change, Changed, PlannedTopic, StartOptions};

use super::TopicSelection;
use super::copy_back::{self, Copies, CopyBack};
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
      on the former primary, after a failover
  hanzo-stream mirror start orders --copy-again
      when its mirror has failed, because the clusters have different records";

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
    /// Set the named topics aside if their mirrors have failed, and copy them again from the beginning
    #[arg(long, conflicts_with_all = ["all", "rejoin"])]
    copy_again: bool,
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
    let StartArguments { except, from, rejoin, skip, copy_again, .. } = arguments;
    let options = StartOptions {
        except: except.clone(),
        from_timestamp: *from,
        rejoin: *rejoin,
        skip: skip.clone(),
        copy_again: *copy_again,
    };

    let earlier_copies = if *rejoin && !arguments.dry_run { Some(Copies::list(&session).await) } else { None };
    let changed = session.change(&arguments.selection.request(Change::Start(options), arguments.dry_run)).await?;
    let mut steps = Vec::new();
    if let Some(earlier_copies) = earlier_copies {
        steps = copy_back::steps(&changed.plan, &earlier_copies.added_by(&session, &changed.plan).await);
    }

    if arguments.connection.is_json() {
        let mut report = json!(changed.plan);
        (report["refused"], report["dry_run"]) = (json!(changed.refused), json!(arguments.dry_run));
        report["copy_back"] = json!(steps);
        print_json(&report)?;
    } else if !changed.topics.is_empty() || changed.refused.is_empty() {
        print(&report(&changed, arguments.dry_run))?;
        print(&steps.iter().map(CopyBack::render).collect::<String>())?;
    }
    super::print_warnings(&changed.warnings);
    super::print_warnings(&own_warnings(arguments, &changed, &steps));
    session.check(&changed.refused)
}

fn own_warnings(arguments: &StartArguments, changed: &Changed, steps: &[CopyBack]) -> Vec<String> {
    let mut warnings = Vec::new();
    if steps.iter().any(|step| step.command.is_some()) {
        warnings.push(copy_back::OVERWRITE_WARNING.to_owned());
    }

    if arguments.copy_again {
        for name in &arguments.selection.topics {
            if !changed.topics.contains(name) && !changed.refused.contains_key(name) {
                warnings.push(format!("the mirror of {name} has not failed, so it is not copied again"));
            }
        }
    }
    warnings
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
