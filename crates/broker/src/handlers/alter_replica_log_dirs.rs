//! AlterReplicaLogDirs (key 34), versions 1–2.
//!
//! - Has partitions of this broker move to other log directories (KIP-113), while clients use them. The answer does not wait for that:
//!   DescribeLogDirs tells how far they are. Asked to go where it is, a partition stays.
//! - Needs Alter on the cluster.
//! - LOG_DIR_NOT_FOUND for a directory that is none of `log.dirs`, KAFKA_STORAGE_ERROR for one that has failed or lacks the room, and
//!   REPLICA_NOT_AVAILABLE for a partition that is not here: it is then created in that directory when it arrives. So is one that does
//!   not exist yet, and gets UNKNOWN_TOPIC_OR_PARTITION.
//! - INVALID_REPLICA_ASSIGNMENT for a cordoned directory.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use stream_metadata::commands::check_topic_name;
use stream_security::acl::Operation;
use stream_types::{ErrorCode, PartitionIndex, TopicPartition};
use stream_wire::alter_replica_log_dirs::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult, AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse,
};

use super::request::Request;
use crate::broker::Broker;
use crate::cordon::Cordon;
use crate::net::Pending;
use crate::storage::partitions::Partition;

/// Begins to move partitions.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: AlterReplicaLogDirsRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    let may_alter = broker.may_on_cluster(&request.session, Operation::Alter);
    // Of a partition that is named twice the last directory counts, as in Kafka.
    let mut asked: BTreeMap<&str, BTreeMap<i32, Target<'_>>> = BTreeMap::new();
    for dir in &body.dirs {
        let target = Target { name: &dir.path, dir: log_dir(broker, &dir.path) };
        for topic in &dir.topics {
            asked.entry(&topic.name).or_default().extend(topic.partitions.iter().map(|index| (*index, target)));
        }
    }
    let results = asked.into_iter().map(|(topic, partitions)| {
        let result = |(index, Target { name, dir }): (i32, Target<'_>)| {
            let error = match may_alter {
                true => dir.and_then(|dir| relocate(broker, topic, index, dir)).err().unwrap_or(ErrorCode::None),
                false => ErrorCode::ClusterAuthorizationFailed,
            };
            if error == ErrorCode::None {
                let what = format_args!("partition {topic}-{index} directory={name}");
                broker.audit.changed_at_once(&request.session, "AlterReplicaLogDirs", what);
            }
            AlterReplicaLogDirPartitionResult { partition_index: index, error_code: error.code() }
        };
        let partitions = partitions.into_iter().map(result).collect();
        AlterReplicaLogDirTopicResult { topic_name: topic.into(), partitions }
    });
    request.ready(&AlterReplicaLogDirsResponse { throttle_time_ms: 0, results: results.collect() })
}

/// A log directory that partitions are to move to, as the client names it.
#[derive(Clone, Copy)]
struct Target<'a> {
    name: &'a str,
    dir: Result<&'a Path, ErrorCode>,
}

fn log_dir<'a>(broker: &'a Broker, name: &str) -> Result<&'a Path, ErrorCode> {
    // As DescribeLogDirs names it, to the letter: tools compare the two.
    let absolute = |path: &Path| std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let to = broker.config.log_dirs.iter().find(|known| absolute(known).as_os_str() == name);
    let to = to.ok_or(ErrorCode::LogDirNotFound)?;
    if !broker.log_dirs.has(to) || broker.log_dirs.offline().iter().any(|failed| failed.path == *to) {
        return Err(ErrorCode::KafkaStorageError);
    }
    if Cordon::of(broker, &broker.image()).has(to) { Err(ErrorCode::InvalidReplicaAssignment) } else { Ok(to) }
}

fn relocate(broker: &Broker, topic: &str, index: i32, to: &Path) -> Result<(), ErrorCode> {
    let image = broker.image();
    let not_here = |error| {
        let may_arrive = matches!(error, ErrorCode::NotLeaderOrFollower | ErrorCode::UnknownTopicOrPartition);
        if may_arrive && check_topic_name(topic).is_ok() {
            broker.log_dirs.prefer(&TopicPartition::new(topic, PartitionIndex(index)), to);
        }
        if error == ErrorCode::NotLeaderOrFollower { ErrorCode::ReplicaNotAvailable } else { error }
    };
    let known = image.topic(topic).ok_or(ErrorCode::UnknownTopicOrPartition);
    let partition = known.and_then(|known| broker.partition(known, index)).map_err(not_here)?;
    let reader = partition.online_reader().map_err(not_here)?;
    if reader.dir().parent() != Some(to) && !has_room(broker, &partition, to, reader.size().bytes) {
        return Err(ErrorCode::KafkaStorageError);
    }
    broker.log_dirs.relocations.request(Arc::clone(&partition), to);
    Ok(())
}

/// Whether the log directory has room for so many bytes, as far as its file system tells.
fn has_room(broker: &Broker, partition: &Partition, to: &Path, bytes: u64) -> bool {
    let known = broker.disk_space.known().find(|(path, space, _)| *path == to && space.total_bytes > 0);
    let free =
        known.map_or(u64::MAX, |(_, space, _)| space.free_bytes.saturating_sub(broker.config.disk_floor_bytes()));
    if free < bytes {
        tracing::warn!(
            partition = %partition.id,
            "the partition is not moved to log directory {}: it has {bytes} bytes, and {free} are free there above hanzo.disk.reserve.bytes and any headroom",
            to.display()
        );
    }
    free >= bytes
}
