//! Removes the replicas that an image no longer assigns to this broker.
//!
//! Their directories are renamed at once, because a new topic may need the names. Files are deleted here only if the image lists their
//! topic as deleted. Those of a reassigned partition stay until its new replicas confirm that they have the records (`reassigned.rs`).

use std::collections::HashSet;
use std::sync::Arc;

use stream_log::Log;
use stream_log::delete::{Cause, Mark};
use stream_metadata::{MetadataImage, TopicChanges, TopicImage};
use stream_types::Uuid;
use tokio::sync::oneshot;

use super::publish::{Publisher, assignment};
use crate::broker::Broker;
use crate::storage::partitions::{Partition, TopicPartitions, WorkerEvent};

/// A replica that its worker no longer writes to.
struct StoppedReplica {
    partition: Arc<Partition>,
    log: Option<Log>,
    /// What happens to its directory.
    mark: Mark,
}

impl Publisher {
    /// Stops the replicas of deleted topics and reassigned partitions, and renames their directories.
    pub(super) async fn remove_logs(
        &self,
        before: &Arc<MetadataImage>,
        image: &MetadataImage,
        changes: &TopicChanges<'_>,
    ) {
        let reassigned = self.unassign_replicas(image, changes);
        if changes.gone.is_empty() && reassigned.is_empty() {
            return;
        }

        // Collect what an undo needs while the partitions are still in the table.
        let deletions = self.broker.store.deletions(before, &changes.gone);

        let removed = self.remove_from_table(changes, reassigned);
        for topic in &changes.gone {
            self.broker.metrics.forget_topic(&topic.name);
            self.broker.history.forget_topic(&topic.name);
        }

        let stopped = stop_replicas(image, removed).await;

        let broker = Arc::clone(&self.broker);
        let remove = move || {
            // The logs accept no more records and still have their files, so an undo gets every record.
            broker.store.keep(deletions);
            retire_directories(&broker, stopped);
        };
        // The task is cancelled only when the runtime shuts down.
        let _ = tokio::task::spawn_blocking(remove).await;
    }

    /// Returns the replicas that were reassigned to other brokers, after giving them that assignment, which fails their waiting requests.
    fn unassign_replicas(&self, image: &MetadataImage, changes: &TopicChanges<'_>) -> Vec<Arc<Partition>> {
        let broker = &self.broker;
        let mut reassigned = Vec::new();
        for topic in &changes.changed {
            for (index, assigned) in &topic.partitions {
                if assigned.replicas.contains(&broker.node_id()) {
                    continue;
                }

                if let Some(partition) = broker.partitions.get(topic.id, *index) {
                    partition.assign(broker.clock.monotonic(), assignment(broker, image, topic, *index));
                    reassigned.push(partition);
                }
            }
        }
        reassigned
    }

    /// Hides the deleted topics and the `reassigned` replicas from new requests. Returns the replicas of both.
    fn remove_from_table(&self, changes: &TopicChanges<'_>, reassigned: Vec<Arc<Partition>>) -> Vec<Arc<Partition>> {
        let reassigned_topics: HashSet<Uuid> = reassigned.iter().map(|partition| partition.topic_id).collect();
        let mut removed: Vec<Arc<Partition>> = Vec::new();

        self.broker.partitions.update(|table| {
            for topic in &changes.gone {
                if let Some(partitions) = table.remove(&topic.id) {
                    removed.extend(partitions.iter().flatten().cloned());
                }
            }

            for topic in &changes.changed {
                if reassigned_topics.contains(&topic.id)
                    && let Some(partitions) = table.get_mut(&topic.id)
                {
                    *partitions = self.still_assigned(topic, partitions);
                }
            }
        });

        removed.extend(reassigned);
        removed
    }

    /// The topic's entry in the partition table, with only the replicas that stay on this broker.
    fn still_assigned(&self, topic: &TopicImage, partitions: &TopicPartitions) -> TopicPartitions {
        let is_assigned = |partition: &Arc<Partition>| {
            let assigned = topic.partition(partition.id.partition);
            assigned.is_some_and(|assigned| assigned.replicas.contains(&self.broker.node_id()))
        };
        partitions.iter().map(|slot| slot.clone().filter(is_assigned)).collect()
    }
}

/// Takes the partitions' logs from their workers.
async fn stop_replicas(image: &MetadataImage, partitions: Vec<Arc<Partition>>) -> Vec<StoppedReplica> {
    // Send every event before waiting, so that the workers run in parallel.
    let mut pending = Vec::new();
    for partition in partitions {
        let (reply, response) = oneshot::channel();
        let event = WorkerEvent::Delete { partition: Arc::clone(&partition), reply };
        // A stopping worker leaves the files. The next start finds that the topic is deleted, and removes them.
        if partition.worker.send(event).is_ok() {
            pending.push((partition, response));
        }
    }

    let deleted_topics: HashSet<Uuid> = image.deleted_topics().collect();
    let mut stopped = Vec::new();
    for (partition, response) in pending {
        let Ok(log) = response.await else { continue };

        let topic_id = partition.topic_id;
        let mark = if image.topics().by_id(topic_id).is_some() {
            Mark::Reassigned
        } else if deleted_topics.contains(&topic_id) {
            Mark::Deleted(Cause::TopicDeleted { topic_id })
        } else {
            // A topic's absence does not prove that it was deleted, so its files are kept for the operator.
            Mark::Stray
        };
        stopped.push(StoppedReplica { partition, log, mark });
    }
    stopped
}

/// Renames the replicas' directories, and removes those of deleted topics. It blocks on the disk.
fn retire_directories(broker: &Broker, replicas: Vec<StoppedReplica>) {
    let mut deleted = Vec::new();
    for StoppedReplica { partition, log, mark } in replicas {
        let dir = match broker.log_dirs.retire(&partition, log, mark) {
            Ok(Some(dir)) => dir,
            Ok(None) => continue,
            Err(error) => {
                tracing::error!(partition = %partition.id, "cannot remove the files of this deleted partition, the next start retries: {error}");
                continue;
            }
        };

        match mark {
            Mark::Deleted(_) => deleted.push(dir),
            Mark::Stray => broker.log_dirs.add_stray(dir),
            Mark::Reassigned | Mark::LastCopy => {}
        }
    }

    broker.log_dirs.remove(deleted);
}
