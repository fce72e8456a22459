//! `kafka-transactions`: list, describe, describe-producers, find-hanging, abort and forceTerminateTransaction.

use clap::{Args, Subcommand};
use stream_client::{ActiveProducer, Client, ClientError, TransactionFilter, wall_millis};

use super::error::ToolError;
use super::metadata_quorum::table;
use super::server::ServerArguments;
use super::{Complaint, KafkaTool, java};
use crate::open_transactions::with_owners;
use crate::output::print_raw;

const MINUTE_MS: i64 = 60_000;

/// Arguments of `kafka-transactions`.
#[derive(Debug, Args)]
pub(super) struct Transactions {
    #[command(flatten)]
    server: ServerArguments,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List transactional ids
    List {
        /// Only transactions that began longer ago than this
        #[arg(long, value_name = "MILLISECONDS", allow_negative_numbers = true)]
        duration_filter: Option<i64>,
        /// Only ids that match this regular expression
        #[arg(long, value_name = "REGEX")]
        transactional_id_pattern: Option<String>,
    },
    /// Show the state of a transactional id
    Describe {
        /// The transactional id
        #[arg(long, value_name = "ID")]
        transactional_id: String,
    },
    /// Show the producers of a partition
    DescribeProducers {
        #[command(flatten)]
        partition: Partition,
        /// The replica to read instead of the leader
        #[arg(long, value_name = "ID")]
        broker_id: Option<i32>,
    },
    /// Find transactions that no coordinator will end
    FindHanging(FindHanging),
    /// Abort a hanging transaction in one partition
    Abort(Abort),
    /// Fence the producer of a transactional id, which aborts its transaction
    #[command(name = "forceTerminateTransaction")]
    ForceTerminateTransaction {
        /// The transactional id
        #[arg(long = "transactionalId", value_name = "ID")]
        transactional_id: String,
    },
}

#[derive(Debug, Args)]
struct Partition {
    /// The topic
    #[arg(long)]
    topic: String,
    /// The partition's number
    #[arg(long, value_name = "N")]
    partition: i32,
}

#[derive(Debug, Args)]
struct FindHanging {
    /// Search the replicas on this broker
    #[arg(long, value_name = "ID")]
    broker_id: Option<i32>,
    /// Only transactions whose latest record is older than this
    #[arg(long, value_name = "MINUTES", default_value_t = 15, allow_negative_numbers = true)]
    max_transaction_timeout: i32,
    /// Search this topic
    #[arg(long)]
    topic: Option<String>,
    /// Search this partition of the topic
    #[arg(long, value_name = "N")]
    partition: Option<i32>,
}

#[derive(Debug, Args)]
struct Abort {
    #[command(flatten)]
    partition: Partition,
    /// The transaction's first offset
    #[arg(long, value_name = "OFFSET")]
    start_offset: Option<i64>,
    /// Instead of --start-offset: the producer's id
    #[arg(long, value_name = "ID")]
    producer_id: Option<i64>,
    /// With --producer-id: the producer's epoch
    #[arg(long, value_name = "EPOCH")]
    producer_epoch: Option<i16>,
    /// With --producer-id: the coordinator epoch of its latest marker
    #[arg(long, value_name = "EPOCH", allow_negative_numbers = true)]
    coordinator_epoch: Option<i32>,
}

impl KafkaTool for Transactions {
    const ABOUT: &'static str = "Show transactions and producers, and abort hanging transactions";

    async fn run(self) -> Result<(), ToolError> {
        let client = self.server.client()?;
        match self.command {
            Command::List { duration_filter, transactional_id_pattern: pattern } => {
                let duration_ms = duration_filter.filter(|duration| *duration >= 0);
                list(&client, &TransactionFilter { duration_ms, pattern, ..TransactionFilter::default() }).await
            }
            Command::Describe { transactional_id } => describe(&client, &transactional_id).await,
            Command::DescribeProducers { partition, broker_id } => {
                describe_producers(&client, &partition, broker_id).await
            }
            Command::FindHanging(find) => find.run(&client).await,
            Command::Abort(abort) => abort.run(&client).await,
            Command::ForceTerminateTransaction { transactional_id } => {
                let what = format!("force terminate transactionalId `{transactional_id}`");
                client.fence_producer(&transactional_id).await.map_err(failed(&what))
            }
        }
    }

    fn complaint(error: &ToolError) -> Complaint {
        Complaint::Stderr(error.to_string())
    }
}

async fn list(client: &Client, filter: &TransactionFilter) -> Result<(), ToolError> {
    let listed = client.list_transactions(filter).await.map_err(failed("list transactions"))?;
    let rows = listed.into_iter().map(|listed| {
        [listed.transactional_id, listed.coordinator.to_string(), listed.producer_id.to_string(), listed.state]
    });
    print_table(["TransactionalId", "Coordinator", "ProducerId", "TransactionState"], rows)
}

async fn describe(client: &Client, id: &str) -> Result<(), ToolError> {
    let what = format!("describe transaction state of transactional-id `{id}`");
    let found = client.describe_transaction(id).await.map_err(failed(&what))?;
    let partitions: Vec<String> = found.partitions.iter().map(|(topic, index)| format!("{topic}-{index}")).collect();
    let headings = [
        "CoordinatorId",
        "TransactionalId",
        "ProducerId",
        "ProducerEpoch",
        "TransactionState",
        "TransactionTimeoutMs",
        "CurrentTransactionStartTimeMs",
        "TransactionDurationMs",
        "TopicPartitions",
    ];
    let row = [
        found.coordinator.to_string(),
        found.transactional_id,
        found.producer_id.to_string(),
        found.producer_epoch.to_string(),
        found.state,
        found.timeout_ms.to_string(),
        or_none(found.start_time_ms),
        or_none(found.start_time_ms.map(|start| wall_millis().saturating_sub(start))),
        partitions.join(","),
    ];
    print_table(headings, [row])
}

async fn describe_producers(client: &Client, partition: &Partition, broker: Option<i32>) -> Result<(), ToolError> {
    let headings = [
        "ProducerId",
        "ProducerEpoch",
        "LatestCoordinatorEpoch",
        "LastSequence",
        "LastTimestamp",
        "CurrentTransactionStartOffset",
    ];
    let rows = partition.producers(client, broker).await?.into_iter().map(|producer| {
        [
            producer.producer_id.to_string(),
            producer.producer_epoch.to_string(),
            producer.coordinator_epoch.to_string(),
            producer.last_sequence.to_string(),
            producer.last_timestamp.to_string(),
            or_none(producer.transaction_start_offset),
        ]
    });
    print_table(headings, rows)
}

impl Partition {
    async fn producers(&self, client: &Client, broker: Option<i32>) -> Result<Vec<ActiveProducer>, ToolError> {
        let Partition { topic, partition } = self;
        let replica = broker.map_or_else(|| "leader".to_owned(), |broker| format!("broker {broker}"));
        let what = format!("describe producers for partition {topic}-{partition} on {replica}");
        client.describe_producers(topic, *partition, broker).await.map_err(failed(&what))
    }
}

impl FindHanging {
    async fn run(self, client: &Client) -> Result<(), ToolError> {
        let now = wall_millis();
        let mut candidates = self.producers(client).await?;
        let idle_min = i64::from(self.max_transaction_timeout) * MINUTE_MS;
        candidates.retain(|producer| now.saturating_sub(producer.last_timestamp) > idle_min);
        let open = with_owners(client, candidates).await.map_err(failed("describe transactions"))?;
        let rows = open.into_iter().filter(|open| open.owner.is_none()).map(|hanging| {
            let minutes = hanging.age_ms(now) / MINUTE_MS;
            let producer = hanging.producer;
            [
                producer.topic,
                producer.partition.to_string(),
                producer.producer_id.to_string(),
                producer.producer_epoch.to_string(),
                producer.coordinator_epoch.to_string(),
                hanging.start_offset.to_string(),
                producer.last_timestamp.to_string(),
                minutes.to_string(),
            ]
        });
        let headings = [
            "Topic",
            "Partition",
            "ProducerId",
            "ProducerEpoch",
            "CoordinatorEpoch",
            "StartOffset",
            "LastTimestamp",
            "Duration(min)",
        ];
        print_table(headings, rows)
    }

    async fn producers(&self, client: &Client) -> Result<Vec<ActiveProducer>, ToolError> {
        let topics = match (self.topic.clone(), self.partition) {
            (None, _) if self.broker_id.is_none() => {
                return Err(ToolError::usage("find-hanging needs --topic or --broker-id"));
            }
            (None, Some(_)) => return Err(ToolError::usage("--partition needs --topic")),
            (Some(topic), Some(partition)) => {
                return Partition { topic, partition }.producers(client, self.broker_id).await;
            }
            (Some(topic), None) => client.topic(&topic).await.map(|topic| vec![topic]),
            (None, None) => client.all_topics().await,
        };
        let topics = topics.map_err(failed("describe topics"))?;
        let mut replicas = Vec::new();
        for topic in &topics {
            for partition in &topic.partitions {
                let broker = self.broker_id.unwrap_or(partition.leader);
                if partition.replicas.contains(&broker) {
                    replicas.push((broker, topic.name.as_str(), partition.index));
                }
            }
        }
        client.open_transactions(replicas).await.map_err(failed("describe producers"))
    }
}

impl Abort {
    async fn run(self, client: &Client) -> Result<(), ToolError> {
        let Partition { topic, partition } = &self.partition;
        let producer = match (self.start_offset, self.producer_id, self.producer_epoch.zip(self.coordinator_epoch)) {
            (Some(start), ..) => {
                let producers = self.partition.producers(client, None).await?;
                let found = producers.into_iter().find(|producer| producer.transaction_start_offset == Some(start));
                found.ok_or_else(|| {
                    ToolError::failed(format!(
                        "Could not find any open transactions starting at offset {start} on partition {topic}-{partition}"
                    ))
                })?
            }
            (None, Some(producer_id), Some((producer_epoch, coordinator_epoch))) => ActiveProducer {
                topic: topic.clone(),
                partition: *partition,
                producer_id,
                producer_epoch,
                coordinator_epoch,
                ..ActiveProducer::default()
            },
            _ => {
                let needed = "abort needs --start-offset, or --producer-id, --producer-epoch and --coordinator-epoch";
                return Err(ToolError::usage(needed));
            }
        };
        client.write_abort_marker(&producer).await.map_err(failed("abort transaction"))
    }
}

fn failed(what: &str) -> impl FnOnce(ClientError) -> ToolError {
    move |error| {
        let reason = match (&error, error.code()) {
            (ClientError::Refused { message: None, .. }, Some(code)) => java::words(code).to_owned(),
            _ => ToolError::from(error).to_string(),
        };
        ToolError::failed(format!("Failed to {what}: {reason}"))
    }
}

fn or_none(number: Option<i64>) -> String {
    number.map_or_else(|| "None".to_owned(), |number| number.to_string())
}

fn print_table<const N: usize>(
    headings: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> Result<(), ToolError> {
    let rows: Vec<Vec<String>> = [headings.map(str::to_owned)].into_iter().chain(rows).map(Vec::from).collect();
    Ok(print_raw(&table(&rows))?)
}
