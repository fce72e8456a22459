//! `consume`: prints the records of a topic.

pub(crate) mod archive;
mod decoder;
pub(crate) mod end;
pub(crate) mod filter;
pub(crate) mod gaps;
pub(crate) mod record_format;
pub(crate) mod selection;
pub(crate) mod start;
pub(crate) mod tail;

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};
use std::time::Duration;

use clap::{Args, ValueEnum};
use clap_complete::ArgValueCandidates;
use stream_admin::record::{LogEnds, blocked_note, records};
use stream_client::{
    Client, Consumer, ConsumerOptions, FetchedBatch, GroupConsumer, GroupEvent, GroupOptions, StartAt, Topic,
};
use stream_codec::batch::RecordView;
use tokio::signal::unix::{SignalKind, signal};

use crate::completions;
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::output::{WRITE_BYTES, escaped, write_records};
use crate::progress;
use crate::topics::names::{self, Named};
use archive::History;
use end::Ends;
use filter::{Filter, Selected};
use gaps::Gaps;
use record_format::{Style, write_record};
use selection::Selection;
use start::{Partition, starts};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream consume orders
      new records
  hanzo-stream consume orders --from-beginning --exit-at-end --format json
  hanzo-stream consume orders --group billing -n 100
  hanzo-stream consume orders --partition 3 --offset 1500 -n 1
  hanzo-stream consume orders --at 15m
  hanzo-stream consume orders --at 2h --before 1h --header source=import
  hanzo-stream consume orders --at 2026-03-01 --before 2026-04-01 \\
      --archive --config server.properties --text refund
      a month, also from the archive
  hanzo-stream consume orders --tail 5
      the last 5 records, then new ones
  hanzo-stream consume 'orders*' payments --show topic
  hanzo-stream consume orders --from-beginning --exit-at-end \\
      --where team_id=7 --pretty --show timestamp,headers
      only records whose value has this field, indented
  hanzo-stream consume usage -e --decode --where data.model==zen-7b
      Avro or Protobuf values as JSON, decoded with the schema registry";

/// Arguments of `consume`.
#[derive(Debug, Args)]
// As in kcat and rpk, -o is the offset here.
#[command(after_help = EXAMPLES, mut_arg("output", |output| output.short(None)))]
pub struct ConsumeArguments {
    /// The topics; '*' matches any characters
    #[arg(value_name = "TOPIC", required = true, value_parser = Named::parse, add = ArgValueCandidates::new(completions::topics))]
    topics: Vec<Named>,
    /// Read as a member of this consumer group, and commit what was printed
    #[arg(long, value_name = "ID", conflicts_with_all = ["partition", "offset", "at", "tail", "exit_at_end", "before", "until", "until_offset", "archive"])]
    group: Option<String>,
    #[command(flatten)]
    pub(crate) selection: Selection,
    /// What is printed: the value of each record, or the whole record as JSON
    #[arg(long, value_enum, default_value_t = RecordFormat::Text)]
    format: RecordFormat,
    /// Indent values that are JSON
    #[arg(long)]
    pretty: bool,
    /// Fields to print before each value, separated by commas (format text)
    #[arg(long, value_enum, value_name = "FIELDS", value_delimiter = ',')]
    show: Vec<Shown>,
    /// Print keys too, with this text between key and value (format text)
    #[arg(long, value_name = "TEXT")]
    key_separator: Option<String>,
    #[command(flatten)]
    connection: ConnectionArguments,
}

/// How records are printed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum RecordFormat {
    /// One value per line
    Text,
    /// One JSON object per line
    Json,
}

/// What is printed beside the value.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum Shown {
    /// Its topic
    Topic,
    /// Its timestamp
    Timestamp,
    /// Its partition
    Partition,
    /// Its offset
    Offset,
    /// Its key
    Key,
    /// Its headers
    Headers,
    /// For a transactional record aborted, or unstable while its own or an earlier transaction is open; else -. --read-uncommitted adds it to other fields
    Transaction,
}

/// Prints records, and knows where it stopped.
struct Printer<'a> {
    arguments: &'a ConsumeArguments,
    filter: Filter<'a>,
    ends: Ends,
    /// Not written yet.
    lines: Vec<u8>,
    printed: u64,
    bar: indicatif::ProgressBar,
    /// The first record of the last batch that was not wanted any more, if there is one.
    stopped_at: Option<((String, i32), i64)>,
}

impl Printer<'_> {
    fn is_done(&self) -> bool {
        self.arguments.selection.max_records.is_some_and(|max| self.printed >= max)
    }

    /// Formats a batch, and those that are fetched already. The caller writes the output, also after an error.
    async fn add_ready(
        &mut self,
        first: &FetchedBatch,
        mut next_ready: impl FnMut() -> Option<FetchedBatch>,
    ) -> Result<(), CliError> {
        self.add(first).await?;
        while !self.is_done()
            && self.lines.len() < WRITE_BYTES
            && let Some(fetched) = next_ready()
        {
            self.add(&fetched).await?;
        }
        Ok(())
    }

    async fn add(&mut self, fetched: &FetchedBatch) -> Result<(), CliError> {
        let partition = (fetched.topic.clone(), fetched.partition);
        let end = self.ends.of(&partition);
        for record in records(fetched)? {
            let record = record?;
            let offset = fetched.batch.offset_of(&record).0;
            if offset < fetched.from_offset {
                continue;
            }
            if self.arguments.selection.max_records == Some(self.printed) {
                self.stopped_at = Some((partition, offset));
                break;
            }
            if offset < end {
                self.add_record(fetched, record).await?;
            }
        }
        Ok(())
    }

    async fn add_record(&mut self, fetched: &FetchedBatch, record: RecordView) -> Result<(), CliError> {
        if let Some(record) = self.filter.apply(fetched, record).await? {
            write_record(&mut self.lines, fetched, &record, &self.arguments.style());
            self.printed += 1;
        }
        Ok(())
    }

    /// Formats records of the archive and the log until there is enough to write. Returns whether more may follow. The
    /// caller writes the output, also after an error.
    async fn add_history(&mut self, history: &mut History<'_>) -> Result<bool, CliError> {
        while !self.is_done() && self.lines.len() < WRITE_BYTES {
            let Some(found) = history.next().await? else { return Ok(false) };
            self.add_record(&found.fetched, found.record).await?;
        }
        Ok(!self.is_done())
    }

    /// Adds a record that is a line already.
    async fn add_line(&mut self, line: &[u8]) -> Result<(), CliError> {
        if !self.is_done() {
            self.lines.extend_from_slice(line);
            self.printed += 1;
        }
        if self.lines.len() >= WRITE_BYTES {
            self.write().await?;
        }
        Ok(())
    }

    /// Says on stderr which of the wanted records open transactions hold back.
    fn report_blocked(&self, mut blocked: BTreeMap<Partition, i64>) {
        blocked.retain(|_, log_end| *log_end < self.arguments.selection.end_offset());
        if let Some(note) = blocked_note(&blocked) {
            self.bar.suspend(|| eprintln!("hanzo-stream: note: {note}; --read-uncommitted prints them too"));
        }
    }

    fn report_gaps(&self, gaps: &Gaps) {
        for note in gaps.notes(&self.arguments.selection) {
            self.bar.suspend(|| eprintln!("hanzo-stream: warning: {}", escaped(&note)));
        }
    }

    /// Waits as long as the reader of standard output takes.
    async fn write(&mut self) -> Result<(), CliError> {
        self.bar.set_position(self.printed);
        write_records(std::mem::take(&mut self.lines)).await.tried(|| "writing to standard output".to_owned())
    }
}

impl ConsumeArguments {
    fn style(&self) -> Style<'_> {
        Style {
            format: self.format,
            key_separator: self.key_separator.as_deref(),
            pretty: self.pretty,
            show: &self.show,
        }
    }
}

/// Says after a while why the screen is empty, to people only.
struct Silence {
    is_over: bool,
    topics: String,
    advice: &'static str,
}

impl Silence {
    const PATIENCE: Duration = Duration::from_secs(1);

    fn new(topics: &[Topic], arguments: &ConsumeArguments) -> Silence {
        let is_new_only =
            arguments.group.is_none() && arguments.selection.offset.is_none() && !arguments.selection.from_beginning;
        let advice = if is_new_only { "--from-beginning also prints older ones, " } else { "" };
        Silence {
            is_over: arguments.selection.has_until() || !io::stderr().is_terminal(),
            topics: what(topics),
            advice,
        }
    }

    fn explain(&mut self, printed: u64) {
        if printed == 0 {
            eprintln!("waiting for new records of {}; {}Ctrl-C ends", self.topics, self.advice);
        }
        self.is_over = true;
    }
}

/// `topic 'orders'`, or `topics orders, payments`.
fn what(topics: &[Topic]) -> String {
    match topics {
        [topic] => format!("topic '{}'", topic.name),
        topics => format!("topics {}", topics.iter().map(|topic| topic.name.as_str()).collect::<Vec<_>>().join(", ")),
    }
}

pub(crate) async fn run(mut arguments: ConsumeArguments) -> Result<(), CliError> {
    arguments.selection.resolve()?;
    if arguments.connection.is_json() {
        arguments.format = RecordFormat::Json;
    }

    // Fields suggest a complete description, so an aborted record must not look like the others.
    let show = &mut arguments.show;
    if arguments.selection.read_uncommitted && !show.is_empty() && !show.contains(&Shown::Transaction) {
        show.push(Shown::Transaction);
    }

    let client = arguments.connection.client()?;
    let mut interrupt = signal(SignalKind::interrupt()).tried(|| "listening for Ctrl-C".to_owned())?;
    let mut terminate = signal(SignalKind::terminate()).tried(|| "listening for SIGTERM".to_owned())?;
    let total = arguments.selection.max_records.filter(|_| !io::IsTerminal::is_terminal(&io::stdout()));
    let bar = total.map_or_else(indicatif::ProgressBar::hidden, |total| progress::records(Some(total)));
    let mut printer = Printer {
        arguments: &arguments,
        filter: Filter::new(&client, &arguments.connection, &arguments.selection),
        ends: Ends::default(),
        lines: Vec::new(),
        printed: 0,
        bar: bar.clone(),
        stopped_at: None,
    };
    let stop = async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    };
    let topics = names::find(&client, &arguments.topics, "consuming").await?;
    let result = match &arguments.group {
        Some(group) => as_member(&client, group, &topics, &mut printer, stop).await,
        None => alone(&client, &topics, &mut printer, stop).await,
    };
    bar.finish_and_clear();
    printer.filter.report(printer.printed, "printed as they are stored");
    result
}

/// The partitions that are read.
pub(crate) fn partitions(topics: &[Topic], chosen: &[i32]) -> Result<Vec<Partition>, CliError> {
    let [topic] = topics else {
        if !chosen.is_empty() {
            return Err(CliError::usage("--partition needs one topic, and several are named"));
        }
        let all =
            topics.iter().flat_map(|topic| topic.partitions.iter().map(|found| (topic.name.clone(), found.index)));
        return Ok(all.collect());
    };
    if let Some(missing) = chosen.iter().find(|index| topic.partition(**index).is_none()) {
        let (name, count) = (&topic.name, topic.partitions.len());
        return Err(CliError::usage(format!("topic '{name}' has no partition {missing}; it has {count}")));
    }
    let all =
        topic.partitions.iter().map(|found| found.index).filter(|index| chosen.is_empty() || chosen.contains(index));
    Ok(all.map(|index| (topic.name.clone(), index)).collect())
}

async fn alone(
    client: &Client,
    topics: &[Topic],
    printer: &mut Printer<'_>,
    stop: impl Future<Output = ()>,
) -> Result<(), CliError> {
    let selection = &printer.arguments.selection;
    let tried = || format!("consuming {}", what(topics));
    let partitions = partitions(topics, &selection.partition)?;
    if let Some(history) = Box::pin(History::open(client, selection, topics, &partitions)).await? {
        return Box::pin(print_history(history, printer, stop)).await;
    }

    let log_ends = if selection.has_end() || selection.tail.is_some() {
        LogEnds::of(client, &partitions, selection.isolation()).await?
    } else {
        LogEnds::default()
    };
    if selection.has_end() {
        printer.ends = Ends::new(selection, &log_ends.offsets);
    }

    let options = ConsumerOptions { isolation: selection.isolation(), ..ConsumerOptions::default() };
    let mut consumer = Consumer::new(client.clone(), options);
    let starts = match selection.tail {
        Some(count) => print_tail(client, &mut consumer, &log_ends.offsets, count, printer).await?,
        None => starts(client, selection, &partitions).await?,
    };
    // Without an end, the tail is all that is printed until those transactions end.
    if !selection.has_end() {
        printer.report_blocked(log_ends.blocked.clone());
    }
    consumer.set_ends(printer.ends.offsets());
    consumer.assign(&starts).await.tried(tried)?;
    printer.report_gaps(&Gaps::of_logs(client, selection, &partitions).await?);

    tokio::pin!(stop);
    let mut silence = Silence::new(topics, printer.arguments);
    let silent_until = tokio::time::Instant::now() + Silence::PATIENCE;
    while !printer.is_done() {
        tokio::select! {
            batch = consumer.next_before_end() => {
                let Some(batch) = batch.tried(tried)? else {
                    printer.report_blocked(log_ends.blocked);
                    break;
                };
                let added = printer.add_ready(&batch, || consumer.next_ready()).await;
                printer.write().await.and(added)?;
            }
            () = &mut stop => break,
            () = tokio::time::sleep_until(silent_until), if !silence.is_over => silence.explain(printer.printed),
        }
    }
    Ok(())
}

async fn print_history(
    mut history: History<'_>,
    printer: &mut Printer<'_>,
    stop: impl Future<Output = ()>,
) -> Result<(), CliError> {
    tokio::pin!(stop);
    loop {
        let added = tokio::select! {
            added = printer.add_history(&mut history) => added,
            () = &mut stop => Ok(false),
        };
        if !printer.write().await.and(added)? {
            break;
        }
    }

    if !printer.is_done() {
        printer.report_blocked(history.blocked.clone());
    }
    printer.report_gaps(&history.into_gaps());
    Ok(())
}

/// Prints the last `count` records below `ends`, and returns where each partition continues.
async fn print_tail(
    client: &Client,
    consumer: &mut Consumer,
    ends: &BTreeMap<Partition, i64>,
    count: u64,
    printer: &mut Printer<'_>,
) -> Result<Vec<(String, i32, StartAt)>, CliError> {
    let style = printer.arguments.style();
    let to_line = |fetched: &FetchedBatch, _stored: &RecordView, selected: &Selected| {
        let mut line = Vec::new();
        write_record(&mut line, fetched, &selected.record, &style);
        line
    };

    for line in tail::last(client, consumer, ends, count, &mut printer.filter, to_line).await? {
        printer.add_line(&line).await?;
    }
    printer.write().await?;
    Ok(ends.iter().map(|((topic, index), end)| (topic.clone(), *index, StartAt::Offset(*end))).collect())
}

async fn as_member(
    client: &Client,
    group: &str,
    topics: &[Topic],
    printer: &mut Printer<'_>,
    stop: impl Future<Output = ()>,
) -> Result<(), CliError> {
    let tried = || format!("consuming {} in group '{group}'", what(topics));
    let start = if printer.arguments.selection.from_beginning { StartAt::Earliest } else { StartAt::Latest };
    let mut options = GroupOptions::new(group, topics.iter().map(|topic| topic.name.clone()).collect(), start);
    options.consumer.isolation = printer.arguments.selection.isolation();
    let mut member = GroupConsumer::new(client.clone(), options);
    tokio::pin!(stop);
    let mut silence = Silence::new(topics, printer.arguments);
    let silent_until = tokio::time::Instant::now() + Silence::PATIENCE;
    let read: Result<(), CliError> = async {
        while !printer.is_done() {
            tokio::select! {
                event = member.next() => match event.tried(tried)? {
                    GroupEvent::Batch(batch) => {
                        // The output is written before the next call of `next`, which may commit these records.
                        let added = printer.add_ready(&batch, || member.next_ready()).await;
                        member.heartbeat_during(printer.write()).await.and(added)?;
                    }
                    GroupEvent::Assigned(_) => {}
                },
                () = &mut stop => break,
                () = tokio::time::sleep_until(silent_until), if !silence.is_over => silence.explain(printer.printed),
            }
        }
        Ok(())
    }
    .await;
    if read.is_err() {
        // Others need not wait until its session ends. That it could not leave is no news.
        let _ = member.leave().await;
        return read;
    }
    member.commit_stopped_at(printer.stopped_at.take()).await.tried(tried)?;
    member.leave().await.tried(tried)
}
