//! A broker applies a metadata image: it opens, reassigns and removes replicas.

use std::sync::Arc;

use stream_log::LogError;
use stream_metadata::BrokerRegistration;
use stream_partition::{Assignment, OpenPlan, Replica};

use super::Replication;
use super::config::Partition;
use super::oracle::Extent;
use super::process::{Hosted, Process, Token};
use super::storage_faults::{Unopened, is_readable};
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
                unproven: image
                    .topic(partition.topic())
                    .map_or(0, |topic| topic.unproven_replicas(state, &state.replicas)),
                eligible: state.eligible_or_last_known(),
                election: state.recovery.election,
                mirror: None,
            };
            if let Some((hosted, range)) = process.replicas.get(&partition).zip(self.remote_range(process, partition)) {
                hosted.replica.set_remote(range);
            }
            match process.replicas.get(&partition) {
                Some(hosted) if !hosted.replica.is_assigned(&assignment) => {
                    let effects = hosted.replica.writer().assign(self.now(process).monotonic, assignment);
                    self.carry_out(process, partition, effects);
                }
                None if process.unopened.contains_key(&partition) => {
                    drop(process.unopened[&partition].replica.writer().assign(self.now(process).monotonic, assignment));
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
        let (id, topic_id) = (partition.id(), partition.topic_id(&process.image));
        let place = process.dirs.place(&id, topic_id).expect("no directory is missing");
        let plan = OpenPlan {
            dir: place.dir,
            exists: place.exists,
            config: self.config.log_config(partition, process.node),
            flush_messages: i64::MAX,
            high_watermark: place.high_watermark,
            recovery: place.recovery,
            health: place.health,
            journal: place.journal,
            with_many: false,
        };
        let replica = Replica::new(id, topic_id, assignment);
        if let Some(range) = self.remote_range(process, partition) {
            replica.set_remote(range);
        }
        if self.config.deduplicates(partition) {
            replica.set_dedup(Some(super::dedup::config(process)));
        }
        replica.set_min_insync_replicas(self.config.min_insync_replicas);
        self.open_log(process, partition, replica, plan)
    }

    pub(super) fn open_log(
        &mut self,
        process: &mut Process,
        partition: Partition,
        replica: Replica<Token>,
        plan: OpenPlan,
    ) -> Checked {
        let (node, is_suspect) = (process.node, self.machine(process.node).has_damaged_files);
        let cut = match replica.open(&process.shared, plan.clone(), self.now(process)) {
            Ok(opened) => opened.cut,
            Err(error)
                if is_suspect && (error.is_damage() || matches!(error, LogError::EndsBelowRecoveryPoint { .. })) =>
            {
                self.note(format_args!("{partition:?}: broker {node} cannot open its log: {error}"));
                self.trace.outcome("storage/unopened");
                process.unopened.insert(partition, Unopened { replica, plan, repair: None });
                return Ok(());
            }
            Err(error) => return Err(Violation(format!("{partition:?}: broker {node} cannot open its log: {error}"))),
        };
        let mut hosted = Hosted::new(replica);
        hosted.is_damaged = hosted.reader().missing_offsets().is_some();
        promise!(
            is_suspect || !hosted.is_damaged,
            "{partition:?}: broker {node} misses {:?}",
            hosted.reader().missing_offsets()
        );
        hosted.is_unreadable = is_suspect && !is_readable(&*process.shared.disk, hosted.reader());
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
}
