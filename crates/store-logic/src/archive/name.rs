//! Object names: `{topic}/date=YYYY-MM-DD/{topic id}-{partition}-{first offset, 20 digits}.jsonl.gz`.

use stream_types::{Offset, PartitionIndex, Uuid};
use time::{Date, Month, OffsetDateTime};

const SUFFIX: &str = ".jsonl.gz";
const TOPIC_ID_CHARACTERS: usize = 22;
const DAY_SECONDS: i64 = 86_400;

/// A partition, as its objects name it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ArchivedPartition {
    /// The topic's name.
    pub topic: String,
    /// Tells a topic from an earlier one of the same name.
    pub topic_id: Uuid,
    /// The partition's number.
    pub partition: PartitionIndex,
}

impl ArchivedPartition {
    /// The key of the object that begins at `first`, on this UTC day (days since 1970).
    pub fn key(&self, first: Offset, day: u32) -> String {
        let midnight = OffsetDateTime::from_unix_timestamp(i64::from(day) * DAY_SECONDS);
        let date = date(midnight.unwrap_or(OffsetDateTime::UNIX_EPOCH));
        format!("{}/date={date}/{}-{}-{:020}{SUFFIX}", self.topic, self.topic_id, self.partition, first.get())
    }

    /// The topic id in a key; `None` if its name does not begin with one.
    pub fn parse_topic_id(key: &str) -> Option<Uuid> {
        key.rsplit('/').next()?.get(..TOPIC_ID_CHARACTERS)?.parse().ok()
    }

    /// The partition and first offset in a key; `None` if it is no object of this topic.
    pub fn parse_key(topic_id: Uuid, key: &str) -> Option<(PartitionIndex, Offset)> {
        let name = key.rsplit('/').next()?.strip_suffix(SUFFIX)?;
        let (partition, first) = name.strip_prefix(&format!("{topic_id}-"))?.split_once('-')?;
        Some((PartitionIndex(partition.parse().ok()?), Offset(first.parse().ok()?)))
    }
}

/// `None` for a record without a timestamp, or with one after the year 9999.
fn utc(timestamp_ms: i64) -> Option<OffsetDateTime> {
    let time = OffsetDateTime::from_unix_timestamp(timestamp_ms / 1000).ok()?;
    (timestamp_ms >= 0 && time.year() <= 9999).then_some(time)
}

/// Days since 1970; 0 for a timestamp that has no date.
pub(super) fn day_of(timestamp_ms: i64) -> u32 {
    utc(timestamp_ms).map_or(0, |time| (time.unix_timestamp() / DAY_SECONDS) as u32)
}

/// RFC 3339 in UTC, with milliseconds.
pub(super) fn timestamp_text(timestamp_ms: i64) -> Option<String> {
    let time = utc(timestamp_ms)?;
    let (hour, minute, second) = time.to_hms();
    Some(format!("{}T{hour:02}:{minute:02}:{second:02}.{:03}Z", date(time), timestamp_ms % 1000))
}

/// The inverse of [`timestamp_text`].
pub(super) fn parse_timestamp(text: &str) -> Option<i64> {
    let two_digits = |at: usize| text.get(at..at + 2)?.parse::<u8>().ok();
    let year = text.get(..4)?.parse().ok()?;
    let millisecond: u16 = text.get(20..)?.strip_suffix('Z')?.parse().ok()?;

    let date = Date::from_calendar_date(year, Month::try_from(two_digits(5)?).ok()?, two_digits(8)?).ok()?;
    let time = date.with_hms(two_digits(11)?, two_digits(14)?, two_digits(17)?).ok()?;
    Some(time.assume_utc().unix_timestamp() * 1000 + i64::from(millisecond))
}

fn date(time: OffsetDateTime) -> String {
    format!("{:04}-{:02}-{:02}", time.year(), u8::from(time.month()), time.day())
}
