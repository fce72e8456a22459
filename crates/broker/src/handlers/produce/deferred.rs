//! The steps that have to wait, in a task of their own: the validation of large batches, dead letters, and the verification of
//! transactions. No batch of the request is appended before they end.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stream_client::LetterWriter;
use stream_codec::batch::BatchHeader;
use stream_log::{CheckError, CheckedBatch};
use stream_types::panics::isolated_fn;
use stream_types::planted;
use tokio::task::JoinError;

use super::submission::{Large, Submission};
use crate::features::dead_letter_stamps::stamp;
use crate::features::registry::Freshness;
use crate::features::validation::{Sender, Verdict};
use crate::net::Pending;
use crate::storage::partitions::{Partition, error_map};

impl Submission {
    /// Runs the steps, and appends. Returns the response, and the time spent on validation.
    pub(super) async fn complete(
        mut self,
        sender: Sender,
        writer: LetterWriter,
    ) -> Result<(Pending, Duration), JoinError> {
        let mut spent = Duration::ZERO;
        if !self.large.is_empty() {
            (self, spent) = self.off_thread(move |submission| submission.check_large(&writer)).await?;
        }
        if !self.invalid.is_empty() {
            let lacks_schema = self.invalid.iter().any(|(.., validated)| validated.lacks_schema());
            let freshness = self.broker.schemas.catch_up(lacks_schema).await;
            let (concluded, more) =
                self.off_thread(move |submission| submission.conclude_invalid(freshness, &sender)).await?;
            (self, spent) = (concluded, spent + more);
            self.reject_refused().await;
        }
        // Before the append: after it, a retry of the batch is a duplicate, and its invalid records could be lost.
        self.store_dead_letters().await;
        self.verify().await;
        // One partition may be named twice: its batches keep their order.
        self.appends.sort_by_key(|append| append.reply.slot());
        Ok((self.append(), spent))
    }

    /// Runs a step on a blocking thread, and returns how long it took.
    async fn off_thread(
        mut self,
        step: impl FnOnce(&mut Submission) + Send + 'static,
    ) -> Result<(Submission, Duration), JoinError> {
        // The permit first: a request that waits for a CPU must not hold memory meanwhile.
        let permit = self.broker.permits.batch_validations.acquire().await;
        let memory = self.broker.memory.reserve_for_decompression().await;
        tokio::task::spawn_blocking(isolated_fn(move || {
            let began = self.broker.clock.monotonic();
            step(&mut self);
            let spent = self.broker.clock.monotonic().since(began);
            drop((permit, memory));
            (self, spent)
        }))
        .await
    }

    /// Validates the large batches, also against their schema.
    fn check_large(&mut self, writer: &LetterWriter) {
        for Large { slot, partition, records } in std::mem::take(&mut self.large) {
            let header = BatchHeader::parse(&records).ok();
            let validation = partition.validation();

            match (self.check_and_stamp(&partition, records, validation.is_some(), writer), validation) {
                (Err(error), _) => self.reject(slot, &partition, header, error_map::check_error(&error)),
                (Ok(batch), None) => self.push_compared(slot, Arc::clone(&partition), partition.with_ids(batch)),
                (Ok(batch), Some(rules)) => match self.broker.validation.check(&partition, rules, batch) {
                    validated if validated.is_valid() => self.push_compared(slot, partition, validated.batch),
                    validated => self.invalid.push((slot, partition, validated)),
                },
            }
        }
    }

    /// Accepts a valid batch, unless it only reuses the sequences of another. The log cannot compare batches of every size.
    fn push_compared(&mut self, slot: usize, partition: Arc<Partition>, batch: CheckedBatch) {
        match partition.is_retry(&batch) {
            Ok(_) => self.push(slot, partition, batch),
            Err(refusal) => {
                self.fail_slot(slot, &partition.id.topic, partition.id.partition.get(), partition.outcome_of(&refusal));
            }
        }
    }

    /// Every batch of a client that has dead letters passes here, because the inline check defers it.
    fn check_and_stamp(
        &self,
        partition: &Partition,
        records: Bytes,
        will_validate: bool,
        writer: &LetterWriter,
    ) -> Result<CheckedBatch, CheckError> {
        let rules = partition.rules();
        let check = if will_validate { CheckedBatch::check_to_validate } else { CheckedBatch::check };
        let batch = check(records, &rules, self.broker.clock.wall())?;
        if !batch.has_dead_letters() {
            return Ok(batch);
        }

        batch.stamp_dead_letters(stamp(&self.broker.image(), writer).as_ref(), &rules)
    }

    fn conclude_invalid(&mut self, freshness: Freshness, sender: &Sender) {
        for (slot, partition, validated) in std::mem::take(&mut self.invalid) {
            let header = *validated.batch.header();
            match self.broker.validation.conclude(&partition, validated, freshness, sender) {
                Verdict::Append(batch, dead_letters) => {
                    if !dead_letters.is_empty() {
                        self.dead_letters.push((slot, Arc::clone(&partition), dead_letters));
                    }
                    self.push(slot, partition, batch);
                }
                Verdict::Refuse(outcome) => self.refused.push((slot, partition, header, outcome)),
            }
        }
    }

    /// Stores the invalid records. If that fails, the whole batch is rejected, so that the producer retries it.
    async fn store_dead_letters(&mut self) {
        for (slot, partition, dead_letters) in std::mem::take(&mut self.dead_letters) {
            let Some(rules) = partition.validation() else { continue };
            if let Err(outcome) = self.broker.validation.store_dead_letters(&partition, &rules, dead_letters).await
                && !planted::is("a-failed-dead-letter-is-dropped")
            {
                let index = self.appends.iter().position(|append| append.reply.slot() == slot);
                let header = index.map(|index| *self.appends.remove(index).batch.header());
                self.reject(slot, &partition, header, outcome);
            }
        }
    }
}
