//! `archive verify`: compares a topic's archive with its log, and with digests that an earlier run has saved.
//!
//! Aborted records, transaction markers and compaction leave gaps in the archive's offsets, and so does a deleted line.
//! The objects alone therefore prove nothing. This command only lists and reads them.

mod comparison;
mod digests;
mod expired;
pub(crate) mod listing;
mod log_reader;
mod range;
mod report;
mod topic_state;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use stream_admin::AdminError;
use stream_admin::dead_letters::{SourceRange, Unreplayed};
use stream_admin::error::Tried;
use stream_admin::selection::TimeRange;
use stream_admin::time::parse_moment;
use stream_cli::{ConnectionArguments, key_and_value};
use stream_client::{Client, wall_millis};
use stream_config::ServerConfig;
use stream_store::{Store, StoreError};
use stream_store_logic::archive::ArchivedPartition;
use stream_types::{PartitionIndex, Uuid};

use crate::stored_archive::StoredArchive;
use comparison::Comparison;
use digests::{Digest, DigestFile};
use listing::Listing;
use log_reader::LogReader;
use report::Report;
use topic_state::TopicState;

/// A topic id and a partition's number. A topic that was created again has several ids in its archive.
type PartitionKey = (Uuid, i32);

/// Arguments of `archive verify`.
#[derive(Debug, Args)]
pub struct VerifyArguments {
    /// The topic's name
    topic: String,

    /// Read the object store's keys from the broker's .properties file
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,

    /// Set a key, overriding the file and the environment; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_and_value)]
    pub set: Vec<(String, String)>,

    /// Also compare with the digests in this file
    #[arg(long, value_name = "FILE")]
    digests: Option<PathBuf>,

    /// Add digests of the ranges that match the log or were compacted to that file, and create it if it is absent
    #[arg(long, requires = "digests")]
    save: bool,

    /// With --save, also add the unproven ranges, so that later changes to them are found
    #[arg(long, requires = "save")]
    accept_unproven: bool,

    /// Declare that the objects from before this time have expired; '400d' is 400 days ago
    #[arg(long, value_name = "TIME", value_parser = |text: &str| parse_moment(text, wall_millis()))]
    expired_before: Option<i64>,

    /// Declare that a partition's records below this offset have expired; separate several by commas
    #[arg(long, value_name = "PARTITION:OFFSET", value_delimiter = ',', value_parser = expired::parse_offset)]
    expired_below: Vec<(i32, i64)>,

    #[command(flatten)]
    connection: ConnectionArguments,
}

/// Why the archive could not be verified.
#[derive(Debug, thiserror::Error)]
enum VerifyError {
    #[error(transparent)]
    Client(#[from] AdminError),
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Prints the report, or why there is none, and returns the exit status.
pub fn run(config: &ServerConfig, arguments: &VerifyArguments) -> ExitCode {
    verify_and_save(config, arguments).unwrap_or_else(|error| {
        eprintln!("hanzo-stream: {error}");
        match error {
            VerifyError::Client(error) => error.exit_code(),
            VerifyError::Store(_) => ExitCode::from(4),
        }
    })
}

fn verify_and_save(config: &ServerConfig, arguments: &VerifyArguments) -> Result<ExitCode, VerifyError> {
    let store = StoredArchive::open(config).map_err(|error| AdminError::usage(error.to_string()))?.into_store();
    let client = arguments.connection.client()?;

    let cluster = store.block_on(client.describe_cluster()).tried(|| "describing the cluster".to_owned())?;
    let mut file = DigestFile::new(&cluster.cluster_id, &arguments.topic);
    if let Some(path) = &arguments.digests {
        file.load(path, arguments.save)?;
    }

    let (mut report, new_digests) = store.block_on(Box::pin(verify(arguments, &client, &store, &file)))?;

    // The findings are printed even if the digests cannot be saved.
    let mut saved = Ok(());
    if let Some(path) = arguments.digests.as_ref().filter(|_| arguments.save) {
        let count = new_digests.len();
        saved = file.save(path, new_digests);
        report.saved = saved.is_ok().then(|| (path.clone(), count));
    }
    match report.print(arguments.connection.is_json()) {
        Err(error) if !error.is_closed_pipe() => return Err(error.into()),
        _ => saved?,
    }
    Ok(report.exit_code())
}

/// Returns the report, and the digests that `--save` adds.
async fn verify(
    arguments: &VerifyArguments,
    client: &Client,
    store: &Store,
    file: &DigestFile,
) -> Result<(Report, Vec<(PartitionKey, Digest)>), VerifyError> {
    // The archive goes on meanwhile. Its progress is read before the listing, so that every record below it is listed,
    // and the log's end after it, so that every listed record is below that.
    let name = &arguments.topic;
    let mut topic = TopicState::read(client, name).await?;
    let listing = Listing::read(store, name).await?;
    if let Some(topic) = &mut topic {
        topic.read_offsets(client).await?;
    }

    let mut keys: BTreeSet<PartitionKey> = listing.partitions().chain(file.partitions()).collect();
    if keys.is_empty() && !topic.as_ref().is_some_and(TopicState::was_archived) {
        let state = if topic.is_some() { "is not archived" } else { "does not exist" };
        return Err(
            AdminError::usage(format!("topic '{name}' {state}, and {} has no objects of it", store.url())).into()
        );
    }
    keys.extend(topic.iter().flat_map(TopicState::partitions));

    let topic_id = topic.as_ref().map(|topic| topic.id);
    let declared = expired::by_partition(&arguments.expired_below, topic.as_ref())?;
    let source = SourceRange {
        topic: name,
        configs: topic.as_ref().map(|topic| topic.configs.as_slice()).unwrap_or_default(),
        partitions: &[],
        times: TimeRange { since: arguments.expired_before, until: None },
    };
    let dead_letters = Unreplayed::of(client, source).await;
    let mut report = Report::new(name, store.url().to_string(), topic_id, listing.foreign(), dead_letters);
    let mut new_digests = Vec::new();
    let bar = stream_cli::object_progress(listing.len() as u64);
    for key in keys {
        let partition = ArchivedPartition { topic: name.clone(), topic_id: key.0, partition: PartitionIndex(key.1) };
        let state = topic.as_ref().and_then(|topic| topic.partition(key)).unwrap_or_default();
        let objects = listing.of(key);
        let saved = file.of(key);

        let mut start = declared.get(&key).copied().unwrap_or(0);
        if let Some(time) = arguments.expired_before {
            let in_log = expired::look_up(client, &partition, &state, time).await?;
            start = start.max(expired::prefix_end(time, objects, saved, in_log));
        }

        let log = LogReader::new(client, &partition, state);
        let outcome = Comparison::new(log, saved, start).run(store, &partition, objects, || bar.inc(1)).await?;
        new_digests.extend(outcome.digests.into_iter().map(|digest| (key, digest)));
        if arguments.accept_unproven {
            new_digests.extend(outcome.unproven_digests.into_iter().map(|digest| (key, digest)));
        }
        report.add(key, outcome.ranges, outcome.bad_objects);
    }

    bar.finish_and_clear();
    Ok((report, new_digests))
}
