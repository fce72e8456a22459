//! Which brokers are to have which partitions. What is where it may stay does not move.

use std::collections::BTreeMap;

use stream_client::{Broker, NewReplicas, Reassignment, Topic};

use super::successors::Successors;

/// How the error ends when the brokers are too few.
pub const TOO_FEW_BROKERS_ADVICE: &str = "choose another --replication-factor";

/// What is asked for.
pub(super) struct Wanted<'a> {
    /// Only these topics; none for all.
    pub(super) topics: &'a [String],
    /// Replicas of each partition; as many as there are if nothing is said.
    pub(super) factor: Option<usize>,
    /// Brokers that are to have none.
    pub(super) removed: &'a [i32],
    /// Brokers that were drained earlier: they get replicas only where the others are too few.
    pub(super) drained: &'a [i32],
}

/// A partition that gets other replicas.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Move {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// Its replicas.
    pub from: Vec<i32>,
    /// Its target replicas, the preferred leader first.
    pub to: Vec<i32>,
    is_taken_back: bool,
    /// Nobody leads it.
    is_offline: bool,
}

impl Move {
    pub(super) fn taken_back(moving: Reassignment) -> Move {
        let Reassignment { topic, partition, replicas, adding, .. } = moving;
        let to = replicas.iter().copied().filter(|replica| !adding.contains(replica)).collect();
        Move { topic, partition, from: replicas, to, is_taken_back: true, is_offline: false }
    }

    /// A reassignment in progress, with its target unchanged.
    pub(super) fn continued(moving: &Reassignment) -> Move {
        let (topic, from) = (moving.topic.clone(), moving.replicas.clone());
        Move { topic, partition: moving.partition, from, to: target(moving), is_taken_back: false, is_offline: false }
    }

    /// Whether the broker gets a replica, or keeps one because the reassignment is cancelled.
    pub(super) fn assigns_to(&self, broker: i32) -> bool {
        self.to.contains(&broker) && (self.is_taken_back || !self.from.contains(&broker))
    }

    /// A partition that moves, if nobody leads it.
    pub fn stuck(moving: &Reassignment, topics: &[Topic]) -> Option<Move> {
        let topic = topics.iter().find(|topic| topic.name == moving.topic)?;
        let is_offline = topic.partition(moving.partition)?.leader < 0;
        let from = moving.replicas.iter().copied().filter(|replica| !moving.adding.contains(replica)).collect();
        let (topic, to) = (moving.topic.clone(), moving.replicas.clone());
        is_offline.then_some(Move { topic, partition: moving.partition, from, to, is_taken_back: false, is_offline })
    }

    /// Whether it is to get a replica, and there is none to copy it from.
    pub fn is_stuck(&self) -> bool {
        self.is_offline && self.to.iter().any(|replica| !self.from.contains(replica))
    }

    pub(super) fn request(&self) -> NewReplicas {
        let replicas = (!self.is_taken_back).then(|| self.to.clone());
        NewReplicas { topic: self.topic.clone(), partition: self.partition, replicas }
    }
}

/// During a reassignment Metadata lists the old and the new replicas together. A plan starts from the target instead.
pub(super) fn assume_completed(topics: &mut [Topic], reassignments: &[Reassignment]) {
    let by_partition: BTreeMap<(&str, i32), &Reassignment> =
        reassignments.iter().map(|moving| ((moving.topic.as_str(), moving.partition), moving)).collect();
    for topic in topics {
        for partition in &mut topic.partitions {
            if let Some(moving) = by_partition.get(&(topic.name.as_str(), partition.index)) {
                partition.replicas = target(moving);
            }
        }
    }
}

/// Takes `removed` out of the replicas that the cluster is adding to its own topics. For when no broker can replace them:
/// the topics grow again when one joins.
pub(super) fn cancel_growth(topics: &mut [Topic], reassignments: &[Reassignment], removed: &[i32]) -> Vec<Move> {
    let mut moves = Vec::new();
    for moving in reassignments.iter().filter(|moving| moving.removing.is_empty()) {
        let is_cancelled = |id: &i32| removed.contains(id) && moving.adding.contains(id);
        if let Some(topic) = topics.iter_mut().find(|topic| topic.name == moving.topic && grows_with_cluster(topic))
            && let Some(partition) = topic.partitions.iter_mut().find(|partition| partition.index == moving.partition)
            && partition.replicas.iter().any(is_cancelled)
        {
            partition.replicas.retain(|id| !is_cancelled(id));
            moves.push(Move { to: partition.replicas.clone(), ..Move::continued(moving) });
        }
    }
    moves
}

fn grows_with_cluster(topic: &Topic) -> bool {
    topic.is_internal || topic.name == "_schemas"
}

fn target(moving: &Reassignment) -> Vec<i32> {
    moving.replicas.iter().copied().filter(|replica| !moving.removing.contains(replica)).collect()
}

/// What each broker has when all is done.
#[derive(Default)]
struct Load {
    replicas: usize,
    preferred: usize,
}

/// The partitions that have to move, by topic and number. New replicas go to the broker that has the fewest, on a rack that the
/// partition is not on yet; of the replicas of a partition that moves, the one that leads the fewest becomes its preferred leader.
/// `brokers` are those that serve: what another has stays there, unless that is to go.
pub(super) fn plan(topics: &[Topic], brokers: &[Broker], wanted: &Wanted<'_>) -> Result<Vec<Move>, String> {
    let mut loads: BTreeMap<i32, Load> = BTreeMap::new();
    let free: Vec<i32> = brokers.iter().map(|broker| broker.id).filter(|id| !wanted.removed.contains(id)).collect();
    let rack_of = |id: i32| brokers.iter().find(|broker| broker.id == id).and_then(|broker| broker.rack.as_deref());
    let (mut moving, mut successors) = (Vec::new(), Successors::default());
    for topic in topics {
        let is_meant = wanted.topics.is_empty() || wanted.topics.contains(&topic.name);
        for partition in &topic.partitions {
            let factor = wanted.factor.filter(|_| is_meant).unwrap_or(partition.replicas.len());
            let stay: Vec<i32> = partition.replicas.iter().copied().filter(|id| !wanted.removed.contains(id)).collect();
            for id in &stay {
                loads.entry(*id).or_default().replicas += 1;
            }
            if is_meant && (stay.len() != partition.replicas.len() || stay.len() != factor) {
                moving.push((topic, partition, factor, stay));
            } else if let Some(first) = partition.replicas.first() {
                loads.entry(*first).or_default().preferred += 1;
                successors.add(&partition.replicas);
            }
        }
    }
    let mut moves = Vec::with_capacity(moving.len());
    for (topic, partition, factor, mut to) in moving {
        while to.len() > factor {
            // The leader stays, and whoever has every record: first go those that are away, and those that are behind.
            let others = (0..to.len()).filter(|at| to[*at] != partition.leader);
            let worth = |at: &usize| {
                let load = loads.get(&to[*at]).map_or(0, |load| load.replicas);
                let in_rack = to.iter().filter(|id| rack_of(**id) == rack_of(to[*at])).count();
                let succeeds = successors.count(to[0], to[*at]);
                (!free.contains(&to[*at]), !partition.isr.contains(&to[*at]), in_rack, load, succeeds)
            };
            let Some(most) = others.max_by_key(worth) else { break };
            if let Some(load) = loads.get_mut(&to.remove(most)) {
                load.replicas -= 1;
            }
        }
        while to.len() < factor {
            let racks: Vec<Option<&str>> = to.iter().map(|id| rack_of(*id)).collect();
            let shared = |id: i32| racks.iter().filter(|rack| **rack == rack_of(id)).count();
            let others = free.iter().copied().filter(|id| !to.contains(id));
            let held = |id: i32| loads.get(&id).map_or(0, |load| load.replicas);
            let succeeds = |id: i32| to.first().map(|leader| successors.count(*leader, id));
            let cost = |id: &i32| (wanted.drained.contains(id), shared(*id), held(*id), succeeds(*id), *id);
            let Some(next) = others.min_by_key(cost) else {
                let (name, serving) = (&topic.name, if free.len() == 1 { "broker is" } else { "brokers are" });
                return Err(format!(
                    "topic {name} cannot have {factor} replicas: {} {serving} available; {TOO_FEW_BROKERS_ADVICE}",
                    free.len()
                ));
            };
            to.push(next);
            loads.entry(next).or_default().replicas += 1;
        }
        let preferred = |at: &usize| (!free.contains(&to[*at]), loads.get(&to[*at]).map_or(0, |load| load.preferred));
        let fewest = (0..to.len()).min_by_key(preferred);
        if let Some(fewest) = fewest {
            to[..=fewest].rotate_right(1);
            loads.entry(to[0]).or_default().preferred += 1;
        }
        successors.choose(&mut to);
        let (topic, from) = (topic.name.clone(), partition.replicas.clone());
        let is_offline = partition.leader < 0;
        moves.push(Move { topic, partition: partition.index, from, to, is_taken_back: false, is_offline });
    }
    moves.sort_by(|one, other| (&one.topic, one.partition).cmp(&(&other.topic, other.partition)));
    Ok(moves)
}

/// Moves replicas from the brokers that have most to those that have fewest, until all have as many; then balances the preferred leaders
/// and their successors.
pub(super) fn spread(topics: &[Topic], brokers: &[Broker], only: &[String]) -> Vec<Move> {
    let mut moves: Vec<(Move, i32)> = Vec::new();
    for topic in topics.iter().filter(|topic| only.is_empty() || only.contains(&topic.name)) {
        moves.extend(topic.partitions.iter().map(|partition| {
            let (from, to) = (partition.replicas.clone(), partition.replicas.clone());
            let (topic, partition, leader) = (topic.name.clone(), partition.index, partition.leader);
            (Move { topic, partition, from, to, is_taken_back: false, is_offline: leader < 0 }, leader)
        }));
    }
    let rack_of = |id: i32| brokers.iter().find(|broker| broker.id == id).and_then(|broker| broker.rack.as_deref());
    let held = |id: i32| moves.iter().filter(|(one, _)| one.to.contains(&id)).count();
    let mut loads: BTreeMap<i32, usize> = brokers.iter().map(|broker| (broker.id, held(broker.id))).collect();
    while let Some((free, fewest)) = loads.iter().min_by_key(|(_, load)| **load).map(|(id, load)| (*id, *load)) {
        let mut fuller: Vec<(usize, i32)> = loads.iter().map(|(id, load)| (*load, *id)).collect();
        fuller.retain(|(load, _)| *load > fewest + 1);
        fuller.sort_unstable_by(|one, other| other.cmp(one));
        let from = fuller.into_iter().find_map(|(_, full)| {
            let may_move = |one: &&mut (Move, i32)| {
                let is_shared = |id: &i32| *id != full && rack_of(*id).is_some() && rack_of(*id) == rack_of(free);
                let to = &one.0.to;
                to.contains(&full) && !to.contains(&free) && !to.iter().any(is_shared)
            };
            let movable = moves.iter_mut().filter(may_move);
            let (chosen, _) = movable.min_by_key(|(one, leader)| (one.from != one.to, *leader == full))?;
            chosen.to.iter_mut().filter(|id| **id == full).for_each(|id| *id = free);
            Some(full)
        });
        let Some(full) = from else { break };
        *loads.entry(full).or_default() -= 1;
        *loads.entry(free).or_default() += 1;
    }
    let mut moves: Vec<Move> = moves.into_iter().map(|(one, _)| one).collect();
    balance_leaders(&mut moves, brokers);
    balance_successors(&mut moves);
    moves.retain(|one| one.from != one.to);
    moves.sort_by(|one, other| (&one.topic, one.partition).cmp(&(&other.topic, other.partition)));
    moves
}

/// Reorders replicas until no preferred leader has two partitions more than one of its followers. No data is copied for it.
fn balance_leaders(partitions: &mut [Move], brokers: &[Broker]) {
    let led_by = |id: i32| partitions.iter().filter(|one| one.to.first() == Some(&id)).count();
    let mut counts: BTreeMap<i32, usize> = brokers.iter().map(|broker| (broker.id, led_by(broker.id))).collect();
    let mut is_balanced = false;
    while !is_balanced {
        is_balanced = true;
        for Move { to, .. } in &mut *partitions {
            let Some(most) = to.first().and_then(|leader| counts.get(leader)).copied() else { continue };
            let replicas = to.iter().enumerate().filter_map(|(at, id)| Some((*counts.get(id)?, at)));
            let Some((fewest, at)) = replicas.min().filter(|(fewest, _)| fewest + 1 < most) else { continue };
            counts.extend([(to[0], most - 1), (to[at], fewest + 1)]);
            to[..=at].rotate_right(1);
            is_balanced = false;
        }
    }
}

/// Reorders followers until the partitions of each leader fail over evenly. Every change narrows a difference, so this ends.
fn balance_successors(partitions: &mut [Move]) {
    let mut successors = Successors::default();
    partitions.iter().for_each(|one| successors.add(&one.to));
    let mut has_changed = true;
    while std::mem::take(&mut has_changed) {
        for one in &mut *partitions {
            has_changed |= successors.improve(&mut one.to);
        }
    }
}

#[cfg(test)]
mod tests {
    use stream_client::Partition;
    use stream_types::Uuid;

    use super::*;

    fn topic(name: &str, replicas: &[&[i32]]) -> Topic {
        let partition = |(index, replicas): (i32, &&[i32])| Partition {
            index,
            leader: replicas.first().copied().unwrap_or(-1),
            leader_epoch: 0,
            replicas: replicas.to_vec(),
            isr: replicas.to_vec(),
            offline: vec![],
        };
        let partitions = (0..).zip(replicas).map(partition).collect();
        Topic { name: name.to_owned(), id: Uuid::ZERO, is_internal: false, error_code: 0, partitions }
    }

    fn brokers(racks: &[Option<&str>]) -> Vec<Broker> {
        let broker = |(id, rack): (i32, &Option<&str>)| Broker {
            id,
            host: "localhost".to_owned(),
            port: 9092,
            rack: rack.map(str::to_owned),
        };
        (1..).zip(racks).map(broker).collect()
    }

    fn replicas(moves: &[Move]) -> Vec<Vec<i32>> {
        moves.iter().map(|one| one.to.clone()).collect()
    }

    #[test]
    fn after_a_cluster_has_grown_everybody_leads_as_much() {
        let topics = [topic("a", &[&[1], &[1], &[1]]), topic("b", &[&[1], &[1], &[1]])];
        let wanted = Wanted { topics: &[], factor: Some(3), removed: &[], drained: &[] };
        let moves = plan(&topics, &brokers(&[None; 3]), &wanted).unwrap();
        for broker in 1..=3 {
            assert_eq!(moves.iter().filter(|one| one.to[0] == broker).count(), 2, "{moves:?}");
        }
        assert!(moves.iter().all(|one| one.to.len() == 3));
    }

    #[test]
    fn what_is_as_it_is_to_be_does_not_move() {
        let topics = [topic("a", &[&[1, 2], &[2, 3]]), topic("b", &[&[3]])];
        let moved = |wanted: &Wanted<'_>| replicas(&plan(&topics, &brokers(&[None; 3]), wanted).unwrap());
        assert_eq!(moved(&Wanted { topics: &[], factor: None, removed: &[], drained: &[] }), Vec::<Vec<i32>>::new());
        assert_eq!(moved(&Wanted { topics: &[], factor: Some(2), removed: &[], drained: &[] }), [vec![3, 1]]);
        assert_eq!(
            moved(&Wanted { topics: &["a".to_owned()], factor: Some(1), removed: &[], drained: &[] }),
            [vec![1], vec![2]]
        );
    }

    #[test]
    fn who_has_every_record_keeps_its_replica() {
        let mut topics = [topic("a", &[&[1, 2, 3], &[2, 3, 1]])];
        topics[0].partitions[0].isr = vec![1, 3];
        let mut serving = brokers(&[None; 3]);
        serving.pop();
        let moves =
            plan(&topics, &serving, &Wanted { topics: &[], factor: Some(2), removed: &[], drained: &[] }).unwrap();
        assert_eq!(moves[0].to.iter().max(), Some(&2), "broker 3 does not serve: {moves:?}");
        assert!(moves.iter().all(|one| !one.to.contains(&3)), "{moves:?}");
    }

    #[test]
    fn a_broker_that_goes_leaves_its_replicas_to_others() {
        let topics = [topic("a", &[&[1, 4], &[2, 3], &[4, 2]])];
        let mut serving = brokers(&[None; 4]);
        let wanted = Wanted { topics: &[], factor: None, removed: &[4], drained: &[] };
        let moves = plan(&topics, &serving, &wanted).unwrap();
        assert_eq!(moves.iter().map(|one| one.partition).collect::<Vec<_>>(), [0, 2]);
        assert!(moves.iter().all(|one| !one.to.contains(&4) && one.to.len() == 2), "{moves:?}");
        serving.truncate(1);
        let error = plan(&topics, &serving, &wanted).unwrap_err();
        assert_eq!(error, "topic a cannot have 2 replicas: 1 broker is available; choose another --replication-factor");
        // One that is only away keeps what it has.
        assert_eq!(plan(&topics, &serving, &Wanted { removed: &[], ..wanted }), Ok(vec![]));
    }

    #[test]
    fn what_no_broker_can_be_copied_from_is_stuck() {
        let mut topics = [topic("a", &[&[4], &[1, 4], &[4, 1]])];
        topics[0].partitions[0].leader = -1;
        topics[0].partitions[2].leader = -1;
        let mut serving = brokers(&[None; 4]);
        serving.pop();
        let stuck = |factor| {
            let moves = plan(&topics, &serving, &Wanted { topics: &[], factor, removed: &[4], drained: &[] }).unwrap();
            moves.iter().filter(|one| one.is_stuck()).map(|one| one.partition).collect::<Vec<_>>()
        };
        assert_eq!(stuck(None), [0, 2]);
        // The last one only loses a replica.
        assert_eq!(stuck(Some(1)), [0]);
    }

    #[test]
    fn replicas_are_on_different_racks_while_there_are_any() {
        let racks = [Some("a"), Some("a"), Some("b"), Some("b")];
        let topics = [topic("t", &[&[1], &[3], &[2], &[4]])];
        for one in plan(&topics, &brokers(&racks), &Wanted { topics: &[], factor: Some(2), removed: &[], drained: &[] })
            .unwrap()
        {
            let on_a = one.to.iter().filter(|id| **id <= 2).count();
            assert_eq!(on_a, 1, "{one:?}");
        }
    }

    #[test]
    fn a_new_broker_gets_its_share() {
        let topics = [topic("a", &[&[1, 2, 3], &[2, 3, 1], &[3, 1, 2], &[1, 2, 3]])];
        let moves = spread(&topics, &brokers(&[None; 4]), &[]);
        assert_eq!(moves.len(), 3);
        assert!(moves.iter().all(|one| one.to.contains(&4)), "{moves:?}");
        let new_leaders = moves.iter().filter(|one| one.to[0] != one.from[0]).map(|one| (one.from[0], one.to[0]));
        assert_eq!(new_leaders.collect::<Vec<_>>(), [(1, 4)], "each broker leads one partition");
        assert_eq!(replicas(&spread(&topics, &brokers(&[None; 3]), &[])), [[1, 3, 2]], "only a successor changes");
        // Racks stay apart.
        let topics = [topic("b", &[&[1, 2], &[1, 2], &[1, 2], &[1, 2]])];
        let moves = spread(&topics, &brokers(&[Some("a"), Some("b"), Some("a")]), &[]);
        assert_eq!(replicas(&moves), [[2, 3], [3, 2]]);
    }
}
