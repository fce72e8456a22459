//! `topics stats`: reads the committed records of a range once, and counts them by partition and by group.

mod decimal;
mod groups;
mod report;
mod sample;

use std::collections::BTreeMap;

use clap::Args;
use clap_complete::ArgValueCandidates;
use stream_admin::record::{LogEnds, offsets, records};
use stream_client::{Client, Consumer, ConsumerOptions, FetchedBatch, OffsetSpec};
use stream_codec::batch::RecordView;
use stream_schema::FieldPath;

use crate::connection::ConnectionArguments;
use crate::consume::end::Ends;
use crate::consume::filter::Filter;
use crate::consume::selection::Selection;
use crate::consume::start::{Partition, starts};
use crate::consume::{partitions, tail};
use crate::error::{CliError, Tried};
use crate::{completions, progress};
use groups::{GROUPS_MAX, Groups, Order, Totals};
use sample::{GroupBy, Sample};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream topics stats orders --at 1h
      the partitions and the most frequent keys of the last hour
  hanzo-stream topics stats orders --by header:source --sort bytes
  hanzo-stream topics stats orders --by hour --sort name --top 24 --at 24h
  hanzo-stream topics stats llm_usage --by field:org_id --sum data.cost_usd \\
      --at 2026-03-01 --until 2026-03-01T23:59:59.999Z --scan-to-end
      what each organization has spent on one day";

/// Arguments of `topics stats`.
#[derive(Debug, Args)]
// -o is the output format, as in the other commands of `topics`. The hidden flags of `consume` are always in effect.
#[command(
    after_help = EXAMPLES,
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
    /// Group by key, header:NAME, field:JSONPATH or hour
    #[arg(long, value_name = "GROUPING", default_value = "key")]
    by: GroupBy,
    /// Add up the numbers at this path of each value, without rounding
    #[arg(long, value_name = "JSONPATH")]
    sum: Option<FieldPath>,
    /// How many groups are shown
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u32).range(0..=GROUPS_MAX as i64))]
    top: u32,
    /// Which groups come first
    #[arg(long, value_enum, value_name = "ORDER", default_value_t = Order::Records, requires_if("sum", "sum"))]
    sort: Order,
    /// With --until, read each partition to its end, to count records however late they have arrived
    #[arg(long, requires = "until")]
    scan_to_end: bool,
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    connection: ConnectionArguments,
}

/// What has been counted.
struct Stats {
    total: Totals,
    partitions: BTreeMap<i32, Totals>,
    groups: Groups,
    /// The partitions that `--until` has ended before their last offset.
    stopped_early: Vec<i32>,
    /// The partitions that end at an open transaction.
    blocked: Vec<i32>,
    /// The partitions that have deleted records, and have none left from before `--at`.
    expired: Vec<i32>,
}

impl Stats {
    fn add(&mut self, sample: Sample) {
        self.total.add(&sample);
        self.partitions.entry(sample.partition).or_default().add(&sample);
        self.groups.add(sample);
    }
}

pub(crate) async fn run(mut arguments: StatsArguments) -> Result<(), CliError> {
    if arguments.selection.read_uncommitted {
        return Err(CliError::usage("topics stats counts only committed records: leave out --read-uncommitted"));
    }
    arguments.selection.exit_at_end = true;
    let StatsArguments { name, selection, connection, .. } = &arguments;

    let client = connection.client()?;
    let topic = client.topic(name).await.tried(|| arguments.tried())?;
    let partitions = partitions(&[topic], &selection.partition)?;

    let log_ends = LogEnds::of(&client, &partitions, selection.isolation()).await?;

    let reads_fields = arguments.sum.is_some() || matches!(arguments.by, GroupBy::Field(_));
    let mut scan = Scan {
        arguments: &arguments,
        consumer: Consumer::new(client.clone(), ConsumerOptions::default()),
        filter: Filter::new(&client, connection, selection).for_fields(reads_fields),
        stats: Stats {
            total: Totals::default(),
            partitions: partitions.iter().map(|(_, index)| (*index, Totals::default())).collect(),
            groups: Groups::new(GROUPS_MAX),
            stopped_early: Vec::new(),
            blocked: log_ends.blocked.keys().map(|(_, index)| *index).collect(),
            expired: Vec::new(),
        },
    };
    match selection.tail {
        Some(count) => scan.read_tail(&client, &log_ends.offsets, count).await?,
        None => scan.read_range(&client, &log_ends.offsets).await?,
    }
    scan.filter.report(scan.stats.total.records, "counted without their fields");
    report::print(&arguments, &scan.stats)
}

impl StatsArguments {
    fn tried(&self) -> String {
        format!("reading topic '{}'", self.name)
    }

    fn sample(&self, fetched: &FetchedBatch, stored: &RecordView, decoded: &RecordView) -> Sample {
        Sample::new(fetched, stored, decoded, &self.by, self.sum.as_ref())
    }
}

/// One pass over the records.
struct Scan<'a> {
    arguments: &'a StatsArguments,
    consumer: Consumer,
    filter: Filter<'a>,
    stats: Stats,
}

impl Scan<'_> {
    async fn read_range(&mut self, client: &Client, log_ends: &BTreeMap<Partition, i64>) -> Result<(), CliError> {
        let arguments = self.arguments;
        let first_timestamp = arguments.selection.first_timestamp()?.unwrap_or(i64::MIN);
        let mut ends = Ends::new(&arguments.selection, log_ends)?;
        if arguments.scan_to_end {
            ends.never_stop_early();
        }

        let partitions: Vec<Partition> = log_ends.keys().cloned().collect();
        let starts = starts(client, &arguments.selection, &partitions).await?;
        self.consumer.set_ends(ends.offsets());
        self.consumer.assign(&starts).await.tried(|| arguments.tried())?;
        if arguments.selection.at.is_some() {
            let positions = self.consumer.positions();
            for (partition, log_start) in offsets(client, &partitions, OffsetSpec::Earliest).await? {
                if log_start > 0 && positions.get(&partition) == Some(&log_start) {
                    self.stats.expired.push(partition.1);
                }
            }
        }

        let total = ends.remaining(&self.consumer);
        let bar = progress::records(Some(total));
        while !self.is_full()
            && let Some(first) = self.consumer.next_before_end().await.tried(|| arguments.tried())?
        {
            self.add_batch(&first, first_timestamp, &mut ends).await?;
            while let Some(fetched) = self.consumer.next_ready() {
                self.add_batch(&fetched, first_timestamp, &mut ends).await?;
            }

            ends.unassign_stopped(&mut self.consumer);
            bar.set_position(total.saturating_sub(ends.remaining(&self.consumer)));
        }

        bar.finish_and_clear();
        self.stats.stopped_early = ends.stopped_early();
        Ok(())
    }

    async fn add_batch(
        &mut self,
        fetched: &FetchedBatch,
        first_timestamp: i64,
        ends: &mut Ends,
    ) -> Result<(), CliError> {
        let Some(end) = ends.of(&(fetched.topic.clone(), fetched.partition)) else { return Ok(()) };
        for record in records(fetched)? {
            if self.is_full() {
                break;
            }

            // Unlike `consume`, this skips older records after the start. Otherwise two days would both count them.
            let record = record?;
            let offset = fetched.batch.offset_of(&record).0;
            let timestamp = fetched.batch.timestamp_of(&record);
            if offset < fetched.from_offset || !end.admit(offset, timestamp) || timestamp < first_timestamp {
                continue;
            }

            if let Some(decoded) = self.filter.apply(fetched, record.clone()).await? {
                self.stats.add(self.arguments.sample(fetched, &record, &decoded));
            }
        }
        Ok(())
    }

    async fn read_tail(
        &mut self,
        client: &Client,
        log_ends: &BTreeMap<Partition, i64>,
        count: u64,
    ) -> Result<(), CliError> {
        let arguments = self.arguments;
        let bar = progress::records(None);
        let to_sample = |fetched: &FetchedBatch, stored: &RecordView, decoded: &RecordView| {
            bar.inc(1);
            arguments.sample(fetched, stored, decoded)
        };
        let samples = tail::last(client, &mut self.consumer, log_ends, count, &mut self.filter, to_sample).await?;
        bar.finish_and_clear();

        for sample in samples {
            if self.is_full() {
                break;
            }
            self.stats.add(sample);
        }
        Ok(())
    }

    fn is_full(&self) -> bool {
        self.arguments.selection.max_records == Some(self.stats.total.records)
    }
}
