//! `dead-letters replay`.

use std::collections::BTreeMap;

use clap::{ArgGroup, Args};
use clap_complete::ArgValueCandidates;
use serde_json::{Value, json};
use stream_admin::dead_letters::{Destination, Outcome, Plan, REPLAY_GROUP, Replay, ReplayOptions, Selection, letters};

use super::selection::{SelectionArguments, as_rows, none_such, none_yet};
use crate::cluster_name::ClusterName;
use crate::completions;
use crate::confirm::confirm;
use crate::connection::ConnectionArguments;
use crate::error::CliError;
use crate::output::{print, print_json};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream dead-letters replay --topic llm_usage --dry-run
      what would be sent, and why it failed
  hanzo-stream dead-letters replay --topic llm_usage --reason /tokens
  hanzo-stream dead-letters replay --topic llm_usage --again --yes
      includes dead letters that were replayed before
  hanzo-stream dead-letters replay --topic llm_usage --trust User:aggregator
      includes those of a consumer that may only read llm_usage";

/// Arguments of `dead-letters replay`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
#[command(group(ArgGroup::new("which").required(true).multiple(true).args(["topics"])))]
pub struct ReplayArguments {
    #[command(flatten)]
    selection: SelectionArguments,
    /// The consumer group that tracks replayed dead letters, so that later replays skip them
    #[arg(long, value_name = "ID", default_value = REPLAY_GROUP, add = ArgValueCandidates::new(completions::groups))]
    group: String,
    /// Also replay dead letters that were replayed before
    #[arg(long)]
    again: bool,
    /// Also replay truncated events, undecodable bodies, and records that still fail after three replays
    #[arg(long)]
    force: bool,
    /// Also replay the dead letters of this writer, which may not write their topic: User:NAME, or unknown; may be repeated
    #[arg(long = "trust", value_name = "WRITER")]
    trusted: Vec<String>,
    /// Only show what would be sent
    #[arg(long)]
    dry_run: bool,
    /// Do not prompt for confirmation (scripts are never prompted)
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    connection: ConnectionArguments,
}

pub(crate) async fn run(arguments: ReplayArguments) -> Result<(), CliError> {
    let client = arguments.connection.client()?;
    let ReplayArguments { group, again, force, trusted, .. } = arguments;
    let options =
        ReplayOptions { selection: arguments.selection.resolve(&client).await?, group, again, force, trusted };
    let (options, is_json) = (&options, arguments.connection.is_json());
    let Some(mut replay) = Replay::prepare(&client, options).await? else {
        return if is_json {
            report(&Plan::default(), None)
        } else {
            print(&format!("{}\n", none_yet(&options.selection)))
        };
    };
    let plan = &replay.plan;
    if let Some(error) = &replay.due.forgotten {
        eprintln!("hanzo-stream: warning: the progress of this replay will not be saved: {error}");
    }
    if !is_json {
        show(&options.selection, plan, &replay.destinations)?;
    }
    if arguments.dry_run || plan.counts.total() == 0 {
        match is_json {
            true => report(plan, None),
            false if plan.counts.total() == 0 => Ok(()),
            false => print(&format!(
                "this was a preview; without --dry-run they are replayed, and group '{}' tracks the progress\n",
                options.group
            )),
        }?;
        return check_writers(plan);
    }
    if !arguments.yes {
        let cluster = ClusterName::of(&arguments.connection, &client).await?;
        confirm(&cluster, &format!("replay {} to {}", letters(plan.counts.total()), plan.targets()))?;
    }
    let outcome = replay.run(&client, options).await?;
    if is_json { report(&replay.plan, Some(&outcome)) } else { tell(options, &replay, &outcome) }?;
    if let Some(refusal) = outcome.refusal {
        return Err(CliError::refused("replaying dead letters", refusal));
    }
    check_writers(&replay.plan)
}

/// After the replay, so that a forged letter cannot keep a script from sending the others.
fn check_writers(plan: &Plan) -> Result<(), CliError> {
    let Some(writer) = plan.mistyped_writer() else { return Ok(()) };
    let reason = "it has written none of these dead letters, and those of other writers were skipped; check the name";
    Err(CliError::refused(format!("trusting '{writer}'"), reason))
}

fn show(selection: &Selection, plan: &Plan, destinations: &BTreeMap<String, Destination>) -> Result<(), CliError> {
    match plan.notes(true) {
        notes if plan.counts.total() == 0 && !notes.is_empty() => print(&notes)?,
        notes => {
            as_rows(&plan.counts).print_or(&none_such(selection))?;
            print(&notes)?;
        }
    }
    if !plan.topics.is_empty() {
        print(&format!("target topics: {}\n", plan.targets()))?;
    }
    for (topic, destination) in destinations {
        if destination.validates == Some(false) && !plan.is_queue(topic) {
            print(&format!(
                "topic '{topic}' does not validate records (hanzo.validation is off): it accepts them as they are\n"
            ))?;
        }
    }
    Ok(())
}

fn tell(options: &ReplayOptions, replay: &Replay, outcome: &Outcome) -> Result<(), CliError> {
    if replay.plan.topics.is_empty() {
        return print("nothing was sent: another replay has sent these dead letters meanwhile\n");
    }
    let again = outcome.again.total();
    print(&format!("{} replayed to {}\n", letters(outcome.sent), replay.plan.targets()))?;
    if again > 0 {
        let was = if again == 1 { "was" } else { "were" };
        print(&format!("{again} failed validation again and {was} dead-lettered:\n"))?;
        print(&as_rows(&outcome.again).render())?;
    }
    if outcome.sent == 0 {
        return Ok(());
    }
    let group = &options.group;
    let memory = if replay.due.forgotten.is_none() {
        format!("; group '{group}' tracks which were replayed")
    } else {
        String::new()
    };
    print(&format!("the dead letters stay in topic '{}'{memory}\n", options.selection.topic()))
}

/// For scripts; without an outcome nothing was sent.
fn report(plan: &Plan, outcome: Option<&Outcome>) -> Result<(), CliError> {
    let none = Outcome::default();
    let (is_executed, outcome) = (outcome.is_some(), outcome.unwrap_or(&none));
    let mut object: Value = plan.as_json();
    object["executed"] = json!(is_executed);
    object["sent"] = json!(outcome.sent);
    object["refused"] = json!(outcome.refused);
    object["again"] = outcome.again.as_json();
    print_json(&object)
}
