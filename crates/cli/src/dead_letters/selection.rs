//! The arguments that select dead letters, and the table of their counts.

use clap::Args;
use clap_complete::ArgValueCandidates;
use stream_admin::dead_letters::{Counts, Selection, Terminal};
use stream_client::Client;

use crate::error::CliError;
use crate::output::{Rows, printable};
use crate::time::format_second;
use crate::{completions, progress};

/// Of one cell (characters).
const CELL_MAX: usize = 200;

#[derive(Debug, Args)]
pub(super) struct SelectionArguments {
    /// The dead-letter topic [default: hanzo.dead.letter.topic of the topic that --topic names, dead_letter, or that of a share group]
    #[arg(value_name = "DEAD_LETTER_TOPIC", add = ArgValueCandidates::new(completions::topics))]
    letters: Option<String>,
    /// Only dead letters from this source topic; may be repeated
    #[arg(long = "topic", value_name = "SOURCE", add = ArgValueCandidates::new(completions::topics))]
    topics: Vec<String>,
    /// Only dead letters whose reason contains this text
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
    /// Only dead letters since this time; '1h' is an hour ago
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
}

impl SelectionArguments {
    pub(super) async fn resolve(self, client: &Client) -> Result<Selection, CliError> {
        let SelectionArguments { letters, topics, reason, since } = self;
        let terminal = Some(Terminal { bar: progress::records, notify: |line| eprintln!("hanzo-stream: {line}") });
        let mut selection = Selection { letters, topics, reason, since, terminal, ..Selection::default() };
        selection.look_up(client).await?;
        Ok(selection)
    }
}

pub(super) fn as_rows(counts: &Counts) -> Rows {
    let mut rows = Rows::new(&["TOPIC", "REASON", "RECORDS", "FIRST", "LAST"]);
    for count in counts.listed() {
        rows.push(vec![
            printable(&count.topic, CELL_MAX),
            printable(if count.reason.is_empty() { "-" } else { &count.reason }, CELL_MAX),
            count.letters.to_string(),
            format_second(count.first),
            format_second(count.last),
        ]);
    }
    rows
}

/// The message when the dead-letter topic does not exist.
pub(super) fn none_yet(selection: &Selection) -> String {
    let advice = match selection.of_source {
        Some(_) => "",
        None => {
            "; if a topic's hanzo.dead.letter.topic or a share group names another dead-letter topic, give that name"
        }
    };
    format!("there are no dead letters: topic '{}' does not exist yet{advice}", selection.topic())
}

/// The message when no dead letter matches.
pub(super) fn none_such(selection: &Selection) -> String {
    match selection.is_filtered() {
        true => format!(
            "topic '{}' has no matching dead letters; 'hanzo-stream dead-letters list' shows all",
            selection.topic()
        ),
        false => format!("topic '{}' has no dead letters in the broker's format", selection.topic()),
    }
}

#[cfg(test)]
mod tests {
    use stream_admin::dead_letters::Letter;

    use super::*;

    fn letter(error: &str, timestamp: i64) -> Letter {
        Letter { topic: "usage".into(), error: error.into(), timestamp, ..Letter::default() }
    }

    #[test]
    fn letters_are_counted_by_reason() {
        let mut counts = Counts::default();
        for (error, time) in [("null is wrong", 5), ("7 is wrong", 3), ("other", 9), ("8 is wrong", 4)] {
            counts.add(&letter(error, time));
        }
        let rows = as_rows(&counts).render();
        let lines: Vec<&str> = rows.lines().skip(1).collect();
        assert_eq!(
            lines,
            [
                "usage  it is wrong        3  1970-01-01T00:00:00Z  1970-01-01T00:00:00Z",
                "usage  other              1  1970-01-01T00:00:00Z  1970-01-01T00:00:00Z",
            ]
        );
    }
}
