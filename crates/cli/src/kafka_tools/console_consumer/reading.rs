//! Reading: as a member of a group, or all partitions by oneself.

use std::collections::BTreeSet;
use std::time::Duration;

use regex::Regex;
use stream_client::{
    Client, Consumer, ConsumerOptions, FetchedBatch, GroupConsumer, GroupEvent, GroupOptions, Isolation, StartAt, Topic,
};
use stream_types::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::{Instant, sleep_until};

use super::ToolError;
use super::formatter::Formatter;
use crate::output::{WRITE_BYTES, write_records};

/// How often new topics and partitions are looked for; sooner while there are none.
const LOOK_EVERY: Duration = Duration::from_secs(10);
const LOOK_SOON: Duration = Duration::from_millis(200);
/// Longer than anybody waits.
const NEVER: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

type Partitions = BTreeSet<(String, i32)>;

/// What is read.
#[derive(Debug)]
pub(super) enum Source {
    /// A topic, or one partition of it.
    Topic(String, Option<i32>),
    /// Every topic whose whole name matches.
    Matching(Regex),
}

impl Source {
    pub(super) fn matching(pattern: &str) -> Result<Source, ToolError> {
        let whole = Regex::new(&format!("^(?:{pattern})$"));
        whole.map(Source::Matching).map_err(|error| ToolError::usage(format!("--include {pattern}: {error}")))
    }

    /// What there is of it. A topic that is asked for by name may be made by that.
    async fn topics(&self, client: &Client) -> Result<Vec<Topic>, ToolError> {
        Ok(match self {
            Source::Topic(name, _) => {
                let mut topics = client.topics_made_by_asking(&[name]).await?;
                topics.retain(|topic| topic.error_code == 0);
                topics
            }
            Source::Matching(pattern) => {
                let mut topics = client.all_topics().await?;
                topics.retain(|topic| topic.error_code == 0 && !topic.is_internal && pattern.is_match(&topic.name));
                topics
            }
        })
    }

    async fn partitions(&self, client: &Client) -> Result<Partitions, ToolError> {
        let mut partitions = Partitions::new();
        for topic in self.topics(client).await? {
            partitions.extend(topic.partitions.iter().map(|partition| (topic.name.clone(), partition.index)));
        }
        if let Source::Topic(_, Some(wanted)) = self {
            partitions.retain(|(_, index)| index == wanted);
        }
        Ok(partitions)
    }
}

/// How records are read and shown, and how many were.
#[derive(Debug)]
pub(super) struct Reading {
    pub(super) client: Client,
    pub(super) source: Source,
    /// Where to begin where nothing is committed.
    pub(super) start: StartAt,
    pub(super) group: Option<String>,
    pub(super) commits: bool,
    /// False with `auto.offset.reset=none`: a missing or invalid offset is then an error.
    pub(super) may_reset: bool,
    pub(super) isolation: Isolation,
    pub(super) max_messages: Option<u64>,
    /// How long to wait for a record (milliseconds).
    pub(super) timeout: Option<u64>,
    pub(super) skips_errors: bool,
    pub(super) formatter: Formatter,
    pub(super) count: u64,
    /// The first record of the last batch that was not shown, if there is one.
    pub(super) stopped_at: Option<((String, i32), i64)>,
}

/// What ends the reading beside records.
struct Stop {
    interrupt: Signal,
    terminate: Signal,
}

impl Stop {
    fn new() -> Result<Stop, ToolError> {
        let listen = |kind| signal(kind).map_err(|error| ToolError::failed(format!("listening for signals: {error}")));
        Ok(Stop { interrupt: listen(SignalKind::interrupt())?, terminate: listen(SignalKind::terminate())? })
    }

    async fn come(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}

impl Reading {
    pub(super) async fn run(&mut self) -> Result<(), ToolError> {
        if self.is_done() {
            return Ok(());
        }
        let mut stop = Stop::new()?;
        match self.group.clone() {
            Some(group) => self.as_member(&group, &mut stop).await,
            None => self.alone(&mut stop).await,
        }
    }

    async fn alone(&mut self, stop: &mut Stop) -> Result<(), ToolError> {
        let reset = if matches!(self.start, StartAt::Offset(_)) { StartAt::Latest } else { self.start };
        let options = ConsumerOptions {
            isolation: self.isolation,
            reset: self.may_reset.then_some(reset),
            ..ConsumerOptions::default()
        };
        let mut consumer = Consumer::new(self.client.clone(), options);
        let mut known = Partitions::new();
        let mut look_at = Instant::now();
        let mut deadline = self.deadline();
        while !self.is_done() {
            tokio::select! {
                biased;
                () = stop.come() => return Ok(()),
                () = sleep_until(deadline) => return tell_timeout(),
                () = sleep_until(look_at) => {
                    self.look(&mut consumer, &mut known).await?;
                    look_at = Instant::now() + if known.is_empty() { LOOK_SOON } else { LOOK_EVERY };
                }
                batch = consumer.next(), if !known.is_empty() => {
                    let (shown, result) = self.format_ready(&batch?, || consumer.next_ready());
                    self.write(shown).await;
                    result?;
                    deadline = self.deadline();
                }
            }
        }
        Ok(())
    }

    /// Begins to read what is new.
    async fn look(&self, consumer: &mut Consumer, known: &mut Partitions) -> Result<(), ToolError> {
        let found = self.source.partitions(&self.client).await?;
        if found == *known {
            return Ok(());
        }
        self.require_offsets(found.iter().cloned().collect()).await?;
        let positions = consumer.positions();
        let start = |partition: &(String, i32)| {
            let at = positions.get(partition).map_or(self.start, |offset| StartAt::Offset(*offset));
            (partition.0.clone(), partition.1, at)
        };
        consumer.assign(&found.iter().map(start).collect::<Vec<_>>()).await?;
        *known = found;
        Ok(())
    }

    async fn as_member(&mut self, group: &str, stop: &mut Stop) -> Result<(), ToolError> {
        let mut deadline = self.deadline();
        let mut topics = Vec::new();
        while topics.is_empty() {
            let found = self.source.topics(&self.client).await?;
            topics = found.into_iter().map(|topic| topic.name).collect();
            if topics.is_empty() {
                tokio::select! {
                    () = stop.come() => return Ok(()),
                    () = sleep_until(deadline) => return tell_timeout(),
                    () = tokio::time::sleep(LOOK_SOON) => {}
                }
            }
        }
        let mut options = GroupOptions::new(group, topics, self.start);
        options.session_timeout = Duration::from_secs(45);
        options.rebalance_timeout = Duration::from_secs(300);
        options.consumer.isolation = self.isolation;
        options.consumer.reset = self.may_reset.then_some(self.start);
        if !self.commits {
            options.commit_interval = None;
        }
        let mut member = GroupConsumer::new(self.client.clone(), options);
        let mut result = Ok(());
        while !self.is_done() && result.is_ok() {
            tokio::select! {
                biased;
                () = stop.come() => break,
                () = sleep_until(deadline) => {
                    tell_timeout()?;
                    break;
                }
                event = member.next() => match event? {
                    GroupEvent::Batch(batch) => {
                        let (shown, formatted) = self.format_ready(&batch, || member.next_ready());
                        member.heartbeat_during(self.write(shown)).await;
                        result = formatted;
                        deadline = self.deadline();
                    }
                    GroupEvent::Assigned(partitions) => {
                        result = self.require_offsets(partitions).await;
                        // A commit would give those partitions the offsets that they lack.
                        self.commits &= result.is_ok();
                    }
                },
            }
        }
        if self.commits {
            member.commit_stopped_at(self.stopped_at.take()).await?;
        }
        member.leave().await?;
        result
    }

    /// Fails if one of these partitions needs a reset that is not allowed. `--partition` always has a start.
    async fn require_offsets(&self, mut partitions: Vec<(String, i32)>) -> Result<(), ToolError> {
        if self.may_reset || matches!(self.source, Source::Topic(_, Some(_))) {
            return Ok(());
        }
        if let Some(group) = &self.group {
            let committed = self.client.committed_offsets(group).await?;
            partitions.retain(|partition| !committed.contains_key(partition));
        }
        if partitions.is_empty() {
            return Ok(());
        }

        let names: Vec<String> = partitions.iter().map(|(topic, index)| format!("{topic}-{index}")).collect();
        Err(ToolError::failed(format!(
            "org.apache.kafka.clients.consumer.NoOffsetForPartitionException: Undefined offset with no reset policy for \
             partitions: [{}]",
            names.join(", ")
        )))
    }

    fn is_done(&self) -> bool {
        self.max_messages.is_some_and(|max| self.count >= max)
    }

    fn deadline(&self) -> Instant {
        Instant::now() + self.timeout.map_or(NEVER, |millis| Duration::from_millis(millis).min(NEVER))
    }

    async fn write(&mut self, shown: Vec<u8>) {
        if write_records(shown).await.is_err() {
            eprintln!("Unable to write to standard out, closing consumer.");
            // The reader has closed the pipe, as `head` does, so stop without an error.
            self.max_messages = Some(self.count);
        }
    }

    /// The output for a batch and for those that are fetched already, up to the first error.
    fn format_ready(
        &mut self,
        first: &FetchedBatch,
        mut next_ready: impl FnMut() -> Option<FetchedBatch>,
    ) -> (Vec<u8>, Result<(), ToolError>) {
        let mut shown = Vec::new();
        let mut result = self.format(first, &mut shown);
        while result.is_ok()
            && !self.is_done()
            && shown.len() < WRITE_BYTES
            && let Some(fetched) = next_ready()
        {
            result = self.format(&fetched, &mut shown);
        }
        (shown, result)
    }

    /// Formats what is wanted of a batch, and notes where that ends inside of it.
    fn format(&mut self, fetched: &FetchedBatch, shown: &mut Vec<u8>) -> Result<(), ToolError> {
        let stopped_at = |offset| Some(((fetched.topic.clone(), fetched.partition), offset));
        let unreadable = |error: stream_codec::batch::BatchError| {
            ToolError::failed(format!("partition {}-{}: {error}", fetched.topic, fetched.partition))
        };
        let mut result = Ok(());
        for record in fetched.batch.records(DECOMPRESSED_BATCH_BYTES_MAX).map_err(unreadable)? {
            let record = record.map_err(unreadable)?;
            let offset = fetched.batch.offset_of(&record).0;
            if offset < fetched.from_offset {
                continue;
            }
            if self.is_done() {
                self.stopped_at = stopped_at(offset);
                break;
            }
            self.count += 1;
            match self.formatter.write(fetched, &record, shown) {
                Err(error) if !self.skips_errors => {
                    self.stopped_at = stopped_at(offset);
                    result = Err(error);
                    break;
                }
                Err(error) => eprintln!("ERROR Error processing message, skipping this message: {error}"),
                Ok(()) => {}
            }
        }
        result
    }
}

fn tell_timeout() -> Result<(), ToolError> {
    eprintln!("ERROR Error processing message, terminating consumer process:");
    eprintln!("org.apache.kafka.common.errors.TimeoutException");
    Ok(())
}
