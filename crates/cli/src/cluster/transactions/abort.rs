//! `cluster transactions abort`.
//!
//! A transaction that has a coordinator is aborted by it, in all partitions. A marker from here would abort it in one partition, and its
//! producer could still commit the rest. So only a hanging transaction gets one.

use clap::{ArgGroup, Args};
use serde_json::json;
use stream_client::{Client, DescribedTransaction};

use super::shown;
use crate::cluster_name::ClusterName;
use crate::confirm::{DRY_RUN, can_ask, confirm};
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::open_transactions::{OpenTransaction, with_owners};
use crate::output::{print, print_json};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream cluster transactions abort billing-1
  hanzo-stream cluster transactions abort \\
      --topic orders --partition 3 --start-offset 1500
      the transaction that begins there, in all its partitions";

const TRIED: &str = "aborting a transaction";

/// Arguments of `cluster transactions abort`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES, group = ArgGroup::new("transaction").required(true).args(["id", "topic"]))]
pub struct AbortArguments {
    /// The transactional id
    id: Option<String>,
    /// A topic in which the transaction is open
    #[arg(long, value_name = "NAME", allow_hyphen_values = true, requires_all = ["partition", "start_offset"])]
    topic: Option<String>,
    /// The partition of that topic
    #[arg(short, long, value_name = "N", conflicts_with = "id")]
    partition: Option<i32>,
    /// The transaction's first offset in that partition
    #[arg(long, value_name = "OFFSET", conflicts_with = "id")]
    start_offset: Option<i64>,
    /// If no coordinator knows the transaction, write an abort marker to this partition
    #[arg(long, conflicts_with = "id")]
    hanging: bool,
    /// Do not prompt for confirmation (scripts are never prompted)
    #[arg(short, long)]
    yes: bool,
    /// Find the transaction, and do not abort it
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connection: ConnectionArguments,
}

pub(super) async fn run(arguments: AbortArguments) -> Result<(), CliError> {
    let client = arguments.connection.client()?;
    let owner = match (&arguments.id, &arguments.topic, arguments.partition.zip(arguments.start_offset)) {
        (Some(id), ..) => client.describe_transaction(id).await.tried(|| TRIED.to_owned())?,
        (None, Some(topic), Some((partition, start_offset))) => {
            match find(&client, topic, partition, start_offset).await? {
                OpenTransaction { owner: Some(owner), .. } => owner,
                hanging => return abort_hanging(&client, &hanging, &arguments).await,
            }
        }
        _ => return Err(CliError::usage("name a transactional id, or --topic, --partition and --start-offset")),
    };
    check_abortable(&owner)?;
    let id = shown(&owner.transactional_id);
    let what = format!("abort the transaction of '{id}' and fence its producer");
    if arguments.dry_run {
        return report_dry_run(&arguments, &what, Some(&owner.transactional_id), owner.producer_id);
    }
    if !arguments.yes && can_ask() {
        confirm(&ClusterName::of(&arguments.connection, &client).await?, &what)?;
        let now = client.describe_transaction(&owner.transactional_id).await.tried(|| TRIED.to_owned())?;
        check_abortable(&now)?;
        if (now.producer_id, now.start_time_ms) != (owner.producer_id, owner.start_time_ms) {
            let reason = format!(
                "it has ended, and '{id}' has begun another; nothing was changed: --yes aborts whichever is open"
            );
            return Err(CliError::refused(TRIED, reason));
        }
    }
    client.fence_producer(&owner.transactional_id).await.tried(|| TRIED.to_owned())?;
    if arguments.connection.is_json() {
        let DescribedTransaction { transactional_id, producer_id, .. } = owner;
        return print_json(
            &json!({"transactional_id": transactional_id, "producer_id": producer_id, "hanging": false}),
        );
    }
    print(&format!("fenced the producer of '{id}'; what it had not committed is aborted\n"))
}

fn report_dry_run(arguments: &AbortArguments, what: &str, id: Option<&str>, producer_id: i64) -> Result<(), CliError> {
    match arguments.connection.is_json() {
        true => print_json(
            &json!({"transactional_id": id, "producer_id": producer_id, "hanging": id.is_none(), "dry_run": true}),
        ),
        false => print(&format!("would {what}\n{DRY_RUN}")),
    }
}

async fn find(client: &Client, topic: &str, partition: i32, start_offset: i64) -> Result<OpenTransaction, CliError> {
    let mut producers = client.describe_producers(topic, partition, None).await.tried(|| TRIED.to_owned())?;
    producers.retain(|producer| producer.transaction_start_offset == Some(start_offset));
    with_owners(client, producers).await.tried(|| TRIED.to_owned())?.pop().ok_or_else(|| {
        CliError::refused(TRIED, format!("no open transaction begins at offset {start_offset} of {topic}-{partition}"))
    })
}

fn check_abortable(transaction: &DescribedTransaction) -> Result<(), CliError> {
    let id = shown(&transaction.transactional_id);
    let reason = match transaction.state.as_str() {
        "PrepareCommit" => {
            format!(
                "'{id}' has committed, and its markers are being written; if that lasts, run: hanzo-stream cluster status"
            )
        }
        _ if transaction.is_open() => return Ok(()),
        state => format!("'{id}' has no open transaction: its state is {state}"),
    };
    Err(CliError::refused(TRIED, reason))
}

async fn abort_hanging(client: &Client, hanging: &OpenTransaction, arguments: &AbortArguments) -> Result<(), CliError> {
    let producer = &hanging.producer;
    let (producer_id, partition) = (producer.producer_id, format!("{}-{}", producer.topic, producer.partition));
    // The marker would end one partition's part of a healthy transaction, whose producer could still commit the rest.
    if !client.sees_all_transactions().await.tried(|| TRIED.to_owned())? {
        let reason = format!(
            "no coordinator lists a transaction of producer {producer_id} in {partition} to you, but it need not be hanging: you lack \
             Describe on some transactional ids; nothing was changed"
        );
        return Err(CliError::refused(TRIED, reason));
    }
    if !arguments.hanging {
        let reason = format!(
            "no coordinator lists a transaction of producer {producer_id} in {partition}; if you may describe all transactional ids, \
             it is hanging: repeat with --hanging"
        );
        return Err(CliError::refused(TRIED, reason));
    }
    let what = format!("abort the hanging transaction of producer {producer_id} in {partition}");
    if arguments.dry_run {
        return report_dry_run(arguments, &what, None, producer_id);
    }
    if !arguments.yes && can_ask() {
        confirm(&ClusterName::of(&arguments.connection, client).await?, &what)?;
        // The marker would end whichever transaction the producer has open by now.
        let start_offset = producer.transaction_start_offset.unwrap_or(-1);
        if find(client, &producer.topic, producer.partition, start_offset).await?.owner.is_some() {
            return Err(CliError::refused(
                TRIED,
                "a coordinator lists it now; nothing was changed: repeat the command",
            ));
        }
    }
    client.write_abort_marker(producer).await.tried(|| TRIED.to_owned())?;
    if arguments.connection.is_json() {
        return print_json(&json!({"transactional_id": null, "producer_id": producer_id, "hanging": true}));
    }
    print(&format!("aborted the hanging transaction of producer {producer_id} in {partition}\n"))
}
