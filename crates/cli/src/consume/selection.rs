//! The ranges, filters and decoding that `consume` and `topics stats` share.

use clap::Args;
use stream_admin::selection::{Criteria, TextSearch, TimeError, TimeRange, TimeTexts};
use stream_client::{Isolation, wall_millis};
use stream_schema::Where;

use super::archive::ArchiveSource;
use super::start::{Start, parse_start};
use crate::error::CliError;

/// Which records are read, and how they are decoded.
#[derive(Debug, Args)]
pub(crate) struct Selection {
    /// Start with the first record of each partition; with --group, only where the group has committed nothing
    #[arg(long, conflicts_with_all = ["offset", "at"])]
    pub(crate) from_beginning: bool,
    /// Read only these partitions, separated by commas; may be repeated
    #[arg(short, long, value_name = "N", value_delimiter = ',')]
    pub(crate) partition: Vec<i32>,
    /// Start each partition at an offset: a number, earliest (beginning, start), latest (end), or -N for N before the end
    #[arg(short, long, value_name = "OFFSET", value_parser = parse_start, allow_hyphen_values = true)]
    pub(crate) offset: Option<Start>,
    /// Only records at or after a time; '15m' is 15 minutes ago
    #[arg(long, value_name = "TIME", conflicts_with = "offset")]
    pub(crate) at: Option<String>,
    /// Start with the last N records of all partitions together, the oldest first
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=1_000_000), conflicts_with_all = ["from_beginning", "offset", "at"])]
    pub(crate) tail: Option<u64>,
    /// Only records with this key
    #[arg(long, value_name = "KEY")]
    pub(crate) key: Option<String>,
    /// Only records with this header, or with this value in it; may be repeated
    #[arg(long = "header", value_name = "NAME[=VALUE]", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub(crate) headers: Vec<String>,
    /// Only records whose value contains this text, as it is stored or decoded, and also where JSON has escaped it
    #[arg(long, value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub(crate) text: Option<String>,
    /// Only records whose value (JSON, Avro or Protobuf) has this path, or this value at the path (also !=, <, <=, >, >=); may be repeated
    #[arg(long = "where", value_name = "JSONPATH[=VALUE]")]
    pub(crate) wheres: Vec<Where>,
    /// Stop after this many matching records
    #[arg(short = 'n', long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) max_records: Option<u64>,
    /// Stop at the end offsets that the partitions had at the start
    #[arg(short = 'e', long)]
    pub(crate) exit_at_end: bool,
    /// Only records before a time; reads to the current end, because records can arrive late
    #[arg(long, value_name = "TIME", conflicts_with_all = ["tail", "until"])]
    pub(crate) before: Option<String>,
    /// Like --before, but includes that millisecond; a date alone is refused
    #[arg(long, value_name = "TIME", conflicts_with = "tail")]
    pub(crate) until: Option<String>,
    /// Stop each partition after this offset, or at the current end
    #[arg(long, value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..), allow_negative_numbers = true, conflicts_with = "tail")]
    pub(crate) until_offset: Option<i64>,
    /// Decode Avro, Protobuf and JSON Schema keys and values to JSON, with the schema registry
    #[arg(long)]
    pub(crate) decode: bool,
    /// Decode Avro decimals to exact numbers instead of base64; implies --decode
    #[arg(long)]
    pub(crate) decimals: bool,
    /// Skip aborted records, and wait at the oldest open transaction; this is the default
    #[arg(long)]
    read_committed: bool,
    /// Also read the records of aborted and open transactions; --format json and --show mark them
    #[arg(long, conflicts_with = "read_committed")]
    pub(crate) read_uncommitted: bool,
    #[command(flatten)]
    pub(crate) source: ArchiveSource,
    /// The schema registry that decodes records [default: schema.registry.url of --command-config or --profile, then
    /// $HANZO_STREAM_REGISTRY, then the cluster's own, or http://localhost:8081 if it has none]
    #[arg(long, value_name = "URL", value_hint = clap::ValueHint::Url, help_heading = "Connection")]
    pub(crate) registry: Option<String>,
    /// Of `at`, `before` and `until`, after [`Selection::resolve`].
    #[arg(skip)]
    pub(crate) times: TimeRange,
}

impl Selection {
    /// Checks the ranges, and fixes the times: durations count back from one moment.
    pub(crate) fn resolve(&mut self) -> Result<(), CliError> {
        if matches!((self.offset, self.until_offset), (Some(Start::Offset(first)), Some(last)) if first > last) {
            return Err(CliError::usage("--until-offset is lower than --offset: swap them"));
        }

        let texts =
            TimeTexts { since: self.at.as_deref(), until: self.until.as_deref(), before: self.before.as_deref() };
        self.times = TimeRange::parse(texts, wall_millis(), "--").map_err(|errors| {
            let describe = |TimeError { field, reason }: &TimeError| {
                format!("--{}: {reason}", if *field == "since" { "at" } else { *field })
            };
            CliError::usage(errors.iter().map(describe).collect::<Vec<_>>().join("; "))
        })?;
        Ok(())
    }

    pub(crate) fn criteria(&self) -> Criteria {
        Criteria {
            times: self.times,
            headers: self.headers.clone(),
            key: self.key.clone(),
            text: self.text.as_deref().map(TextSearch::new),
            wheres: self.wheres.clone(),
            ..Criteria::default()
        }
    }

    /// The first offset that `--until-offset` leaves out.
    pub(crate) fn end_offset(&self) -> i64 {
        self.until_offset.map_or(i64::MAX, |last| last.saturating_add(1))
    }

    pub(crate) fn has_end(&self) -> bool {
        self.exit_at_end || self.source.archive || self.has_until()
    }

    pub(crate) fn has_until(&self) -> bool {
        self.before.is_some() || self.until.is_some() || self.until_offset.is_some()
    }

    pub(crate) fn isolation(&self) -> Isolation {
        if self.read_uncommitted { Isolation::Marked } else { Isolation::ReadCommitted }
    }
}
