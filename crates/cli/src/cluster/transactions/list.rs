//! `cluster transactions list`.

use std::cmp::Reverse;

use clap::Args;
use serde_json::{Value, json};
use stream_client::{Client, ClientError, DescribedTransaction, TransactionFilter, wall_millis};

use super::{age_ms, as_json, shown};
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::open_transactions::{OpenTransaction, describe_all, on_leaders, with_owners};
use crate::output::{Rows, cell, print, print_json};
use crate::time::format_about;

const EXAMPLES: &str = "\
Examples:
  hanzo-stream cluster transactions list
      open transactions, and hanging ones that no coordinator will end
  hanzo-stream cluster transactions list --all --output json";

/// Partitions that a row names; JSON has all.
const PARTITIONS_SHOWN_MAX: usize = 3;

/// Arguments of `cluster transactions list`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct ListArguments {
    /// Also list transactional ids without an open transaction
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    connection: ConnectionArguments,
}

pub(super) async fn run(arguments: ListArguments) -> Result<(), CliError> {
    let client = arguments.connection.client()?;
    let tried = || "listing transactions".to_owned();
    let states = if arguments.all { Vec::new() } else { DescribedTransaction::OPEN_STATES.to_vec() };
    let filter = TransactionFilter { states, ..TransactionFilter::default() };
    let mut transactions = describe_all(&client, &filter).await.tried(tried)?;
    transactions.retain(|transaction| arguments.all || transaction.is_open());
    let mut hanging = without_owner(&client).await.tried(tried)?;
    if !hanging.is_empty() && !client.sees_all_transactions().await.tried(tried)? {
        let places: Vec<_> = hanging.drain(..).map(|open| (open.producer.topic, open.producer.partition)).collect();
        eprintln!(
            "hanzo-stream: note: more transactions are open in {}; to see their ids, or whether they are hanging, you need Describe on \
             all transactional ids",
            abridged(&places)
        );
    }

    let now = wall_millis();
    transactions.sort_by_key(|transaction| Reverse(age_ms(transaction, now)));
    if arguments.connection.is_json() {
        let transactions: Vec<Value> = transactions.iter().map(|transaction| as_json(transaction, now)).collect();
        let hanging: Vec<Value> = hanging.iter().map(|transaction| hanging_as_json(transaction, now)).collect();
        return print_json(&json!({"transactions": transactions, "hanging": hanging}));
    }
    let mut rows = Rows::new(&["TRANSACTIONAL-ID", "STATE", "AGE", "PRODUCER", "COORDINATOR", "PARTITIONS"]);
    let about = |age_ms: i64| format_about(age_ms as f64 / 1e3);
    for transaction in &hanging {
        let producer = &transaction.producer;
        let (age, partition) = (about(transaction.age_ms(now)), format!("{}-{}", producer.topic, producer.partition));
        rows.push(vec!["-".into(), "Hanging".into(), age, producer.producer_id.to_string(), "-".into(), partition]);
    }
    for transaction in &transactions {
        rows.push(vec![
            shown(&transaction.transactional_id),
            transaction.state.clone(),
            cell(age_ms(transaction, now).map(about)),
            transaction.producer_id.to_string(),
            transaction.coordinator.to_string(),
            abridged(&transaction.partitions),
        ]);
    }
    rows.print_or(if arguments.all { "no transactional ids" } else { "no open transactions" })?;
    let advice = |transaction: &OpenTransaction| format!("hanging: {}\n", transaction.abort_command());
    print(&hanging.iter().map(advice).collect::<String>())
}

async fn without_owner(client: &Client) -> Result<Vec<OpenTransaction>, ClientError> {
    let topics = client.all_topics().await?;
    let mut open = with_owners(client, client.open_transactions(on_leaders(&topics)).await?).await?;
    open.retain(|transaction| transaction.owner.is_none());
    Ok(open)
}

fn hanging_as_json(transaction: &OpenTransaction, now: i64) -> Value {
    json!({
        "topic": transaction.producer.topic,
        "partition": transaction.producer.partition,
        "start_offset": transaction.start_offset,
        "producer_id": transaction.producer.producer_id,
        "producer_epoch": transaction.producer.producer_epoch,
        "age_ms": transaction.age_ms(now),
    })
}

/// `orders-0,orders-1,orders-2 and 4 more`.
fn abridged(partitions: &[(String, i32)]) -> String {
    let named = partitions.iter().take(PARTITIONS_SHOWN_MAX).map(|(topic, partition)| format!("{topic}-{partition}"));
    let named = named.collect::<Vec<_>>().join(",");
    match partitions.len() {
        0 => "-".to_owned(),
        1..=PARTITIONS_SHOWN_MAX => named,
        count => format!("{named} and {} more", count - PARTITIONS_SHOWN_MAX),
    }
}
