//! Which brokers hold the replicas of new partitions.
//!
//! The brokers stand in one circle in which racks alternate. Leaders go round its live brokers, and followers come
//! after their leader, in the order of [`Cost`]. Where the round begins is random, so that many small topics do not
//! all begin on one broker.
//!
//! Racks come before liveness, as in Kafka: a broker that restarts is soon back, but a partition with two replicas in
//! one rack stays so. A fenced broker is never the first replica.

use std::collections::{BTreeMap, BTreeSet};

use stream_types::{ErrorCode, NodeId};

use super::drained_brokers::undrained_brokers;
use super::replica_limit::Room;
use super::{ApiError, RandomSource};
use crate::config_def::CORDONED_KEY;
use crate::image::{BrokerRegistration, ConfigResource, MetadataImage};

/// The first round is one of this many, so that small topics with one leader do not all fail over to one broker.
const FIRST_ROUNDS: usize = 840;

/// The partitions that are to be placed.
#[derive(Clone, Copy)]
pub(super) struct Wanted {
    pub(super) partition_count: usize,
    pub(super) replication_factor: usize,
    pub(super) min_insync_replicas: usize,
    /// Whether brokers without room are used where the others are too few.
    pub(super) may_exceed_limits: bool,
}

/// What speaks against a broker as the next replica of a partition, the weightiest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Cost {
    /// It is drained or cordoned.
    pub(super) is_retired: bool,
    /// It is fenced, and either retired too, or the live replicas would not reach `min.insync.replicas` with it.
    pub(super) is_ruled_out: bool,
    pub(super) lacks_room: bool,
    /// The later partitions need its room.
    pub(super) wastes_room: bool,
    pub(super) replicas_in_rack: usize,
    pub(super) is_fenced: bool,
}

/// The brokers that are neither drained nor cordoned.
pub fn open_brokers(image: &MetadataImage) -> impl Iterator<Item = &BrokerRegistration> {
    undrained_brokers(image).filter(|broker| {
        let cordoned = image.configs().value(&ConfigResource::broker(broker.id), CORDONED_KEY);
        cordoned.is_none_or(|dirs| dirs.trim() != "*")
    })
}

/// The replicas of the new partitions, the preferred leader of each first. They are taken from `room`.
pub(super) fn place(
    image: &MetadataImage,
    random: &mut dyn RandomSource,
    wanted: Wanted,
    room: &mut Room,
) -> Result<Vec<Vec<NodeId>>, ApiError> {
    assert!(wanted.replication_factor > 0, "the caller checked the replication factor");
    let circle = Circle::new(image, random, wanted)?;

    let leaders = circle.leaders();
    let start = below(random, leaders.len() * FIRST_ROUNDS);

    let mut partitions = Vec::with_capacity(wanted.partition_count);
    let room_before = room.clone();
    for index in 0..wanted.partition_count {
        let turn = Turn {
            first_leader: start + index,
            round: start / leaders.len() + index / leaders.len(),
            partitions_left: wanted.partition_count - index,
        };
        let Some(replicas) = circle.replicas(&leaders, turn, room) else {
            let brokers = circle.seats.iter().map(|seat| seat.id);
            return Err(room_before.refusal(brokers.filter(|id| !room.has(*id)), wanted));
        };
        room.take(&replicas);
        partitions.push(replicas);
    }
    Ok(partitions)
}

/// A broker in the circle.
#[derive(Clone, Copy)]
struct Seat {
    id: NodeId,
    rack: usize,
    is_fenced: bool,
    is_retired: bool,
}

/// What differs from one partition to the next.
#[derive(Clone, Copy)]
struct Turn {
    /// Counts the partitions, from a random start.
    first_leader: usize,
    /// Counts the rounds over all leaders.
    round: usize,
    /// With this one.
    partitions_left: usize,
}

struct Circle {
    seats: Vec<Seat>,
    rack_count: usize,
    wanted: Wanted,
}

impl Circle {
    fn new(image: &MetadataImage, random: &mut dyn RandomSource, wanted: Wanted) -> Result<Circle, ApiError> {
        let mut brokers: Vec<&BrokerRegistration> = open_brokers(image).collect();
        let open: BTreeSet<NodeId> = brokers.iter().map(|broker| broker.id).collect();
        if brokers.len() < wanted.replication_factor || !brokers.iter().any(|broker| broker.is_active()) {
            brokers = image.brokers().map(|broker| &**broker).collect();
        }
        check_broker_count(&brokers, wanted.replication_factor)?;

        // Brokers without a rack share one.
        let mut racks: BTreeMap<Option<&str>, Vec<&BrokerRegistration>> = BTreeMap::new();
        for broker in brokers {
            racks.entry(broker.rack.as_deref()).or_default().push(broker);
        }
        for rack in racks.values_mut() {
            let start = below(random, rack.len());
            rack.rotate_left(start);
        }

        let mut seats = Vec::new();
        for position in 0..racks.values().map(Vec::len).max().unwrap_or_default() {
            for (rack, members) in racks.values().enumerate() {
                let Some(broker) = members.get(position) else { continue };
                let is_retired = !open.contains(&broker.id);
                seats.push(Seat { id: broker.id, rack, is_fenced: !broker.is_active(), is_retired });
            }
        }
        Ok(Circle { seats, rack_count: racks.len(), wanted })
    }

    /// The positions of the brokers that may be a first replica. There is at least one.
    fn leaders(&self) -> Vec<usize> {
        let live = (0..self.seats.len()).filter(|at| !self.seats[*at].is_fenced);
        let has_open = live.clone().any(|at| !self.seats[at].is_retired);
        live.filter(|at| !has_open || !self.seats[*at].is_retired).collect()
    }

    /// One partition's replicas; none if too few brokers have room.
    fn replicas(&self, leaders: &[usize], turn: Turn, room: &Room) -> Option<Vec<NodeId>> {
        let count = self.wanted.replication_factor;
        let mut chosen: Vec<Seat> = Vec::with_capacity(count);

        let cheapest = self.cheapest(leaders.iter().copied(), &chosen, turn, room);
        let leader = *cheapest.get(turn.first_leader.checked_rem(cheapest.len())?)?;
        chosen.push(self.seats[leader]);

        let mut previous = leader;
        while chosen.len() < count {
            let after = (1..self.seats.len()).map(|step| (previous + step) % self.seats.len());
            let cheapest = self.cheapest(after, &chosen, turn, room);

            // The second replica takes over when the leader fails, so each round chooses another one.
            let is_second = chosen.len() == 1;
            let next = *cheapest.get(if is_second { turn.round.checked_rem(cheapest.len())? } else { 0 })?;
            chosen.push(self.seats[next]);
            if is_second {
                previous = next;
            }
        }

        chosen.sort_by_key(|seat| seat.is_fenced);
        Some(chosen.iter().map(|seat| seat.id).collect())
    }

    /// Those of `positions` that may be the next replica, and have the lowest cost.
    fn cheapest(&self, positions: impl Iterator<Item = usize>, chosen: &[Seat], turn: Turn, room: &Room) -> Vec<usize> {
        let Wanted { replication_factor, min_insync_replicas, may_exceed_limits, .. } = self.wanted;
        let fenced_count = chosen.iter().filter(|seat| seat.is_fenced).count();
        let needs_live = replication_factor - fenced_count <= min_insync_replicas;
        // With more replicas than racks, those after the second still reach every rack.
        let ignores_racks = chosen.len() == 1 && replication_factor > self.rack_count;
        let needs_roomy = self.needs_roomy_broker(chosen, turn, room);

        let mut costs = Vec::new();
        for position in positions {
            let seat = self.seats[position];
            if chosen.iter().any(|other| other.id == seat.id) || !(may_exceed_limits || room.has(seat.id)) {
                continue;
            }
            let in_rack = chosen.iter().filter(|other| other.rack == seat.rack).count();
            let cost = Cost {
                is_retired: seat.is_retired,
                is_ruled_out: seat.is_fenced && (seat.is_retired || needs_live),
                lacks_room: !room.has(seat.id),
                wastes_room: needs_roomy && room.left(seat.id) < turn.partitions_left,
                replicas_in_rack: if ignores_racks { 0 } else { in_rack },
                is_fenced: seat.is_fenced,
            };
            costs.push((position, cost));
        }

        let lowest = costs.iter().map(|(_, cost)| *cost).min();
        costs.into_iter().filter(|(_, cost)| Some(*cost) == lowest).map(|(position, _)| position).collect()
    }

    /// Whether the remaining partitions fit only if the next replica goes to a broker that has room for all of them.
    /// Each partition that passes over such a broker wastes room, because it can hold only one replica of each.
    fn needs_roomy_broker(&self, chosen: &[Seat], turn: Turn, room: &Room) -> bool {
        let later = turn.partitions_left - 1;
        let left = |seat: &Seat| {
            let taken = usize::from(chosen.iter().any(|other| other.id == seat.id));
            room.left(seat.id).saturating_sub(taken).min(later)
        };
        self.seats.iter().map(left).sum::<usize>() <= later * self.wanted.replication_factor
    }
}

fn check_broker_count(brokers: &[&BrokerRegistration], replication_factor: usize) -> Result<(), ApiError> {
    let why = match brokers.len() {
        _ if !brokers.iter().any(|broker| broker.is_active()) => "none of them is available".to_owned(),
        count if count >= replication_factor => return Ok(()),
        1 => "1 broker is registered".to_owned(),
        count => format!("{count} brokers are registered"),
    };
    let message = format!("a replication factor of {replication_factor} cannot be reached: {why}");
    Err(ApiError::new(ErrorCode::InvalidReplicationFactor, message))
}

/// A random number below `bound`; 0 if there is none.
fn below(random: &mut dyn RandomSource, bound: usize) -> usize {
    let mut bytes = [0; 8];
    random.fill(&mut bytes);
    let number = u64::from_le_bytes(bytes);
    (number % bound.max(1) as u64) as usize
}
