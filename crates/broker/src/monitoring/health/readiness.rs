//! When `/readyz` says yes. An orchestrator stops the next node then, so this one must count again:
//!
//! - It serves, has caught up with the metadata log, and has its vote if the quorum lists its node id as a voter.
//! - It is unfenced, and in the ISR of each of its partitions that has a leader, unless a reassignment adds or removes it.
//! - From then on it stays ready: the failure of another node must not take this one out of service.
//! - A node with an empty metadata log whose id no voter knows is ready while it waits, because the nodes that it waits for may be
//!   started only then. Not so if its cluster id may be a typo: the running broker would be restarted with it, and exit.
//! - After a restart with more voters, it waits for those that are running to join.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use stream_metadata::{MetadataImage, PartitionImage};
use stream_quorum::QuorumStatus;
use stream_types::{NodeId, Offset};

use super::growth;
use super::known_nodes::{self, Known};
use crate::broker::Broker;
use crate::tasks;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Each round opens a connection to every voter.
const ASK_VOTERS_INTERVAL: Duration = Duration::from_millis(500);

/// How far this node has come since its start.
#[derive(Debug, Default)]
pub(crate) struct StartProgress {
    is_unknown: AtomicBool,
    has_mismatch: AtomicBool,
    have_voters_joined: AtomicBool,
    is_serving: AtomicBool,
    is_in_quorum: AtomicBool,
    is_ready: AtomicBool,
}

impl StartProgress {
    /// Follows the start until the node is ready, whether or not it is probed meanwhile.
    pub(crate) fn watch(broker: &Arc<Broker>) -> Arc<StartProgress> {
        let progress = Arc::new(StartProgress::default());
        if !broker.controller.started_alone() {
            let (broker, progress) = (Arc::clone(broker), Arc::clone(&progress));
            tasks::spawn_draining("readiness", async move {
                let growth = async {
                    Box::pin(growth::wait_for_new_voters(&broker)).await;
                    progress.have_voters_joined.store(true, Ordering::Release);
                };
                tokio::join!(growth, progress.ask_voters(&broker), progress.wait_until_ready(&broker));
            });
        }
        progress
    }

    /// The logs are recovered and the listeners accept connections.
    pub(crate) fn set_serving(&self, broker: &Broker) {
        self.is_serving.store(true, Ordering::Release);
        if broker.controller.started_alone() {
            self.is_ready.store(true, Ordering::Release);
        }
    }

    /// Why the node is not ready, if it is not.
    pub(crate) fn obstacle(&self, broker: &Broker) -> Option<String> {
        if self.is_ready.load(Ordering::Acquire) {
            return None;
        }
        // In this order: the image of a broker that serves holds its registration.
        let is_serving = self.is_serving.load(Ordering::Acquire);
        let (node, image) = (broker.node_id(), broker.image());
        let (has_old_vote, behind) = (memberships(&broker.controller.status(), node) > 1, out_of_sync(&image, node));
        if has_old_vote || behind > 0 {
            self.is_unknown.store(false, Ordering::Release);
        }
        let is_unfenced = image.broker(node).is_some_and(|own| own.epoch == broker.broker_epoch() && own.is_active());
        let obstacle = if !is_serving && self.has_mismatch.load(Ordering::Acquire) {
            mismatch(broker)
        } else if !is_serving {
            "the quorum is being joined and the logs are being recovered".to_owned()
        } else if has_old_vote {
            "this node has a new disk and no vote in the metadata quorum yet".to_owned()
        } else if !self.is_in_quorum.load(Ordering::Acquire) {
            "this node has not caught up with an active controller yet".to_owned()
        } else if broker.config.roles.broker && !is_unfenced {
            "this broker is still fenced".to_owned()
        } else if broker.config.roles.broker && behind > 0 {
            format!("this broker is not in the ISR of {behind} of its partitions yet")
        } else if !self.have_voters_joined.load(Ordering::Acquire) {
            "the new voters have not joined yet".to_owned()
        } else {
            self.is_ready.store(true, Ordering::Release);
            return None;
        };
        (!self.is_unknown.load(Ordering::Acquire)).then_some(obstacle)
    }

    /// An empty disk does not tell a new node from a wiped one; the voters do.
    async fn ask_voters(&self, broker: &Arc<Broker>) {
        let is_empty = || broker.controller.status().log_end_offset <= Offset::ZERO;
        while is_empty() {
            let known = known_nodes::ask_voters(broker).await;
            let had_mismatch = self.has_mismatch.swap(known == Known::Mismatch, Ordering::AcqRel);
            match known {
                // Admitted meanwhile: the response may be about this very process.
                _ if !is_empty() => return,
                Known::Yes => return self.is_unknown.store(false, Ordering::Release),
                Known::Mismatch if had_mismatch => {}
                Known::Mismatch => {
                    self.is_unknown.store(false, Ordering::Release);
                    tracing::warn!("{}", mismatch(broker));
                }
                Known::No | Known::NoCluster => self.is_unknown.store(true, Ordering::Release),
                Known::Undecided => {}
            }
            if !broker.stopping.sleep(ASK_VOTERS_INTERVAL).await {
                return;
            }
        }
    }

    async fn wait_until_ready(&self, broker: &Broker) {
        let mut committed_at_start = None;
        while !self.is_ready.load(Ordering::Acquire) && broker.stopping.sleep(POLL_INTERVAL).await {
            // A restored disk claims a vote too, so the leader must confirm it, and after the own view was taken.
            let own = broker.controller.status();
            if !self.is_in_quorum.load(Ordering::Acquire)
                && let Ok(leader) = broker.controller.status_of_leader().await
            {
                let has_caught_up = own.high_watermark >= *committed_at_start.get_or_insert(leader.high_watermark);
                let is_member = [own, leader].iter().all(|status| memberships(status, broker.node_id()) == 1);
                self.is_in_quorum.store(has_caught_up && is_member, Ordering::Release);
            }
            self.obstacle(broker);
        }
    }
}

fn mismatch(broker: &Broker) -> String {
    format!(
        "the voters of cluster {} cannot be reached, and another node responds in the place of one: compare hanzo.cluster.id \
         (clusterId of the Helm chart) with the id that `hanzo-stream cluster status` prints",
        broker.image().cluster_id()
    )
}

/// How often the quorum lists a node: twice until its new disk has replaced the vote of its old one.
fn memberships(status: &QuorumStatus, node: NodeId) -> usize {
    status.voters.iter().chain(&status.observers).filter(|member| member.replica.node == node).count()
}

fn out_of_sync(image: &MetadataImage, node: NodeId) -> usize {
    let partitions = image.topics().iter().flat_map(|topic| topic.partitions.values());
    partitions.filter(|partition| must_catch_up(partition, node)).count()
}

fn must_catch_up(partition: &PartitionImage, node: NodeId) -> bool {
    partition.leader.is_some()
        && partition.replicas.contains(&node)
        && ![&partition.isr, &partition.adding_replicas, &partition.removing_replicas]
            .iter()
            .any(|ids| ids.contains(&node))
}
