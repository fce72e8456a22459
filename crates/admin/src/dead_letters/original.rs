//! The record inside one dead letter, for a user who corrects it by hand.

use stream_client::{Client, Isolation, ProducerRecord};

use super::letter::{PREFIX, SHARE_PREFIX};
use super::read::{Range, Reader, Selection};
use super::writers::Writes;
use crate::error::{AdminError, Tried};
use crate::purge::holds_cluster_state;

/// A record as it was before it became a dead letter.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Original {
    /// The topic that the letter names.
    pub topic: String,
    pub record: ProducerRecord,
    /// The letter's writer, if a replay would hold the letter back because of it.
    pub untrusted_writer: Option<String>,
}

/// `None` unless the record at this offset names its topic in a header. The offset is below the high watermark.
///
/// # Errors
/// If the letter cannot be read, has no record, or names an internal topic.
pub async fn original_at(
    client: &Client,
    letters: &str,
    partition: i32,
    offset: i64,
) -> Result<Option<Original>, AdminError> {
    let tried = || format!("reading a dead letter of topic '{letters}'");
    let stamps = client.stamp_rules(letters).await.tried(tried)?;
    let range = Range { stamps, ..Range::between([(partition, offset)].into(), [(partition, offset + 1)].into()) };

    let selection = Selection::of(letters, &[]);
    let bar = indicatif::ProgressBar::hidden();
    let mut reader = Reader::with_isolation(client, &selection, &range, bar, Isolation::ReadUncommitted).await?;
    let found = reader.next().await?.into_iter().flatten().find(|letter| !letter.is_from_consumer);
    let Some(letter) = found else { return Ok(None) };

    if holds_cluster_state(&letter.topic) {
        return Err(AdminError::refused(tried(), "it names an internal topic"));
    }
    if letter.lacks_record() {
        return Err(AdminError::refused(tried(), "its share group has not copied the record"));
    }

    let mut untrusted_writer = None;
    if !range.stamps.allows_everyone {
        let mut writes = Writes::default();
        writes.add(&letter);
        if !writes.authorize(client, letters, &[]).await?.allows(&letter) {
            untrusted_writer = Some(letter.writer.name().to_owned());
        }
    }

    // A queue's task is in its topic already, and only its count of replays gets it past deduplication.
    let mut record = letter.record();
    if letter.group.is_none() {
        let is_added = |key: &[u8]| key.starts_with(PREFIX.as_bytes()) || key.starts_with(SHARE_PREFIX.as_bytes());
        record.headers.retain(|header| !is_added(&header.key));
    }
    Ok(Some(Original { topic: letter.topic, record, untrusted_writer }))
}
