//! A group whose members come, stall and go. As the standard's aggregator, each member writes a total of what it has read, and commits
//! its offset in the same transaction. Otherwise it only commits.
//!
//! A total names the range that it covers. Processing was exactly-once if the committed totals of a partition follow each other without a
//! gap or an overlap, and end at the group's offset.

use std::ops::Range;

use stream_sim::random::Random;
use stream_types::ErrorCode;

use super::commits::Commit;
use super::link::Link;
use super::member::{Member, SESSION_TIMEOUT_MS};
use super::read_log;
use super::transactional::{LONG_TIMEOUT_MS, SHORT_TIMEOUT_MS, Transactional};
use crate::ledger::model::TotalsModel;
use crate::ledger::resumption::ClientId;
use crate::ledger::{Feature, PARTITIONS, Run, TOPIC, sleep_ms};
use crate::{eventually, retry};

pub(super) const MEMBERS: &str = "aggregators";
pub(in crate::ledger) const TOTALS: &str = "totals";

/// One process of the application.
struct Instance<'a> {
    number: u64,
    random: Random,
    member: Member<'a>,
    /// Started on first use, and again after an error.
    producer: Option<Transactional<'a>>,
}

impl Run {
    pub(super) async fn run_member(&self, number: u64) {
        self.successes.register(ClientId::Member(number));
        let mut instance = Instance { number, random: self.new_random(), member: Member::new(self), producer: None };
        while self.next_turn(&mut instance.random, 300).await {
            self.poll_group(&mut instance).await;
            if instance.random.chance(30) {
                let member = std::mem::replace(&mut instance.member, Member::new(self));
                // Or else it has crashed.
                if instance.random.chance(700) {
                    member.leave().await;
                }
                sleep_ms(instance.random.below(1_000)).await;
            }
        }
        let ends = self.ends();
        eventually("rule 4: the group catches up", async || {
            self.poll_group(&mut instance).await;
            let commits = &self.model.borrow().commits;
            PARTITIONS
                .iter()
                .zip(ends)
                .all(|(partition, end)| commits.get(&(MEMBERS, *partition)).unwrap_or(&0) >= &end)
        })
        .await;
        instance.member.leave().await;
    }

    pub(in crate::ledger) async fn audit_totals(&self) {
        if !self.plan.has(Feature::Aggregator) {
            return;
        }
        let model = self.model.borrow().totals.clone();
        let totals = read_log(&self.cluster, (TOTALS, 0)).await.values;
        for (offset, (total, is_committed)) in &model.ended {
            assert_eq!(totals.get(offset), is_committed.then_some(total), "rule 3: the total at offset {offset}");
        }
        let mut positions = model.starts;
        for (offset, total) in totals.range(model.first_offset..) {
            let (partition, range): (usize, Range<i64>) =
                serde_json::from_str(total).expect("rule 1: a total is intact");
            assert_eq!(range.start, positions[partition], "rule 3: not exactly once: {total} at offset {offset}");
            positions[partition] = range.end;
        }
        assert_eq!(self.stable_positions().await, positions, "rule 3: the offsets are committed with their totals");
    }

    /// After a procedure that, by the manual, does not keep the totals and the offsets together.
    pub(in crate::ledger) async fn restart_totals(&self) {
        if self.plan.has(Feature::Aggregator) {
            let first_offset = read_log(&self.cluster, (TOTALS, 0)).await.offsets.end;
            let starts = self.stable_positions().await;
            let ended = self.model.borrow().totals.ended.clone();
            self.model.borrow_mut().totals = TotalsModel { first_offset, starts, ended };
        }
    }

    async fn stable_positions(&self) -> [i64; 2] {
        self.leader_epochs.take();
        let mut link = Link::new(self);
        let mut fetch = async || Some([link.fetch_position(MEMBERS, 0).await?, link.fetch_position(MEMBERS, 1).await?]);
        retry("rule 4: the offsets become stable", async || fetch().await.ok_or(())).await
    }

    async fn poll_group<'a>(&'a self, instance: &mut Instance<'a>) {
        instance.member.poll().await;
        // There can be more members than partitions.
        if instance.member.generation > 0 && instance.member.positions.is_empty() {
            self.successes.record(ClientId::Member(instance.number));
        }

        for (partition, known) in instance.member.positions.clone() {
            let link = &mut instance.member.link;
            let position = if known.is_some() { known } else { link.fetch_position(MEMBERS, partition).await };
            let Some(start) = position else { continue };
            if known.is_none() {
                // A commit of an earlier owner may have taken effect without a response.
                self.model.borrow_mut().committed(MEMBERS, partition, start);
            }
            let end = link.consume(partition, start).await;
            let is_done = start == end || Box::pin(self.process_range(instance, partition, start..end)).await;
            instance.member.positions.insert(partition, is_done.then_some(end));
            if is_done {
                self.successes.record(ClientId::Member(instance.number));
            }
        }
    }

    /// Whether the offset was committed.
    async fn process_range<'a>(&'a self, instance: &mut Instance<'a>, partition: i32, range: Range<i64>) -> bool {
        let Instance { number, random, member, producer } = instance;
        self.stall(random).await;
        let commit = Commit {
            member_id: &member.id,
            generation: member.generation,
            ..Commit::new(MEMBERS, (TOPIC, partition), range.end)
        };
        if !self.plan.has(Feature::Aggregator) {
            return member.link.commit(MEMBERS, &commit).await.is_ok();
        }
        let id = format!("aggregator-{number}");
        let timeout_ms = if *number == 1 { SHORT_TIMEOUT_MS } else { LONG_TIMEOUT_MS };
        let producer = match producer {
            Some(producer) => producer,
            None => producer.insert(Transactional::init(self, &id, timeout_ms).await),
        };
        let total = serde_json::json!([partition, range]).to_string();
        let result = self.write_total(producer, total, &commit, random).await;
        if result.is_err() {
            *producer = Transactional::init(self, &id, timeout_ms).await;
        }
        result == Ok(true)
    }

    async fn write_total(
        &self,
        producer: &mut Transactional<'_>,
        total: String,
        commit: &Commit<'_>,
        random: &mut Random,
    ) -> Result<bool, ErrorCode> {
        let mut batch = producer.batch((TOTALS, 0));
        batch.push(stream_client::wall_millis(), None, Some(total.as_bytes()), &[]);
        let offset = producer.send((TOTALS, 0), &batch.build().expect("one record makes a batch")).await?;
        self.model.borrow_mut().totals.ended.insert(offset, (total.clone(), false));
        producer.send_offset(commit).await?;
        self.stall(random).await;
        let is_committed = random.chance(850);
        producer.end(is_committed).await?;
        if is_committed {
            let mut model = self.model.borrow_mut();
            model.totals.ended.insert(offset, (total, true));
            model.committed(MEMBERS, commit.route.1, commit.offset);
        }
        Ok(is_committed)
    }

    /// Sometimes for so long that another member takes over.
    async fn stall(&self, random: &mut Random) {
        if !self.is_over.get() && random.chance(40) {
            sleep_ms(random.between(SESSION_TIMEOUT_MS, 2 * SESSION_TIMEOUT_MS)).await;
        }
    }
}
