//! Partitions whose election waits for a replica, and partitions that recently lost records.

use std::collections::BTreeMap;

use stream_client::Finding;
use stream_metadata::MetadataImage;
use stream_metadata::recovery::compare_logs;
use stream_types::{NodeId, ProblemKind};

use crate::broker::Broker;

/// How long a loss is shown: Kafka's default retention of records and of committed offsets.
const LOSS_SHOWN_MS: i64 = 7 * 24 * 60 * 60 * 1000;
const NAMES_MAX: usize = 3;

/// One problem for each awaited broker, and one note for each topic with lost records.
pub(super) fn findings(broker: &Broker, image: &MetadataImage) -> Vec<Finding> {
    let shown_from = broker.clock.wall().0.saturating_sub(LOSS_SHOWN_MS);
    let mut awaited: BTreeMap<NodeId, Vec<String>> = BTreeMap::new();
    let mut notes = Vec::new();
    for topic in image.topics().iter() {
        let mut losses = Vec::new();
        for (index, partition) in &topic.partitions {
            if let Some(loss) = partition.recovery.loss.filter(|loss| loss.timestamp.0 >= shown_from) {
                losses.push(format!("{}-{index} from offset {}", topic.name, loss.end_offset));
            }
            if partition.leader.is_some() {
                continue;
            }
            // Without any available replica there is no way to go on, and the failed broker or disk is reported already.
            let comparison = compare_logs(image, partition);
            for replica in comparison.awaited.iter().filter(|_| comparison.best.is_some()) {
                awaited.entry(*replica).or_default().push(format!("{}-{index}", topic.name));
            }
        }
        if !losses.is_empty() {
            let message = format!(
                "records may be lost, because no complete replica was left: {}; higher committed offsets were reset",
                abridge(&losses)
            );
            notes.push(Finding::new(ProblemKind::LostRecords, &*topic.name, message));
        }
    }
    let has_controller = broker.controller.status().leader.is_some();
    awaited
        .into_iter()
        .map(|(replica, partitions)| awaited_replica(image, replica, partitions, has_controller))
        .chain(notes)
        .collect()
}

fn awaited_replica(image: &MetadataImage, replica: NodeId, partitions: Vec<String>, has_controller: bool) -> Finding {
    let is_running = image.broker(replica).is_some_and(|broker| broker.is_active());
    let remedy = if is_running { "repair its disk" } else { "start it" };
    // Without a controller no election is possible, and the broker may be running and merely unable to register.
    let advice = if has_controller {
        format!("{remedy}, or accept their loss with 'hanzo-stream cluster elect-leaders --unclean --all-topics'")
    } else {
        "it can return once a majority of the voters is connected".to_owned()
    };
    let message = format!(
        "waiting for broker {replica}, which may have the latest records of {}; {advice}",
        abridge(&partitions)
    );
    Finding::new(ProblemKind::AwaitedReplica, replica.to_string(), message).with_partitions(partitions)
}

fn abridge(names: &[String]) -> String {
    match names.split_at_checked(NAMES_MAX) {
        Some((shown, rest)) if !rest.is_empty() => format!("{} and {} more", shown.join(", "), rest.len()),
        _ => names.join(", "),
    }
}
