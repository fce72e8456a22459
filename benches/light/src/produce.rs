//! Produce with batches that were encoded once.

use std::collections::VecDeque;
use std::io;
use std::time::{Duration, Instant};

use bytes::Bytes;
use clap::Args;
use stream_codec::batch::BatchBuilder;
use stream_codec::compression::Compression;
use stream_wire::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};

use crate::connection::{self, CORRELATION_ID_AT, Connection, Place};
use crate::leaders::Leaders;
use crate::measure::Measured;

/// The newest version with topic names and without flexible fields.
pub(crate) const VERSION: i16 = 8;

/// What to produce.
#[derive(Debug, Clone, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    place: Place,
    /// The topic; it must exist.
    #[arg(long)]
    topic: String,
    /// Its partitions, written in turn.
    #[arg(long, default_value_t = 1)]
    partitions: i32,
    /// Bytes of each record's value.
    #[arg(long, default_value_t = 1000)]
    record_bytes: usize,
    /// Bytes of record values in a batch.
    #[arg(long, default_value_t = 16_000)]
    batch_bytes: usize,
    /// none, lz4 or zstd
    #[arg(long, default_value = "none")]
    compression: String,
    /// 1, or -1 for all
    #[arg(long, default_value_t = -1, allow_negative_numbers = true)]
    acks: i16,
    /// Requests in flight on each connection.
    #[arg(long, default_value_t = 5)]
    in_flight: usize,
    /// Connections to each broker, each with its own share of the partitions' turns.
    #[arg(long, default_value_t = 1)]
    connections: usize,
    /// How long (seconds).
    #[arg(long, default_value_t = 5.0)]
    seconds: f64,
    /// Send no faster than this (megabytes of record values a second); latencies then count from when a batch was due.
    #[arg(long)]
    mb_per_second: Option<f64>,
    /// Stop after this many bytes of record values.
    #[arg(long, default_value_t = u64::MAX)]
    bytes_max: u64,
}

/// A connection, and what it sends in turn.
#[derive(Debug)]
struct Sender {
    place: Place,
    frames: Vec<Vec<u8>>,
    /// The frame that it begins with.
    next: usize,
}

/// Produces as told; the report.
pub(crate) fn run(options: &Options) -> io::Result<String> {
    let senders = senders(options)?;
    let bytes_max = options.bytes_max / senders.len() as u64;
    let pace = Pace { connections: senders.len(), start: Instant::now() };
    let mut total = Measured::default();
    std::thread::scope(|scope| -> io::Result<()> {
        let threads: Vec<_> = senders
            .into_iter()
            .map(|sender| scope.spawn(move || one_connection(options, sender, bytes_max, pace)))
            .collect();
        for thread in threads {
            total.merge(thread.join().map_err(|_| io::Error::other("a connection's thread panicked"))??);
        }
        Ok(())
    })?;
    Ok(total.report())
}

fn senders(options: &Options) -> io::Result<Vec<Sender>> {
    let leaders = Leaders::of(&options.place, &options.topic, |partition| partition < options.partitions)?.all()?;
    let found: usize = leaders.iter().map(|leader| leader.partitions.len()).sum();
    if found == 0 || found != options.partitions as usize {
        return Err(io::Error::other(format!("{found} of {} partitions are there", options.partitions)));
    }
    let mut senders = Vec::new();
    for leader in leaders {
        let frames = leader.partitions.iter().map(|partition| frame(options, *partition));
        let frames: Vec<Vec<u8>> = frames.collect::<io::Result<_>>()?;
        for next in 0..options.connections {
            senders.push(Sender { place: leader.place.clone(), frames: frames.clone(), next });
        }
    }
    Ok(senders)
}

/// What all connections begin with.
#[derive(Debug, Clone, Copy)]
struct Pace {
    connections: usize,
    start: Instant,
}

fn one_connection(options: &Options, sender: Sender, bytes_max: u64, pace: Pace) -> io::Result<Measured> {
    let Sender { place, mut frames, mut next } = sender;
    let records_per_batch = (options.batch_bytes / options.record_bytes).max(1);
    let value_bytes = (records_per_batch * options.record_bytes) as u64;
    let mut connection = Connection::open(&place)?;
    let limit = Duration::from_secs_f64(options.seconds);
    let Pace { connections, start } = pace;
    let seconds_each =
        options.mb_per_second.map_or(0.0, |rate| (value_bytes * connections as u64) as f64 / (rate * 1e6));
    let pause = Duration::from_secs_f64(seconds_each);
    let mut due = start;
    let mut measured = Measured::default();
    let mut in_flight: VecDeque<Instant> = VecDeque::new();
    let mut correlation_id = 0u32;
    loop {
        let enough = start.elapsed() >= limit || measured.bytes + in_flight.len() as u64 * value_bytes >= bytes_max;
        while !enough && in_flight.len() < options.in_flight && due <= Instant::now() {
            let count = frames.len();
            let frame = &mut frames[next % count];
            next += 1;
            frame[CORRELATION_ID_AT..CORRELATION_ID_AT + 4].copy_from_slice(&correlation_id.to_be_bytes());
            correlation_id += 1;
            in_flight.push_back(if pause.is_zero() { Instant::now() } else { due });
            due += pause;
            connection.send(frame)?;
        }
        let Some(sent) = in_flight.pop_front() else {
            if enough {
                break;
            }
            std::thread::sleep(due.saturating_duration_since(Instant::now()));
            continue;
        };
        let answer = Bytes::copy_from_slice(connection.receive()?);
        measured.latency(sent.elapsed());
        check(answer)?;
        measured.bytes += value_bytes;
    }
    measured.seconds = start.elapsed().as_secs_f64();
    Ok(measured)
}

fn check(answer: Bytes) -> io::Result<()> {
    let response = connection::decode::<ProduceRequest>(VERSION, answer)?;
    for partition in response.responses.iter().flat_map(|topic| &topic.partition_responses) {
        if partition.error_code != 0 {
            return Err(io::Error::other(format!("partition {}: error {}", partition.index, partition.error_code)));
        }
    }
    Ok(())
}

fn frame(options: &Options, partition: i32) -> io::Result<Vec<u8>> {
    connection::encode(VERSION, &request(&options.topic, options.acks, &[partition], &batch(options)?))
}

/// The same records for each of the partitions.
pub(crate) fn request(topic: &str, acks: i16, partitions: &[i32], records: &Bytes) -> ProduceRequest {
    let partition_data =
        partitions.iter().map(|partition| PartitionProduceData { index: *partition, records: Some(records.clone()) });
    ProduceRequest {
        transactional_id: None,
        acks,
        timeout_ms: 30_000,
        topic_data: vec![TopicProduceData {
            name: topic.into(),
            partition_data: partition_data.collect(),
            ..Default::default()
        }],
    }
}

fn batch(options: &Options) -> io::Result<Bytes> {
    let compression = match options.compression.as_str() {
        "none" => Compression::None,
        "lz4" => Compression::Lz4,
        "zstd" => Compression::Zstd,
        other => return Err(io::Error::other(format!("compression {other} is not known here"))),
    };
    let mut batch = BatchBuilder::new().compression(compression);
    let now = now_millis();
    for index in 0..(options.batch_bytes / options.record_bytes).max(1) {
        let value = value(index, options.record_bytes);
        batch.push(now, None, Some(&value), &[]);
    }
    batch.build().map_err(io::Error::other)
}

pub(crate) fn now_millis() -> i64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    since.map_or(0, |since| since.as_millis() as i64)
}

/// JSON-like text that compresses about as events do.
fn value(index: usize, bytes: usize) -> Vec<u8> {
    let mut seed = index as u64 * 0x9e37_79b9_7f4a_7c15 + 1;
    let mut text = Vec::with_capacity(bytes + 64);
    while text.len() < bytes {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        text.extend_from_slice(
            format!("{{\"team_id\":\"team_{:08x}\",\"tokens\":{},", seed >> 32, seed >> 48).as_bytes(),
        );
    }
    text.truncate(bytes);
    text
}
