//! `hanzo-stream recover-quorum`: makes a stopped node the sole voter after most voters have lost their disks.

use std::io::{self, IsTerminal};

use stream_broker::offline::known_nodes;
use stream_client::clock;
use stream_client::{ClientError, NodeIdentity};
use stream_config::ServerConfig;
use stream_metadata::restore::{incomplete_without, skip_ahead, without_brokers};
use stream_rpc::{CallError, join_address};
use stream_types::{NodeId, WallMillis};

use super::error::OfflineError;
use super::stopped_node::{StoppedNode, list, print_line, short_list};

/// Whether the operator has agreed to the change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Confirmation {
    /// `--dry-run`: only report.
    DryRun,
    /// Prompt at the terminal; refuse without one.
    Prompt,
    /// `--yes`.
    Given,
}

/// Expels all other voters and unregisters their brokers.
///
/// # Errors
/// When the directories are not those of a stopped voter, other voters respond, the operator does not confirm, or the storage fails.
pub fn recover_quorum(config: &ServerConfig, confirmation: Confirmation) -> Result<(), OfflineError> {
    let node = StoppedNode::open(config)?;
    let (id, lost) = (node.id(), node.log.other_voters());
    if !node.log.is_voter() {
        let reason = format!("node {id} is not a voter: run this on a survivor among the voters {}", list(&lost));
        return Err(OfflineError::Refused(reason));
    }
    if lost.is_empty() {
        print_line(&format!("node {id} is the sole voter already; nothing was changed"));
        return Ok(());
    }
    // The lost voters may have committed entries that never reached this node.
    let image = without_brokers(&node.image, id, &lost)?;
    let image = skip_ahead(&image, WallMillis(clock::wall_millis()), clock::random_u64())?;
    let incomplete = incomplete_without(&node.image, &lost);
    let at_risk = match incomplete.len() {
        0 => "none known: each had an in-sync replica on a remaining node".to_owned(),
        count => format!("{count} without an in-sync replica on a remaining node: {}", short_list(&incomplete)),
    };
    node.report(&[
        ("metadata log end", node.log.end_offset().to_string()),
        ("voters to remove", format!("{}; they can rejoin only without their metadata logs", list(&lost))),
        ("partitions at risk", at_risk),
        ("warning", format!("if node {id} failed or was cut off before the others, what they accepted since is lost")),
    ]);
    let check_stopped = || match running_voters(config, &node, &lost) {
        running if running.is_empty() => Ok(()),
        running => Err(OfflineError::Refused(format!(
            "other voters are running with their metadata logs ({}): start this node as it is, or stop all voters if most are lost",
            list(&running)
        ))),
    };
    check_stopped()?;
    match confirmation {
        Confirmation::DryRun => {
            print_line("this was a dry run; nothing was changed");
            return Ok(());
        }
        Confirmation::Prompt => {
            let cluster = node.image.cluster_id();
            confirm(&format!("Make node {id} the sole voter of cluster {cluster}? This cannot be undone."))?;
            // A voter may have come back during the prompt.
            check_stopped()?;
        }
        Confirmation::Given => {}
    }
    node.replace_metadata(&image)?;
    print_line(&format!("node {id} is the sole voter; start it, and then the other nodes"));
    Ok(())
}

/// Those of `voters` that respond and know this node, or are too slow to. One that was started with an empty disk knows none.
fn running_voters(config: &ServerConfig, node: &StoppedNode, voters: &[NodeId]) -> Vec<NodeId> {
    let address = |id: NodeId| {
        let listed =
            config.quorum_voters.iter().find(|voter| voter.node_id == id).map(|voter| voter.endpoint.to_string());
        let recorded = node.image.controllers().find(|known| known.id == id).and_then(|known| known.endpoints.first());
        // With --data-dir alone, the list is the default one.
        recorded.map(|at| join_address(&at.host, at.port)).or(listed.filter(|_| config.quorum_voters.len() > 1))
    };
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else { return Vec::new() };
    let is_running = |id: &NodeId| {
        let voter = NodeIdentity { cluster_id: node.image.cluster_id().into(), node_id: *id };
        let response =
            address(*id).map(|address| runtime.block_on(known_nodes::ask(node.id(), config, &address, &voter)));
        // With --data-dir alone, the command has no credentials.
        matches!(
            response,
            Some(
                Ok(true)
                    | Err(CallError::TimedOut
                        | CallError::Unreachable(ClientError::Tls { .. } | ClientError::Authentication { .. }))
            )
        )
    };
    voters.iter().copied().filter(is_running).collect()
}

fn confirm(question: &str) -> Result<(), OfflineError> {
    if !io::stdin().is_terminal() {
        return Err(OfflineError::Refused("this cannot be undone: confirm it at a terminal, or with --yes".to_owned()));
    }
    eprint!("{question} [y/N] ");
    let mut reply = String::new();
    let is_confirmed =
        io::stdin().read_line(&mut reply).is_ok() && matches!(reply.trim().to_lowercase().as_str(), "y" | "yes");
    if is_confirmed { Ok(()) } else { Err(OfflineError::Refused("not confirmed".to_owned())) }
}
