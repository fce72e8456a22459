//! DescribeLogDirs (key 35), versions 1–5.
//!
//! - Each log directory with the partitions that it holds and their sizes; null topics: all (KIP-113). A partition that
//!   is not here is left out.
//! - v4: size and free space of the directory's file system (KIP-827). v5: whether it takes new partitions (KIP-1066).
//! - Sizes are local. Two tagged fields of our own add the size in the object store and that of both tiers.
//! - A directory that is offline: KAFKA_STORAGE_ERROR, and nothing of what it holds.
//! - A partition that moves to another directory (AlterReplicaLogDirs) is there a second time, as a future one, with how far it lags
//!   behind itself.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use stream_security::acl::Operation;
use stream_types::ErrorCode;
use stream_types::panics::isolated_fn;
use stream_wire::describe_log_dirs::{
    DescribableLogDirTopic, DescribeLogDirsPartition, DescribeLogDirsRequest, DescribeLogDirsResponse,
    DescribeLogDirsResult, DescribeLogDirsTopic,
};

use super::request::Request;
use crate::broker::Broker;
use crate::cordon::Cordon;
use crate::features::store::TieredSize;
use crate::net::{Pending, ResponseAction};
use crate::storage::partitions::Partition;

/// Describes the log directories of this broker.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: DescribeLogDirsRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    if !broker.may_on_cluster(&request.session, Operation::Describe) {
        // Before v3 there is no place for the error: an answer without directories, as Kafka's.
        let error = if request.version() >= 3 { ErrorCode::ClusterAuthorizationFailed } else { ErrorCode::None };
        return request.ready(&DescribeLogDirsResponse { error_code: error.code(), ..Default::default() });
    }
    let broker = Arc::clone(broker);
    let responder = request.responder;
    Pending::later(async move {
        // Asking a file system for its free space may wait for it.
        let described =
            tokio::task::spawn_blocking(isolated_fn(move || describe(&broker, body.topics.as_deref()))).await;
        match described {
            Ok(results) => responder.respond(&DescribeLogDirsResponse { results, ..Default::default() }),
            Err(error) => ResponseAction::Close(format!("the log directories were not described: {error}")),
        }
    })
}

fn describe(broker: &Broker, wanted: Option<&[DescribableLogDirTopic]>) -> Vec<DescribeLogDirsResult> {
    let mut dirs = held(broker, wanted);
    let offline = broker.log_dirs.offline();
    let mut missing = broker.log_dirs.missing();
    let (log_dirs, cordon) = (broker.config.log_dirs.iter(), Cordon::of(broker, &broker.image()));
    let mut results: Vec<DescribeLogDirsResult> = log_dirs
        .filter_map(|path| {
            let absolute = std::path::absolute(path).unwrap_or_else(|_| path.clone());
            let is_missing = missing.iter().position(|missing| *missing == absolute);
            let is_missing = is_missing.map(|index| missing.swap_remove(index)).is_some();
            // One that was given up is used from the next start on.
            if !is_missing && !broker.log_dirs.has(path) {
                return None;
            }
            let log_dir = absolute.to_string_lossy().as_ref().into();
            let mut result = DescribeLogDirsResult { log_dir, is_cordoned: cordon.has(path), ..Default::default() };
            if is_missing || offline.iter().any(|failed| failed.path == *path) {
                result.error_code = ErrorCode::KafkaStorageError.code();
                return Some(result);
            }
            match broker.host.space(path) {
                // As Kafka says what it does not know: with the defaults.
                Ok(None) => {}
                Ok(Some(space)) => {
                    result.total_bytes = i64::try_from(space.total_bytes).unwrap_or(i64::MAX);
                    result.usable_bytes = i64::try_from(space.free_bytes).unwrap_or(i64::MAX);
                }
                Err(error) => {
                    tracing::error!(dir = %path.display(), "cannot read the file system's free space: {error}");
                    result.error_code = ErrorCode::KafkaStorageError.code();
                }
            }
            let topics = dirs.remove(path.as_path()).unwrap_or_default().into_iter();
            result.topics =
                topics.map(|(name, partitions)| DescribeLogDirsTopic { name: name.into(), partitions }).collect();
            Some(result)
        })
        .collect();
    // Those that are not listed any more.
    results.extend(missing.iter().map(|path| DescribeLogDirsResult {
        log_dir: path.to_string_lossy().as_ref().into(),
        error_code: ErrorCode::KafkaStorageError.code(),
        ..Default::default()
    }));
    results
}

type Topics = BTreeMap<String, Vec<DescribeLogDirsPartition>>;

/// What each directory holds of what is asked for.
fn held<'a>(broker: &'a Broker, wanted: Option<&[DescribableLogDirTopic]>) -> BTreeMap<&'a Path, Topics> {
    let wanted: Option<BTreeSet<(&str, i32)>> = wanted.map(|topics| {
        let named = topics.iter().flat_map(|topic| topic.partitions.iter().map(|index| (&*topic.topic, *index)));
        named.collect()
    });
    let mut dirs: BTreeMap<&Path, Topics> = BTreeMap::new();
    let mut add = |partition: &Partition, dir: Option<&Path>, described: DescribeLogDirsPartition| {
        if let Some(dir) = broker.config.log_dirs.iter().find(|known| Some(known.as_path()) == dir) {
            let topics = dirs.entry(dir).or_default();
            topics.entry(partition.id.topic.clone()).or_default().push(described);
        }
    };
    let is_wanted = |partition: &Partition| {
        let key = (partition.id.topic.as_str(), partition.id.partition.get());
        wanted.as_ref().is_none_or(|wanted| wanted.contains(&key))
    };
    // Before the partitions are read: a move that completes meanwhile must not look as if it had been abandoned.
    let moves = broker.log_dirs.relocations.all();
    let image = broker.image();
    for partition in broker.partitions.all().iter().filter(|partition| is_wanted(partition)) {
        let Some(reader) = partition.reader() else { continue };
        let tiered = TieredSize::of(&image, reader, partition.id.partition);
        let size = |of: fn(TieredSize) -> u64| i64::try_from(tiered.map_or(0, of)).unwrap_or(i64::MAX);
        let described = DescribeLogDirsPartition {
            partition_index: partition.id.partition.get(),
            partition_size: i64::try_from(reader.size().bytes).unwrap_or(i64::MAX),
            offset_lag: 0,
            is_future_key: false,
            remote_size: size(|tiered| tiered.remote_bytes),
            total_size: size(|tiered| tiered.total_bytes),
        };
        add(partition, reader.dir().parent(), described);
    }
    for moving in moves.iter().filter(|moving| is_wanted(&moving.partition)) {
        let Some(reader) = moving.partition.reader() else { continue };
        let described = DescribeLogDirsPartition {
            partition_index: moving.partition.id.partition.get(),
            partition_size: i64::try_from(moving.progress.bytes()).unwrap_or(i64::MAX),
            offset_lag: (reader.log_end().get() - moving.progress.reached().get()).max(0),
            is_future_key: true,
            ..Default::default()
        };
        add(&moving.partition, Some(&moving.to), described);
    }
    for partitions in dirs.values_mut().flat_map(BTreeMap::values_mut) {
        partitions.sort_by_key(|partition| partition.partition_index);
    }
    dirs
}
