//! Which brokers hold the replicas of new partitions.
//!
//! Brokers that are not fenced stand in one circle in which racks alternate; leaders go round it, and
//! followers come after their leader, on racks that hold the fewest replicas of the partition. Where the
//! round begins is random, so that many small topics do not all begin on one broker. Fenced brokers get
//! replicas only where the others are too few: one that restarts keeps nobody from creating topics.
//! Drained brokers come last of all.

use std::collections::BTreeMap;

use stream_types::{ErrorCode, NodeId};

use super::drained_brokers::undrained_brokers;
use super::{ApiError, RandomSource};
use crate::config_def::CORDONED_KEY;
use crate::image::{BrokerRegistration, ConfigResource, MetadataImage};

/// The first round is one of this many, so that small topics with one leader do not all fail over to one broker.
const FIRST_ROUNDS: usize = 840;

/// The replicas of `partition_count` new partitions, the preferred leader of each first.
pub(super) fn place(
    image: &MetadataImage,
    random: &mut dyn RandomSource,
    partition_count: usize,
    replication_factor: usize,
) -> Result<Vec<Vec<NodeId>>, ApiError> {
    let is_cordoned = |broker: &BrokerRegistration| {
        image.configs().value(&ConfigResource::broker(broker.id), CORDONED_KEY).is_some_and(|dirs| dirs.trim() == "*")
    };
    let mut candidates: Vec<&BrokerRegistration> =
        undrained_brokers(image).filter(|broker| !is_cordoned(broker)).collect();
    if candidates.len() < replication_factor || !candidates.iter().any(|broker| broker.is_active()) {
        candidates = image.brokers().map(|broker| &**broker).collect();
    }
    let mut racks = racks(&candidates);
    let broker_count: usize = racks.iter().map(Vec::len).sum();
    let mut fenced: Vec<NodeId> = Vec::new();
    if replication_factor > broker_count {
        fenced.extend(candidates.iter().filter(|broker| !broker.is_active()).map(|broker| broker.id));
        let registered = broker_count + fenced.len();
        if broker_count == 0 || replication_factor > registered {
            let known = if registered == 1 { "1 broker is" } else { &format!("{registered} brokers are") };
            let why =
                if broker_count == 0 { "none of them is available".to_owned() } else { format!("{known} registered") };
            return Err(ApiError::new(
                ErrorCode::InvalidReplicationFactor,
                format!("a replication factor of {replication_factor} cannot be reached: {why}"),
            ));
        }
    }
    assert!(replication_factor > 0, "the caller checked the replication factor");
    for rack in &mut racks {
        let start = below(random, rack.len());
        rack.rotate_left(start);
    }
    let walk = Walk { rack_count: racks.len(), brokers: striped(&racks) };
    let start = below(random, broker_count * FIRST_ROUNDS);
    let live = replication_factor.min(broker_count);
    let replicas = |index: usize| {
        let mut replicas = walk.replicas(start + index, start / broker_count + index / broker_count, live);
        replicas.extend(fenced.iter().cycle().skip(index % fenced.len().max(1)).take(replication_factor - live));
        replicas
    };
    Ok((0..partition_count).map(replicas).collect())
}

/// All brokers with their rack, the racks alternating for as long as they last.
fn striped(racks: &[Vec<NodeId>]) -> Vec<(usize, NodeId)> {
    let longest = racks.iter().map(Vec::len).max().unwrap_or_default();
    let mut brokers = Vec::new();
    for position in 0..longest {
        for (rack_index, rack) in racks.iter().enumerate() {
            brokers.extend(rack.get(position).map(|broker| (rack_index, *broker)));
        }
    }
    brokers
}

struct Walk {
    rack_count: usize,
    brokers: Vec<(usize, NodeId)>,
}

impl Walk {
    /// One partition's replicas: the leader, then the brokers after it, first those of racks that hold
    /// no replica yet. The second replica takes over when the leader fails, so each round over all
    /// leaders chooses another one.
    fn replicas(&self, leader: usize, round: usize, count: usize) -> Vec<NodeId> {
        let broker_count = self.brokers.len();
        let leader = leader % broker_count;
        let mut chosen = vec![self.brokers[leader]];
        let others = broker_count - 1;
        let follower = |step: usize| self.brokers[(leader + 1 + step % others) % broker_count];
        // With more replicas than racks, those after the second still reach every rack.
        let may_be_second = |step: &usize| count > self.rack_count || follower(*step).0 != chosen[0].0;
        let seconds: Vec<usize> = (0..others).filter(may_be_second).collect();
        let second = round.checked_rem(seconds.len()).map_or(0, |at| seconds[at]);
        if count > 1 {
            chosen.push(follower(second));
        }
        while chosen.len() < count {
            let racks_used = |rack: usize| chosen.iter().filter(|(used, _)| *used == rack).count();
            let next = (second..second + others)
                .map(follower)
                .filter(|candidate| !chosen.contains(candidate))
                .min_by_key(|(rack, _)| racks_used(*rack));
            chosen.push(next.expect("the caller asked for no more replicas than brokers"));
        }
        chosen.into_iter().map(|(_, broker)| broker).collect()
    }
}

/// Brokers that may take partitions, by rack; those without a rack share one.
fn racks(candidates: &[&BrokerRegistration]) -> Vec<Vec<NodeId>> {
    let mut racks: BTreeMap<Option<&str>, Vec<NodeId>> = BTreeMap::new();
    for broker in candidates.iter().filter(|broker| broker.is_active()) {
        racks.entry(broker.rack.as_deref()).or_default().push(broker.id);
    }
    racks.into_values().collect()
}

/// A random number below `bound`; 0 if there is none.
fn below(random: &mut dyn RandomSource, bound: usize) -> usize {
    let mut bytes = [0; 8];
    random.fill(&mut bytes);
    let number = u64::from_le_bytes(bytes);
    (number % bound.max(1) as u64) as usize
}
