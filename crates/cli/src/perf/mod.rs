//! `perf`: a load generator, one file a command.

mod consume;
mod latency;
mod payload;
mod percentiles;
mod produce;

use clap::Subcommand;
use stream_client::{Client, NewTopic};
use stream_types::ErrorCode;

use crate::error::{CliError, Tried};

/// Commands that measure.
#[derive(Debug, Subcommand)]
pub enum PerfCommand {
    /// Measure produce throughput and latency
    Produce(produce::PerfProduceArguments),
    /// Measure consume throughput
    Consume(consume::PerfConsumeArguments),
    /// Measure end-to-end latency, one record at a time
    Latency(latency::PerfLatencyArguments),
}

pub(crate) async fn run(command: PerfCommand) -> Result<(), CliError> {
    if cfg!(debug_assertions) {
        eprintln!(
            "hanzo-stream: warning: this is an unoptimised build; to measure, build perf and the broker with --release"
        );
    }
    match command {
        PerfCommand::Produce(arguments) => produce::run(arguments).await,
        PerfCommand::Consume(arguments) => consume::run(arguments).await,
        PerfCommand::Latency(arguments) => latency::run(arguments).await,
    }
}

/// Creates a topic with so many partitions, unless it exists.
async fn create_topic(client: &Client, name: &str, partitions: Option<i32>) -> Result<(), CliError> {
    let Some(partitions) = partitions else { return Ok(()) };
    let topic = NewTopic {
        name: name.to_owned(),
        partitions,
        replication_factor: -1,
        assignments: Vec::new(),
        configs: Vec::new(),
    };
    match client.create_topic(&topic, false).await {
        Err(error) if error.code() != Some(ErrorCode::TopicAlreadyExists) => {
            Err(error).tried(|| format!("creating topic '{name}'"))
        }
        _ => Ok(()),
    }
}
