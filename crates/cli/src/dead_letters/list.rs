//! `dead-letters list`.

use clap::Args;

use super::count::Counts;
use super::read::{Chosen, Reader, none_such, none_yet};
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
    chosen: Chosen,
    #[command(flatten)]
    connection: ConnectionArguments,
}

pub(crate) async fn run(mut arguments: ListArguments) -> Result<(), CliError> {
    let client = arguments.connection.client()?;
    arguments.chosen.look_up(&client).await?;
    let chosen = &arguments.chosen;
    let range = chosen.range(&client).await?;
    let mut counts = Counts::default();
    let mut strangers = 0;
    if let Some(range) = &range {
        let bar = progress::records(Some(range.len()));
        let mut reader = Reader::new(&client, chosen, range, bar.clone()).await?;
        while let Some(letters) = reader.next().await? {
            letters.iter().for_each(|letter| counts.add(letter));
        }
        strangers = reader.strangers;
        bar.finish_and_clear();
    }
    if strangers > 0 {
        let topic = chosen.topic();
        eprintln!("note: {strangers} records of topic '{topic}' are skipped: they have no header dead_letter.topic");
    }
    if arguments.connection.is_json() {
        return print_json(&counts.as_json());
    }
    if range.is_none() {
        return print(&format!("{}\n", none_yet(chosen)));
    }
    counts.as_rows().print_or(&none_such(chosen))
}
