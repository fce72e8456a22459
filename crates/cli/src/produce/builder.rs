//! Turns a line or a file into a record: its key, its encoding, its partition and its headers.

use std::fmt;

use bytes::Bytes;
use clap::ValueEnum;
use stream_client::ProducerRecord;
use stream_codec::batch::RecordHeader;

use super::encoder::Encoder;
use super::{ProduceArguments, record_of};
use crate::consume::RecordFormat;
use crate::output::escaped;

/// March 1973 in milliseconds, and the year 5138 in seconds.
const LIKELY_SECONDS_MAX: i64 = 100_000_000_000;
/// Warnings of the encoder that are printed. The others are counted.
const WARNINGS_MAX: u64 = 10;

/// How a key selects its partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(super) enum Partitioner {
    /// murmur2, as Kafka's Java client
    #[value(alias = "murmur2", alias = "murmur2_random")]
    Java,
    /// CRC-32, as kcat and Confluent's clients for Python, Go and .NET
    #[value(alias = "crc32", alias = "consistent", alias = "consistent_random")]
    Librdkafka,
}

pub(super) struct RecordBuilder<'a> {
    arguments: &'a ProduceArguments,
    encoder: Encoder<'a>,
    partition_count: usize,
    /// `--key`.
    key: Option<Bytes>,
    headers: Vec<RecordHeader>,
    has_warned_of_seconds: bool,
    warnings: u64,
}

impl<'a> RecordBuilder<'a> {
    pub(super) fn new(
        arguments: &'a ProduceArguments,
        encoder: Encoder<'a>,
        partition_count: usize,
    ) -> RecordBuilder<'a> {
        let header = |(key, value): (String, String)| RecordHeader { key: key.into(), value: Some(value.into()) };
        RecordBuilder {
            arguments,
            encoder,
            partition_count,
            key: arguments.key.clone().map(Bytes::from),
            headers: arguments.header.iter().cloned().map(header).collect(),
            has_warned_of_seconds: false,
            warnings: 0,
        }
    }

    /// Whether a line is more than a record's raw value.
    pub(super) fn parses_lines(&self) -> bool {
        let is_text = matches!(self.arguments.format, RecordFormat::Text);
        !is_text || self.arguments.key_separator.is_some() || self.encoder.encodes_values()
    }

    /// Whether a line is skipped. In plain text, an empty line is a record with an empty value.
    pub(super) fn is_blank(&self, line: &[u8]) -> bool {
        match self.arguments.format {
            RecordFormat::Text if !self.encoder.encodes_values() => {
                // A separator may be white space itself, and a line that has one is a record.
                line.trim_ascii().is_empty()
                    && self.arguments.key_separator.as_ref().is_some_and(|separator| {
                        !line.windows(separator.len()).any(|window| window == separator.as_bytes())
                    })
            }
            _ => line.trim_ascii().is_empty(),
        }
    }

    /// The record, or what is wrong with the input. Warnings name it as `place`.
    pub(super) fn build(&mut self, input: &Bytes, place: fmt::Arguments<'_>) -> Result<ProducerRecord, String> {
        let mut record = record_of(input, self.arguments, self.partition_count)?;
        record.key = record.key.or_else(|| self.key.clone());
        for warning in self.encoder.encode(&mut record)? {
            self.warnings += 1;
            if self.warnings <= WARNINGS_MAX {
                eprintln!("hanzo-stream: warning: {place}: {}", escaped(&warning));
            }
        }

        if let Some(time @ 1..LIKELY_SECONDS_MAX) = record.timestamp
            && !self.has_warned_of_seconds
        {
            self.has_warned_of_seconds = true;
            eprintln!(
                "hanzo-stream: warning: {place}: timestamp {time} is {}, so retention may delete the record at once; \
                 timestamps are in milliseconds, not seconds",
                crate::time::format_second(time)
            );
        }

        // After the encoding, because clients hash the serialized key. Without a partition, the producer hashes as Java does.
        record.partition = match (self.arguments.partitioner, &record.key) {
            (Partitioner::Librdkafka, Some(key)) => Some(crc32_partition(key, self.partition_count)),
            _ => record.partition.or(self.arguments.partition),
        };
        record.headers.extend_from_slice(&self.headers);
        Ok(record)
    }

    pub(super) fn report_omitted_warnings(&self) {
        if self.warnings > WARNINGS_MAX {
            eprintln!("hanzo-stream: warning: further warnings that are not shown: {}", self.warnings - WARNINGS_MAX);
        }
    }
}

fn crc32_partition(key: &[u8], partition_count: usize) -> i32 {
    let mut crc = flate2::Crc::new();
    crc.update(key);
    (crc.sum() as usize % partition_count.max(1)) as i32
}
