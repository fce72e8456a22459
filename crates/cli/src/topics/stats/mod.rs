//! `topics stats`: reads the committed records of a range once, and counts them by partition and by group.

mod decimal;
mod groups;
mod report;
mod sample;
mod spill;

use std::collections::BTreeMap;

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap_complete::ArgValueCandidates;
use stream_admin::dead_letters::{SourceRange, Unreplayed};
use stream_admin::record::{LogEnds, records};
use stream_client::{Client, ConfigResource, Consumer, ConsumerOptions, FetchedBatch, Topic};
use stream_codec::batch::RecordView;
use stream_schema::FieldPath;

use crate::connection::ConnectionArguments;
use crate::consume::archive::History;
use crate::consume::end::Ends;
use crate::consume::filter::{Filter, Selected};
use crate::consume::gaps::Gaps;
use crate::consume::selection::Selection;
use crate::consume::start::{Partition, starts};
use crate::consume::{partitions, tail};
use crate::error::{CliError, Tried};
use crate::output::Format;
use crate::{completions, progress};
use groups::{GROUPS_MAX, Groups, Order, Overflow, Totals};
use report::Report;
use sample::{GroupBy, Sample};

/// The groups of a table or of JSON, without `--top`.
const TOP_DEFAULT: usize = 10;

const EXAMPLES: &str = "\
Examples:
  hanzo-stream topics stats orders --at 1h
      the partitions and the most frequent keys of the last hour
  hanzo-stream topics stats orders --by header:source --sort bytes
  hanzo-stream topics stats orders --by hour --sort name --top 24 --at 24h
  hanzo-stream topics stats llm_usage --by field:org_id --by day \\
      --sum data.cost_usd --at 2026-03-01 --before 2026-04-01 \\
      --archive --config server.properties --sort name -o csv
      what each organization has spent on each day of a month

Exit status: 6 if records of the range may have been deleted; the figures are still printed.";

/// Arguments of `topics stats`.
#[derive(Debug, Args)]
// -o is the output format, as in the other commands of `topics`. The hidden flags of `consume` are always in effect.
#[command(
    after_help = EXAMPLES,
    mut_arg("output", |output| output.value_parser(format_parser())),
    mut_arg("offset", |offset| offset.short(None)),
    mut_arg("from_beginning", |flag| flag.hide(true)),
    mut_arg("exit_at_end", |flag| flag.hide(true)),
    mut_arg("read_committed", |flag| flag.hide(true)),
    mut_arg("read_uncommitted", |flag| flag.hide(true))
)]
pub struct StatsArguments {
    /// The topic's name
    #[arg(value_name = "TOPIC", add = ArgValueCandidates::new(completions::topics))]
    name: String,
    /// Group by key, header:NAME, field:JSONPATH, hour, day or month; may be repeated
    #[arg(long, value_name = "GROUPING", default_value = "key")]
    by: Vec<GroupBy>,
    /// Add up the numbers at this path of each value, without rounding; may be repeated
    #[arg(long, value_name = "JSONPATH")]
    sum: Vec<FieldPath>,
    /// How many groups are shown [default: 10; all in CSV]
    #[arg(long, value_name = "N")]
    top: Option<u32>,
    /// Which groups come first
    #[arg(long, value_enum, value_name = "ORDER", default_value_t = Order::Records, requires_if("sum", "sum"))]
    sort: Order,
    /// Has no effect: every partition is read to its end
    #[arg(long = "scan-to-end", id = "scan_to_end")]
    _scan_to_end: bool,
    #[command(flatten)]
    pub(crate) selection: Selection,
    #[command(flatten)]
    connection: ConnectionArguments,
}

fn format_parser() -> impl TypedValueParser<Value = Format> {
    PossibleValuesParser::new(["table", "json", "csv"]).map(|name| match name.as_str() {
        "json" => Format::Json,
        "csv" => Format::Csv,
        _ => Format::Table,
    })
}

/// What has been counted, besides the groups.
struct Stats {
    total: Totals,
    partitions: BTreeMap<i32, Totals>,
    /// The partitions that end at an open transaction.
    blocked: Vec<i32>,
    gaps: Gaps,
}

pub(crate) async fn run(mut arguments: StatsArguments) -> Result<(), CliError> {
    if arguments.selection.read_uncommitted {
        return Err(CliError::usage("topics stats counts only committed records: leave out --read-uncommitted"));
    }
    arguments.selection.exit_at_end = true;
    arguments.selection.resolve()?;
    let StatsArguments { name, selection, connection, .. } = &arguments;

    let client = connection.client()?;
    let topics = [client.topic(name).await.tried(|| arguments.tried())?];
    let partitions = partitions(&topics, &selection.partition)?;

    let mut scan = Scan::new(&client, &arguments, &partitions);
    Box::pin(scan.read(&client, &topics, &partitions)).await?;
    let Scan { filter, stats, groups, .. } = scan;
    filter.report(stats.total.records, "counted without their fields");

    // Read on the topic is all that the figures need, and it does not include DescribeConfigs.
    let configs = client.describe_configs(&ConfigResource::topic(name), false).await;
    let policy = configs.iter().flatten().find(|config| config.name == "cleanup.policy");
    let is_compacted = policy.and_then(|config| config.value.as_ref()).is_some_and(|value| value.contains("compact"));

    let dead_letters = match &configs {
        Ok(configs) => {
            let source = SourceRange { topic: name, configs, partitions: &selection.partition, times: selection.times };
            Unreplayed::of(&client, source).await
        }
        Err(error) => Unreplayed::unknown(&format!("reading which dead-letter topic it has: {error}")),
    };

    let ranking = groups.into_ranking(arguments.top(), arguments.sort).tried(spilling)?;
    Report { arguments: &arguments, stats: &stats, ranking, is_compacted, dead_letters }.print()?;
    if stats.gaps.missing.is_empty() { Ok(()) } else { Err(CliError::Partial) }
}

fn spilling() -> String {
    format!("keeping groups in temporary files of {} (set TMPDIR to change that)", std::env::temp_dir().display())
}

impl StatsArguments {
    fn tried(&self) -> String {
        format!("reading topic '{}'", self.name)
    }

    fn is_csv(&self) -> bool {
        self.connection.output == Format::Csv
    }

    fn top(&self) -> usize {
        self.top.map_or(if self.is_csv() { usize::MAX } else { TOP_DEFAULT }, |top| top as usize)
    }

    /// Dropping rare groups finds the most frequent ones without a disk. It would lose a large sum or size, and a row.
    fn overflow(&self) -> Overflow {
        let ranks_by_count = self.sort == Order::Records && self.sum.is_empty() && !self.is_csv();
        if ranks_by_count { Overflow::DropRare } else { Overflow::Spill }
    }

    /// The paths that are read from each value.
    fn paths(&self) -> Vec<FieldPath> {
        let fields = self.by.iter().filter_map(|by| if let GroupBy::Field(path) = by { Some(path) } else { None });
        fields.chain(&self.sum).cloned().collect()
    }

    fn sample(&self, fetched: &FetchedBatch, stored: &RecordView, selected: &Selected) -> Sample {
        Sample::new(fetched, stored, selected, &self.by, &self.sum)
    }
}

/// One pass over the records.
struct Scan<'a> {
    arguments: &'a StatsArguments,
    filter: Filter<'a>,
    stats: Stats,
    groups: Groups,
}

impl<'a> Scan<'a> {
    fn new(client: &'a Client, arguments: &'a StatsArguments, partitions: &[Partition]) -> Scan<'a> {
        let totals = || Totals::new(arguments.sum.len());
        Scan {
            arguments,
            filter: Filter::new(client, &arguments.connection, &arguments.selection).for_fields(arguments.paths()),
            stats: Stats {
                total: totals(),
                partitions: partitions.iter().map(|(_, index)| (*index, totals())).collect(),
                blocked: Vec::new(),
                gaps: Gaps::default(),
            },
            groups: Groups::new(GROUPS_MAX, arguments.overflow()),
        }
    }

    async fn read(&mut self, client: &Client, topics: &[Topic], partitions: &[Partition]) -> Result<(), CliError> {
        let selection = &self.arguments.selection;
        if let Some(history) = Box::pin(History::open(client, selection, topics, partitions)).await? {
            return Box::pin(self.read_history(history)).await;
        }

        let log_ends = LogEnds::of(client, partitions, selection.isolation()).await?;
        self.stats.blocked = log_ends.blocked.keys().map(|(_, index)| *index).collect();

        let mut consumer = Consumer::new(client.clone(), ConsumerOptions::default());
        if let Some(count) = selection.tail {
            return self.read_tail(client, &mut consumer, &log_ends.offsets, count).await;
        }

        let ends = Ends::new(selection, &log_ends.offsets);
        consumer.set_ends(ends.offsets());
        consumer.assign(&starts(client, selection, partitions).await?).await.tried(|| self.arguments.tried())?;

        // Only now: what retention deletes after the assignment fails the fetch, so no deletion goes unnoticed.
        self.stats.gaps = Gaps::of_logs(client, selection, partitions).await?;
        self.read_range(&mut consumer, &ends).await
    }

    async fn read_range(&mut self, consumer: &mut Consumer, ends: &Ends) -> Result<(), CliError> {
        let total = ends.remaining(consumer);
        let bar = progress::records(Some(total));
        while !self.is_full()
            && let Some(first) = consumer.next_before_end().await.tried(|| self.arguments.tried())?
        {
            self.add_batch(&first, ends).await?;
            while let Some(fetched) = consumer.next_ready() {
                self.add_batch(&fetched, ends).await?;
            }
            bar.set_position(total.saturating_sub(ends.remaining(consumer)));
        }

        bar.finish_and_clear();
        Ok(())
    }

    async fn read_history(&mut self, mut history: History<'_>) -> Result<(), CliError> {
        let bar = progress::records(None);
        while !self.is_full()
            && let Some(found) = history.next().await?
        {
            self.add_record(&found.fetched, &found.record).await?;
            bar.inc(1);
        }
        bar.finish_and_clear();

        self.stats.blocked = history.blocked.keys().map(|(_, index)| *index).collect();
        self.stats.gaps = history.into_gaps();
        Ok(())
    }

    async fn read_tail(
        &mut self,
        client: &Client,
        consumer: &mut Consumer,
        log_ends: &BTreeMap<Partition, i64>,
        count: u64,
    ) -> Result<(), CliError> {
        let arguments = self.arguments;
        let bar = progress::records(None);
        let to_sample = |fetched: &FetchedBatch, stored: &RecordView, selected: &Selected| {
            bar.inc(1);
            arguments.sample(fetched, stored, selected)
        };
        let samples = tail::last(client, consumer, log_ends, count, &mut self.filter, to_sample).await?;
        bar.finish_and_clear();

        for sample in samples {
            if self.is_full() {
                break;
            }
            self.add(sample)?;
        }
        Ok(())
    }

    async fn add_batch(&mut self, fetched: &FetchedBatch, ends: &Ends) -> Result<(), CliError> {
        let wanted = fetched.from_offset..ends.of(&(fetched.topic.clone(), fetched.partition));
        for record in records(fetched)? {
            if self.is_full() {
                break;
            }

            let record = record?;
            if wanted.contains(&fetched.batch.offset_of(&record).0) {
                self.add_record(fetched, &record).await?;
            }
        }
        Ok(())
    }

    async fn add_record(&mut self, fetched: &FetchedBatch, record: &RecordView) -> Result<(), CliError> {
        let Some(selected) = self.filter.select(fetched, record.clone()).await? else { return Ok(()) };
        self.add(self.arguments.sample(fetched, record, &selected))
    }

    fn add(&mut self, sample: Sample) -> Result<(), CliError> {
        self.stats.total.add(&sample);
        if let Some(totals) = self.stats.partitions.get_mut(&sample.partition) {
            totals.add(&sample);
        }
        self.groups.add(sample).tried(spilling)
    }

    fn is_full(&self) -> bool {
        self.arguments.selection.max_records == Some(self.stats.total.records)
    }
}
