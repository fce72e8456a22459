//! `dead-letters list`.

use clap::Args;
use stream_admin::dead_letters::{Counts, Reader};

use super::selection::{SelectionArguments, as_rows, none_such, none_yet};
use crate::connection::ConnectionArguments;
use crate::error::CliError;
use crate::output::{print, print_json};
use crate::progress;

const EXAMPLES: &str = "\
Examples:
  hanzo-stream dead-letters list
  hanzo-stream dead-letters list --topic llm_usage --since 1d
  hanzo-stream dead-letters list --reason required --output json";

/// Arguments of `dead-letters list`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct ListArguments {
    #[command(flatten)]
    selection: SelectionArguments,
    #[command(flatten)]
    connection: ConnectionArguments,
}

pub(crate) async fn run(arguments: ListArguments) -> Result<(), CliError> {
    let client = arguments.connection.client()?;
    let selection = &arguments.selection.resolve(&client).await?;
    let range = selection.range(&client).await?;
    let mut counts = Counts::default();
    let mut skipped_records = 0;
    if let Some(range) = &range {
        let bar = progress::records(Some(range.len()));
        let mut reader = Reader::new(&client, selection, range, bar.clone()).await?;
        while let Some(letters) = reader.next().await? {
            letters.iter().for_each(|letter| counts.add(letter));
        }
        skipped_records = reader.skipped_records;
        bar.finish_and_clear();
    }
    if skipped_records > 0 {
        let topic = selection.topic();
        eprintln!(
            "note: {skipped_records} records of topic '{topic}' are skipped: they have no header dead_letter.topic, \
             and their key is no source topic"
        );
    }
    if arguments.connection.is_json() {
        return print_json(&counts.as_json());
    }
    if range.is_none() {
        return print(&format!("{}\n", none_yet(selection)));
    }
    if skipped_records > 0 && counts.total() == 0 && !selection.is_filtered() {
        let topic = selection.topic();
        let records = if skipped_records == 1 { "record" } else { "records" };
        return print(&format!(
            "topic '{topic}' has {skipped_records} {records} in another format, as consumers write their own dead \
             letters; to read them: hanzo-stream consume {topic} --from-beginning\n"
        ));
    }
    as_rows(&counts).print_or(&none_such(selection))
}
