//! Finishes the waves that interrupted replays have left in the progress.
//!
//! Any user of the group can write that progress. So a wave is sent only to a topic that this replay selects, and the plan
//! authorizes its writers like those of any letter.

use std::collections::BTreeMap;

use stream_client::Client;

use super::letter::Letter;
use super::plan::{Destination, Due};
use super::progress::ProgressStore;
use super::read::{Range, Reader, Selection};
use super::wave::{WAVE_BYTES, Wave};
use crate::error::{AdminError, Tried};

/// The letters of a wave that are still in `partition` of the dead-letter topic, and have no newer generation.
pub(super) async fn letters_of(
    client: &Client,
    topic: &str,
    due: &Due,
    (partition, wave): (i32, &Wave),
) -> Result<Vec<Letter>, AdminError> {
    let offset = |offsets: &BTreeMap<i32, i64>| offsets.get(&partition).copied().unwrap_or(0);
    let start = wave.offsets.iter().next().unwrap_or(0).max(offset(&due.log.starts));
    let end = wave.offsets.end().min(offset(&due.log.ends));
    let range = Range::between([(partition, start)].into(), [(partition, end)].into());
    let range = Range { stamps: due.log.stamps.clone(), ..range };

    let selection = Selection::of(topic, std::slice::from_ref(&wave.topic));
    let mut reader = Reader::new(client, &selection, &range, indicatif::ProgressBar::hidden()).await?;
    let mut found = Vec::new();
    let mut bytes = 0;
    while let Some(letters) = reader.next().await? {
        for letter in letters.iter().filter(|letter| wave.offsets.contains(letter.offset)) {
            // No replay makes a wave that exceeds this size before its last letter.
            if bytes < WAVE_BYTES && letter.can_be_sent() && !due.superseded.contains(letter) {
                bytes += letter.size();
                found.push(letter.detached());
            }
        }
    }
    Ok(found)
}

/// Sends the waves again, and notes in `due` which of their letters are now stored. Rejected ones are due like any other.
pub(super) async fn resume(
    client: &Client,
    store: &ProgressStore<'_>,
    due: &mut Due,
    destinations: &BTreeMap<String, Destination>,
) -> Result<(), AdminError> {
    for (partition, wave) in due.memory.waves(&due.choice) {
        let letters = letters_of(client, store.topic, due, (partition, &wave)).await?;

        let mut rejected = Vec::new();
        if !letters.is_empty() {
            let destination = Destination::of(destinations, &wave.topic)?;
            let settled = Box::pin(wave.send(client, destination, letters)).await;
            settled.error.map_or(Ok(()), Err).tried(|| format!("resuming a replay to topic '{}'", wave.topic))?;

            due.resumed.extend(settled.stored.iter().map(|offset| (partition, offset)));
            rejected.extend(settled.rejected.iter().flat_map(|(_, letters, _)| letters).map(|letter| letter.offset));
        }

        due.memory.settle(partition, &wave, &rejected);
        store.write(&due.memory).await?;
    }
    Ok(())
}
