//! Produces the letters that are due, a chunk of neighbouring offsets at a time. A chunk goes out in waves (`wave`), and the progress
//! is committed before each. A broker rejects a whole batch for one bad record, so a rejected batch is retried in halves until the
//! records at fault are alone.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{BuildHasher, RandomState};

use stream_client::{Client, ClientError};

use super::letter::Letter;
use super::plan::{Destination, Due};
use super::progress::{Position, ProgressStore, REFUSED_MAX};
use super::read::Range;
use super::wave::{WAVE_BYTES, Wave};
use crate::error::{AdminError, Tried};

/// The offsets that a chunk spans at most. The progress has a bit for each.
const CHUNK_OFFSETS: i64 = 1024;
/// Half of the default `max.message.bytes`.
const BATCH_BYTES: usize = 512 << 10;

/// The batches of one topic that wait to be sent, by partition and in their order.
type Batches = BTreeMap<i32, VecDeque<Vec<Letter>>>;

/// Produces the records of dead letters, and counts the results.
#[derive(Debug)]
pub(super) struct Sender<'a> {
    client: &'a Client,
    store: &'a ProgressStore<'a>,
    range: &'a Range,
    due: &'a Due,
    destinations: &'a BTreeMap<String, Destination>,
    /// Names this run, if it sends everything again.
    run: Option<String>,
    /// Letters of one partition of the dead-letter topic.
    chunk: Vec<Letter>,
    chunk_bytes: usize,
    /// The offsets of the chunk that are neither stored nor recorded as rejected.
    unsettled: BTreeSet<i64>,
    position: Position,
    pub(super) sent: u64,
    pub(super) rejections: usize,
    /// Which letter was rejected first, and why.
    pub(super) first_rejection: Option<(String, ClientError)>,
}

impl<'a> Sender<'a> {
    pub(super) fn new(
        client: &'a Client,
        store: &'a ProgressStore<'a>,
        range: &'a Range,
        due: &'a Due,
        destinations: &'a BTreeMap<String, Destination>,
    ) -> Sender<'a> {
        Sender {
            client,
            store,
            range,
            due,
            destinations,
            run: due.is_again.then(|| format!("again-{:016x}", RandomState::new().hash_one(()))),
            chunk: Vec::new(),
            chunk_bytes: 0,
            unsettled: BTreeSet::new(),
            position: Position { is_again: due.is_again, ..Position::default() },
            sent: due.resumed.len() as u64,
            rejections: 0,
            first_rejection: None,
        }
    }

    /// Whether more letters were rejected than the progress can record.
    pub(super) fn has_given_up(&self) -> bool {
        self.rejections > REFUSED_MAX
    }

    /// Adds a dead letter, after sending the chunk that it does not fit into.
    pub(super) async fn add(&mut self, letter: &Letter) -> Result<(), AdminError> {
        let is_apart =
            |first: &Letter| first.partition != letter.partition || letter.offset - first.offset >= CHUNK_OFFSETS;
        if self.chunk_bytes >= WAVE_BYTES || self.chunk.first().is_some_and(is_apart) {
            Box::pin(self.flush()).await?;
        }

        self.chunk_bytes += letter.size();
        self.chunk.push(letter.detached());
        Ok(())
    }

    /// Sends the chunk, unless the replay has given up.
    pub(super) async fn flush(&mut self) -> Result<(), AdminError> {
        let chunk = std::mem::take(&mut self.chunk);
        self.chunk_bytes = 0;
        let Some((source, end)) = chunk.last().map(|last| (last.partition, last.offset + 1)) else { return Ok(()) };
        if self.has_given_up() {
            return Ok(());
        }

        self.unsettled = chunk.iter().map(|letter| letter.offset).collect();
        self.position.ahead = Some((source, Default::default()));
        let mut by_topic = BTreeMap::<String, Vec<Letter>>::new();
        for letter in chunk {
            by_topic.entry(letter.topic.clone()).or_default().push(letter);
        }

        for (topic, letters) in by_topic {
            let destination = Destination::of(self.destinations, &topic)?;
            let mut batches = batches_of(letters, destination.partitions);
            while !batches.is_empty() && !self.has_given_up() {
                Box::pin(self.send_wave((source, end), &topic, destination, &mut batches)).await?;
            }
        }
        Ok(())
    }

    /// Commits the progress for the last time. `is_whole` says that every letter of the range has had its turn.
    pub(super) async fn finish(&mut self, is_whole: bool) -> Result<(), AdminError> {
        if is_whole {
            self.position.done = self.range.ends.clone();
            self.position.is_finished = true;
        }
        self.commit().await
    }

    /// Sends the first batch of each partition. The chunk is of the partition `source`, and ends before the offset `end`.
    async fn send_wave(
        &mut self,
        (source, end): (i32, i64),
        topic: &str,
        destination: &Destination,
        batches: &mut Batches,
    ) -> Result<(), AdminError> {
        let letters: Vec<Letter> = batches.values_mut().filter_map(VecDeque::pop_front).flatten().collect();
        let (producer_id, _) = self.client.init_producer_id().await.tried(|| "replaying dead letters".to_owned())?;
        let mut wave = Wave {
            topic: topic.to_owned(),
            partitions: destination.partitions,
            offsets: letters.iter().map(|letter| letter.offset).collect(),
            producer_id: producer_id.0,
            run: self.run.clone(),
        };

        // Before the wave: once a batch may be stored, every later replay has to know its producer and its letters.
        self.advance(source, end);
        self.position.wave = Some((source, wave.clone()));
        self.commit().await?;

        let settled = wave.send(self.client, destination, letters).await;
        let mut in_doubt: BTreeSet<i64> = wave.offsets.iter().collect();
        for offset in settled.stored.iter() {
            in_doubt.remove(&offset);
            self.unsettled.remove(&offset);
            self.sent += 1;
        }
        if let Some((_, ahead)) = &mut self.position.ahead {
            ahead.extend(settled.stored.iter());
        }
        for (partition, letters, error) in settled.rejected {
            for letter in &letters {
                in_doubt.remove(&letter.offset);
            }
            self.reject(letters, error, batches.entry(partition).or_default());
        }
        batches.retain(|_, waiting| !waiting.is_empty());

        wave.offsets = in_doubt.into_iter().collect();
        self.position.wave = (!wave.offsets.is_empty()).then_some((source, wave));
        self.advance(source, end);
        settled.error.map_or(Ok(()), Err).tried(|| format!("replaying dead letters to topic '{topic}'"))
    }

    /// Records a single letter as rejected, and puts the halves of a larger batch back in front of the `waiting` ones.
    fn reject(&mut self, mut letters: Vec<Letter>, error: ClientError, waiting: &mut VecDeque<Vec<Letter>>) {
        let &[Letter { partition, offset, .. }] = letters.as_slice() else {
            waiting.push_front(letters.split_off(letters.len() / 2));
            waiting.push_front(letters);
            return;
        };

        self.rejections += 1;
        let what = format!("the dead letter at offset {offset} of partition {partition}");
        self.first_rejection.get_or_insert((what, error));

        // Beyond the limit it stays unsettled, so the progress does not pass it.
        if !self.has_given_up() {
            self.unsettled.remove(&offset);
            self.position.refused.push((partition, offset));
        }
    }

    fn advance(&mut self, source: i32, end: i64) {
        self.position.done.insert(source, self.unsettled.first().copied().unwrap_or(end));
    }

    async fn commit(&self) -> Result<(), AdminError> {
        let due = self.due;
        self.store.write(&due.memory.with(&due.choice, &self.range.starts, &self.position, &due.holds())).await
    }
}

/// Divides the letters for one topic into batches.
fn batches_of(letters: Vec<Letter>, partitions: i32) -> Batches {
    let mut batches = Batches::new();
    let mut open_bytes = BTreeMap::<i32, usize>::new();
    for letter in letters {
        let partition = letter.target_partition(partitions);
        let waiting = batches.entry(partition).or_default();
        let bytes = open_bytes.entry(partition).or_default();

        *bytes += letter.size();
        match waiting.back_mut() {
            Some(open) if *bytes <= BATCH_BYTES => open.push(letter),
            _ => {
                *bytes = letter.size();
                waiting.push_back(vec![letter]);
            }
        }
    }
    batches
}
