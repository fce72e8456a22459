//! A broker keeps its session, and cannot do its work. Clients must be served again within a bound, while the fault lasts.

use std::time::Duration;

use stream_sim::random::Random;

use super::Fault;
use crate::damage::base_offset;
use crate::disk::Operation;
use crate::ledger::{PARTITIONS, Run, TOPIC, log_name, sleep_ms};
use crate::requests::{describe, fetch};
use crate::{eventually, fetch_request, within};

/// A session of 3 s, two seconds to notice, and a few timeouts of a client that tries the silent broker first.
const STALL_MAX: Duration = Duration::from_secs(15);
const WRITES_RESUME: &str = "rule 4: writes resume while the fault lasts";

impl Run {
    pub(super) async fn stall_replication(&self, fault: Fault, random: &mut Random) {
        let cluster = &self.cluster;
        let partition = *random.pick(&PARTITIONS);
        // A new replica that fetches one batch at a time can be slower than the producers.
        self.is_idle.set([true; 2]);
        cluster.wait_until_healthy().await;
        let state = cluster.wait_for_partition(TOPIC, partition, |state| state.isr.len() == 3).await;
        self.is_idle.take();
        // An active controller whose disk hangs resigns only after `hanzo.disk.timeout.ms`, which is off here.
        let spared = if fault == Fault::StalledFollower { Some(self.active_controller().await) } else { None };
        let leader = state.leader;
        let follower = state.isr.into_iter().find(|it| *it != leader && Some(*it) != spared).expect("there are three");
        let writes_resume = within(STALL_MAX, WRITES_RESUME, async {
            // For the acknowledgements that are on their way.
            sleep_ms(1_000).await;
            let end = self.ends()[partition as usize];
            eventually(WRITES_RESUME, async || self.ends()[partition as usize] > end).await;
        });
        match fault {
            Fault::SilentLeader => {
                let port = cluster.ports(leader)[0];
                cluster.set_silent(port, true);
                writes_resume.await;
                cluster.set_silent(port, false);
            }
            Fault::CutLink => {
                cluster.cut(&[leader], &[follower]);
                cluster.cut(&[follower], &[leader]);
                writes_resume.await;
                cluster.heal_network();
            }
            _ => {
                let log = log_name(partition);
                let _pause = cluster.pause_disk(follower, move |operation, path, _| {
                    operation == Operation::Write && path.to_string_lossy().contains(&log)
                });
                writes_resume.await;
            }
        }
    }

    pub(super) async fn deny_segment(&self) {
        let cluster = &self.cluster;
        // The operator rests in a lull, and so deletes and moves nothing.
        self.is_idle.set([true; 2]);
        sleep_ms(1_000).await;
        cluster.wait_until_healthy().await;
        let broker = cluster.wait_for_partition(TOPIC, 0, |_| true).await.leader;
        // Only a restart closes the file, and empties the tail cache.
        cluster.stop(&[broker]).await;
        let removable_below = self.model.borrow().removable_below(0);
        let mut closed = cluster.segments(broker, &log_name(0));
        closed.pop();
        let segment = closed.into_iter().find(|segment| base_offset(segment) >= removable_below);
        cluster.deny_file(broker, segment.as_deref());
        cluster.start(&[broker]).await;
        let Some(segment) = segment else { return };
        // It is refused if the broker has met the file already.
        super::for_at_most(2_000, self.insist_on_leader(broker, 0)).await;
        let request = fetch_request(TOPIC, 0, base_offset(&segment));
        let client = cluster.new_client();
        let mut has_failed = false;
        let read = eventually("rule 4: the segment is read", async || {
            let Ok(state) = describe(&client, TOPIC, 0).await else { return false };
            let error = fetch(&client, state.leader, &request).await.ok().map(|data| data.error_code);
            has_failed |= error == Some(stream_types::ErrorCode::KafkaStorageError.code());
            error == Some(0)
        });
        within(STALL_MAX, "rule 4: reads resume while the fault lasts", read).await;
        if has_failed {
            cluster.wait_for_problem(&["unreadable-log"]).await;
        }
        cluster.deny_file(broker, None);
    }
}
