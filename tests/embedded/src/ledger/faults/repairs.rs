//! Damage that no single intact replica repairs: in several replicas at once, or in the only one.

use stream_sim::random::Random;

use super::for_at_most;
use crate::damage::base_offset;
use crate::ledger::clients::read_log;
use crate::ledger::{Feature, PARTITIONS, Run, TOPIC, log_name, sleep_ms};
use crate::{eventually, retry};

/// More than a batch has records, so that each batch stays intact on the other replicas.
const DAMAGE_DISTANCE: i64 = 4;
/// Older ones may be about to be deleted.
const RECENT_SEGMENTS: usize = 8;

impl Run {
    /// The status must name the loss, and the command that it names must end it.
    pub(super) async fn lose_segment(&self, random: &mut Random) {
        let cluster = &self.cluster;
        let (broker, partition) = self.pick_replica(random).await;
        cluster.stop(&[broker]).await;
        let end = cluster.segments(broker, &log_name(partition)).get(1).map_or(0, |next| base_offset(next));
        let standby_start =
            || self.standby.as_ref()?.segments(1, &log_name(partition)).first().map(|it| base_offset(it));
        let copied = standby_start();
        // No report is due for records that were about to be deleted.
        let is_missed = end > 0 && !self.plan.may_delete_records();
        if cluster.remove_oldest_segment(broker, &log_name(partition)) {
            self.model.borrow_mut().partition(partition).destroyed_below = end;
            self.histories.borrow_mut()[partition as usize].forget(0..end);
        }
        cluster.start(&[broker]).await;
        if is_missed {
            cluster.wait_for_problem(&["records-lost", "damaged-log"]).await;
        }
        if is_missed && let Some(copied) = copied {
            sleep_ms(2_500).await;
            assert_eq!(standby_start(), Some(copied), "rule 2: the standby deletes the last copy");
        }
        retry("rule 4: the loss is accepted", async || {
            let report = cluster.accept_loss(TOPIC, partition, false).await;
            let mut problems = cluster.problems().await;
            problems.retain(|problem| problem.contains("records-lost") || problem.contains("damaged-log"));
            if problems.is_empty() { Ok(()) } else { Err((report, problems)) }
        })
        .await;
    }

    /// Flips a bit in another batch of each replica. Elections, a full disk and the plan's compaction go on during the repair.
    pub(super) async fn damage_replicas(&self, random: &mut Random) {
        let cluster = &self.cluster;
        let partition = *random.pick(&PARTITIONS);
        let log = log_name(partition);
        let end = self.ends()[partition as usize];
        let newest = end - 1 - random.between(0, end as u64 / 3) as i64;
        // A compacted range comes only with the whole log of an intact replica, and a reassignment may leave just two.
        let victims = if self.plan.has(Feature::Compaction) { &cluster.brokers()[..1] } else { cluster.brokers() };
        for (node, count) in victims.iter().zip(0..) {
            self.forget_ids_in_segment(*node, partition, newest - count * DAMAGE_DISTANCE);
            cluster.flip_bit(*node, &log, newest - count * DAMAGE_DISTANCE);
        }
        self.is_idle.take();
        let full = random.chance(500).then(|| *random.pick(cluster.brokers()));
        let millis = random.between(500, 2_000);
        let elections = async {
            loop {
                let _ = cluster.try_to_elect(TOPIC, partition, *random.pick(cluster.brokers())).await;
                sleep_ms(random.below(300)).await;
            }
        };
        tokio::join!(self.fill_disk(full, millis), for_at_most(2_000, elections));
        let is_healed = async || cluster.brokers().iter().all(|node| cluster.has_only_intact_batches(*node, &log));
        eventually("rule 4: the damage is found", is_healed).await;
        cluster.wait_until_healthy().await;
        self.model.borrow_mut().resume_event_ids();
    }

    /// The first replica can fill only a part of its hole until the third returns. It then leads, and must serve all of it.
    pub(super) async fn repair_partially(&self, random: &mut Random) {
        let cluster = &self.cluster;
        let partition = *random.pick(&PARTITIONS);
        let log = log_name(partition);
        // A lull also keeps the operator from draining the only intact replica.
        self.is_idle.set([true; 2]);
        sleep_ms(500).await;
        let mut brokers = cluster.brokers().to_vec();
        cluster.reassign(TOPIC, partition, &brokers).await;
        cluster.wait_for_partition(TOPIC, partition, |state| state.isr.len() == brokers.len()).await;
        cluster.wait_until_healthy().await;
        brokers.rotate_left(random.below(3) as usize);
        let [holed, damaged, intact] = brokers[..] else { return };
        cluster.stop(&[holed]).await;
        let segments = cluster.segments(holed, &log);
        let recent = segments.iter().rev().skip(1).take(RECENT_SEGMENTS).map(|it| cluster.headers(holed, it));
        let Some(headers) = recent.max_by_key(Vec::len).filter(|headers| headers.len() > 1) else {
            return cluster.start(&[holed]).await;
        };
        let offset = random.pick(&headers[1..]).1.base_offset.get();
        cluster.stop(&[intact]).await;
        self.forget_ids_in_segment(holed, partition, offset);
        self.forget_ids_in_segment(damaged, partition, offset);
        cluster.remove_segment(holed, &log, offset);
        cluster.flip_bit(damaged, &log, offset);
        cluster.start(&[holed]).await;
        sleep_ms(random.between(500, 2_000)).await;
        cluster.start(&[intact]).await;
        cluster.wait_until_healthy().await;
        cluster.elect(TOPIC, partition, holed).await;
        let read = read_log(cluster, (TOPIC, partition)).await;
        self.model.borrow_mut().read_committed(read);
        self.reach("partial repair");
        self.model.borrow_mut().resume_event_ids();
    }
}
