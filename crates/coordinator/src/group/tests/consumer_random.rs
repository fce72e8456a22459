//! Clients of both protocols against one group, with lost responses, changing topics, compaction and reloads.
//!
//! The bench checks the machine's invariants after every step. These tests check what the clients see: no two of them use the same
//! partition, and once the faults end they share all partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use stream_codec::Str;
use stream_codec::stored::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, TopicPartition,
};
use stream_codec::stored::encode_versioned;
use stream_types::ErrorCode;

use super::bench::{Bench, Token, config};
use super::cluster::{id_of, name_of};
use crate::random::Random;
use crate::*;

const TOPICS: [&str; 3] = ["t", "u", "v"];

#[derive(Default)]
struct Client {
    is_classic: bool,
    /// Of the classic protocol: whether it lists the two assignors in the other order.
    prefers_sticky: bool,
    instance_id: Option<Str>,
    member_id: Str,
    epoch: i32,
    owned: BTreeSet<AssignedPartition>,
    /// Of the consumer protocol: the assignment that it has not applied yet, and whether it must repeat every field.
    pending: Option<BTreeSet<AssignedPartition>>,
    is_in_doubt: bool,
    /// Of the classic protocol: its next request, and the one whose response it waits for.
    next: Option<GroupCommand>,
    waits_for: Option<Token>,
}

struct World {
    bench: Bench,
    random: Random,
    clients: Vec<Client>,
    has_faults: bool,
    compacts: bool,
    mixes_assignors: bool,
}

impl World {
    fn new(seed: u64) -> World {
        let bench = Bench::new(GroupConfig { initial_rebalance_delay: Duration::ZERO, ..config() }, seed);
        bench.cluster.change(|state| {
            state.topics = TOPICS.into_iter().map(Str::from).zip([4, 3, 1]).collect();
            state.settings.assignment_interval = Duration::from_secs(seed % 2);
        });
        World {
            bench,
            random: Random::new(seed),
            clients: Vec::new(),
            has_faults: true,
            compacts: true,
            mixes_assignors: false,
        }
    }

    fn below(&mut self, bound: usize) -> usize {
        (self.random.next() % bound as u64) as usize
    }

    fn submit(&mut self, command: GroupCommand) -> (Token, Option<GroupReply>) {
        let (token, step) = self.bench.handle(command);
        let (own, others): (Vec<_>, Vec<_>) = step.replies.into_iter().partition(|(to, _)| *to == token);
        self.deliver(others);
        (token, own.into_iter().next().map(|(_, reply)| reply))
    }

    fn deliver(&mut self, replies: Vec<(Token, GroupReply)>) {
        for (token, reply) in replies {
            if let Some(number) = self.clients.iter().position(|client| client.waits_for == Some(token)) {
                self.classic_reply(number, reply);
            }
        }
    }

    fn heartbeat(&mut self, number: usize) {
        let (applies, is_lost) = (self.below(2) == 0, self.has_faults && self.below(8) == 0);
        let client = &mut self.clients[number];
        if let Some(assignment) = client.pending.take_if(|_| applies) {
            client.owned = assignment;
        }
        let is_full = client.epoch == 0 || client.is_in_doubt;
        let uses_regex = client.member_id.ends_with(['0', '1', '2', '3']);
        let mut request = ConsumerHeartbeat {
            group_id: "g".into(),
            member_id: client.member_id.clone(),
            member_epoch: client.epoch,
            instance_id: client.instance_id.clone(),
            rebalance_timeout_ms: is_full.then_some(30_000),
            topics: (is_full && !uses_regex).then(|| TOPICS.map(Str::from).into()),
            regex: (is_full && uses_regex).then(|| "[t-v]".into()),
            owned: Some(client.owned.iter().copied().collect()),
            ..ConsumerHeartbeat::default()
        };
        let reply = loop {
            match self.submit(GroupCommand::ConsumerHeartbeat(Box::new(request.clone()))).1.unwrap() {
                GroupReply::ConsumerHeartbeat(ConsumerHeartbeatReply::ResolveRegex(regex)) => {
                    assert!(request.resolved.replace(self.bench.cluster.resolve(&regex)).is_none());
                }
                reply => break reply,
            }
        };
        let client = &mut self.clients[number];
        client.is_in_doubt = is_lost;
        match reply {
            _ if is_lost => {}
            GroupReply::ConsumerHeartbeat(ConsumerHeartbeatReply::Accepted(accepted)) => {
                client.epoch = accepted.member_epoch;
                client.pending = accepted.assignment.map(BTreeSet::from_iter).or(client.pending.take());
            }
            rejected => {
                assert!(self.has_faults || client.epoch != 0, "{rejected:?}");
                (client.epoch, client.owned, client.pending) = (0, BTreeSet::new(), None);
            }
        }
    }

    /// An eager consumer: it gives up everything before it joins.
    fn join(client: &mut Client) -> GroupCommand {
        client.owned.clear();
        let subscription = ConsumerProtocolSubscription { topics: TOPICS.map(Str::from).into(), ..Default::default() };
        let metadata = encode_versioned(&subscription, 1).unwrap();
        let assignors = if client.prefers_sticky { ["sticky", "range"] } else { ["range", "sticky"] };
        GroupCommand::Join(JoinGroup {
            group_id: "g".into(),
            member_id: client.member_id.clone(),
            group_instance_id: client.instance_id.clone(),
            session_timeout_ms: 45_000,
            rebalance_timeout_ms: 30_000,
            protocol_type: "consumer".into(),
            protocols: assignors.map(|name| JoinProtocol { name: name.into(), metadata: metadata.clone() }).into(),
            requires_known_member_id: true,
            supports_skipping_assignment: true,
            ..JoinGroup::default()
        })
    }

    fn classic_request(&mut self, number: usize) {
        let client = &mut self.clients[number];
        if client.waits_for.is_some() {
            return;
        }
        let command = client.next.take().unwrap_or_else(|| {
            let (member_id, group_instance_id) = (client.member_id.clone(), client.instance_id.clone());
            GroupCommand::Heartbeat(Heartbeat {
                group_id: "g".into(),
                generation_id: client.epoch,
                member_id,
                group_instance_id,
            })
        });
        match self.submit(command) {
            (_, Some(reply)) => self.classic_reply(number, reply),
            (token, None) => self.clients[number].waits_for = Some(token),
        }
    }

    fn classic_reply(&mut self, number: usize, reply: GroupReply) {
        let all = self.all_partitions();
        let client = &mut self.clients[number];
        client.waits_for = None;
        match reply {
            GroupReply::Heartbeat(ErrorCode::None) => {}
            GroupReply::Sync(sync) if sync.error.is_none() => {
                let topics = ConsumerProtocolAssignment::from_member(sync.assignment).unwrap().assigned_partitions;
                client.owned =
                    topics.iter().flat_map(|one| one.partitions.iter().map(|n| (id_of(&one.topic), *n))).collect();
            }
            GroupReply::Join(join) if join.error.is_none() => {
                (client.member_id, client.epoch) = (join.member_id.clone(), join.generation_id);
                client.next = Some(GroupCommand::Sync(SyncGroup {
                    group_id: "g".into(),
                    generation_id: join.generation_id,
                    member_id: join.member_id,
                    group_instance_id: client.instance_id.clone(),
                    protocol_type: join.protocol_type,
                    protocol_name: join.protocol_name,
                    assignments: round_robin(&all, &join.members),
                }));
            }
            other => {
                match other {
                    GroupReply::Join(join) if join.error == ErrorCode::MemberIdRequired => {
                        client.member_id = join.member_id
                    }
                    GroupReply::Join(join) if join.error == ErrorCode::UnknownMemberId => client.member_id = Str::EMPTY,
                    GroupReply::Sync(sync) => assert_ne!(sync.error, ErrorCode::InconsistentGroupProtocol),
                    _ => {}
                }
                client.next = Some(World::join(client));
            }
        }
    }

    fn all_partitions(&self) -> BTreeSet<AssignedPartition> {
        let topics = TOPICS.iter().filter_map(|name| self.bench.cluster.topic(name));
        topics.flat_map(|(topic_id, count)| (0..count).map(move |number| (topic_id, number))).collect()
    }

    fn start_client(&mut self, instance_id: Option<Str>) {
        let mut client = Client { is_classic: self.below(2) == 0, instance_id, ..Client::default() };
        if client.is_classic {
            client.prefers_sticky = self.mixes_assignors && self.below(2) == 0;
            client.next = Some(World::join(&mut client));
        } else {
            client.member_id = self.random.uuid().into();
        }
        self.clients.push(client);
    }

    /// The client leaves or crashes. A static one may restart, with either protocol.
    fn stop_client(&mut self, number: usize) {
        let Client { is_classic, instance_id, member_id, .. } = self.clients.swap_remove(number);
        let restarts = instance_id.is_some() && self.below(2) == 0;
        if !is_classic && (restarts || self.below(3) > 0) {
            let (member_epoch, instance_id) = (if restarts { -2 } else { -1 }, instance_id.clone());
            let request =
                ConsumerHeartbeat { group_id: "g".into(), member_id, member_epoch, instance_id, ..Default::default() };
            self.submit(GroupCommand::ConsumerHeartbeat(Box::new(request)));
        } else if !restarts && self.below(3) > 0 {
            let members = vec![LeavingMember { member_id, ..LeavingMember::default() }];
            self.submit(GroupCommand::Leave(LeaveGroup { group_id: "g".into(), members }));
        }
        if restarts {
            self.start_client(instance_id);
        }
    }

    fn fault(&mut self) {
        match self.below(12) {
            0 | 1 if self.clients.len() < 5 => {
                let instance_id = (self.below(3) == 0).then(|| self.random.uuid().into());
                self.start_client(instance_id);
            }
            2 if !self.clients.is_empty() => {
                let number = self.below(self.clients.len());
                self.stop_client(number);
            }
            3 if self.compacts => {
                let (count, drops_tombstones) = (self.below(self.bench.log.len() + 1), self.below(2) == 0);
                self.bench.compact(count, drops_tombstones);
                assert!(self.bench.reload().is_empty());
                for client in self.clients.iter_mut().filter(|client| client.waits_for.is_some()) {
                    (client.waits_for, client.next) = (None, Some(World::join(client)));
                }
            }
            // The leader of a classic group would have to notice this.
            4 if self.bench.shard.consumer_group("g").is_some()
                && self.clients.iter().any(|one| !one.is_classic && one.epoch > 0) =>
            {
                self.bench.cluster.change(|state| *state.topics.get_mut("v").unwrap() += 1);
            }
            _ => {}
        }
    }

    fn round(&mut self) {
        if self.has_faults {
            self.fault();
        }
        for number in 0..self.clients.len() {
            if self.has_faults && self.below(4) == 0 {
                continue;
            }
            if self.clients[number].is_classic {
                self.classic_request(number)
            } else {
                self.heartbeat(number)
            }
            self.owned();
        }
        let until = self.bench.now.monotonic.plus(Duration::from_millis(700));
        while self.bench.now.monotonic < until {
            let step = self.bench.pass_until(until);
            self.deliver(step.replies);
        }
    }

    fn owned(&self) -> BTreeSet<AssignedPartition> {
        let mut owned = BTreeSet::new();
        for partition in self.clients.iter().flat_map(|client| &client.owned) {
            assert!(owned.insert(*partition), "two clients use {}-{}", name_of(partition.0), partition.1);
        }
        owned
    }
}

fn round_robin(all: &BTreeSet<AssignedPartition>, members: &[JoinMember]) -> Vec<SyncAssignment> {
    let assignment = |(position, member): (usize, &JoinMember)| {
        let own = all.iter().skip(position).step_by(members.len());
        let assigned_partitions =
            own.map(|(id, one)| TopicPartition { topic: name_of(*id), partitions: vec![*one] }).collect();
        let assignment =
            encode_versioned(&ConsumerProtocolAssignment { assigned_partitions, user_data: None }, 1).unwrap();
        SyncAssignment { member_id: member.member_id.clone(), assignment }
    };
    members.iter().enumerate().map(assignment).collect()
}

#[test]
fn clients_never_share_a_partition_and_end_up_with_all() {
    for seed in 0..20 {
        println!("seed {seed}");
        let mut world = World::new(seed);
        (0..200).for_each(|_| world.round());
        world.has_faults = false;
        // Long enough for the sessions of crashed clients to end.
        (0..120).for_each(|_| world.round());
        assert!(world.clients.is_empty() || world.owned() == world.all_partitions(), "seed {seed}");
    }
}

#[test]
fn no_sync_is_inconsistent_when_clients_prefer_different_assignors() {
    for seed in 0..20 {
        println!("seed {seed}");
        let mut world = World { mixes_assignors: true, ..World::new(seed) };
        (0..200).for_each(|_| world.round());
    }
}

#[test]
fn a_member_outlives_a_change_of_the_group_type_between_its_join_and_its_sync() {
    let mut world = World { has_faults: false, ..World::new(0) };
    let syncs_with = |client: &Client| match &client.next {
        Some(GroupCommand::Sync(sync)) => sync.protocol_name.clone(),
        _ => None,
    };

    // The first request of each only fetches a member id.
    for prefers_sticky in [false, true] {
        let mut client = Client { is_classic: true, prefers_sticky, ..Client::default() };
        client.next = Some(World::join(&mut client));
        world.clients.push(client);
    }
    for number in [0, 1, 0, 1] {
        world.classic_request(number);
    }
    let step = world.bench.pass_until(world.bench.now.monotonic.plus(Duration::from_secs(1)));
    world.deliver(step.replies);
    assert_eq!(syncs_with(&world.clients[1]).as_deref(), Some("range"));

    world.clients.push(Client { member_id: "new".into(), ..Client::default() });
    world.heartbeat(2);
    assert!(world.bench.shard.consumer_group("g").is_some());
    (0..40).for_each(|_| world.round());
    assert_eq!(world.owned(), world.all_partitions());

    let rejoin = World::join(&mut world.clients[1]);
    world.clients[1].next = Some(rejoin);
    world.classic_request(1);
    assert_eq!(syncs_with(&world.clients[1]).as_deref(), Some("sticky"));

    world.clients.truncate(2);
    let leave =
        ConsumerHeartbeat { group_id: "g".into(), member_id: "new".into(), member_epoch: -1, ..Default::default() };
    world.submit(GroupCommand::ConsumerHeartbeat(Box::new(leave)));
    assert!(world.bench.shard.classic_group("g").is_some());
    (0..40).for_each(|_| world.round());
    assert_eq!(world.owned(), world.all_partitions());
}

fn join(member_id: &str, topic: &str) -> ConsumerHeartbeat {
    ConsumerHeartbeat {
        group_id: "g".into(),
        member_id: member_id.into(),
        rebalance_timeout_ms: Some(30_000),
        topics: Some(vec![topic.into()]),
        owned: Some(Vec::new()),
        ..ConsumerHeartbeat::default()
    }
}

fn accepted(bench: &mut Bench, request: ConsumerHeartbeat) -> AcceptedHeartbeat {
    match bench.handle(GroupCommand::ConsumerHeartbeat(Box::new(request))).1.replies.remove(0).1 {
        GroupReply::ConsumerHeartbeat(ConsumerHeartbeatReply::Accepted(accepted)) => accepted,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_large_assignment_is_computed_outside_and_stored_once() {
    let mut bench = Bench::new(config(), 1);
    bench.cluster.change(|state| state.topics = BTreeMap::from([("t".into(), 10_001)]));
    let first = accepted(&mut bench, join("a", "t"));
    assert_eq!((first.member_epoch, first.assignment), (1, Some(Vec::new())));
    assert_eq!(accepted(&mut bench, join("b", "t")).job, None, "one job at a time");

    let store = GroupCommand::StoreAssignment(first.job.unwrap().run());
    assert_eq!(bench.handle(store.clone()).1.records.len(), 2);
    assert!(bench.handle(store).1.records.is_empty());
    let next = accepted(&mut bench, ConsumerHeartbeat { member_epoch: 1, ..join("a", "t") });
    assert_eq!((next.member_epoch, next.assignment.unwrap().len()), (2, 10_001));
    assert!(next.job.is_some(), "the second member has no target yet");
}

/// A change that does not fit one batch can be cut short by a crash.
#[test]
fn every_prefix_of_a_log_can_be_loaded() {
    let mut world = World { compacts: false, ..World::new(3) };
    (0..100).for_each(|_| world.round());
    assert!(world.bench.log.len() > 100);
    for length in 0..world.bench.log.len().min(200) {
        let mut bench = Bench::new(config(), 1);
        bench.append_unseen(world.bench.log[..length].to_vec());
        drop(bench.reload());
        assert!(bench.reload().is_empty(), "the first load has completed the change");
    }
}
