//! A `read_committed` consumer that follows both partitions through the faults, with an incremental fetch session on each leader.
//! Sometimes it seeks back.

use std::collections::BTreeMap;

use stream_wire::fetch::{FetchPartition, FetchRequest, FetchTopic, ForgottenTopic};

use super::link::{Link, tolerate};
use crate::eventually;
use crate::ledger::resumption::ClientId;
use crate::ledger::{PARTITIONS, Run, TOPIC};
use crate::requests::{BY_NAME, BYTES_MAX};

struct Consumer<'a> {
    link: Link<'a>,
    positions: [i64; 2],
    /// For a response. A small limit leaves one partition out.
    bytes_max: i32,
    /// By broker.
    sessions: BTreeMap<i32, Session>,
}

#[derive(Default)]
struct Session {
    id: i32,
    epoch: i32,
    /// As the broker knows them.
    partitions: Vec<FetchPartition>,
}

impl Run {
    pub(super) async fn follow(&self) {
        self.successes.register(ClientId::Consumer);
        let mut random = self.new_random();
        let positions = self.ends().map(|end| 0.max(end - 30));
        let bytes_max = *random.pick(&[2_000, BYTES_MAX]);
        let mut consumer = Consumer { link: Link::new(self), positions, bytes_max, sessions: BTreeMap::new() };
        while self.next_turn(&mut random, 150).await {
            if random.chance(30) {
                let position = &mut consumer.positions[random.below(2) as usize];
                *position = 0.max(*position - random.below(20) as i64);
            }
            if consumer.poll().await {
                self.successes.record(ClientId::Consumer);
            }
        }
        let ends = self.ends();
        eventually("rule 4: the consumer catches up", async || {
            while consumer.poll().await {}
            consumer.positions.iter().zip(ends).all(|(position, end)| *position >= end)
        })
        .await;
    }
}

impl Consumer<'_> {
    /// Whether it has advanced.
    async fn poll(&mut self) -> bool {
        let before = self.positions;
        let mut by_leader: BTreeMap<i32, Vec<FetchPartition>> = BTreeMap::new();
        for partition in PARTITIONS {
            let Ok(state) = self.link.locate((TOPIC, partition)).await else { continue };
            by_leader.entry(state.leader).or_default().push(FetchPartition {
                partition,
                current_leader_epoch: state.leader_epoch,
                fetch_offset: self.positions[partition as usize],
                partition_max_bytes: self.bytes_max,
                ..Default::default()
            });
        }
        for (leader, partitions) in by_leader {
            self.fetch(leader, partitions).await;
        }
        self.positions != before
    }

    /// After a failure the next request opens a new session.
    async fn fetch(&mut self, leader: i32, partitions: Vec<FetchPartition>) {
        let session = self.sessions.remove(&leader).unwrap_or_default();
        let changed = partitions.iter().filter(|it| !session.partitions.contains(it)).cloned().collect();
        let known = session.partitions.iter().map(|it| it.partition);
        let forgotten = known.filter(|known| partitions.iter().all(|it| it.partition != *known)).collect();
        let mut request = FetchRequest {
            max_wait_ms: 150,
            min_bytes: 1,
            max_bytes: self.bytes_max,
            isolation_level: 1,
            session_id: session.id,
            session_epoch: session.epoch,
            topics: vec![FetchTopic { topic: TOPIC.into(), partitions: changed, ..Default::default() }],
            forgotten_topics_data: vec![ForgottenTopic {
                topic: TOPIC.into(),
                partitions: forgotten,
                ..Default::default()
            }],
            ..Default::default()
        };
        request.topics.retain(|topic| !topic.partitions.is_empty());
        request.forgotten_topics_data.retain(|topic| !topic.partitions.is_empty());
        let Ok(response) = self.link.send(leader, BY_NAME, &request).await else { return };
        let Ok(error) = self.link.classify(response.error_code) else { return };
        let _ = tolerate("Fetch", error, &[]);
        for data in response.responses.iter().flat_map(|topic| &topic.partitions) {
            let index = data.partition_index;
            assert!(
                partitions.iter().any(|it| it.partition == index),
                "rule 4: the session returns the forgotten partition {index}"
            );
            self.positions[index as usize] = self.link.receive(data, self.positions[index as usize]);
        }
        if session.epoch == 1 {
            self.link.run.reach("incremental fetch");
        }
        if response.session_id != 0 {
            self.sessions.insert(leader, Session { id: response.session_id, epoch: session.epoch + 1, partitions });
        }
    }
}
