//! A broker applies a metadata image: it opens, reassigns and removes replicas.

use std::sync::Arc;

use stream_metadata::BrokerRegistration;
use stream_partition::{Assignment, Caretaker, OpenPlan, Replica};

use super::Replication;
use super::config::Partition;
use super::oracle::Extent;
use super::process::{Hosted, Process};
use crate::violation::{Checked, Violation, promise};

impl Replication<'_> {
    pub(super) fn apply_image(&mut self, process: &mut Process, version: usize) -> Checked {
        if Some(version) <= process.image_version {
            return Ok(());
        }
        let image = Arc::clone(self.control.image_at(version));
        let before = std::mem::replace(&mut process.image, Arc::clone(&image));
        process.image_version = Some(version);
        self.machine_mut(process.node).directories[0].image_version = Some(version);
        for &partition in self.config.partitions() {
            let state = partition.state(&image);
            let is_assigned = state.replicas.contains(&process.node);
            let assignment = Assignment {
                leader: state.leader_for(process.node, process.is_registered()),
                leader_epoch: state.leader_epoch,
                partition_epoch: state.partition_epoch,
                replicas: state.replicas.clone(),
                isr: state.isr.clone(),
                adding: state.adding_replicas.clone(),
                eligible: state.eligible_or_last_known(),
                election: state.recovery.election,
            };
            match process.replicas.get(&partition) {
                Some(hosted) if !hosted.replica.is_assigned(&assignment) => {
                    let effects = hosted.replica.writer().assign(self.now(process).monotonic, assignment);
                    self.carry_out(process, partition, effects);
                }
                None if is_assigned => self.open_replica(process, partition, assignment)?,
                _ => {}
            }
            if !is_assigned {
                self.remove_replica(process, partition)?;
            }
        }
        let is_active = |broker: &Arc<BrokerRegistration>| broker.is_active();
        if image.brokers().any(|broker| is_active(broker) && !before.broker(broker.id).is_some_and(is_active)) {
            process.proposer.review_all();
        }
        self.elect_coordinators(process);
        if process.is_registered() { self.poll_reporter(process) } else { Ok(()) }
    }

    fn open_replica(&mut self, process: &mut Process, partition: Partition, assignment: Assignment) -> Checked {
        let (node, id, topic_id) = (process.node, partition.id(), partition.topic_id(&process.image));
        let place = process.dirs.place(&id, topic_id).expect("no directory is missing");
        let plan = OpenPlan {
            dir: place.dir,
            exists: place.exists,
            config: partition.log_config(),
            flush_messages: i64::MAX,
            high_watermark: place.high_watermark,
            recovery: place.recovery,
            health: place.health,
            journal: place.journal,
            with_many: false,
        };
        let replica = Replica::new(id, topic_id, assignment);
        replica.set_replicas_min(self.config.min_insync_replicas);
        let opened = replica.open(&process.shared, plan, self.now(process));
        let cut = opened
            .map_err(|error| Violation(format!("{partition:?}: broker {node} cannot open its log: {error}")))?
            .cut;
        let hosted = Hosted::new(replica);
        let extent = Extent::of(hosted.reader());
        self.note(format_args!("{partition:?}: broker {node} opens {extent}, cut {cut:?}"));
        let durable = self.machine_mut(node).durable_ends.remove(&partition).unwrap_or_default();
        promise!(
            extent.end >= durable,
            "{partition:?}: broker {node} had synced up to {durable} and recovers {extent}"
        );
        process.replicas.insert(partition, hosted);
        Ok(())
    }

    fn remove_replica(&mut self, process: &mut Process, partition: Partition) -> Checked {
        let Some(Hosted { replica, .. }) = process.replicas.remove(&partition) else { return Ok(()) };
        self.note(format_args!("{partition:?}: broker {} removes its replica", process.node));
        self.trace.outcome("replication/replica-removed");
        self.has_destroyed_data = true;
        let (log, effects) = replica.retire();
        self.carry_out(process, partition, effects);
        process.trash.remove(vec![log.expect("the log is open").delete()?]);
        process.dirs.forget(&replica.id, replica.topic_id);
        Ok(())
    }
}
