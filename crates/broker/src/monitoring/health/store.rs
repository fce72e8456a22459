//! The object store: why requests fail, and which tasks are behind.

use std::time::Duration;

use stream_client::Finding;
use stream_metadata::MetadataImage;
use stream_metadata::config_def::MinInsyncReplicas;
use stream_store::{StoreError, Task};
use stream_store_logic::tier::{ObjectName, PartitionKey};
use stream_types::ProblemKind;

use super::backup::slow_link;
use crate::broker::Broker;
use crate::recovery::tiered_loss::segment_remedy;

/// Problems that one broker reports. Its log has the others.
const PROBLEMS_MAX: usize = 10;
/// A task that is at least this far behind is shown.
const LAG_MIN: Duration = Duration::from_secs(60);

pub(super) fn findings(broker: &Broker, image: &MetadataImage) -> Vec<Finding> {
    let Some(store) = &broker.store.client else { return Vec::new() };
    let (node, url, problems) = (broker.node_id(), store.url(), store.problems());
    let lag_ms = store.last_success_age().map(|age| age.as_millis() as u64);
    let mut findings = vec![Finding {
        lag_ms,
        ..Finding::new(ProblemKind::Store, url.to_string(), format!("the object store is {url}"))
    }];
    findings.extend(store.inaccessible_for().and_then(|duration| failover(broker, image, duration)));
    if image.is_clone() {
        let message = format!(
            "this cluster is a clone: it reads {url}, and takes no backups, tiers nothing and archives nothing"
        );
        findings.push(Finding::new(ProblemKind::StoreClone, url.to_string(), message));
    }
    if let Some(more) = problems.len().checked_sub(PROBLEMS_MAX).filter(|more| *more > 0) {
        let message = format!("broker {node} has {more} more problems with the object store: see its log");
        findings.push(Finding::new(ProblemKind::Store, node.to_string(), message));
    }
    for problem in problems.into_iter().take(PROBLEMS_MAX) {
        let remedy = remedy(broker, &problem.error).map(|remedy| format!("; {remedy}")).unwrap_or_default();
        findings.push(Finding::new(problem.kind, problem.name, format!("broker {node}: {}{remedy}", problem.message)));
    }
    for task in Task::WRITERS {
        let lag = store.lag(task, broker.clock.wall());
        if lag >= LAG_MIN {
            // The backup's own finding has its cause.
            let cause = if task == Task::Tier { slow_link(broker, |topic| image.is_tiered(topic)) } else { None };
            let cause = cause.unwrap_or_default();
            let (task, minutes) = (task.name(), lag.as_secs() / 60);
            let message = format!("broker {node}: {task} uploads to the object store are {minutes} min behind{cause}");
            findings.push(Finding::new(ProblemKind::StoreLag, format!("{node}:{task}"), message));
        }
    }
    findings
}

/// Says that the cluster can do without this broker. Only the status knows whether the others reach the store.
fn failover(broker: &Broker, image: &MetadataImage, inaccessible_for: Duration) -> Option<Finding> {
    let node = broker.node_id();
    let voters = broker.controller.voters();
    if voters.contains_key(&node) && voters.len() < 3 {
        return None;
    }

    for topic in image.topics().iter() {
        let needed = MinInsyncReplicas::of(image, &broker.static_config, &topic.name);
        let mut own = topic.partitions.values().filter(|partition| partition.replicas.contains(&node));
        if own.any(|partition| {
            partition.isr.iter().filter(|other| **other != node).count() < needed.for_partition(partition)
        }) {
            return None;
        }
    }

    let message = format!("other brokers are in sync with every partition of broker {node}, and could lead them");
    let lag_ms = Some(inaccessible_for.as_millis() as u64);
    Some(Finding { lag_ms, ..Finding::new(ProblemKind::StoreFailover, node.to_string(), message) })
}

/// For a tiered object that the broker does not repair by itself.
fn remedy(broker: &Broker, error: &StoreError) -> Option<String> {
    let (StoreError::NotFound { key } | StoreError::Lost { key, .. } | StoreError::Damaged { key, .. }) = error else {
        return None;
    };
    let (owner, object) = PartitionKey::of_object(key)?;
    let partition = broker.partitions.get(owner.topic_id, owner.partition)?;

    let ObjectName::Segment(id) = object else {
        return Some(format!(
            "unless the broker rebuilds it in a moment, put the object back, or else run 'hanzo-stream cluster \
             accept-loss {} --dry-run'",
            partition.id
        ));
    };
    let is_unreadable = match error {
        // A missing index is rebuilt first, and no consumer needs the state.
        StoreError::NotFound { .. } => *key == owner.log(&id),
        StoreError::Lost { .. } => *key != owner.state(&id),
        // The segment's other batches can still be read.
        _ => false,
    };
    (is_unreadable && id.base < partition.reader()?.local_start())
        .then(|| segment_remedy(&partition.id, id.base..id.end))
}
