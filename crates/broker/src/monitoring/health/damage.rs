//! Damaged logs, open or not, records that they have lost or wait for, and checkpoint files that were damaged at startup.

use stream_client::Finding;
use stream_log::{LogError, Unknown};
use stream_metadata::MetadataImage;
use stream_replication::Phase;
use stream_types::ProblemKind;

use crate::broker::Broker;

pub(super) fn findings(broker: &Broker, _: &MetadataImage) -> Vec<Finding> {
    let node = broker.node_id();
    let mut findings = Vec::new();
    for partition in broker.partitions.all().iter() {
        let id = &partition.id;
        let lost = partition.reader().map(|reader| reader.unacknowledged_losses()).unwrap_or_default();
        if !lost.is_empty() {
            let ranges: Vec<String> =
                lost.iter().map(|lost| format!("{} to {}", lost.start, lost.end.plus(-1))).collect();
            let message = format!(
                "{id} has lost its records at offsets {}: no copy had them, so consumers skip them; acknowledge it with \
                 'hanzo-stream cluster accept-loss {id}'",
                ranges.join(", ")
            );
            findings.push(Finding::new(ProblemKind::RecordsLost, format!("{node}:{id}"), message));
        }
        let (phase, obstacles) = partition.recovery(|state| (state.phase(), state.obstacles.clone()));
        let obstacles: String = obstacles.iter().map(|obstacle| format!("{obstacle}; ")).collect();
        let force = format!("'hanzo-stream cluster accept-loss {id} --force'");
        if let Phase::Diverged { offset, .. } = phase {
            let message = format!(
                "broker {node} has committed records of {id} from offset {offset} on that the leader lacks, and keeps them; \
                 {obstacles}to go on with the leader's log and set these records aside, run {force}"
            );
            findings.push(Finding::new(ProblemKind::ReplicaDiverged, format!("{node}:{id}"), message));
        }
        let unknown = partition.reader().map(|reader| reader.unknown()).filter(|it| *it != Unknown::default());
        let unknown = unknown.map(|unknown| format!("it does not know {unknown}"));
        let reason = match (partition.damage(), unknown) {
            (Some(damage), Some(unknown)) => Some(format!("{damage}; {unknown}")),
            (damage, unknown) => damage.map(String::from).or(unknown),
        };
        let Some(reason) = reason else {
            // A log that does not open is a problem of its own, and no backup would help.
            if phase.delays_leadership() && partition.unopened().is_none() {
                let message = format!(
                    "{id} waits on broker {node} for records that its backup may have; {obstacles}it serves once that has been \
                     read; to go on without them, run {force}"
                );
                findings.push(Finding::new(ProblemKind::AwaitedBackup, format!("{node}:{id}"), message));
            }
            continue;
        };
        let remedy = match partition.reader() {
            Some(_) if phase.delays_leadership() => {
                format!("{obstacles}it serves once its backup has been read; to go on without that, run {force}")
            }
            Some(_) if !partition.is_damaged() => format!(
                "{obstacles}uploads wait for that state from tiered storage; if it is lost, run \
                 'hanzo-stream cluster accept-loss {id} --dry-run'"
            ),
            Some(_) => {
                format!("{obstacles}if no copy has the records, run 'hanzo-stream cluster accept-loss {id} --dry-run'")
            }
            None => format!(
                "{obstacles}if it stays offline, stop the broker and run 'hanzo-stream repair-log {id} --config FILE --dry-run'"
            ),
        };
        let message = format!("broker {node} has a damaged log of {id}: {reason}; {remedy}");
        findings.push(Finding::new(ProblemKind::DamagedLog, format!("{node}:{id}"), message));
    }
    let note = |(index, error): (usize, &LogError)| {
        let message = format!("broker {node} ignored a damaged checkpoint file at startup: {error}; check its disk");
        Finding::new(ProblemKind::CheckpointDamaged, format!("{node}:{index}"), message)
    };
    findings.extend(broker.log_dirs.damaged_checkpoints().iter().enumerate().map(note));
    findings
}
