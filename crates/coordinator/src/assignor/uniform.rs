//! The uniform assignor.
//!
//! 1. Members keep the partitions that they had and still subscribe to.
//! 2. Each free partition goes to its least loaded subscriber.
//! 3. The most loaded member gives a partition to the least loaded one that can take it, while they differ by two or more.
//!
//! With equal subscriptions the loads differ by at most one, and no balanced assignment moves fewer partitions.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use super::{GroupSpec, Partitions};

/// Bounds the search for moves, which can be quadratic when subscriptions differ. The assignment is valid wherever it stops.
const FAILED_LOOKUPS_MAX: usize = 20_000_000;

pub(super) fn assign(spec: &GroupSpec) -> Vec<Partitions> {
    let mut state = State { spec, members: vec![Holdings::default(); spec.members.len()], failed_lookups: 0 };
    let is_taken = state.keep_previous();
    state.assign_free(&is_taken);
    while state.balance() {}
    let partitions = |holdings: Holdings| {
        let topics = holdings.by_topic.into_iter().flat_map(|(topic, mut partitions)| {
            partitions.sort_unstable();
            partitions.into_iter().map(move |partition| (spec.topics[topic].0, partition))
        });
        topics.collect()
    };
    state.members.into_iter().map(partitions).collect()
}

struct State<'a> {
    spec: &'a GroupSpec,
    members: Vec<Holdings>,
    failed_lookups: usize,
}

#[derive(Clone, Default)]
struct Holdings {
    /// No list is empty. The partition that was added last is given away first.
    by_topic: BTreeMap<usize, Vec<i32>>,
    load: usize,
    /// The topic at which the next search for a move starts, so that moves spread over the topics.
    next_topic: usize,
}

impl Holdings {
    fn add(&mut self, topic: usize, partition: i32) {
        self.by_topic.entry(topic).or_default().push(partition);
        self.load += 1;
    }

    fn take(&mut self, topic: usize) -> i32 {
        let partitions = self.by_topic.get_mut(&topic).expect("the member holds the topic");
        let partition = partitions.pop().expect("no list is empty");
        if partitions.is_empty() {
            self.by_topic.remove(&topic);
        }
        self.load -= 1;
        self.next_topic = topic + 1;
        partition
    }
}

impl State<'_> {
    /// Returns for each topic which partitions have an owner.
    fn keep_previous(&mut self) -> Vec<Vec<bool>> {
        let topics = &self.spec.topics;
        let mut is_taken: Vec<Vec<bool>> = topics.iter().map(|(_, count)| vec![false; (0..*count).len()]).collect();
        for (member, holdings) in self.members.iter_mut().enumerate() {
            for (topic_id, partition) in self.spec.members[member].previous.iter() {
                let Ok(topic) = topics.binary_search_by_key(topic_id, |(id, _)| *id) else { continue };
                let slot = usize::try_from(*partition).ok().and_then(|index| is_taken[topic].get_mut(index));
                if let Some(slot @ false) = slot
                    && self.spec.topics_of(member).binary_search(&topic).is_ok()
                {
                    *slot = true;
                    holdings.add(topic, *partition);
                }
            }
        }
        is_taken
    }

    fn assign_free(&mut self, is_taken: &[Vec<bool>]) {
        let subscribers = self.spec.subscribers();
        let mut topics: Vec<usize> = (0..is_taken.len()).filter(|topic| is_taken[*topic].contains(&false)).collect();
        // Topics with few subscribers leave the least choice.
        topics.sort_by_key(|topic| subscribers[*topic].len());
        for topic in topics {
            let mut by_load: BinaryHeap<_> =
                subscribers[topic].iter().map(|member| Reverse((self.members[*member].load, *member))).collect();
            for (partition, _) in (0..).zip(&is_taken[topic]).filter(|(_, is_taken)| !**is_taken) {
                let Some(mut least) = by_load.peek_mut() else { break };
                let Reverse((load, member)) = &mut *least;
                self.members[*member].add(topic, partition);
                *load += 1;
            }
        }
    }

    /// Lets each member give partitions away until it cannot. Returns whether any moved, which may allow further moves.
    fn balance(&mut self) -> bool {
        let mut by_load: BTreeSet<(usize, usize)> =
            self.members.iter().enumerate().map(|(member, holdings)| (holdings.load, member)).collect();
        let mut donors = by_load.clone();
        let mut has_moved = false;
        while let Some((donor_load, donor)) = donors.pop_last() {
            let Some((receiver, topic)) = self.find_move(donor, &by_load) else { continue };
            let receiver_load = self.members[receiver].load;
            let partition = self.members[donor].take(topic);
            self.members[receiver].add(topic, partition);
            for (member, old_load) in [(donor, donor_load), (receiver, receiver_load)] {
                for set in [&mut by_load, &mut donors] {
                    set.remove(&(old_load, member));
                    set.insert((self.members[member].load, member));
                }
            }
            has_moved = true;
        }
        has_moved
    }

    /// The least loaded member that should take a partition from `donor`, and the partition's topic.
    fn find_move(&mut self, donor: usize, by_load: &BTreeSet<(usize, usize)>) -> Option<(usize, usize)> {
        let Holdings { by_topic, load, next_topic } = &self.members[donor];
        for (_, receiver) in by_load.iter().take_while(|(other_load, _)| other_load + 1 < *load) {
            if self.failed_lookups > FAILED_LOOKUPS_MAX {
                return None;
            }
            for (topic, _) in by_topic.range(*next_topic..).chain(by_topic.range(..*next_topic)) {
                if self.spec.topics_of(*receiver).binary_search(topic).is_ok() {
                    return Some((*receiver, *topic));
                }
                self.failed_lookups += 1;
            }
        }
        None
    }
}
