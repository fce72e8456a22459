//! Faults that last for a while, and end by themselves.

use std::time::Duration;

use stream_scheduler::FileFault;
use stream_sim::random::Random;
use tokio::time::Instant;

use super::{Fault, for_at_most};
use crate::disk::{FailingOpens, Operation};
use crate::ledger::{Feature, PARTITIONS, Run, TOPIC, sleep_ms};

/// Longer than a broker's session.
const OUTAGE_MILLIS_MAX: u64 = 5_000;
/// One broker has no session to lose, and this outlasts its clients' timeouts.
const LONE_OUTAGE_MILLIS_MAX: u64 = 2_500;
const SLOW_SYNC_MAX: Duration = Duration::from_millis(300);
/// Below and above the limits at which a broker distrusts its clock.
const CLOCK_LEADS_MS: [u64; 3] = [2_000, 90_000, 7_200_000];

impl Run {
    pub(super) async fn disturb(&self, fault: Fault, random: &mut Random) {
        let cluster = &self.cluster;
        let broker = *random.pick(cluster.brokers());
        let node = *random.pick(&cluster.nodes());
        let others: Vec<i32> = cluster.nodes().into_iter().filter(|other| *other != node).collect();
        let millis = random.below(if others.is_empty() { LONE_OUTAGE_MILLIS_MAX } else { OUTAGE_MILLIS_MAX });
        match fault {
            Fault::StalledDisk => {
                cluster.note(format_args!("the disk of {broker} stalls"));
                let _pause = cluster.pause_disk(broker, |operation, path, _| {
                    operation == Operation::Write && path.to_string_lossy().contains(TOPIC)
                });
                sleep_ms(millis).await;
            }
            Fault::SlowDisk => {
                cluster.note(format_args!("the disk of {node} is slow"));
                cluster.set_sync_latency(node, SLOW_SYNC_MAX);
                sleep_ms(millis).await;
                cluster.set_sync_latency(node, Duration::from_millis(self.plan.settings.sync_ms_max));
            }
            Fault::FullDisk => self.fill_disk(Some(broker), millis).await,
            Fault::FailedOpen => self.fail_opens(node, millis / 2, random).await,
            Fault::Freeze => {
                cluster.freeze(node);
                sleep_ms(millis).await;
                cluster.thaw(node);
            }
            Fault::Isolation | Fault::OneWayCut => {
                match fault {
                    Fault::Isolation => cluster.isolate(node),
                    _ => cluster.cut(&[node], &[*random.pick(&others)]),
                }
                sleep_ms(millis).await;
                cluster.heal_network();
            }
            Fault::SilentPort => {
                let port = *random.pick(&cluster.ports(node));
                cluster.set_silent(port, true);
                sleep_ms(millis).await;
                cluster.set_silent(port, false);
            }
            Fault::WrongClock => self.set_clock_ahead(node, *random.pick(&CLOCK_LEADS_MS), millis / 2).await,
            other => unreachable!("{other:?} is no disturbance"),
        }
    }

    /// Each appends records that the other lacks, at the same offsets. It ends before either leaves the ISR.
    pub(super) async fn alternate_leaders(&self, random: &mut Random) {
        let cluster = &self.cluster;
        let controller = self.active_controller().await;
        let partition = *random.pick(&PARTITIONS);
        let state = cluster.wait_for_partition(TOPIC, partition, |_| true).await;
        let mut rivals: Vec<i32> = state.replicas.into_iter().filter(|broker| *broker != controller).take(2).collect();
        rivals.sort_by_key(|broker| *broker != state.leader);
        let [first, second] = rivals[..] else { return };
        self.is_idle.take();
        cluster.cut(&[first], &[second]);
        cluster.cut(&[second], &[first]);
        for leader in [first, second, first] {
            for_at_most(500, self.insist_on_leader(leader, partition)).await;
            sleep_ms(random.below(500)).await;
        }
        cluster.heal(&rivals, &rivals);
    }

    pub(super) async fn disturb_store(&self, fault: Fault, random: &mut Random) {
        let fault = if fault == Fault::HangingStore {
            FileFault::Hangs
        } else {
            FileFault::Fails { one_in: *random.pick(&[1, 3, 20]) }
        };
        let millis = random.below(LONE_OUTAGE_MILLIS_MAX);
        self.cluster.note(format_args!("the store {fault:?} for {millis} ms"));
        // A failed read stays in the status until its consumer retries, or for three minutes, and the sampling consumer does not retry.
        self.reads_the_past.set(false);
        sleep_ms(100).await;
        stream_scheduler::set_file_fault(&self.store(), Some(fault));
        sleep_ms(millis).await;
        stream_scheduler::set_file_fault(&self.store(), None);
        self.reads_the_past.set(true);
        // A backoff that doubles is about as long as all the failures before it.
        self.store_recovers_at.set(Instant::now() + Duration::from_millis(2 * millis));
    }

    /// No file of the broker can grow for this long.
    pub(super) async fn fill_disk(&self, broker: Option<i32>, millis: u64) {
        let Some(broker) = broker else { return };
        self.cluster.set_disk_full(broker, true);
        sleep_ms(millis).await;
        self.cluster.set_disk_full(broker, false);
        self.forget_unsaved_event_ids();
    }

    async fn fail_opens(&self, node: i32, millis: u64, random: &mut Random) {
        let cluster = &self.cluster;
        let per_mille = *random.pick(&[0, 20, 200, 1_000]);
        cluster.set_failing_opens(node, Some(FailingOpens::new(self.new_random(), per_mille)));
        sleep_ms(millis).await;
        cluster.set_failing_opens(node, None);

        if cluster.has_failed_open(node) {
            self.reach("failed open");
        }
        // The broker treats it as a full disk.
        self.forget_unsaved_event_ids();
    }

    /// Tiering frees a full disk even though the event ids of the deleted segments cannot be saved.
    pub(super) fn forget_unsaved_event_ids(&self) {
        if self.plan.has(Feature::Tiering) {
            self.model.borrow_mut().forget_event_ids();
        }
    }

    async fn set_clock_ahead(&self, node: i32, lead_ms: u64, millis: u64) {
        {
            let mut model = self.model.borrow_mut();
            model.latest_clock = model.latest_clock.max(stream_client::wall_millis() + (lead_ms + millis) as i64 + 100);
            model.suspend_event_ids();
        }
        self.cluster.set_clock_lead(node, Duration::from_millis(lead_ms));
        sleep_ms(millis).await;
        self.cluster.set_clock_lead(node, Duration::ZERO);
    }
}
