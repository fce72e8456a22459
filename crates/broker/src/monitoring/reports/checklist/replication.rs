//! The checklist's replicas, min ISR and racks, of the topics and of the defaults for new ones.

use std::collections::BTreeSet;

use stream_admin::checklist::Verdict;
use stream_config::FlushPolicy;
use stream_metadata::config_def::{MinInsyncReplicas, default_replication_factor, effective_topic_config};
use stream_metadata::{MetadataImage, PartitionImage, TopicImage};

use super::{Reporter, or_ok};

/// With so many replicas, voters and racks, one can fail while two acknowledge each write.
const ADVISED: usize = 3;
const SINGLE: &str = "a single broker has no other replica";

impl Reporter<'_> {
    pub(super) fn check_replicas(self, image: &MetadataImage) -> Vec<Verdict> {
        const GROW: &str = "run three nodes (docs/cluster.md#grow-from-one-broker-to-three)";
        const FLUSH: &str = "remove hanzo.flush.policy (docs/durability.md#the-fsync-policy)";
        let config = &self.broker.config;
        match image.brokers().count() {
            1 if config.flush_policy == FlushPolicy::Never => {
                let message =
                    "with hanzo.flush.policy=never, a single broker loses acknowledged records in a power loss";
                return vec![Verdict::warning(message, FLUSH)];
            }
            1 if config.backup_tail_interval.is_some() => {
                return vec![Verdict::ok("a single broker, whose second copy is its backup")];
            }
            1 => {
                let remedy = format!("turn on the continuous backup, or {GROW}");
                return vec![Verdict::warning("a single broker has the only copy of its records", remedy)];
            }
            2 => return vec![Verdict::warning("two brokers cannot keep two copies while one is down", GROW)],
            _ => {}
        }

        let mut found = Vec::new();
        if self.broker.controller.voters().len() < ADVISED {
            found.push(Verdict::warning("the metadata quorum has fewer than three voters", GROW));
        }

        let defaults = [
            ("default.replication.factor", default_replication_factor(image, &self.broker.static_config)),
            ("offsets.topic.replication.factor", config.offsets.replication_factor.into()),
            ("transaction.state.log.replication.factor", config.transactions.replication_factor.into()),
        ];
        for (key, factor) in defaults.into_iter().filter(|(_, factor)| *factor < ADVISED as i64) {
            found.push(Verdict::warning(format!("{key} is {factor}"), format!("set {key}={ADVISED} on every node")));
        }

        if let Some(topics) = self.topics_where(image, |topic| fewest_replicas(topic) < ADVISED) {
            let remedy = format!("hanzo-stream cluster reassign --replication-factor {ADVISED} --topic TOPIC");
            found.push(Verdict::warning(format!("fewer than three replicas in {topics}"), remedy));
        }
        if config.flush_policy == FlushPolicy::Never
            && let Some(topics) = self.topics_where(image, |topic| fewest_replicas(topic) == 1)
        {
            let message = format!("with hanzo.flush.policy=never, a power loss takes acknowledged records of {topics}");
            found.push(Verdict::warning(message, FLUSH));
        }
        or_ok(found, "every topic has three replicas or more, and so will new ones")
    }

    pub(super) fn check_min_isr(self, image: &MetadataImage) -> Vec<Verdict> {
        const OF_DEFAULT: &str = "hanzo-stream configs alter --all-brokers --set min.insync.replicas=2";
        const OF_TOPIC: &str = "hanzo-stream configs alter --topic TOPIC --set min.insync.replicas=2";
        const TOO_LOW: &str = "so acks=all can be acknowledged by one broker";
        const TOO_HIGH: &str = "so acks=all fails while one broker is down";
        if image.brokers().count() == 1 {
            return vec![Verdict::ok(SINGLE)];
        }

        let static_config = &self.broker.static_config;
        let default_replicas =
            usize::try_from(default_replication_factor(image, static_config)).unwrap_or(1).max(ADVISED);
        // A topic that does not exist has the defaults.
        let default = MinInsyncReplicas::of(image, static_config, "").for_replicas(default_replicas);
        let is_default_wrong = !(2..default_replicas).contains(&default);

        let mut found = Vec::new();
        if is_default_wrong {
            let effect = if default < 2 { TOO_LOW } else { TOO_HIGH };
            found.push(Verdict::warning(format!("the default min.insync.replicas is {default}, {effect}"), OF_DEFAULT));
        }

        // A wrong default is the one finding for all topics that have its value.
        let any_partition = |topic: &TopicImage, is_wrong: &dyn Fn(usize, usize) -> bool| {
            let min_isr = MinInsyncReplicas::of(image, static_config, &topic.name);
            topic.partitions.values().any(|partition| {
                let value = min_isr.for_partition(partition);
                !(is_default_wrong && value == default) && is_wrong(value, partition.replication_factor())
            })
        };

        // Without a value, it takes a third replica to raise the minimum, and the item `replicas` asks for that.
        let is_set_to_one = |topic: &TopicImage| {
            MinInsyncReplicas::of(image, static_config, &topic.name).configured.is_some()
                && any_partition(topic, &|min_isr, _| min_isr == 1)
        };
        if let Some(topics) = self.topics_where(image, is_set_to_one) {
            found.push(Verdict::warning(format!("min.insync.replicas is 1 in {topics}, {TOO_LOW}"), OF_TOPIC));
        }

        // With two replicas, no minimum both keeps two copies and lets one fail.
        let three_replicas = format!("hanzo-stream cluster reassign --replication-factor {ADVISED} --topic TOPIC");
        for (counts, remedy) in [(2..ADVISED, &*three_replicas), (ADVISED..usize::MAX, OF_TOPIC)] {
            let needs_all = |min_isr, replicas| counts.contains(&replicas) && min_isr >= replicas;
            if let Some(topics) = self.topics_where(image, |topic| any_partition(topic, &needs_all)) {
                found.push(Verdict::warning(format!("every replica must be in sync in {topics}, {TOO_HIGH}"), remedy));
            }
        }

        found.extend(self.unclean_elections(image));
        or_ok(found, "with three replicas, min.insync.replicas requires two copies, and lets one fail")
    }

    /// A wrong default is the one finding for all topics.
    fn unclean_elections(self, image: &MetadataImage) -> Option<Verdict> {
        const KEY: &str = "unclean.leader.election.enable";
        let static_config = &self.broker.static_config;
        let is_unclean =
            |topic: &str| effective_topic_config(image, static_config, topic).unclean_leader_election_enable;

        // A topic that does not exist has the defaults.
        let (scope, flag) = match is_unclean("") {
            true => ("by default".to_owned(), "--all-brokers"),
            false => (format!("in {}", self.topics_where(image, |topic| is_unclean(&topic.name))?), "--topic TOPIC"),
        };
        Some(Verdict::warning(
            format!("{KEY} is true {scope}, so a failover can lose acknowledged records"),
            format!("hanzo-stream configs alter {flag} --set {KEY}=false"),
        ))
    }

    pub(super) fn check_racks(self, image: &MetadataImage) -> Verdict {
        const REMEDY: &str = "run the brokers in three racks or zones, and set broker.rack (docs/cluster.md#racks)";
        if image.brokers().count() == 1 {
            return Verdict::ok(SINGLE);
        }

        let racks: BTreeSet<_> = image.brokers().map(|broker| broker.rack.as_deref()).collect();
        if racks.contains(&None) {
            return Verdict::warning("not every broker names its rack", REMEDY);
        }
        if racks.len() < ADVISED {
            let names = racks.into_iter().flatten().collect::<Vec<_>>().join(", ");
            return Verdict::warning(format!("the brokers are in fewer than three racks: {names}"), REMEDY);
        }

        let shares_racks = |partition: &PartitionImage| {
            let racks: BTreeSet<_> =
                partition.replicas.iter().filter_map(|id| Some(&image.broker(*id)?.rack)).collect();
            racks.len() < partition.replicas.len().min(ADVISED)
        };
        match self.topics_where(image, |topic| topic.partitions.values().any(|it| shares_racks(it))) {
            Some(topics) => Verdict::warning(
                format!("replicas of a partition share a rack in {topics}"),
                "reassign those partitions (docs/cluster.md#reassign-partitions)",
            ),
            None => Verdict::ok("the replicas of every partition are in different racks"),
        }
    }

    fn topics_where(self, image: &MetadataImage, is_meant: impl Fn(&TopicImage) -> bool) -> Option<String> {
        self.name_topics(image.topics().iter().filter(|topic| is_meant(topic)).map(|topic| &*topic.name))
    }
}

fn fewest_replicas(topic: &TopicImage) -> usize {
    topic.lowest_replication_factor().unwrap_or(0)
}
