//! Produces the records in chunks. A broker rejects a whole batch for one bad record, so a rejected chunk is retried in halves
//! until the records at fault are alone.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use parking_lot::Mutex;
use stream_client::{Client, ClientError, Delivery, Producer, ProducerOptions, ProducerRecord, partition_for_key};
use stream_codec::compression::Compression;
use stream_types::ErrorCode;

use super::letter::Letter;
use super::plan::Destination;

/// Letters that are sent together, at most, and their size (bytes).
const CHUNK_LETTERS: usize = 1_000;
const CHUNK_BYTES: usize = 8 << 20;
/// After this many rejections the topic's configuration must be wrong.
const REFUSED_MAX: usize = 1_000;

/// Produces the records of dead letters, and counts the results.
#[derive(Debug)]
pub(super) struct Sender<'a> {
    client: &'a Client,
    destinations: &'a BTreeMap<String, Destination>,
    /// Names this run, if it sends everything again.
    run: Option<String>,
    chunk: Vec<Item>,
    chunk_bytes: usize,
    pub(super) sent: u64,
    /// Records that were sent, and neither acknowledged nor rejected.
    pub(super) unconfirmed: u64,
    /// Partition and offset of the rejected dead letters.
    pub(super) refused: Vec<(i32, i64)>,
    /// Which letter was refused first, and why.
    pub(super) first_refusal: Option<(String, ClientError)>,
    /// The first offset of each dead-letter partition that is not processed yet.
    pub(super) done: BTreeMap<i32, i64>,
}

/// A record, and the position of its dead letter.
#[derive(Debug)]
struct Item {
    topic: String,
    partition: i32,
    record: ProducerRecord,
    place: (i32, i64),
}

/// The result for one chunk.
#[derive(Debug)]
struct Attempt {
    stored: u64,
    unconfirmed: u64,
    /// Those that were not stored, and the first reason.
    failed: Option<(Vec<Item>, ClientError)>,
}

impl<'a> Sender<'a> {
    pub(super) fn new(
        client: &'a Client,
        destinations: &'a BTreeMap<String, Destination>,
        is_again: bool,
    ) -> Sender<'a> {
        Sender {
            client,
            destinations,
            run: is_again.then(|| format!("again-{:016x}", RandomState::new().hash_one(()))),
            chunk: Vec::new(),
            chunk_bytes: 0,
            sent: 0,
            unconfirmed: 0,
            refused: Vec::new(),
            first_refusal: None,
            done: BTreeMap::new(),
        }
    }

    /// Whether so much was rejected that the rest would be too.
    pub(super) fn has_given_up(&self) -> bool {
        self.refused.len() >= REFUSED_MAX
    }

    /// Adds a dead letter, and sends the chunk if it is full.
    pub(super) async fn add(&mut self, letter: &Letter) -> Result<(), ClientError> {
        let partitions = self.destinations.get(&letter.topic).map_or(1, |destination| destination.partitions);
        let letter = letter.detached();
        self.chunk_bytes += letter.size();
        let mut record = letter.record();
        if self.destinations.get(&letter.topic).is_none_or(|destination| destination.may_deduplicate) {
            record.headers.extend(letter.attempt_header(self.run.as_deref()));
        }
        let partition = partition(&record, partitions);
        record.partition = Some(partition);
        let place = (letter.partition, letter.offset);
        self.chunk.push(Item { topic: letter.topic, partition, record, place });
        if self.chunk.len() < CHUNK_LETTERS && self.chunk_bytes < CHUNK_BYTES { Ok(()) } else { self.flush().await }
    }

    /// Sends the chunk.
    pub(super) async fn flush(&mut self) -> Result<(), ClientError> {
        self.chunk_bytes = 0;
        let chunk = std::mem::take(&mut self.chunk);
        let places: Vec<(i32, i64)> = chunk.iter().map(|item| item.place).collect();
        let mut parts = vec![chunk];
        while let Some(part) = parts.pop() {
            if part.is_empty() {
                continue;
            }
            let attempt = attempt(self.client, part).await?;
            self.sent += attempt.stored;
            self.unconfirmed += attempt.unconfirmed;
            let Some((mut failed, error)) = attempt.failed else { continue };
            if !is_about_records(&error) {
                return Err(error);
            }
            if let [item] = failed.as_slice() {
                let (partition, offset) = item.place;
                self.refused.push(item.place);
                let what = format!("the dead letter at offset {offset} of partition {partition}");
                self.first_refusal.get_or_insert((what, error));
                continue;
            }
            let second = failed.split_off(failed.len() / 2);
            parts.push(second);
            parts.push(failed);
        }
        self.done.extend(places.into_iter().map(|(partition, offset)| (partition, offset + 1)));
        Ok(())
    }
}

/// The partition that the record was sent to, because producers differ in how they choose one. If it is gone, the one that Java's would choose.
fn partition(record: &ProducerRecord, partitions: i32) -> i32 {
    match (record.partition, &record.key) {
        (Some(partition), _) if (0..partitions).contains(&partition) => partition,
        (_, Some(key)) => partition_for_key(key, partitions),
        (partition, None) => partition.unwrap_or(0).checked_rem_euclid(partitions).unwrap_or(0),
    }
}

/// Whether other records may be accepted.
fn is_about_records(error: &ClientError) -> bool {
    use ErrorCode::{CorruptMessage, InvalidRecord, InvalidTimestamp, MessageTooLarge, RecordListTooLarge};
    matches!(
        error.code(),
        Some(InvalidRecord | InvalidTimestamp | MessageTooLarge | RecordListTooLarge | CorruptMessage)
    )
}

async fn attempt(client: &Client, items: Vec<Item>) -> Result<Attempt, ClientError> {
    // Every consumer reads gzip. One request at a time: the batches of a partition stay in order.
    let options = ProducerOptions { compression: Compression::Gzip, in_flight: 1, ..ProducerOptions::default() };
    let deliveries = Arc::new(Mutex::new(Vec::new()));
    let heard = Arc::clone(&deliveries);
    let mut producer = Producer::start(client.clone(), options, move |delivery| heard.lock().push(delivery)).await?;
    let mut result = Ok(());
    for item in &items {
        result = producer.send(&item.topic, item.record.clone()).await;
        if result.is_err() {
            break;
        }
    }
    let flushed = producer.flush().await;
    let Err(error) = flushed.and(result) else {
        return Ok(Attempt { stored: items.len() as u64, unconfirmed: 0, failed: None });
    };
    let count = items.len();
    let deliveries = deliveries.lock();
    let failed = not_stored(items, &deliveries);
    let in_doubt = deliveries.iter().filter(|delivery| delivery.may_be_stored);
    let unconfirmed = in_doubt.map(|delivery| u64::from(delivery.records.unsigned_abs())).sum();
    Ok(Attempt { stored: (count - failed.len()) as u64, unconfirmed, failed: Some((failed, error)) })
}

/// The records that no successful delivery held.
fn not_stored(items: Vec<Item>, deliveries: &[Delivery]) -> Vec<Item> {
    let mut outcomes: HashMap<(String, i32), VecDeque<(i32, bool)>> = HashMap::new();
    for delivery in deliveries {
        let outcome = (delivery.records, delivery.result.is_ok());
        outcomes.entry((delivery.topic.to_string(), delivery.partition)).or_default().push_back(outcome);
    }
    let mut is_stored = |item: &Item| {
        let Some(batches) = outcomes.get_mut(&(item.topic.clone(), item.partition)) else { return false };
        let Some((left, is_stored)) = batches.front_mut() else { return false };
        let is_stored = *is_stored;
        *left -= 1;
        if *left <= 0 {
            batches.pop_front();
        }
        is_stored
    };
    items.into_iter().filter(|item| !is_stored(item)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn item(partition: i32, offset: i64) -> Item {
        Item { topic: "usage".into(), partition, record: ProducerRecord::default(), place: (0, offset) }
    }

    #[test]
    fn what_was_not_stored_is_known_by_the_order() {
        let delivery = |partition, records, is_stored: bool| Delivery {
            topic: "usage".into(),
            partition,
            result: if is_stored { Ok(0) } else { Err(ClientError::refused("x", ErrorCode::InvalidRecord)) },
            records,
            bytes: 0,
            may_be_stored: false,
            sent_at: Vec::new(),
            numbers: (1, 1),
        };
        let items = vec![item(0, 0), item(1, 1), item(0, 2), item(0, 3), item(1, 4), item(0, 5)];
        let deliveries = [delivery(0, 2, true), delivery(1, 1, false), delivery(0, 1, false), delivery(1, 1, true)];
        let failed: Vec<i64> = not_stored(items, &deliveries).iter().map(|item| item.place.1).collect();
        assert_eq!(failed, [1, 3, 5]);
    }

    #[test]
    fn records_go_to_the_partition_that_they_came_from() {
        let record = |partition, key: Option<&'static str>| ProducerRecord {
            partition,
            key: key.map(Into::into),
            ..ProducerRecord::default()
        };
        assert_eq!(partition(&record(Some(3), Some("a")), 4), 3);
        assert_eq!(partition(&record(Some(5), Some("a")), 4), partition_for_key(b"a", 4));
        assert_eq!(partition(&record(Some(5), None), 4), 1);
        assert_eq!(partition(&record(None, None), 4), 0);
    }
}
