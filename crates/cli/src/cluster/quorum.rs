//! `cluster quorum`.

use std::time::Duration;

use clap::Args;
use serde_json::{Value, json};
use stream_admin::problems::{has_majority, responds, why_leaderless};
use stream_client::{Client, ClientError, Quorum, QuorumReplica};
use stream_types::{ErrorCode, Uuid};
use tokio::time::{Instant, sleep};

use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::output::{Rows, cell, print, print_json};
use crate::time::format_moment;

const EXAMPLES: &str = "\
Examples:
  hanzo-stream cluster quorum
  hanzo-stream cluster quorum --remove 4
      before this node is decommissioned
  hanzo-stream cluster quorum --add 4";

/// How long a leader is waited for where too few voters answer to elect one.
const NO_MAJORITY_MAX: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(200);
const TRIED: &str = "describing the quorum";
const LEADERLESS: &str = "NOT_LEADER_OR_FOLLOWER: there is no active controller; a majority of controller.quorum.voters must be running \
     and able to reach each other";

/// Arguments of `cluster quorum`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct QuorumArguments {
    /// Add this node as a voter; it must be running
    #[arg(long, value_name = "NODE", conflicts_with = "remove")]
    add: Option<i32>,
    /// Remove this node from the voters
    #[arg(long, value_name = "NODE")]
    remove: Option<i32>,
    #[command(flatten)]
    connection: ConnectionArguments,
}

pub(crate) async fn run(arguments: QuorumArguments) -> Result<(), CliError> {
    let client = arguments.connection.client()?;
    let patience = client.config().timeout;
    let look = async || match look(&client, patience).await {
        // Other brokers tell nothing else then.
        Err(error) if error.code() == Some(ErrorCode::NotLeaderOrFollower) => Err(CliError::refused(TRIED, LEADERLESS)),
        quorum => quorum.tried(|| TRIED.to_owned()),
    };
    let mut quorum = look().await?;
    if quorum.leader_id < 0 {
        return show_leaderless(&quorum, arguments.connection.is_json());
    }
    if let Some(node) = arguments.add {
        let directory =
            quorum.observers.iter().find(|observer| observer.id == node).map(|observer| observer.directory_id);
        let added = client.add_voter(node, directory.unwrap_or(Uuid::ZERO)).await;
        added.tried(|| format!("adding node {node} to the voters"))?;
        quorum = look().await?;
    }
    if let Some(node) = arguments.remove {
        let directory = quorum.voters.iter().find(|voter| voter.id == node).map(|voter| voter.directory_id);
        let removed = client.remove_voter(node, directory.unwrap_or(Uuid::ZERO)).await;
        removed.tried(|| format!("removing node {node} from the voters"))?;
        quorum = look().await?;
    }
    if quorum.leader_id < 0 {
        return show_leaderless(&quorum, arguments.connection.is_json());
    }
    if arguments.connection.is_json() {
        return print_json(&as_json(&quorum));
    }
    let (leader, epoch, committed) = (quorum.leader_id, quorum.leader_epoch, quorum.high_watermark);
    print(&format!("leader {leader}, epoch {epoch}, high watermark {committed}\n"))?;
    as_rows(&quorum).print_or("the quorum has no voters")?;
    if arguments.add.or(arguments.remove).is_some() && quorum.voters.len() == 2 {
        print("a quorum of two voters tolerates no failure: use one or three\n")?;
    }
    Ok(())
}

/// The quorum with its leader. Where none is elected for so long, what the asked broker knows of it.
pub(super) async fn look(client: &Client, patience: Duration) -> Result<Quorum, ClientError> {
    let start = Instant::now();
    loop {
        let quorum = client.describe_quorum_as_known().await;
        let patience = match &quorum {
            Ok(quorum) if quorum.leader_id >= 0 => return Ok(quorum.clone()),
            Ok(quorum) if !has_majority(quorum) => patience.min(NO_MAJORITY_MAX),
            Err(error) if error.code() != Some(ErrorCode::NotLeaderOrFollower) => return Err(error.clone()),
            _ => patience,
        };
        if start.elapsed() + PAUSE >= patience {
            return quorum;
        }
        sleep(PAUSE).await;
    }
}

/// Shows who votes and who of them answers, and fails.
fn show_leaderless(quorum: &Quorum, is_json: bool) -> Result<(), CliError> {
    if is_json {
        print_json(&as_json(quorum))?;
    } else {
        print(&format!("no leader, epoch {}, high watermark {}\n", quorum.leader_epoch, quorum.high_watermark))?;
        let mut rows = Rows::new(&["NODE", "ROLE", "REACHABLE", "ADDRESS", "DIRECTORY"]);
        for voter in &quorum.voters {
            rows.push(vec![
                voter.id.to_string(),
                "voter".to_owned(),
                if responds(voter) { "yes" } else { "no" }.to_owned(),
                cell(quorum.endpoints.get(&voter.id).map(|endpoints| endpoints.join(","))),
                cell((!voter.directory_id.is_zero()).then_some(voter.directory_id)),
            ]);
        }
        print(&rows.render())?;
    }
    Err(CliError::refused(TRIED, why_leaderless(quorum)))
}

/// Records behind the leader.
fn lag(quorum: &Quorum, replica: &QuorumReplica) -> Option<i64> {
    let leader = quorum.voters.iter().find(|voter| voter.id == quorum.leader_id)?;
    (replica.log_end_offset >= 0).then(|| (leader.log_end_offset - replica.log_end_offset).max(0))
}

fn role(quorum: &Quorum, replica: &QuorumReplica, is_voter: bool) -> &'static str {
    match is_voter {
        true if replica.id == quorum.leader_id => "leader",
        true => "voter",
        false => "observer",
    }
}

fn replicas(quorum: &Quorum) -> impl Iterator<Item = (&QuorumReplica, &'static str)> {
    let voters = quorum.voters.iter().map(|replica| (replica, role(quorum, replica, true)));
    voters.chain(quorum.observers.iter().map(|replica| (replica, role(quorum, replica, false))))
}

fn as_rows(quorum: &Quorum) -> Rows {
    let mut rows = Rows::new(&["NODE", "ROLE", "LOG-END", "LAG", "CAUGHT-UP", "DIRECTORY"]);
    for (replica, role) in replicas(quorum) {
        rows.push(vec![
            replica.id.to_string(),
            role.to_owned(),
            cell((replica.log_end_offset >= 0).then_some(replica.log_end_offset)),
            cell(lag(quorum, replica)),
            format_moment(replica.last_caught_up_timestamp),
            cell((!replica.directory_id.is_zero()).then_some(replica.directory_id)),
        ]);
    }
    rows
}

pub(super) fn as_json(quorum: &Quorum) -> Value {
    let replica = |(replica, role): (&QuorumReplica, &str)| {
        json!({
            "node": replica.id,
            "role": role,
            "directory_id": replica.directory_id.to_string(),
            "log_end_offset": replica.log_end_offset,
            "lag": lag(quorum, replica),
            "answers": (quorum.leader_id < 0).then(|| responds(replica)),
            "last_fetch_timestamp": replica.last_fetch_timestamp,
            "last_caught_up_timestamp": replica.last_caught_up_timestamp,
        })
    };
    json!({
        "leader": quorum.leader_id,
        "leader_epoch": quorum.leader_epoch,
        "high_watermark": quorum.high_watermark,
        "replicas": replicas(quorum).map(replica).collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replica(id: i32, log_end_offset: i64, last_fetch_timestamp: i64) -> QuorumReplica {
        QuorumReplica {
            id,
            directory_id: Uuid::ZERO,
            log_end_offset,
            last_fetch_timestamp,
            last_caught_up_timestamp: -1,
        }
    }

    #[test]
    fn a_quorum_without_a_leader_says_who_is_missing() {
        let quorum = |times: &[i64]| Quorum {
            leader_id: -1,
            leader_epoch: 5,
            high_watermark: 98,
            voters: (1..).zip(times).map(|(id, time)| replica(id, -1, *time)).collect(),
            observers: vec![],
            endpoints: Default::default(),
        };
        assert_eq!(
            why_leaderless(&quorum(&[100, -1, -1])),
            "no majority: only node 1 responds, and 2 of 3 voters are needed; start nodes 2,3"
        );
        assert!(!has_majority(&quorum(&[100, 100, -1, -1])));
        assert!(has_majority(&quorum(&[100, -1, 100])));
        let json = as_json(&quorum(&[100, -1]));
        assert_eq!((&json["replicas"][0]["answers"], &json["replicas"][1]["answers"]), (&json!(true), &json!(false)));
    }

    #[test]
    fn replicas_are_measured_against_the_leader() {
        let quorum = Quorum {
            leader_id: 2,
            leader_epoch: 5,
            high_watermark: 98,
            voters: vec![replica(1, 90, -1), replica(2, 100, -1)],
            observers: vec![replica(3, -1, -1)],
            endpoints: Default::default(),
        };
        let json = as_json(&quorum);
        assert_eq!(json["replicas"][0]["lag"], 10);
        assert_eq!(json["replicas"][1]["role"], "leader");
        assert_eq!(json["replicas"][2]["lag"], Value::Null);
        assert!(as_rows(&quorum).render().contains("observer"));
    }
}
