//! Dead letters that are produced together: at most one batch for each partition of one topic.
//!
//! Each wave has a producer id of its own, so each of its batches begins at sequence 0. The progress stores the wave before it is
//! sent. A later replay can then send the same batches, and the leaders drop those that they have.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use stream_client::{Client, ClientError, Delivery, Producer, ProducerOptions, ProducerRecord};
use stream_codec::compression::Compression;
use stream_types::{ErrorCode, ProducerEpoch, ProducerId};
use tokio::sync::mpsc;

use super::letter::Letter;
use super::offset_set::OffsetSet;
use super::plan::Destination;

/// A wave takes no further letter once it has this size (bytes).
pub(super) const WAVE_BYTES: usize = 4 << 20;
/// Longer than it takes to fill the batches, so that only a flush closes them.
const LINGER: Duration = Duration::from_secs(3600);

/// All that decides which batches the letters make. It is stored, so the names of its fields must stay.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Wave {
    /// The target, and its partition count at the time.
    pub(super) topic: String,
    pub(super) partitions: i32,
    /// The letters, in one partition of the dead-letter topic.
    pub(super) offsets: OffsetSet,
    pub(super) producer_id: i64,
    /// Names the replay, if it sends everything again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) run: Option<String>,
}

/// What became of the batches of a wave.
#[derive(Debug, Default)]
pub(super) struct Settled {
    /// The offsets of the letters that are stored.
    pub(super) stored: OffsetSet,
    /// The batches that are not, each with its target partition.
    pub(super) rejected: Vec<(i32, Vec<Letter>, ClientError)>,
    /// Why the other batches are in doubt.
    pub(super) error: Option<ClientError>,
}

impl Wave {
    /// Sends the wave's letters, those of each target partition in the order of their offsets. A resumed wave may lack some of them.
    pub(super) async fn send(&self, client: &Client, destination: &Destination, letters: Vec<Letter>) -> Settled {
        let lacks_letters = letters.len() < self.offsets.iter().count();
        let mut batches = BTreeMap::<i32, Vec<Letter>>::new();
        for letter in letters {
            // The topic has fewer partitions only if it was created again.
            let partition = letter.target_partition(self.partitions.min(destination.partitions));
            batches.entry(partition).or_default().push(letter);
        }

        let mut settled = Settled::default();
        while !batches.is_empty() && settled.error.is_none() {
            let mut deliveries = Vec::new();
            let result = Box::pin(self.attempt(client, destination, &batches, &mut deliveries)).await;

            for Delivery { partition, result, .. } in deliveries {
                let rejection = match result {
                    Ok(_) => None,
                    // The leader has a longer batch of this producer, and that can only be the original.
                    Err(error) if lacks_letters && error.code() == Some(ErrorCode::OutOfOrderSequenceNumber) => None,
                    Err(error) if is_rejection(&error) => Some(error),
                    Err(_) => continue,
                };
                let letters = batches.remove(&partition).unwrap_or_default();
                match rejection {
                    Some(error) => settled.rejected.push((partition, letters, error)),
                    None => settled.stored.extend(letters.iter().map(|letter| letter.offset)),
                }
            }

            // A producer stops its retries at the first failure, so after a rejection the other batches get another attempt.
            settled.error = result.err().filter(|error| !is_rejection(error));
        }
        settled
    }

    /// Fails with the error of the first batch that failed.
    async fn attempt(
        &self,
        client: &Client,
        destination: &Destination,
        batches: &BTreeMap<i32, Vec<Letter>>,
        deliveries: &mut Vec<Delivery>,
    ) -> Result<(), ClientError> {
        // Every consumer reads gzip.
        let options = ProducerOptions {
            compression: Compression::Gzip,
            batch_bytes: usize::MAX,
            buffer_bytes: usize::MAX,
            linger: LINGER,
            ..ProducerOptions::default()
        };
        // Any user of the group can store a wave, and a higher epoch would fence the producer that it names.
        let identity = (ProducerId(self.producer_id), ProducerEpoch(0));
        let (sender, mut delivered) = mpsc::channel(batches.len());
        let on_delivery = move |delivery: Delivery| drop(sender.try_send(delivery));
        let mut producer = Producer::with_identity(client.clone(), options, identity, on_delivery);

        for (partition, letters) in batches {
            for letter in letters {
                let mut record = ProducerRecord { partition: Some(*partition), ..letter.record() };
                if destination.may_deduplicate {
                    record.headers.extend(letter.attempt_header(self.run.as_deref()));
                }
                producer.send(&self.topic, record).await?;
            }
        }

        let flushed = producer.flush().await;
        for _ in 0..batches.len() {
            deliveries.extend(delivered.recv().await);
        }
        flushed
    }
}

/// Whether the batch is certainly not stored, and other records or another producer may be accepted.
fn is_rejection(error: &ClientError) -> bool {
    use ErrorCode::{
        CorruptMessage, InvalidProducerEpoch, InvalidRecord, InvalidTimestamp, MessageTooLarge,
        OutOfOrderSequenceNumber, RecordListTooLarge,
    };
    let code = error.code();
    matches!(code, Some(InvalidRecord | InvalidTimestamp | MessageTooLarge | RecordListTooLarge | CorruptMessage))
        || matches!(code, Some(OutOfOrderSequenceNumber | InvalidProducerEpoch))
}
