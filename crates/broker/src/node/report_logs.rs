//! Runs the [`LogReporter`]: sends its reports to the controller, writes checkpoints, and tells the group coordinator of lost records.
//!
//! Each of these has its own task, so that a missing controller, a hung disk or a loading coordinator delays none of the others.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use stream_codec::Str;
use stream_coordinator::{GroupCommand, GroupReply, TruncatedLog};
use stream_metadata::Command;
use stream_metadata::recovery::LogReporter;
use stream_replication::Phase;
use tokio::sync::watch;

use crate::broker::Broker;
use crate::coordinators::shards::{OFFSETS_TOPIC, SHARE_STATE_TOPIC};
use crate::recovery::LostDisks;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const COORDINATOR_BACKOFF: Duration = Duration::from_millis(100);

/// Reports until the broker stops.
pub(super) async fn run(broker: Arc<Broker>) {
    let mut reporter = LogReporter::new(broker.node_id());
    let mut applied = broker.controller.follow_applied();
    let (reports, checkpoints, losses) =
        (watch::Sender::new(None), watch::Sender::new(()), watch::Sender::new(Vec::new()));
    broker.spawn("log report sender", send_reports(Arc::clone(&broker), reports.subscribe()));
    broker.spawn("election checkpoints", write_checkpoints(Arc::clone(&broker), checkpoints.subscribe()));
    broker.spawn("offset rewind", rewind_offsets(Arc::clone(&broker), losses.subscribe()));
    let (mut offsets_topic, mut share_topic) = (None, None);
    let lost_disks = Mutex::new(LostDisks::default());
    loop {
        let image = broker.image();
        let polled = reporter.poll(&image, broker.broker_epoch(), broker.log_dirs.moves(), |topic_id, index| {
            broker
                .partitions
                .get(topic_id, index)
                .filter(|partition| partition.phase() != Phase::Installing)
                .filter(|partition| !lost_disks.lock().delays_report(&broker, &image, partition))
                .map(|partition| broker.log_dirs.local_log(&**partition, partition.is_damaged()))
        });
        reports.send_replace(polled.command);
        if polled.checkpoint {
            checkpoints.send_replace(());
        }
        for (partition, loss) in polled.own_losses {
            tracing::error!(
                %partition,
                "no complete replica is available: any records from offset {0} on are lost, and committed offsets above {0} are reset to it",
                loss.end_offset
            );
        }
        // A change of the offsets topic may give this broker groups whose coordinator was down at the time of a loss.
        let previous = std::mem::replace(&mut offsets_topic, image.topic(OFFSETS_TOPIC).cloned());
        if polled.has_new_losses || previous != offsets_topic {
            losses.send_replace(truncated_logs(&reporter));
        }
        let previous = std::mem::replace(&mut share_topic, image.topic(SHARE_STATE_TOPIC).cloned());
        if polled.has_new_losses || previous != share_topic {
            broker.share_state.logs_truncated(&truncated_logs(&reporter));
        }
        tokio::select! {
            Ok(()) = applied.changed() => {}
            () = tokio::time::sleep(POLL_INTERVAL) => {}
            () = broker.stopping.requested() => return,
        }
    }
}

fn truncated_logs(reporter: &LogReporter) -> Vec<TruncatedLog> {
    let logs = reporter.losses().map(|(topic_id, partition, loss)| TruncatedLog {
        topic: Str::from(&*partition.topic),
        topic_id,
        partition: partition.partition,
        end_offset: loss.end_offset,
        leader_epoch: loss.leader_epoch,
        timestamp: loss.timestamp,
    });
    logs.collect()
}

async fn send_reports(broker: Arc<Broker>, mut reports: watch::Receiver<Option<Command>>) {
    while reports.changed().await.is_ok() {
        let Some(command) = reports.borrow_and_update().clone() else { continue };
        // The reporter repeats a report that had no effect.
        let _ = broker.controller.submit(command).await;
    }
}

async fn write_checkpoints(broker: Arc<Broker>, mut requests: watch::Receiver<()>) {
    while requests.changed().await.is_ok() {
        let broker = Arc::clone(&broker);
        // The periodic checkpoint retries, and reports errors.
        let _ = tokio::task::spawn_blocking(move || broker.log_dirs.write_checkpoints(&broker.partitions)).await;
    }
}

async fn rewind_offsets(broker: Arc<Broker>, mut losses: watch::Receiver<Vec<TruncatedLog>>) {
    while losses.changed().await.is_ok() {
        let logs = losses.borrow_and_update().clone();
        if logs.is_empty() {
            continue;
        }
        let (mut has_failed, mut has_more) = (false, false);
        for reply in broker.groups.submit_to_all(&GroupCommand::LogsTruncated(logs)) {
            let reply = reply.wait().await;
            has_failed |= reply.is_err();
            has_more |= matches!(reply, Ok(GroupReply::OffsetsRewound { has_more: true }));
        }
        if has_more || (has_failed && broker.stopping.sleep(COORDINATOR_BACKOFF).await) {
            losses.mark_changed();
        }
    }
}
