//! Asks the leaders of partitions that were reassigned to other brokers whether this broker may delete its logs
//! (`stream_partition::ReassignedLog`).

use std::sync::Arc;
use std::time::Duration;

use stream_log::LogError;
use stream_log::delete::Cause;
use stream_partition::{Confirmation, ReassignedLog, ReassignedState};
use tokio::task::spawn_blocking;

use crate::broker::Broker;
use crate::replication::leader_logs::{self, Query};

const INTERVAL: Duration = Duration::from_millis(500);

/// Runs until the broker stops.
pub(super) async fn watch(broker: Arc<Broker>) {
    while broker.stopping.sleep(INTERVAL).await {
        let logs = broker.log_dirs.reassigned();
        if logs.is_empty() {
            continue;
        }
        let shared = Arc::clone(&broker);
        let prepare =
            move || logs.into_iter().filter_map(|log| query(&shared, &log).map(|query| (log, query))).collect();
        // These threads end early only with the runtime.
        let queries: Vec<(ReassignedLog, Query)> = spawn_blocking(prepare).await.unwrap_or_default();
        let (responses, shared) = (leader_logs::request(&broker, queries.clone()).await, Arc::clone(&broker));
        let _ = spawn_blocking(move || {
            responses.iter().for_each(|(log, query, response)| apply(&shared, log, query, response.confirmation()));
            queries.iter().for_each(|(log, _)| shared.log_dirs.unconfirmed(log));
        })
        .await;
    }
}

fn query(broker: &Broker, log: &ReassignedLog) -> Option<Query> {
    let image = broker.image();
    let batch = match image.topics().by_id(log.topic_id).is_none()
        && image.deleted_topics().any(|id| id == log.topic_id)
    {
        true => broker.log_dirs.delete_reassigned(log, Cause::TopicDeleted { topic_id: log.topic_id }).map(|()| None),
        false => broker.log_dirs.batch_to_confirm(log),
    };
    let batch = batch.inspect_err(|error| report(log, error)).ok().flatten();
    let query = batch.and_then(|batch| Query::new(&image, log.topic_id, log.partition, Some(batch)));
    if query.is_none() {
        broker.log_dirs.unconfirmed(log);
    }
    query
}

fn apply(broker: &Broker, log: &ReassignedLog, query: &Query, confirmation: Confirmation) {
    match broker.log_dirs.confirmed(log, query.leader, confirmation) {
        Ok(Some(kept)) => tracing::error!(
            "a partition was reassigned to other brokers, and its leader, broker {}, lacks records that this broker has: they are kept in {}",
            query.leader,
            kept.display()
        ),
        Ok(None) => {}
        Err(error) => report(log, &error),
    }
}

/// Once, though it is retried.
fn report(log: &ReassignedLog, error: &LogError) {
    if log.state == ReassignedState::New {
        tracing::warn!("the log of a reassigned partition stays in {} for now: {error}", log.dir.display());
    }
}
