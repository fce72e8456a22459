//! A dead letter, as brokers write it (docs/validation.md): the invalid record, with its origin in headers.
//! Consumers write their own without those headers, with the source topic as the key.
//! Those of share groups have Kafka's headers instead (docs/queues.md).

use bytes::Bytes;
use serde_json::{Map, Value, json};
use stream_client::{FetchedBatch, LetterWriter, ProducerRecord, partition_for_key};
use stream_codec::batch::{RecordHeader, RecordView, STAMP_HEADER};
use stream_types::limits::TOPIC_NAME_CHARS_MAX;

use super::reason::kind;
use crate::purge::holds_cluster_state;
use crate::record::put;

/// The prefix of the headers that the broker adds.
pub(super) const PREFIX: &str = "dead_letter.";
/// The prefix of the headers that a share group adds.
pub(super) const SHARE_PREFIX: &str = "__dlq.errors.";
/// It makes a record a dead letter.
const TOPIC: &str = "dead_letter.topic";
/// How often the record was replayed. The broker copies it into the next dead letter, like every header of a record.
const REPLAYS: &str = "dead_letter.replays";
/// What deduplication compares in place of that count. Empty, the record is a repeat of its event.
const ATTEMPT: &str = "dead_letter.attempt";
/// Capture's client id, and how its errors for an undecodable body begin. No header marks those.
const CAPTURE_CLIENT_ID: &str = "insights-capture";
const UNDECODABLE_ERRORS: [&str; 2] = ["the body is ", "the Content-Encoding "];
const CONSUMER_ERROR: &str = "written by a consumer";

/// A dead letter.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Letter {
    /// Its position in the dead-letter topic.
    pub partition: i32,
    pub offset: i64,
    /// When it was written.
    pub timestamp: i64,
    /// Who wrote it. Everything below is that writer's claim.
    pub writer: LetterWriter,
    /// The source topic and partition.
    pub topic: String,
    pub topic_partition: Option<i32>,
    /// The validation error, and its path in the value.
    pub error: String,
    pub path: String,
    pub schema_id: Option<i32>,
    pub user: String,
    pub client_id: String,
    pub replays: u32,
    /// Its `dead_letter.attempt`.
    pub attempt: Option<String>,
    /// Whether the value is only the start of the record's.
    pub is_truncated: bool,
    /// Whether a consumer wrote it. The record's key is unknown then, and so is the form of the value.
    pub is_from_consumer: bool,
    /// Set for idempotent producers.
    pub producer_id: Option<i64>,
    pub producer_epoch: Option<i16>,
    pub sequence: Option<i32>,
    /// Set for share groups: the group, the record's offset in its topic, and how often it was delivered.
    pub group: Option<String>,
    pub topic_offset: Option<i64>,
    pub delivery_count: Option<i16>,
    /// The original record.
    pub record_timestamp: Option<i64>,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    pub headers: Vec<RecordHeader>,
}

impl Letter {
    /// None if the record is no dead letter. Of duplicate headers the last one counts, because the broker appends its own.
    pub fn read(fetched: &FetchedBatch, record: RecordView) -> Option<Letter> {
        let mut letter = Letter {
            partition: fetched.partition,
            offset: fetched.batch.offset_of(&record).0,
            timestamp: fetched.batch.timestamp_of(&record),
            value: record.value,
            ..Letter::default()
        };
        if record.headers.last().is_some_and(|header| header.key.starts_with(SHARE_PREFIX.as_bytes())) {
            return Letter { key: record.key, ..letter }.of_share_group(record.headers);
        }
        let mut is_letter = false;
        for header in record.headers {
            let Some(name) = header.key.strip_prefix(PREFIX.as_bytes()) else {
                letter.headers.push(header);
                continue;
            };
            let text = || String::from_utf8_lossy(header.value.as_deref().unwrap_or_default()).into_owned();
            match name {
                b"topic" => {
                    letter.topic = text();
                    is_letter = true;
                }
                b"partition" => letter.topic_partition = text().parse().ok(),
                b"key" => letter.key = header.value,
                b"timestamp" => letter.record_timestamp = text().parse().ok(),
                b"error" => letter.error = text(),
                b"path" => letter.path = text(),
                b"schema_id" => letter.schema_id = text().parse().ok(),
                b"user" => letter.user = text(),
                b"client_id" => letter.client_id = text(),
                b"producer_id" => letter.producer_id = text().parse().ok(),
                b"producer_epoch" => letter.producer_epoch = text().parse().ok(),
                b"sequence" => letter.sequence = text().parse().ok(),
                b"replays" => letter.replays = text().parse().unwrap_or(0),
                b"attempt" => letter.attempt = Some(text()),
                b"original_bytes" => letter.is_truncated = true,
                _ => {}
            }
        }

        // Where consumers put the reason.
        if letter.error.is_empty()
            && let Some(header) = letter.headers.iter().rfind(|header| header.key == "error")
        {
            letter.error = String::from_utf8_lossy(header.value.as_deref().unwrap_or_default()).into_owned();
        }
        if is_letter { Some(letter) } else { letter.of_consumer(&fetched.topic, &record.key?) }
    }

    fn of_share_group(mut self, headers: Vec<RecordHeader>) -> Option<Letter> {
        for header in headers {
            let text = String::from_utf8_lossy(header.value.as_deref().unwrap_or_default()).into_owned();
            match header.key.strip_prefix(SHARE_PREFIX.as_bytes()) {
                Some(b"topic") => self.topic = text,
                Some(b"partition") => self.topic_partition = text.parse().ok(),
                Some(b"offset") => self.topic_offset = text.parse().ok(),
                Some(b"group") => self.group = Some(text),
                Some(b"delivery.count") => self.delivery_count = text.parse().ok(),
                Some(b"message") => self.error = text,
                Some(_) => {}
                None if header.key == REPLAYS => self.replays = text.parse().unwrap_or(0),
                None if header.key == ATTEMPT || header.key == STAMP_HEADER => {}
                None => self.headers.push(header),
            }
        }
        // So that `--reason` can select a group.
        self.error = format!("group {}: {}", self.group.as_ref()?, self.error);
        (!self.topic.is_empty()).then_some(self)
    }

    /// Whether it has a record, and names a target that a replay may write.
    pub(super) fn can_be_sent(&self) -> bool {
        !holds_cluster_state(&self.topic) && !self.is_from_consumer && !self.lacks_record()
    }

    /// Whether a schema has refused it, and not a consumer.
    pub(super) fn failed_validation(&self) -> bool {
        self.group.is_none() && self.schema_id.is_some()
    }

    /// Whether it only says where a share group's record was.
    pub(super) fn lacks_record(&self) -> bool {
        self.group.is_some() && self.key.is_none() && self.value.is_none() && self.headers.is_empty()
    }

    /// `None` if the key does not name a source topic.
    fn of_consumer(mut self, dead_letter_topic: &str, key: &[u8]) -> Option<Letter> {
        let source = str::from_utf8(key).ok()?.trim_matches('"');
        let is_name = (1..=TOPIC_NAME_CHARS_MAX).contains(&source.len())
            && source.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
        // In the dead-letter topic of a single source, consumers usually keep the record's own key.
        if !is_name || dead_letter_topic.strip_suffix(".dlq").is_some_and(|only| only != source) {
            return None;
        }
        if self.error.is_empty() {
            self.error = CONSUMER_ERROR.to_owned();
        }
        Some(Letter { topic: source.to_owned(), is_from_consumer: true, ..self })
    }

    /// Whether the value is a truncated event or an undecodable request body, instead of a record.
    pub(super) fn is_damaged(&self) -> bool {
        let is_body =
            self.client_id == CAPTURE_CLIENT_ID && UNDECODABLE_ERRORS.iter().any(|start| self.error.starts_with(start));
        self.is_truncated || is_body
    }

    /// The validation error, without this record's values.
    pub fn reason(&self) -> String {
        kind(&self.path, &self.error)
    }

    /// Whether this text is in its reason, as `show` or as `list` prints it.
    pub fn has_reason(&self, text: &str) -> bool {
        let text = text.to_lowercase();
        let whole = format!("{}: {}", self.path, self.error);
        whole.to_lowercase().contains(&text) || self.reason().to_lowercase().contains(&text)
    }

    /// A copy that does not keep its whole batch in memory.
    pub fn detached(&self) -> Letter {
        let copy = |bytes: &Option<Bytes>| bytes.as_deref().map(Bytes::copy_from_slice);
        let own = |header: &RecordHeader| RecordHeader {
            key: Bytes::copy_from_slice(&header.key),
            value: copy(&header.value),
        };
        Letter {
            key: copy(&self.key),
            value: copy(&self.value),
            headers: self.headers.iter().map(own).collect(),
            ..self.clone()
        }
    }

    /// Its approximate size in memory (bytes).
    pub fn size(&self) -> usize {
        let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let headers: usize = self.headers.iter().map(|header| 64 + header.key.len() + length(&header.value)).sum();
        size_of::<Letter>() + length(&self.key) + length(&self.value) + headers + self.error.len() + self.path.len()
    }

    /// The record for its topic, with one more replay in its headers.
    pub fn record(&self) -> ProducerRecord {
        // A replay must not write a dead letter: the operator's stamp would vouch for a target that the writer has chosen.
        let mut headers = self.headers.clone();
        headers.retain(|header| header.key != TOPIC);

        // As the last header, it also keeps the record from being the dead letter of a share group.
        let replays = self.replays.saturating_add(1).to_string();
        headers.push(RecordHeader { key: Bytes::from_static(REPLAYS.as_bytes()), value: Some(Bytes::from(replays)) });
        ProducerRecord {
            partition: self.topic_partition,
            key: self.key.clone(),
            value: self.value.clone(),
            headers,
            timestamp: self.record_timestamp.filter(|time| *time >= 0),
        }
    }

    /// The partition that the record was sent to, because producers differ in how they choose one. If it is gone, the one that Java's would choose.
    pub(super) fn target_partition(&self, partitions: i32) -> i32 {
        match (self.topic_partition, &self.key) {
            (Some(partition), _) if (0..partitions).contains(&partition) => partition,
            (_, Some(key)) => partition_for_key(key, partitions),
            (partition, None) => partition.unwrap_or(0).checked_rem_euclid(partitions).unwrap_or(0),
        }
    }

    /// The header for a topic that deduplicates, if the record needs one.
    ///
    /// A record that failed validation was never stored, so it keeps the identity that it had: its producer may have sent it again.
    /// With `run`, it differs from everything that another run has sent.
    pub(super) fn attempt_header(&self, run: Option<&str>) -> Option<RecordHeader> {
        let attempt = match (run, &self.attempt) {
            (Some(run), _) => run.to_owned(),
            _ if self.group.is_some() || self.is_from_consumer => return None,
            (None, Some(attempt)) => attempt.clone(),
            (None, None) if self.replays == 0 => String::new(),
            (None, None) => self.replays.to_string(),
        };
        Some(RecordHeader { key: Bytes::from_static(ATTEMPT.as_bytes()), value: Some(Bytes::from(attempt)) })
    }

    /// The record, its validation error, and the position of the dead letter.
    pub fn as_json(&self) -> Value {
        let mut object = Map::new();
        object.insert("topic".into(), json!(self.topic));
        object.insert("partition".into(), json!(self.topic_partition));
        object.insert("timestamp".into(), json!(self.record_timestamp));
        object.insert("error".into(), json!(self.error));
        object.insert("path".into(), json!(self.path));
        object.insert("schema_id".into(), json!(self.schema_id));
        object.insert("user".into(), json!(self.user));
        object.insert("client_id".into(), json!(self.client_id));
        object.insert("writer".into(), json!(self.writer.name()));
        object.insert("replays".into(), json!(self.replays));
        if let Some(group) = &self.group {
            object.insert("group".into(), json!(group));
            object.insert("offset".into(), json!(self.topic_offset));
            object.insert("delivery_count".into(), json!(self.delivery_count));
        }
        object.insert("letter_partition".into(), json!(self.partition));
        object.insert("letter_offset".into(), json!(self.offset));
        object.insert("letter_timestamp".into(), json!(self.timestamp));
        put(&mut object, "key", self.key.as_deref());
        put(&mut object, "value", self.value.as_deref());
        let header = |header: &RecordHeader| {
            let mut object = Map::new();
            put(&mut object, "key", Some(&header.key));
            put(&mut object, "value", header.value.as_deref());
            Value::Object(object)
        };
        object.insert("headers".into(), self.headers.iter().map(header).collect());
        Value::Object(object)
    }
}

#[cfg(test)]
mod tests {
    use stream_codec::batch::{Batch, BatchBuilder};

    use super::*;

    fn header(key: &str, value: &str) -> RecordHeader {
        RecordHeader {
            key: Bytes::copy_from_slice(key.as_bytes()),
            value: Some(Bytes::copy_from_slice(value.as_bytes())),
        }
    }

    fn read(headers: &[RecordHeader]) -> Option<Letter> {
        let mut builder = BatchBuilder::new();
        builder.push(5000, Some(b"usage"), Some(b"{}"), headers);
        let batch = Batch::parse(&builder.build().expect("builds")).expect("parses");
        let fetched =
            FetchedBatch { topic: "dead_letter".into(), partition: 0, from_offset: 0, batch, transaction: None };
        let record = fetched.batch.records(1000).expect("opens").next().expect("one").expect("valid");
        Letter::read(&fetched, record)
    }

    #[test]
    fn the_record_is_sent_back_as_it_was() {
        let letter = read(&[
            header("trace", "7"),
            header("dead_letter.topic", "somebody else's"),
            header("dead_letter.replays", "1"),
            header("dead_letter.topic", "usage"),
            header("dead_letter.partition", "3"),
            RecordHeader { key: Bytes::from_static(b"dead_letter.key"), value: None },
            header("dead_letter.timestamp", "1000"),
            header("dead_letter.error", "\"ten\" is not of type \"integer\""),
            header("dead_letter.path", "/tokens"),
        ])
        .expect("a letter");
        assert_eq!((letter.topic.as_str(), letter.timestamp, letter.replays), ("usage", 5000, 1));
        assert_eq!(letter.reason(), "/tokens: it is not of type \"integer\"");
        let record = ProducerRecord {
            partition: Some(3),
            key: None,
            value: Some("{}".into()),
            headers: vec![header("trace", "7"), header("dead_letter.replays", "2")],
            timestamp: Some(1000),
        };
        assert_eq!(letter.record(), record);
    }

    #[test]
    fn the_header_error_is_the_reason_unless_the_broker_gives_one() {
        let mut headers = vec![header("dead_letter.topic", "usage"), header("error", "timeout")];
        assert_eq!(read(&headers).expect("a dead letter").reason(), "timeout");

        headers.push(header("dead_letter.error", "invalid"));
        assert_eq!(read(&headers).expect("a dead letter").reason(), "invalid");
    }

    #[test]
    fn records_go_to_the_partition_that_they_came_from() {
        let partition = |topic_partition, key: Option<&'static str>| {
            Letter { topic_partition, key: key.map(Into::into), ..Letter::default() }.target_partition(4)
        };
        assert_eq!(partition(Some(3), Some("a")), 3);
        assert_eq!(partition(Some(5), Some("a")), partition_for_key(b"a", 4));
        assert_eq!(partition(Some(5), None), 1);
        assert_eq!(partition(None, None), 0);
    }

    #[test]
    fn without_headers_the_key_names_the_source() {
        let letter = read(&[header("trace", "7"), header("dead_letter.replays", "1")]).expect("a dead letter");
        assert_eq!((letter.topic.as_str(), letter.is_from_consumer), ("usage", true));
        for (topic, key) in [("dead_letter", ""), ("dead_letter", "no topic"), ("usage.dlq", "team_1")] {
            assert_eq!(Letter::default().of_consumer(topic, key.as_bytes()), None, "{key}");
        }
    }
}
