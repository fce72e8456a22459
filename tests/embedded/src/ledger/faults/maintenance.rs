//! The operator changes the voters, upgrades the cluster, or turns a feature off and on.

use stream_client::ConfigResource;
use stream_sim::random::Random;
use stream_types::ErrorCode;

use crate::ledger::{Feature, Run, TOPIC, sleep_ms};
use crate::requests::unless;
use crate::retry;

pub(super) const TOGGLED_ON_THE_TOPIC: [Feature; 3] = [Feature::Compaction, Feature::Tiering, Feature::Deduplication];

impl Run {
    /// A node loses its vote, may restart without it, and gets it back.
    pub(super) async fn change_voters(&self, random: &mut Random) {
        let cluster = &self.cluster;
        let client = cluster.new_client();
        cluster.wait_for_quorum().await;
        let quorum = retry("rule 4: the quorum is described", async || client.describe_quorum().await).await;
        let voter = random.pick(&quorum.voters);
        cluster.note(format_args!("remove voter {}", voter.id));
        let remove = async || unless(ErrorCode::VoterNotFound, client.remove_voter(voter.id, voter.directory_id).await);
        retry("rule 4: a voter is removed", remove).await;
        self.wait_for_progress().await;
        if random.chance(500) {
            let down = [*random.pick(cluster.voters())];
            cluster.kill(&down).await;
            cluster.start(&down).await;
        }
        let add = async || unless(ErrorCode::DuplicateVoter, client.add_voter(voter.id, voter.directory_id).await);
        retry("rule 4: a voter is added", add).await;
    }

    /// The records from before the upgrade are safe once every broker has synced them. A restore may have brought level 6 back.
    pub(super) async fn upgrade(&self) {
        self.cluster.upgrade().await;
        if self.plan.has_default_policy() {
            for broker in self.cluster.brokers() {
                self.cluster.wait_for_commit_rule(*broker).await;
            }
        }
    }

    /// The backup is changed by a restart of all brokers, and so only if the step has no other fault.
    pub(super) async fn toggle_feature(&self, is_alone: bool, random: &mut Random) {
        let features = TOGGLED_ON_THE_TOPIC.into_iter().chain(is_alone.then_some(Feature::Continuous));
        let features: Vec<Feature> = features.filter(|feature| self.plan.has(*feature)).collect();
        let feature = *random.pick(&features);
        let configs = match feature {
            Feature::Compaction => ["cleanup.policy=delete", "cleanup.policy=compact,delete"],
            Feature::Tiering => [
                "remote.log.copy.disable=true local.retention.bytes=-2 local.retention.ms=-2",
                "remote.log.copy.disable=false local.retention.bytes=1",
            ],
            Feature::Deduplication => ["hanzo.dedup.id=", "hanzo.dedup.id=header:id"],
            _ => ["hanzo.backup.continuous=false", "hanzo.backup.continuous=true"],
        };
        if feature == Feature::Deduplication {
            self.model.borrow_mut().suspend_event_ids();
        }
        for config in configs {
            self.wait_for_progress().await;
            if feature == Feature::Continuous {
                self.cluster.change_settings(config);
                self.cluster.stop(self.cluster.brokers()).await;
                self.cluster.start(self.cluster.brokers()).await;
            } else {
                self.cluster.note(config);
                self.cluster.alter_config(&ConfigResource::topic(TOPIC), config).await;
            }
        }
    }

    /// Once every replica has the change, and the batches that were in flight are acknowledged.
    pub(super) async fn resume_event_ids(&self) {
        if self.plan.has(Feature::Deduplication) {
            self.cluster.wait_until_healthy().await;
            sleep_ms(1_000).await;
            self.model.borrow_mut().resume_event_ids();
        }
    }
}
