//! `produce`: the lines of standard input become records, or a file becomes one.

mod builder;
mod encoder;
mod input;
mod json_line;

use std::collections::BTreeMap;
use std::io::{IsTerminal, Read};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use clap::{Args, ValueEnum};
use clap_complete::ArgValueCandidates;
use parking_lot::Mutex;
use serde_json::{Value, json};
use stream_client::{Acks, Client, Delivery, Producer, ProducerOptions, ProducerRecord};
use stream_codec::compression::Compression;
use stream_types::ErrorCode;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use crate::completions;
use crate::connection::ConnectionArguments;
use crate::consume::RecordFormat;
use crate::error::{CliError, Tried};
use crate::output::print_json;
use crate::progress;
use crate::units::key_and_value;
use builder::{Partitioner, RecordBuilder};
use encoder::{Encoder, SchemaArguments};
use input::{read_value, warn_of_carriage_returns, without_byte_order_mark};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream produce orders < orders.jsonl
  hanzo-stream produce orders --key batch-7 --value-file orders.jsonl
      the whole file as one record
  hanzo-stream produce llm_usage --schema < usage.jsonl
      JSON lines, encoded with the topic's Avro, Protobuf or JSON schema
  hanzo-stream consume orders --exit-at-end --format json \\
      | hanzo-stream produce copy --format json --keep-partition
      the same partitions, keys, values, headers and timestamps in another topic
  hanzo-stream produce orders --key-separator : --header source=import \\
      --compression zstd --rate 1000";

/// Bytes of standard input that are read at once.
const READ_BYTES: usize = 64 * 1024;
/// Pieces of standard input that wait for the producer.
const PIECES_MAX: usize = 16;

/// How long the quorum may take to show whether it has a leader.
const QUORUM_MAX: Duration = Duration::from_secs(3);

/// Arguments of `produce`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct ProduceArguments {
    /// The topic
    #[arg(add = ArgValueCandidates::new(completions::topics))]
    topic: String,
    /// Input format: one value per line, or objects as 'consume --format json' prints them
    #[arg(long, value_enum, default_value_t = RecordFormat::Text)]
    format: RecordFormat,
    /// The text between key and value in each line; without this option or --key, records have no key
    #[arg(long, value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    key_separator: Option<String>,
    /// The key of every record
    #[arg(long, value_name = "KEY", conflicts_with = "key_separator")]
    key: Option<String>,
    /// Send a whole file as one record, with every byte; '-' is standard input
    #[arg(long, value_name = "FILE", value_hint = clap::ValueHint::FilePath, conflicts_with = "key_separator")]
    value_file: Option<PathBuf>,
    /// A header to add to every record; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_and_value)]
    header: Vec<(String, String)>,
    /// Send every record to this partition
    #[arg(short, long, value_name = "N")]
    partition: Option<i32>,
    /// With --format json, send each record to the partition that its line names
    #[arg(long, conflicts_with = "partition")]
    keep_partition: bool,
    /// How a key selects its partition; choose that of the topic's other producers
    #[arg(long, value_enum, default_value_t = Partitioner::Java, conflicts_with_all = ["partition", "keep_partition"])]
    partitioner: Partitioner,
    /// Send at most this many records a second
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    rate: Option<u32>,
    #[command(flatten)]
    tuning: ProducerArguments,
    #[command(flatten)]
    schemas: SchemaArguments,
    #[command(flatten)]
    connection: ConnectionArguments,
}

/// How records are sent; `perf` takes the same.
#[derive(Clone, Debug, Args)]
pub(crate) struct ProducerArguments {
    /// Compression codec: none, gzip, snappy, lz4 or zstd
    #[arg(long, value_name = "CODEC", default_value = "none", value_parser = compression)]
    pub(crate) compression: Compression,
    /// Which replicas must acknowledge a record
    #[arg(long, value_enum, default_value_t = AcksArgument::All)]
    pub(crate) acks: AcksArgument,
    /// Size of a batch before compression (bytes)
    #[arg(long, value_name = "BYTES", default_value_t = 64 * 1024, value_parser = batch_size)]
    pub(crate) batch_size: usize,
    /// How long a batch waits for more records before it is sent
    #[arg(long, value_name = "TIME", default_value = "5ms", value_parser = crate::time::parse_duration)]
    pub(crate) linger: Duration,
    /// Disable idempotence: retries may duplicate or reorder records
    #[arg(long)]
    pub(crate) no_idempotence: bool,
}

/// Who has to have a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum AcksArgument {
    /// No acknowledgement
    #[value(name = "0")]
    None,
    /// The leader
    #[value(name = "1")]
    Leader,
    /// All in-sync replicas
    All,
}

impl ProducerArguments {
    pub(crate) fn options(&self) -> ProducerOptions {
        let acks = match self.acks {
            AcksArgument::None => Acks::None,
            AcksArgument::Leader => Acks::Leader,
            AcksArgument::All => Acks::All,
        };
        ProducerOptions {
            acks,
            compression: self.compression,
            batch_bytes: self.batch_size,
            linger: self.linger,
            idempotent: acks == Acks::All && !self.no_idempotence,
            ..ProducerOptions::default()
        }
    }
}

fn compression(name: &str) -> Result<Compression, String> {
    Compression::from_name(name).ok_or_else(|| "write none, gzip, snappy, lz4 or zstd".to_owned())
}

fn batch_size(text: &str) -> Result<usize, String> {
    text.parse().ok().filter(|size| (1..=1 << 30).contains(size)).ok_or_else(|| "write 1 to 1073741824".to_owned())
}

/// How much of standard input the producer has taken.
#[derive(Debug, Default)]
struct InputPosition {
    records: u64,
    /// For each skipped empty line, the number of records before it.
    skipped: Vec<u64>,
}

impl InputPosition {
    /// Records and lines both count from 1.
    fn line_of(&self, record: u64) -> u64 {
        record + self.skipped.partition_point(|before| *before < record) as u64
    }
}

/// What has been stored so far.
#[derive(Clone, Debug, Default)]
struct Stored {
    records: u64,
    bytes: u64,
    /// By partition: records, and the first and last offset.
    partitions: BTreeMap<i32, (u64, i64, i64)>,
    /// The first and the last line of what was refused.
    refused: Option<(u64, u64)>,
    /// Records that were sent, and neither acknowledged nor rejected.
    unconfirmed: u64,
}

impl Stored {
    fn add(&mut self, delivery: &Delivery) {
        let count = u64::from(delivery.records.unsigned_abs());
        let Ok(first) = delivery.result else {
            if delivery.may_be_stored {
                self.unconfirmed += count;
            }
            let (first, last) = self.refused.unwrap_or(delivery.numbers);
            self.refused = Some((first.min(delivery.numbers.0), last.max(delivery.numbers.1)));
            return;
        };

        self.records += count;
        self.bytes += delivery.bytes as u64;
        let partition = self.partitions.entry(delivery.partition).or_insert((0, i64::MAX, -1));
        partition.0 += count;
        if first >= 0 {
            partition.1 = partition.1.min(first);
            partition.2 = partition.2.max(first + i64::from(delivery.records) - 1);
        }
    }

    /// What became of standard input, if a part of it was refused.
    fn refusal(&self, input: &InputPosition, has_more: bool) -> Option<String> {
        let ((first, last), lines) = (self.refused?, input.line_of(input.records));
        let others = match (input.line_of(first), input.line_of(last)) {
            (first, last) if first == last => format!("the other one is line {first}"),
            (first, last) => format!("the others are in lines {first} to {last}"),
        };
        let more = if has_more { format!("; nothing after line {lines} was sent") } else { String::new() };
        let (stored, total) = (self.records, input.records);
        Some(match self.unconfirmed {
            0 => format!("{stored} of {total} records were stored; {others}{more}"),
            count => format!(
                "{stored} of {total} records were acknowledged; {others}{more}; {count} got no confirmation and \
                 may be stored, so read the topic before you send them again"
            ),
        })
    }

    fn as_json(&self, topic: &str) -> Value {
        let partition = |(index, (records, first, last)): (&i32, &(u64, i64, i64))| {
            json!({
                "partition": index,
                "records": records,
                "first_offset": (*last >= 0).then_some(first),
                "last_offset": (*last >= 0).then_some(last),
            })
        };
        json!({
            "topic": topic,
            "records": self.records,
            "unconfirmed_records": self.unconfirmed,
            "bytes": self.bytes,
            "partitions": self.partitions.iter().map(partition).collect::<Vec<_>>(),
        })
    }
}

pub(crate) async fn run(arguments: ProduceArguments) -> Result<(), CliError> {
    check_flags(&arguments)?;
    let value = arguments.value_file.as_deref().map(read_value).transpose()?;

    let client = arguments.connection.client()?;
    let topic = &arguments.topic;
    let tried = || format!("producing to topic '{topic}'");
    // A missing topic is told before anything is typed.
    let partition_count = client.topic(topic).await.tried(tried)?.partitions.len();
    let encoder = Box::pin(Encoder::load(&client, topic, &arguments.schemas, &arguments.connection)).await?;
    let mut builder = RecordBuilder::new(&arguments, encoder, partition_count);
    if value.is_none() && std::io::stdin().is_terminal() && std::io::stderr().is_terminal() {
        eprintln!("each line that you type becomes a record of topic '{topic}'; Ctrl-D ends");
    }
    let stored = Arc::new(Mutex::new(Stored::default()));
    let bar = progress::records(None);
    let (counting, moving) = (Arc::clone(&stored), bar.clone());
    let on_delivery = move |delivery: Delivery| {
        counting.lock().add(&delivery);
        moving.inc(u64::from(delivery.records.unsigned_abs()));
    };
    let options = arguments.tuning.options();
    let mut producer = start(&client, options, on_delivery, &tried).await?;
    let mut input = InputPosition::default();
    let sent = match &value {
        Some(value) => send_value(topic, value, &mut builder, &mut producer).await,
        None => send_lines(&arguments, &mut builder, &mut producer, &mut input).await,
    };
    let flushed = producer.flush().await.tried(tried);
    bar.finish_and_clear();

    builder.report_omitted_warnings();
    let stored = stored.lock().clone();
    if arguments.connection.is_json() {
        print_json(&stored.as_json(topic))?;
    } else if std::io::stderr().is_terminal() {
        eprintln!("{} records, {} bytes to {topic}", stored.records, stored.bytes);
    }
    if value.is_none()
        && let Some(refusal) = stored.refusal(&input, sent.is_err())
    {
        eprintln!("hanzo-stream: {refusal}");
    } else if stored.unconfirmed > 0 {
        eprintln!("hanzo-stream: the record may be stored, so read the topic before you send it again");
    }
    match (sent, flushed) {
        (Err(wrong @ CliError::Usage(_)), Err(refused)) => {
            eprintln!("hanzo-stream: {wrong}");
            Err(refused)
        }
        (sent, flushed) => sent.and(flushed),
    }
}

fn check_flags(arguments: &ProduceArguments) -> Result<(), CliError> {
    if arguments.format == RecordFormat::Json && arguments.key_separator.is_some() {
        return Err(CliError::usage("--key-separator is for lines of text: with --format json the key is a field"));
    }
    let has_keys =
        arguments.format == RecordFormat::Json || arguments.key_separator.is_some() || arguments.key.is_some();
    if !has_keys && arguments.schemas.encodes_keys() {
        return Err(CliError::usage("--key-schema needs keys: give --key, --key-separator or --format json"));
    }
    if arguments.keep_partition && arguments.format != RecordFormat::Json {
        return Err(CliError::usage("--keep-partition needs --format json: a line of text names no partition"));
    }
    if arguments.format == RecordFormat::Json && (arguments.key.is_some() || arguments.value_file.is_some()) {
        return Err(CliError::usage(
            "--key and --value-file cannot be used with --format json, whose lines have the key and the value",
        ));
    }
    Ok(())
}

/// Starts a producer. If it gets no id because nobody leads the cluster, the error says so.
async fn start(
    client: &Client,
    options: ProducerOptions,
    on_delivery: impl Fn(Delivery) + Send + Sync + 'static,
    tried: &impl Fn() -> String,
) -> Result<Producer, CliError> {
    let started = Producer::start(client.clone(), options, on_delivery).await;
    let has_no_id = started.as_ref().is_err_and(|error| error.code() == Some(ErrorCode::CoordinatorLoadInProgress));
    if has_no_id && has_no_controller(client).await {
        let reason = "COORDINATOR_LOAD_IN_PROGRESS: the cluster has no active controller, which is needed to allocate producer \
             ids; 'hanzo-stream cluster quorum' shows which nodes do not respond; with --acks 1 no id is needed";
        return Err(CliError::refused(tried(), reason));
    }
    if started.as_ref().is_err_and(|error| error.code() == Some(ErrorCode::ClusterAuthorizationFailed)) {
        // The broker gives an id to whoever may write somewhere.
        let reason = "CLUSTER_AUTHORIZATION_FAILED: this user has no Write permission on any topic, and needs it on this one; \
             --command-config supplies your credentials";
        return Err(CliError::refused(tried(), reason));
    }
    started.tried(tried)
}

async fn has_no_controller(client: &Client) -> bool {
    match client.within(QUORUM_MAX).describe_quorum_as_known().await {
        Ok(quorum) => quorum.leader_id < 0,
        Err(error) => error.code() == Some(ErrorCode::NotLeaderOrFollower),
    }
}

async fn send_value(
    topic: &str,
    value: &Bytes,
    builder: &mut RecordBuilder<'_>,
    producer: &mut Producer,
) -> Result<(), CliError> {
    let record = builder.build(value, format_args!("--value-file")).map_err(CliError::usage)?;
    producer.send(topic, record).await.tried(|| format!("producing to topic '{topic}'"))
}

/// Sends standard input, and counts the lines that the producer took.
async fn send_lines(
    arguments: &ProduceArguments,
    builder: &mut RecordBuilder<'_>,
    producer: &mut Producer,
    input: &mut InputPosition,
) -> Result<(), CliError> {
    let mut pieces = read_standard_input();
    let mut lines = Lines::default();
    let start = Instant::now();
    let mut ended = false;
    while !ended {
        match pieces.recv().await {
            Some(Ok(piece)) => lines.push(&piece),
            Some(Err(error)) => return Err(CliError::local("reading standard input", &error)),
            None => {
                lines.finish();
                ended = true;
            }
        }
        while let Some(mut line) = lines.next() {
            let number = input.line_of(input.records + 1);
            if number == 1 {
                let text = without_byte_order_mark(&line, builder.parses_lines())?;
                if ended {
                    // An empty file may consist of the mark alone.
                    if text.is_empty() && !line.is_empty() {
                        break;
                    }
                    warn_of_carriage_returns(&text);
                }
                line = text;
            }
            if builder.is_blank(&line) {
                input.skipped.push(input.records);
                continue;
            }

            let record = builder.build(&line, format_args!("line {number}")).map_err(|problem| {
                CliError::usage(format!("stopped before line {number} of standard input: {problem}"))
            })?;
            let tried = || format!("producing to topic '{}'", arguments.topic);
            producer.send(&arguments.topic, record).await.tried(tried)?;
            input.records += 1;
            if let Some(rate) = arguments.rate {
                sleep_until(start + Duration::from_secs_f64(input.records as f64 / f64::from(rate))).await;
            }
        }
    }
    Ok(())
}

/// The record that a line means, or what is wrong with it.
fn record_of(line: &Bytes, arguments: &ProduceArguments, partition_count: usize) -> Result<ProducerRecord, String> {
    if arguments.keep_partition {
        return json_line::parse_with_partition(line, partition_count);
    }
    if arguments.format == RecordFormat::Json {
        return json_line::parse(line);
    }
    let (key, value) = split_key(line, arguments.key_separator.as_deref()).ok_or("it has no key separator")?;
    Ok(ProducerRecord { key, value: Some(value), ..ProducerRecord::default() })
}

/// Key and value of a line; none if it has no separator where one is needed.
fn split_key(line: &Bytes, separator: Option<&str>) -> Option<(Option<Bytes>, Bytes)> {
    let Some(separator) = separator else { return Some((None, line.clone())) };
    let at = line.windows(separator.len()).position(|window| window == separator.as_bytes())?;
    Some((Some(line.slice(..at)), line.slice(at + separator.len()..)))
}

/// Standard input is read by a thread, because a terminal blocks whoever reads it.
pub(crate) fn read_standard_input() -> mpsc::Receiver<std::io::Result<Bytes>> {
    let (sender, receiver) = mpsc::channel(PIECES_MAX);
    std::thread::spawn(move || {
        let mut input = std::io::stdin().lock();
        let mut buffer = vec![0; READ_BYTES];
        loop {
            let piece = match input.read(&mut buffer) {
                Ok(0) => return,
                Ok(count) => Ok(Bytes::copy_from_slice(buffer.get(..count).unwrap_or_default())),
                Err(error) if error.kind() == std::io::ErrorKind::Interrupted => continue,
                Err(error) => Err(error),
            };
            let is_last = piece.is_err();
            if sender.blocking_send(piece).is_err() || is_last {
                return;
            }
        }
    });
    receiver
}

/// Lines of what comes in pieces, without their ends.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lines {
    whole: std::collections::VecDeque<Bytes>,
    open: Vec<u8>,
}

impl Lines {
    /// Adds a piece.
    pub(crate) fn push(&mut self, piece: &[u8]) {
        let mut parts = piece.split(|byte| *byte == b'\n').peekable();
        while let Some(part) = parts.next() {
            self.open.extend_from_slice(part);
            if parts.peek().is_some() {
                self.close();
            }
        }
    }

    /// What is left is a line too.
    pub(crate) fn finish(&mut self) {
        if !self.open.is_empty() {
            self.close();
        }
    }

    fn close(&mut self) {
        let mut line = std::mem::take(&mut self.open);
        if line.last() == Some(&b'\r') {
            line.pop();
        }
        self.whole.push_back(line.into());
    }

    /// The next line that is whole.
    pub(crate) fn next(&mut self) -> Option<Bytes> {
        self.whole.pop_front()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_lines(pieces: &[&str], expected: &[&str]) {
        let mut lines = Lines::default();
        pieces.iter().for_each(|piece| lines.push(piece.as_bytes()));
        lines.finish();
        let read: Vec<Bytes> = std::iter::from_fn(|| lines.next()).collect();
        assert_eq!(read, expected, "{pieces:?}");
    }

    #[test]
    fn lines_are_whole_however_they_come() {
        check_lines(&["a\nb\n"], &["a", "b"]);
        check_lines(&["a", "b\nc", "\r\n", "d"], &["ab", "c", "d"]);
        check_lines(&["\n\n"], &["", ""]);
        check_lines(&[], &[]);
    }

    #[test]
    fn keys_end_at_the_first_separator() {
        let split = |line: &'static str, separator| split_key(&Bytes::from_static(line.as_bytes()), separator);
        assert_eq!(split("k::v::w", Some("::")), Some((Some("k".into()), "v::w".into())));
        assert_eq!(split("k:v", None), Some((None, "k:v".into())));
        assert_eq!(split("no key", Some(":")), None);
        assert_eq!(split(":v", Some(":")), Some((Some("".into()), "v".into())));
    }

    #[test]
    fn what_was_stored_is_told_by_partition() {
        let mut stored = Stored::default();
        let delivery = |partition, first: i64, records| Delivery {
            topic: "t".into(),
            partition,
            result: Ok(first),
            records,
            bytes: 10,
            may_be_stored: false,
            sent_at: Vec::new(),
            numbers: (1, 1),
        };
        stored.add(&delivery(0, 5, 2));
        stored.add(&delivery(0, 7, 1));
        stored.add(&delivery(1, -1, 1));
        let json = stored.as_json("t");
        assert_eq!((json["records"].as_u64(), json["bytes"].as_u64()), (Some(4), Some(30)));
        assert_eq!(json["partitions"][0]["last_offset"], 7);
        assert_eq!(json["partitions"][1]["first_offset"], Value::Null);
    }
}
