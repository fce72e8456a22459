//! The object store: why requests fail, and which tasks are behind.

use std::time::Duration;

use stream_client::Finding;
use stream_metadata::MetadataImage;
use stream_store::Task;

use crate::broker::Broker;

/// Problems that one broker reports. Its log has the others.
const PROBLEMS_MAX: usize = 10;
/// A task that is at least this far behind is shown.
const LAG_MIN: Duration = Duration::from_secs(60);

pub(super) fn findings(broker: &Broker, image: &MetadataImage) -> Vec<Finding> {
    let Some(store) = &broker.store.client else { return Vec::new() };
    let (node, url, problems) = (broker.node_id(), store.url(), store.problems());
    let mut findings = vec![Finding::note("store", url.to_string(), format!("the object store is {url}"))];
    if image.is_clone() {
        let message = format!(
            "this cluster is a clone: it reads {url}, and takes no backups, tiers nothing and archives nothing"
        );
        findings.push(Finding::note("store-clone", url.to_string(), message));
    }
    if let Some(more) = problems.len().checked_sub(PROBLEMS_MAX).filter(|more| *more > 0) {
        let message = format!("broker {node} has {more} more problems with the object store: see its log");
        findings.push(Finding::note("store", node.to_string(), message));
    }
    for problem in problems.into_iter().take(PROBLEMS_MAX) {
        findings.push(Finding::problem(problem.kind, problem.name, format!("broker {node}: {}", problem.message)));
    }
    for task in Task::WRITERS {
        let lag = store.lag(task, broker.clock.wall());
        if lag >= LAG_MIN {
            let (task, minutes) = (task.name(), lag.as_secs() / 60);
            let message = format!("broker {node}: {task} uploads to the object store are {minutes} min behind");
            findings.push(Finding::note("store-lag", format!("{node}:{task}"), message));
        }
    }
    findings
}
