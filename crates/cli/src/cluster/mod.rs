//! `cluster`: one file a command.

mod accept_loss;
mod brokers;
mod bundle;
mod check;
mod check_registry;
mod elect_leaders;
mod log_dirs;
mod quorum;
mod reassign;
mod set_aside;
pub(crate) mod status;
mod transactions;
mod upgrade;

use clap::Subcommand;
use stream_admin::text::partitions;

use crate::error::CliError;

pub(crate) use reassign::set_replication;
pub(crate) use transactions::shown as shown_transactional_id;

/// Commands about the cluster.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Show cluster health and problems
    Status(status::StatusArguments),
    /// Go through the production checklist: security, replicas, backup, disks and monitoring
    Check(check::CheckArguments),
    /// List brokers
    Brokers(brokers::BrokersArguments),
    /// Show the metadata quorum's leader, voters and lag
    Quorum(quorum::QuorumArguments),
    /// Run a preferred or unclean leader election
    ElectLeaders(elect_leaders::ElectLeadersArguments),
    /// Show log directories and their disk usage
    LogDirs(log_dirs::LogDirsArguments),
    /// List or delete the records that brokers have set aside
    SetAside(set_aside::SetAsideArguments),
    /// Give up the records of a damaged partition that no copy has
    AcceptLoss(accept_loss::AcceptLossArguments),
    /// Reassign partitions or change the replication factor
    Reassign(reassign::ReassignArguments),
    /// Enable the features of this release once every node runs it
    Upgrade(upgrade::UpgradeArguments),
    /// Collect the cluster's state in one archive for a bug report, without secrets and records
    Bundle(bundle::BundleArguments),
    /// List, describe and abort transactions
    #[command(subcommand)]
    Transactions(transactions::TransactionsCommand),
}

pub(crate) async fn run(command: ClusterCommand) -> Result<(), CliError> {
    match command {
        ClusterCommand::Transactions(command) => transactions::run(command).await,
        ClusterCommand::Status(arguments) => status::run(arguments).await,
        ClusterCommand::Check(arguments) => check::run(arguments).await,
        ClusterCommand::Brokers(arguments) => brokers::run(arguments).await,
        ClusterCommand::AcceptLoss(arguments) => accept_loss::run(arguments).await,
        ClusterCommand::Bundle(arguments) => bundle::run(arguments).await,
        ClusterCommand::Quorum(arguments) => quorum::run(arguments).await,
        ClusterCommand::ElectLeaders(arguments) => elect_leaders::run(arguments).await,
        ClusterCommand::Reassign(arguments) => reassign::run(arguments).await,
        ClusterCommand::Upgrade(arguments) => upgrade::run(arguments).await,
        ClusterCommand::LogDirs(arguments) => log_dirs::run(arguments).await,
        ClusterCommand::SetAside(arguments) => set_aside::run(arguments).await,
    }
}
