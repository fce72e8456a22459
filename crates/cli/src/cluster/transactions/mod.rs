//! `cluster transactions`: one file a command.

mod abort;
mod describe;
mod list;

use clap::Subcommand;
use serde_json::{Value, json};
use stream_admin::problems::Problem;
use stream_client::{Client, DescribedTransaction, TransactionFilter};
use stream_types::ProblemKind;

use crate::error::CliError;
use crate::output::printable;

/// Characters of a transactional id that a line shows.
const ID_CHARS_MAX: usize = 200;

/// Commands about transactions.
#[derive(Debug, Subcommand)]
pub enum TransactionsCommand {
    /// List open transactions, the oldest first
    List(list::ListArguments),
    /// Show a transactional id and where its transaction is open
    Describe(describe::DescribeArguments),
    /// Abort a transaction and fence its producer
    Abort(abort::AbortArguments),
}

pub(super) async fn run(command: TransactionsCommand) -> Result<(), CliError> {
    match command {
        TransactionsCommand::List(arguments) => list::run(arguments).await,
        TransactionsCommand::Describe(arguments) => describe::run(arguments).await,
        TransactionsCommand::Abort(arguments) => abort::run(arguments).await,
    }
}

/// Adds transactional ids to the findings about open transactions: partition leaders know only producer ids.
pub(super) async fn add_ids(client: &Client, findings: impl Iterator<Item = &mut Problem>) {
    let mut findings: Vec<&mut Problem> = findings
        .filter(|finding| matches!(finding.kind, ProblemKind::OpenTransaction | ProblemKind::LateTransaction))
        .collect();
    let producer_ids: Vec<i64> = findings.iter().filter_map(|finding| finding.name.parse().ok()).collect();
    if producer_ids.is_empty() {
        return;
    }
    // Without the id, the finding still says what to do.
    let listed = client.list_transactions(&TransactionFilter { producer_ids, ..TransactionFilter::default() }).await;
    for listed in listed.unwrap_or_default() {
        for finding in findings.iter_mut().filter(|finding| finding.name == listed.producer_id.to_string()) {
            finding.message = format!("transactional id '{}': {}", shown(&listed.transactional_id), finding.message);
        }
    }
}

pub(crate) fn shown(transactional_id: &str) -> String {
    printable(transactional_id, ID_CHARS_MAX)
}

/// How long the transaction has been open (milliseconds).
fn age_ms(transaction: &DescribedTransaction, now: i64) -> Option<i64> {
    transaction.start_time_ms.filter(|_| transaction.is_open()).map(|start| now.saturating_sub(start).max(0))
}

pub(super) fn as_json(transaction: &DescribedTransaction, now: i64) -> Value {
    let partition = |(topic, partition): &(String, i32)| json!({"topic": topic, "partition": partition});
    json!({
        "transactional_id": transaction.transactional_id,
        "state": transaction.state,
        "producer_id": transaction.producer_id,
        "producer_epoch": transaction.producer_epoch,
        "coordinator": transaction.coordinator,
        "timeout_ms": transaction.timeout_ms,
        "age_ms": age_ms(transaction, now),
        "partitions": transaction.partitions.iter().map(partition).collect::<Vec<_>>(),
    })
}
