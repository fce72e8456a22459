//! `cluster transactions describe`.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use serde_json::json;
use stream_client::{Client, ClientError, DescribedTransaction, wall_millis};

use super::{age_ms, as_json, shown};
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::open_transactions::on_leaders;
use crate::output::{Rows, cell, print, print_json};
use crate::time::format_about;

const EXAMPLES: &str = "\
Examples:
  hanzo-stream cluster transactions describe billing-1";

/// Arguments of `cluster transactions describe`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct DescribeArguments {
    /// The transactional id
    id: String,
    #[command(flatten)]
    connection: ConnectionArguments,
}

pub(super) async fn run(arguments: DescribeArguments) -> Result<(), CliError> {
    let client = arguments.connection.client()?;
    let tried = || format!("describing transactional id '{}'", arguments.id);
    let transaction = client.describe_transaction(&arguments.id).await.tried(tried)?;
    let starts = start_offsets(&client, &transaction).await.tried(tried)?;
    let now = wall_millis();
    if arguments.connection.is_json() {
        let mut object = as_json(&transaction, now);
        let partition =
            |key: &(String, i32)| json!({"topic": key.0, "partition": key.1, "start_offset": starts.get(key)});
        object["partitions"] = transaction.partitions.iter().map(partition).collect();
        return print_json(&object);
    }
    let about = |millis: i64| format_about(millis as f64 / 1e3);
    let age = age_ms(&transaction, now).map(|age| format!(" for {}", about(age))).unwrap_or_default();
    let DescribedTransaction { state, producer_id, producer_epoch, coordinator, .. } = &transaction;
    print(&format!(
        "{}  {state}{age}, timeout {}, producer {producer_id}, epoch {producer_epoch}, coordinator {coordinator}\n",
        shown(&arguments.id),
        about(transaction.timeout_ms.into()),
    ))?;
    let mut rows = Rows::new(&["TOPIC", "PARTITION", "START-OFFSET"]);
    for key in &transaction.partitions {
        rows.push(vec![key.0.clone(), key.1.to_string(), cell(starts.get(key))]);
    }
    rows.print_or("no partitions")
}

/// The transaction's first offset in each partition that has records of it.
async fn start_offsets(
    client: &Client,
    transaction: &DescribedTransaction,
) -> Result<BTreeMap<(String, i32), i64>, ClientError> {
    let partitions: BTreeSet<(&str, i32)> =
        transaction.partitions.iter().map(|(topic, partition)| (topic.as_str(), *partition)).collect();
    let mut names: Vec<&str> = partitions.iter().map(|(topic, _)| *topic).collect();
    names.dedup();
    if names.is_empty() {
        return Ok(BTreeMap::new());
    }
    let topics = client.topics(&names).await?;
    let wanted = on_leaders(&topics).filter(|(_, topic, partition)| partitions.contains(&(*topic, *partition)));
    let open = client.open_transactions(wanted).await?.into_iter();
    let own = open.filter(|producer| producer.producer_id == transaction.producer_id);
    Ok(own.filter_map(|own| Some(((own.topic, own.partition), own.transaction_start_offset?))).collect())
}
