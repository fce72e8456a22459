//! `dump`: what is in files of a data directory. Reads only, and needs no broker; the name says what a file is.

mod checkpoint;
mod committed;
mod index;
mod meaning;
mod metadata;
mod segment;
mod snapshot;

use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::Value;
use stream_types::Offset;

use crate::error::CliError;
use crate::output::{Format, escaped_lines};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream dump data/orders-0/00000000000000000000.log
  hanzo-stream dump --records \\
      --output json data/orders-0/00000000000000000000.log
  hanzo-stream dump --committed --from-offset 300 \\
      data/hanzo-set-aside/orders-0.*.1.committed/*.log \\
      | hanzo-stream produce orders --format json --partition 0
  hanzo-stream dump data/orders-0/00000000000000000000.index
  hanzo-stream dump --records data/hanzo-metadata/00000000000000000000.log";

/// Arguments of `dump`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct DumpArguments {
    /// Segments (.log), indexes (.index, .timeindex, .txnindex), producer snapshots (.snapshot) and checkpoints
    #[arg(required = true)]
    files: Vec<PathBuf>,
    /// Also print the records of segments
    #[arg(long)]
    records: bool,
    /// Print only the committed records of segments, as JSON for 'produce --format json'
    #[arg(long, conflicts_with_all = ["records", "output"])]
    committed: bool,
    /// With --committed, only what was committed at this offset or later; a transaction counts at its marker
    #[arg(long, value_name = "OFFSET", requires = "committed", conflicts_with_all = ["records", "output"])]
    #[arg(value_parser = clap::value_parser!(i64).range(0..))]
    from_offset: Option<i64>,
    /// Output format: one line of text or one JSON object per item
    #[arg(short, long, value_enum, default_value_t = Format::Table)]
    output: Format,
}

/// Where items go: a line each.
struct Sink {
    out: BufWriter<io::StdoutLock<'static>>,
    format: Format,
}

impl Sink {
    /// Prints an item in the form that was asked for.
    fn item(&mut self, line: &str, object: Value) -> Result<(), DumpError> {
        let written = match self.format {
            Format::Table | Format::Csv => writeln!(self.out, "{}", escaped_lines(line)),
            Format::Json => writeln!(self.out, "{}", escaped_lines(&object.to_string())),
        };
        written.map_err(DumpError::Output)
    }
}

/// Why a file cannot be printed to its end.
enum DumpError {
    /// Standard output failed.
    Output(io::Error),
    /// The file cannot be read.
    File(io::Error),
    /// The file is not what its name says.
    Malformed(String),
}

impl From<io::Error> for DumpError {
    fn from(error: io::Error) -> Self {
        DumpError::File(error)
    }
}

pub(crate) fn run(arguments: &DumpArguments) -> Result<(), CliError> {
    let from = Offset(arguments.from_offset.unwrap_or(0));
    let outcomes = arguments.committed.then(|| committed::Outcomes::read(&arguments.files, from));
    let format = if arguments.committed { Format::Json } else { arguments.output };
    let mut sink = Sink { out: BufWriter::new(io::stdout().lock()), format };
    let mut failed = None;
    for (index, path) in arguments.files.iter().enumerate() {
        if arguments.files.len() > 1 && format == Format::Table {
            let written = writeln!(sink.out, "{}", path.display());
            written.map_err(|error| CliError::local("writing to standard output", &error))?;
        }
        let tried = format!("dumping {}", path.display());
        let dumped = match &outcomes {
            Some(outcomes) => outcomes.dump(index, path, &mut sink),
            None => dump(path, arguments.records, &mut sink),
        };
        match dumped {
            Ok(()) => {}
            Err(DumpError::Output(error)) => return Err(CliError::local("writing to standard output", &error)),
            Err(DumpError::File(error)) => {
                failed.get_or_insert(CliError::local(tried, &error));
            }
            Err(DumpError::Malformed(reason)) => {
                failed.get_or_insert(CliError::Local { tried, reason, closed_pipe: false });
            }
        }
    }
    sink.out.flush().map_err(|error| CliError::local("writing to standard output", &error))?;
    if let Some(count @ 1..) = outcomes.map(|outcomes| outcomes.undecided_records()) {
        eprintln!(
            "hanzo-stream: warning: left out the records of transactions that have no marker in these files ({count})"
        );
    }
    failed.map_or(Ok(()), Err)
}

fn dump(path: &Path, records: bool, sink: &mut Sink) -> Result<(), DumpError> {
    let name = path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
    let name = name.trim_end_matches(".deleted").trim_end_matches(".cleaned").trim_end_matches(".swap");
    match name.rsplit_once('.').map_or("", |(_, suffix)| suffix) {
        "log" | "checkpoint" => segment::dump(path, records, sink),
        "index" => index::dump_offsets(path, base_offset(name), sink),
        "timeindex" => index::dump_times(path, base_offset(name), sink),
        "txnindex" => index::dump_transactions(path, sink),
        "snapshot" => snapshot::dump(path, sink),
        _ if name == "leader-epoch-checkpoint" => checkpoint::dump_epochs(path, sink),
        _ if name.ends_with("-checkpoint") => checkpoint::dump_offsets(path, sink),
        _ => Err(DumpError::Malformed(
            "unknown file type: the name must end in .log, .index, .timeindex, .txnindex or .snapshot, or be that of \
             a checkpoint"
                .to_owned(),
        )),
    }
}

/// The offset in a segment's name.
fn base_offset(name: &str) -> i64 {
    name.split('.').next().and_then(|digits| digits.parse().ok()).unwrap_or(0)
}
