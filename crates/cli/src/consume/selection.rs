//! The ranges, filters and decoding that `consume` and `topics stats` share.

use clap::Args;
use stream_client::{Isolation, wall_millis};
use stream_schema::Where;

use super::start::{Start, parse_start};
use crate::error::CliError;
use crate::time::parse_moment;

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
    /// Start with the first record at or after a time; '15m' is 15 minutes ago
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
    /// Only records whose value (JSON, Avro or Protobuf) has this path, or this value at the path (also !=, <, <=, >, >=); may be repeated
    #[arg(long = "where", value_name = "JSONPATH[=VALUE]")]
    pub(crate) wheres: Vec<Where>,
    /// Stop after this many matching records
    #[arg(short = 'n', long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) max_records: Option<u64>,
    /// Stop at the end offsets that the partitions had at the start
    #[arg(short = 'e', long)]
    pub(crate) exit_at_end: bool,
    /// Stop after the last record at or before a time, or at the current end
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
    /// The schema registry that decodes records [default: schema.registry.url of --command-config or --profile, then
    /// $HANZO_STREAM_REGISTRY, then the cluster's own, or http://localhost:8081 if it has none]
    #[arg(long, value_name = "URL", value_hint = clap::ValueHint::Url, help_heading = "Connection")]
    pub(crate) registry: Option<String>,
}

impl Selection {
    pub(crate) fn has_end(&self) -> bool {
        self.exit_at_end || self.has_until()
    }

    pub(crate) fn has_until(&self) -> bool {
        self.until.is_some() || self.until_offset.is_some()
    }

    pub(crate) fn isolation(&self) -> Isolation {
        if self.read_uncommitted { Isolation::Marked } else { Isolation::ReadCommitted }
    }

    /// The time of `--at`.
    pub(crate) fn first_timestamp(&self) -> Result<Option<i64>, CliError> {
        moment("--at", self.at.as_deref())
    }

    /// The time of `--until`.
    pub(crate) fn last_timestamp(&self) -> Result<Option<i64>, CliError> {
        moment("--until", self.until.as_deref())
    }
}

fn moment(flag: &str, text: Option<&str>) -> Result<Option<i64>, CliError> {
    let parsed = text.map(|text| parse_moment(text, wall_millis())).transpose();
    parsed.map_err(|reason| CliError::usage(format!("{flag}: {reason}")))
}
