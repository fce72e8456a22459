//! `cluster accept-loss`.

use clap::Args;
use serde_json::{Value, json};
use stream_admin::impact::Impact;
use stream_client::{AcceptLoss, Client, LossReport, LostOffsets};

use crate::cluster_name::ClusterName;
use crate::confirm::{Preview, confirm_destruction};
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::output::{escaped, print, print_json};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream cluster accept-loss orders-0 --dry-run
      which offsets no copy has, and which transactions would be aborted
  hanzo-stream cluster accept-loss orders-0";

/// Arguments of `cluster accept-loss`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct AcceptLossArguments {
    /// The topic and the partition's number, as in orders-0
    partition: String,
    /// Show what is lost, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Also give up records that a replica or the object store may still have
    #[arg(long)]
    force: bool,
    /// Do not prompt for confirmation (needed without a terminal)
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    connection: ConnectionArguments,
}

pub(crate) async fn run(arguments: AcceptLossArguments) -> Result<(), CliError> {
    let AcceptLossArguments { partition: name, dry_run, force, yes, connection } = arguments;
    let parsed = name.rsplit_once('-').and_then(|(topic, number)| Some((topic.to_owned(), number.parse().ok()?)));
    let Some((topic, partition)) = parsed.filter(|(topic, _)| !topic.is_empty()) else {
        return Err(CliError::usage(format!(
            "{name:?} is not a partition: write its topic and its number, as in orders-0"
        )));
    };
    let (client, request) = (connection.client()?, AcceptLoss { topic, partition, dry_run, force, truncates: false });
    if !dry_run && !yes {
        let cluster = ClusterName::of(&connection, &client).await?;
        confirm_destruction(&cluster, async || {
            let report = ask_replicas(&client, &AcceptLoss { dry_run: true, ..request.clone() }).await?;
            let lines: Vec<String> = describe(&report).lines().map(str::to_owned).collect();
            let is_loss = !report.holes.is_empty() || !report.beginnings.is_empty();
            let question = is_loss.then(|| format!("give up these records of {name}"));
            Ok(Preview { impact: Impact::of(lines.clone()), lines, question })
        })
        .await?;
    }
    let report = ask_replicas(&client, &request).await?;
    if connection.is_json() {
        let lost =
            |lost: &LostOffsets| json!({"first": lost.first, "last": lost.last, "transactions": lost.transactions});
        let list = |all: &[LostOffsets]| all.iter().map(lost).collect::<Vec<Value>>();
        return print_json(&json!({
            "topic": request.topic,
            "partition": partition,
            "dry_run": dry_run,
            "holes": list(&report.holes),
            "beginnings": list(&report.beginnings),
            "obstacles": report.obstacles,
            "unreadable": list(&report.unreadable),
            "earlier_manifest": report.earlier_manifest,
            "notes": report.notes,
        }));
    }
    let outcome = match (report.holes.is_empty() && report.beginnings.is_empty(), dry_run) {
        (true, true) if report.earlier_manifest.is_some() => "this was a dry run; no record would be lost".to_owned(),
        (true, false) if report.earlier_manifest.is_some() => "the manifest is replaced; no record is lost".to_owned(),
        (true, _) if !report.unreadable.is_empty() => "nothing was changed".to_owned(),
        (true, _) => format!("no records of {name} are known to be lost"),
        (false, true) => "this was a dry run; nothing was changed".to_owned(),
        (false, false) => format!("the loss is accepted; consumers of {name} skip these offsets"),
    };
    print(&format!("{}{outcome}\n", describe(&report)))
}

/// The leader's report, with the beginnings that earlier leaders have lost.
async fn ask_replicas(client: &Client, request: &AcceptLoss) -> Result<LossReport, CliError> {
    let tried = || format!("accepting the loss in {}-{}", request.topic, request.partition);
    let refuse = |reason: String| Err(CliError::Local { tried: tried(), reason, closed_pipe: false });
    let topic = client.topic(&request.topic).await.tried(tried)?;
    let Some(partition) = topic.partition(request.partition) else {
        return refuse(format!("the topic has {} partitions", topic.partitions.len()));
    };
    let no_leader = || refuse("the partition has no leader; 'hanzo-stream cluster status' shows why".to_owned());
    let leader = match partition.replicas[..] {
        _ if partition.leader >= 0 => partition.leader,
        // It may be waiting for its backup.
        [only] if !partition.offline.contains(&only) => only,
        _ => return no_leader(),
    };
    let mut report = client.accept_loss(leader, request).await.tried(tried)?;
    if let Some(reason) = report.refusal.take() {
        return refuse(reason);
    }
    if !report.is_leader && partition.leader < 0 {
        return no_leader();
    }
    if !report.is_leader {
        return refuse("the partition's leader has just changed; retry".to_owned());
    }
    // A follower that is down reports its loss again when it is back. One that leads by now must not give up holes unseen.
    let follower_request = AcceptLoss { force: false, truncates: request.force, ..request.clone() };
    for follower in partition.replicas.iter().filter(|id| **id != leader && !partition.offline.contains(id)) {
        let Ok(of_follower) = client.accept_loss(*follower, &follower_request).await else { continue };
        report.beginnings.extend(of_follower.beginnings);
        report.notes.extend(of_follower.notes);
        if !of_follower.is_leader && !of_follower.holes.is_empty() {
            if let Some(reason) = of_follower.refusal {
                return refuse(reason);
            }
            report.holes.extend(of_follower.holes);
            report.obstacles.extend(of_follower.obstacles);
        }
    }
    Ok(report)
}

fn describe(report: &LossReport) -> String {
    let offsets = |lost: &LostOffsets| match lost.last - lost.first {
        0 => format!("offset {}", lost.first),
        _ => format!("offsets {} to {}", lost.first, lost.last),
    };
    let mut lines =
        Vec::from_iter(report.beginnings.iter().map(|lost| format!("lost: {}, before the log start", offsets(lost))));
    for hole in &report.holes {
        lines.push(format!("lost: {}", offsets(hole)));
        lines.extend(hole.transactions.iter().map(|transaction| format!("  {transaction}")));
    }
    lines.extend(report.unreadable.iter().map(|lost| format!("unreadable: {}", offsets(lost))));
    lines.extend(report.notes.iter().map(|note| format!("note: {note}")));
    lines.extend(report.obstacles.iter().map(|obstacle| format!("warning: {obstacle}")));
    lines.iter().map(|line| format!("{}\n", escaped(line))).collect()
}
