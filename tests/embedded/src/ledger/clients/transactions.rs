//! Producers whose transactions overlap in the topic, and who stall, crash and are replaced.
//!
//! Some transactions also commit an offset with their number as its metadata. That must be visible exactly if their records are, and it
//! tells a producer how the commit of its crashed predecessor has ended.

use std::time::Duration;

use stream_sim::random::Random;
use stream_types::ErrorCode;
use tokio::time::timeout;

use super::TOTALS;
use super::commits::Commit;
use super::transactional::{GIVEN_UP, LONG_TIMEOUT_MS, SHORT_TIMEOUT_MS, Transactional};
use crate::ledger::model::{Fate, Record};
use crate::ledger::resumption::ClientId;
use crate::ledger::{Feature, PARTITIONS, Run, TOPIC, sleep_ms};
use crate::retry;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Ending {
    Commit,
    Abort,
    /// The producer crashes while it commits.
    Crash,
    /// A successor starts, and the old producer goes on.
    Replacement,
    /// It has been fenced or has timed out.
    Restart,
    /// Its id is never used again, so only the timeout ends the transaction.
    Abandonment,
}

/// One application, through the lives of its producers.
struct Writer<'a> {
    id: ClientId,
    group: String,
    transactional_id: String,
    timeout_ms: u64,
    producer: Transactional<'a>,
    random: Random,
}

/// One record in each partition, from a producer of its own.
pub(in crate::ledger) struct OpenTransaction<'a> {
    number: u64,
    transactional_id: String,
    producer: Transactional<'a>,
    offsets: Vec<i64>,
}

impl Run {
    pub(super) async fn produce_transactions(&self, instance: u64) {
        let id = ClientId::TransactionalProducer(instance);
        self.successes.register(id);
        let timeout_ms = if instance == 1 { SHORT_TIMEOUT_MS } else { LONG_TIMEOUT_MS };
        let group = format!("writer-{instance}");
        let producer = Transactional::init(self, &group, timeout_ms).await;
        let mut writer =
            Writer { id, transactional_id: group.clone(), group, timeout_ms, producer, random: self.new_random() };
        let mut last_committed = writer.stored_number().await;
        while self.next_turn(&mut writer.random, 2 * self.plan.settings.producer_pause_ms_max).await {
            let Some(partition) = self.busy_partition(&mut writer.random) else { continue };
            last_committed = Box::pin(self.run_transaction(&mut writer, partition)).await.or(last_committed);
            if writer.random.chance(400) {
                assert_eq!(writer.stored_number().await, last_committed, "rule 3: the offset of {}", writer.group);
            }
        }
    }

    /// Commits one record in each partition, with a new producer. Returns their offsets, and the result of `before_commit`.
    /// There are no offsets if the commit is not acknowledged: `before_commit` may stall the thread that writes the coordinator's log too.
    pub(in crate::ledger) async fn commit_one_transaction<T>(
        &self,
        random: &mut Random,
        before_commit: impl FnOnce() -> T,
    ) -> (Vec<i64>, T) {
        let OpenTransaction { number, mut producer, mut offsets, .. } = self.open_transaction(random).await;
        let result = before_commit();
        self.model.borrow_mut().end_transaction(number, true);
        match timeout(Duration::from_secs(3), producer.end(true)).await {
            Ok(ended) => ended.expect("rule 4: nothing fences this producer"),
            Err(_) => offsets.clear(),
        }
        (offsets, result)
    }

    pub(in crate::ledger) async fn open_transaction(&self, random: &mut Random) -> OpenTransaction<'_> {
        let number = self.model.borrow_mut().new_id();
        let transactional_id = format!("single-{number}");
        let mut producer = Transactional::init(self, &transactional_id, LONG_TIMEOUT_MS).await;

        let mut offsets = Vec::new();
        for partition in PARTITIONS {
            let record = Record { transaction: Some(number), ..self.model.borrow_mut().new_record(Fate::Open) };
            let sent = self.send_record(&mut producer, partition, record, random).await;
            offsets.push(sent.expect("rule 4: nothing fences this producer"));
        }
        OpenTransaction { number, transactional_id, producer, offsets }
    }

    /// Commits it, and waits for its markers.
    pub(in crate::ledger) async fn complete_transaction(&self, mut transaction: OpenTransaction<'_>) {
        self.model.borrow_mut().end_transaction(transaction.number, true);
        transaction.producer.end(true).await.expect("rule 4: nothing fences this producer");

        // The coordinator admits a successor only when every marker is committed.
        Transactional::init(self, &transaction.transactional_id, LONG_TIMEOUT_MS).await;
    }

    /// Returns the number that the group's offset now has, if it has changed.
    async fn run_transaction<'a>(&'a self, writer: &mut Writer<'a>, partition: i32) -> Option<u64> {
        let Writer { group, producer, random, .. } = writer;
        producer.retry_limit = self.plan.retry_limit;
        let number = self.model.borrow_mut().new_id();
        let ending = match random.below(20) {
            0 => Ending::Crash,
            1 => Ending::Replacement,
            2 if writer.timeout_ms == SHORT_TIMEOUT_MS => Ending::Abandonment,
            2..8 => Ending::Abort,
            _ => Ending::Commit,
        };
        let commit = || Commit::new(group, (TOTALS, 0), 0);
        let has_offset = ending == Ending::Crash || random.chance(400);
        let mut result = self.send_records(producer, number, partition, random).await;
        if has_offset && result.is_ok() {
            result = producer.send_offset(&Commit { metadata: &number.to_string(), ..commit() }).await;
        }
        // A later commit outside the transaction wins, however that ends.
        let is_overtaken = ending != Ending::Crash && !self.plan.delays_requests() && random.chance(200);
        let later = is_overtaken.then(|| self.model.borrow_mut().new_id());
        if let Some(later) = later {
            producer
                .link
                .send_commit(&Commit { metadata: &later.to_string(), ..commit() })
                .await
                .expect("rule 4: it needs no membership");
        }
        if random.chance(if self.plan.has(Feature::Compaction) { 250 } else { 100 }) {
            sleep_ms(random.below(3 * SHORT_TIMEOUT_MS / 2)).await;
        }
        let ending = self.actual_ending(producer, ending, result, random);
        // First, because the request can take effect without a response.
        self.model.borrow_mut().end_transaction(number, matches!(ending, Ending::Commit | Ending::Crash));
        let is_committed = self.end_transaction(writer, number, ending).await;
        self.model.borrow_mut().end_transaction(number, is_committed);
        // A commit, or an abort that the application has chosen.
        if is_committed || (result.is_ok() && ending == Ending::Abort) {
            self.successes.record(writer.id);
        }
        later.or((is_committed && has_offset).then_some(number))
    }

    /// How a transaction ends after the `result` of its requests.
    fn actual_ending(
        &self,
        producer: &mut Transactional<'_>,
        planned: Ending,
        result: Result<(), ErrorCode>,
        random: &mut Random,
    ) -> Ending {
        match result {
            Ok(()) => {
                // The application aborts while the last acknowledgement is on its way.
                if planned == Ending::Abort && producer.is_old_protocol && random.chance(300) {
                    producer.reuse_last_sequence();
                }
                planned
            }
            Err(GIVEN_UP) => {
                self.reach("given-up transaction");
                if !producer.is_old_protocol {
                    return Ending::Abort;
                }

                // A request that timed out can still arrive, and only a new epoch keeps it out of the next transaction.
                if producer.link.timeouts > 0 || random.chance(500) {
                    return Ending::Restart;
                }
                producer.reuse_last_sequence();
                Ending::Abort
            }
            Err(_) => Ending::Restart,
        }
    }

    /// Whether it is committed.
    async fn end_transaction<'a>(&'a self, writer: &mut Writer<'a>, number: u64, ending: Ending) -> bool {
        match ending {
            Ending::Commit | Ending::Abort if writer.producer.end(ending == Ending::Commit).await.is_ok() => {
                return ending == Ending::Commit;
            }
            Ending::Crash => {
                _ = timeout(Duration::from_millis(writer.random.below(3)), writer.producer.end(true)).await
            }
            Ending::Abandonment => writer.transactional_id = format!("{}-{number}", writer.group),
            _ => {}
        }
        let successor = Transactional::init(self, &writer.transactional_id, writer.timeout_ms).await;
        let mut zombie = std::mem::replace(&mut writer.producer, successor);
        if ending == Ending::Replacement {
            zombie.may_be_fenced = true;
            if let Some(partition) = self.busy_partition(&mut writer.random) {
                let _ = self.send_records(&mut zombie, number, partition, &mut writer.random).await;
            }
            assert!(
                zombie.end(true).await.is_err(),
                "rule 3: a replaced producer of {} commits",
                writer.transactional_id
            );
        }
        if ending == Ending::Crash {
            self.reach("interrupted commit");
        }
        ending == Ending::Crash && writer.stored_number().await == Some(number)
    }

    async fn send_records(
        &self,
        producer: &mut Transactional<'_>,
        number: u64,
        mut partition: i32,
        random: &mut Random,
    ) -> Result<(), ErrorCode> {
        for _ in 0..random.between(1, 3) {
            let record = Record { transaction: Some(number), ..self.new_record(Fate::Open, random) };
            self.send_record(producer, partition, record, random).await?;
            sleep_ms(random.below(60)).await;
            partition = self.busy_partition(random).unwrap_or(partition);
        }
        Ok(())
    }

    /// Returns its offset.
    async fn send_record(
        &self,
        producer: &mut Transactional<'_>,
        partition: i32,
        record: Record,
        random: &mut Random,
    ) -> Result<i64, ErrorCode> {
        let batch = self.encode(producer.batch((TOPIC, partition)), partition, std::slice::from_ref(&record), random);
        let offset = producer.send((TOPIC, partition), &batch).await?;
        self.model.borrow_mut().acknowledged(partition, offset, record);
        Ok(offset)
    }
}

impl Writer<'_> {
    /// The number in the group's offset.
    async fn stored_number(&mut self) -> Option<u64> {
        let fetch = async || self.producer.link.fetch_offset(&self.group, (TOTALS, 0)).await.ok_or(());
        retry("rule 4: the offset becomes stable", fetch).await.metadata?.parse().ok()
    }
}
