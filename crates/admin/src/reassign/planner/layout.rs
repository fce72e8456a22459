//! Where the replicas are while a plan is made, and which steps are allowed.
//!
//! Brokers and partitions are named by their positions in the layout. Only [`Layout::set_replicas`] changes it, so the
//! counts always match the partitions.

use std::collections::{BTreeMap, BTreeSet};

use stream_client::Topic;

use super::{BrokerFacts, Load, PartitionSizes, Wanted};

/// The sets of partitions that are balanced, in the order of the goals. They index [`Partition::groups`].
pub(super) const TOPIC: usize = 0;
/// The partitions with one replication factor. Unless their replicas are even, the leaders cannot be: a broker that
/// holds all unreplicated partitions has to lead them.
pub(super) const SAME_FACTOR: usize = 1;
pub(super) const CLUSTER: usize = 2;

pub(super) struct Layout<'a> {
    pub(super) brokers: Vec<Broker>,
    pub(super) partitions: Vec<Partition<'a>>,
    pub(super) groups: Vec<Group>,
    pub(super) is_spreading: bool,
}

pub(super) struct Broker {
    pub(super) facts: BrokerFacts,
    pub(super) role: Role,
    rack: usize,
    pub(super) bytes: i64,
    /// What it has to copy. What it gives up is not deducted: that is deleted only after the copying.
    pub(super) copied_bytes: i64,
    pub(super) added_replicas: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Role {
    Open,
    /// It gets a replica only if the open brokers are too few.
    Spare,
    /// It neither gets nor loses a replica for the balance.
    Fenced,
    /// It is to hold nothing.
    Leaving,
}

pub(super) struct Partition<'a> {
    pub(super) topic: &'a str,
    pub(super) described: &'a stream_client::Partition,
    pub(super) size_bytes: i64,
    pub(super) factor: usize,
    pub(super) groups: [usize; 3],
    pub(super) original: Vec<usize>,
    pub(super) replicas: Vec<usize>,
    /// Whether its topic is among those that are asked for.
    pub(super) is_selected: bool,
    /// Whether it has a replica on a broker that is removed, or too many or too few.
    pub(super) must_change: bool,
    /// Whether the goals may change it.
    pub(super) may_change: bool,
}

/// Some partitions, and what each broker has of them.
pub(super) struct Group {
    /// [`TOPIC`], [`SAME_FACTOR`] or [`CLUSTER`].
    pub(super) level: usize,
    pub(super) members: Vec<usize>,
    pub(super) replicas: Vec<usize>,
    pub(super) leaders: Vec<usize>,
}

/// The position of the group of all partitions.
const ALL: usize = 0;

impl<'a> Layout<'a> {
    pub(super) fn new(
        topics: &'a [Topic],
        brokers: &[BrokerFacts],
        sizes: &PartitionSizes,
        wanted: Wanted<'_>,
    ) -> Layout<'a> {
        let brokers = all_brokers(topics, brokers, wanted);
        let positions: BTreeMap<i32, usize> = brokers.iter().zip(0..).map(|(one, at)| (one.facts.id, at)).collect();
        let mut layout = Layout { brokers, partitions: Vec::new(), groups: Vec::new(), is_spreading: wanted.spread };
        assert_eq!(layout.add_group(CLUSTER), ALL);

        let selected: BTreeSet<&String> = wanted.topics.iter().collect();
        let mut by_factor = BTreeMap::new();
        for topic in topics {
            let is_selected = selected.is_empty() || selected.contains(&topic.name);
            let of_topic = layout.add_group(TOPIC);
            for described in &topic.partitions {
                let factor = wanted.factor.filter(|_| is_selected).unwrap_or(described.replicas.len());
                let of_factor = *by_factor.entry(factor).or_insert_with(|| layout.add_group(SAME_FACTOR));
                let original: Vec<usize> = described.replicas.iter().map(|id| positions[id]).collect();
                let size = sizes.get(&topic.name).and_then(|sizes| sizes.get(&described.index));

                let is_removed = described.replicas.iter().any(|id| wanted.removed.contains(id));
                let must_change = is_selected && (is_removed || original.len() != factor);
                // Nothing can be copied from a partition without a leader, so the goals alone do not move it.
                let may_change = must_change || (is_selected && wanted.spread && described.leader >= 0);

                let partition = Partition {
                    topic: &topic.name,
                    described,
                    size_bytes: size.copied().unwrap_or(0).max(0),
                    factor,
                    groups: [of_topic, of_factor, ALL],
                    original: original.clone(),
                    replicas: Vec::new(),
                    is_selected,
                    must_change,
                    may_change,
                };

                let at = layout.partitions.len();
                for group in partition.groups {
                    layout.groups[group].members.push(at);
                }
                layout.partitions.push(partition);
                layout.set_replicas(at, original);
            }
        }
        layout
    }

    fn add_group(&mut self, level: usize) -> usize {
        let none = vec![0; self.brokers.len()];
        self.groups.push(Group { level, members: Vec::new(), replicas: none.clone(), leaders: none });
        self.groups.len() - 1
    }

    /// Gives a partition other replicas, or another order. Returns those that it had.
    pub(super) fn set_replicas(&mut self, at: usize, replicas: Vec<usize>) -> Vec<usize> {
        self.count(at, -1);
        let before = std::mem::replace(&mut self.partitions[at].replicas, replicas);
        self.count(at, 1);
        before
    }

    /// Moves one replica, which keeps its place in the order. Returns the replicas that the partition had.
    pub(super) fn move_replica(&mut self, at: usize, from: usize, to: usize) -> Vec<usize> {
        let replicas = &self.partitions[at].replicas;
        assert!(replicas.contains(&from), "only a replica can move");
        assert!(!replicas.contains(&to), "a broker holds one replica of a partition");
        self.set_replicas(at, replicas.iter().map(|broker| if *broker == from { to } else { *broker }).collect())
    }

    fn count(&mut self, at: usize, sign: isize) {
        let partition = &self.partitions[at];
        let add = |count: &mut usize| *count = count.checked_add_signed(sign).expect("it was counted before");

        for group in partition.groups {
            for broker in &partition.replicas {
                add(&mut self.groups[group].replicas[*broker]);
            }
            if let Some(leader) = partition.replicas.first() {
                add(&mut self.groups[group].leaders[*leader]);
            }
        }

        let bytes = partition.size_bytes * sign as i64;
        for replica in &partition.replicas {
            let broker = &mut self.brokers[*replica];
            broker.bytes += bytes;
            if !partition.original.contains(replica) {
                broker.copied_bytes += bytes;
                add(&mut broker.added_replicas);
            }
        }
    }

    pub(super) fn loads(&self) -> Vec<Load> {
        let all = &self.groups[ALL];
        let load =
            |at: usize| Load { replicas: all.replicas[at], leaders: all.leaders[at], bytes: self.brokers[at].bytes };
        (0..self.brokers.len()).map(load).collect()
    }

    pub(super) fn replica_count(&self, broker: usize) -> usize {
        self.groups[ALL].replicas[broker]
    }

    pub(super) fn leader_count(&self, broker: usize) -> usize {
        self.groups[ALL].leaders[broker]
    }

    /// How many replicas the broker has of each of the partition's groups.
    pub(super) fn group_counts(&self, partition: &Partition<'_>, broker: usize) -> [usize; 3] {
        partition.groups.map(|group| self.groups[group].replicas[broker])
    }

    /// The brokers that take part in the balance.
    pub(super) fn live_brokers(&self) -> Vec<usize> {
        (0..self.brokers.len()).filter(|at| self.is_live(*at)).collect()
    }

    pub(super) fn is_live(&self, broker: usize) -> bool {
        matches!(self.brokers[broker].role, Role::Open | Role::Spare)
    }

    /// How many of the partition's replicas are in the rack of `broker`, apart from the one on `except`.
    pub(super) fn in_rack(&self, partition: &Partition<'_>, broker: usize, except: usize) -> usize {
        let rack = self.brokers[broker].rack;
        partition.replicas.iter().filter(|other| **other != except && self.brokers[**other].rack == rack).count()
    }

    pub(super) fn is_below_limit(&self, broker: usize) -> bool {
        self.brokers[broker].facts.replicas_max.is_none_or(|limit| self.replica_count(broker) < limit)
    }

    pub(super) fn fits_on_disk(&self, partition: &Partition<'_>, broker: usize) -> bool {
        let Broker { facts, copied_bytes, .. } = &self.brokers[broker];
        let Some(disk) = facts.disk else { return true };
        let size = partition.size_bytes;
        size == 0
            || partition.original.contains(&broker)
            || (size <= disk.partition_bytes_max && copied_bytes + size <= disk.room_bytes)
    }

    /// Whether the replica may move without harm to the limits and the racks.
    pub(super) fn may_move(&self, partition: &Partition<'_>, from: usize, to: usize) -> bool {
        partition.may_change
            && !partition.replicas.contains(&to)
            && partition.replicas.contains(&from)
            && self.is_live(from)
            && self.brokers[to].role == Role::Open
            && self.in_rack(partition, to, from) <= self.in_rack(partition, from, from)
            && self.is_below_limit(to)
            && self.fits_on_disk(partition, to)
            && (self.is_spreading || self.is_other_choice(partition, from, to))
    }

    /// Whether the move only revises a choice that had to be made: where a new replica goes, or which old one is
    /// dropped. The leader stays, and so does a replica in sync if the other is behind.
    fn is_other_choice(&self, partition: &Partition<'_>, from: usize, to: usize) -> bool {
        let (from_id, to_id) = (self.brokers[from].facts.id, self.brokers[to].facts.id);
        let was_dropped = partition.original.contains(&to) && partition.described.isr.contains(&to_id);
        !partition.original.contains(&from) || (was_dropped && partition.described.leader != from_id)
    }

    /// Whether the move makes none of the partition's groups less even, up to but without `level`.
    pub(super) fn keeps_counts(&self, partition: &Partition<'_>, from: usize, to: usize, level: usize) -> bool {
        let mut groups = partition.groups[..level].iter().map(|group| &self.groups[*group]);
        groups.all(|group| group.replicas[from] > group.replicas[to])
    }
}

impl Partition<'_> {
    /// What the move adds to the bytes that are copied; negative if it takes a copy back. An empty partition counts
    /// as one byte, so that few of those move too.
    pub(super) fn copy_cost(&self, from: usize, to: usize) -> i64 {
        let is_copy = |broker| i64::from(!self.original.contains(&broker));
        (is_copy(to) - is_copy(from)) * (self.size_bytes + 1)
    }
}

/// The brokers by id, also those that are no longer registered but still have replicas.
fn all_brokers(topics: &[Topic], known: &[BrokerFacts], wanted: Wanted<'_>) -> Vec<Broker> {
    let mut by_id: BTreeMap<i32, BrokerFacts> = known.iter().map(|facts| (facts.id, facts.clone())).collect();
    for id in topics.iter().flat_map(|topic| &topic.partitions).flat_map(|partition| &partition.replicas) {
        by_id.entry(*id).or_insert_with(|| BrokerFacts { id: *id, is_fenced: true, ..BrokerFacts::default() });
    }

    // Brokers without a rack share one.
    let mut racks: BTreeMap<Option<String>, usize> = BTreeMap::new();
    let mut brokers = Vec::new();
    for facts in by_id.into_values() {
        let next_rack = racks.len();
        let rack = *racks.entry(facts.rack.clone()).or_insert(next_rack);
        let role = role(&facts, wanted);
        brokers.push(Broker { facts, role, rack, bytes: 0, copied_bytes: 0, added_replicas: 0 });
    }
    brokers
}

fn role(broker: &BrokerFacts, wanted: Wanted<'_>) -> Role {
    // Spreading is how a drain is taken back. But a drained broker that has also stopped is not coming back.
    if wanted.removed.contains(&broker.id) || (wanted.spread && broker.is_drained && broker.is_fenced) {
        Role::Leaving
    } else if broker.is_fenced {
        Role::Fenced
    } else if broker.is_cordoned || (broker.is_drained && !wanted.spread) {
        Role::Spare
    } else {
        Role::Open
    }
}
