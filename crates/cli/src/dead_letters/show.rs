//! `dead-letters show`.

use std::collections::BTreeMap;
use std::io::IsTerminal;

use clap::Args;
use serde_json::Value;
use stream_admin::dead_letters::{Letter, Range, Reader, Selection};
use stream_client::{Client, LetterWriter};

use super::selection::{SelectionArguments, none_such, none_yet};
use crate::connection::ConnectionArguments;
use crate::error::CliError;
use crate::output::{print, print_json, printable};
use crate::progress;
use crate::time::format_moment;

const EXAMPLES: &str = "\
Examples:
  hanzo-stream dead-letters show
  hanzo-stream dead-letters show --topic llm_usage --reason /tokens -n 3
  hanzo-stream dead-letters show -n 1 --output json
      all fields, and the complete value";

/// Of a value, key or header at a terminal (characters).
const VALUE_MAX: usize = 500;
/// Letters that are kept until they are printed, about (bytes).
const KEPT_BYTES_MAX: usize = 32 << 20;

/// Arguments of `dead-letters show`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct ShowArguments {
    #[command(flatten)]
    selection: SelectionArguments,
    /// Maximum number of dead letters to show, newest first
    #[arg(short = 'n', long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    max_letters: u32,
    #[command(flatten)]
    connection: ConnectionArguments,
}

/// The last letters by time, and where several have the same by partition and offset.
#[derive(Debug, Default)]
struct Last {
    letters: BTreeMap<(i64, i32, i64), Letter>,
    bytes: usize,
    /// Whether there was no room for as many as were asked for.
    is_cut: bool,
}

impl Last {
    fn add(&mut self, letter: &Letter, count_max: usize) {
        let letter = letter.detached();
        self.bytes += letter.size();
        self.letters.insert((letter.timestamp, letter.partition, letter.offset), letter);
        while self.letters.len() > count_max || (self.bytes > KEPT_BYTES_MAX && self.letters.len() > 1) {
            self.is_cut |= self.letters.len() <= count_max;
            let Some((_, oldest)) = self.letters.pop_first() else { break };
            self.bytes -= oldest.size();
        }
    }
}

pub(crate) async fn run(arguments: ShowArguments) -> Result<(), CliError> {
    let client = arguments.connection.client()?;
    let selection = arguments.selection.resolve(&client).await?;
    let selection = &selection;
    let range = selection.range_with_stamps(&client).await?;
    let last = match &range {
        Some(range) => find(&client, selection, range, arguments.max_letters as usize).await?,
        None => Last::default(),
    };
    if last.is_cut {
        eprintln!(
            "note: only {} are shown, because they are large; --reason and --since choose others",
            last.letters.len()
        );
    }
    let newest_first = last.letters.values().rev();
    if arguments.connection.is_json() {
        return print_json(&newest_first.map(Letter::as_json).collect::<Value>());
    }
    if range.is_none() {
        return print(&format!("{}\n", none_yet(selection)));
    }
    if last.letters.is_empty() {
        return print(&format!("{}\n", none_such(selection)));
    }
    let chars_max = if std::io::stdout().is_terminal() { VALUE_MAX } else { usize::MAX };
    let texts: Vec<String> = newest_first.map(|letter| as_text(letter, selection.topic(), chars_max)).collect();
    print(&texts.join("\n"))
}

/// Looks at the end first, and four times as far back each time until there are enough.
async fn find(client: &Client, selection: &Selection, range: &Range, count: usize) -> Result<Last, CliError> {
    // Letters of a kind may be old in one partition and new in another.
    let is_everywhere = range.ends.len() > 1 && selection.is_filtered();
    let mut back = if is_everywhere { i64::MAX } else { count as i64 };
    loop {
        let part = range.last(back);
        let mut last = Last::default();
        let bar = progress::records(Some(part.len()));
        let mut reader = Reader::new(client, selection, &part, bar.clone()).await?;
        while let Some(letters) = reader.next().await? {
            letters.iter().for_each(|letter| last.add(letter, count));
        }
        bar.finish_and_clear();
        if last.letters.len() >= count || last.is_cut || part == *range {
            return Ok(last);
        }
        back = back.saturating_mul(4);
    }
}

fn as_text(letter: &Letter, topic: &str, chars_max: usize) -> String {
    let shown = |bytes: Option<&[u8]>| match bytes.map(std::str::from_utf8) {
        None => "-".to_owned(),
        Some(Ok(text)) => printable(text, chars_max),
        Some(Err(_)) => {
            let size = bytes.unwrap_or_default().len();
            format!("{size} bytes of binary data; --output json shows them in base64")
        }
    };
    let place = letter.topic_partition.map(|partition| format!("-{partition}")).unwrap_or_default();
    let text = |text: &str| printable(text, chars_max);
    let mut lines = vec![format!("{}{place}  {}", text(&letter.topic), format_moment(letter.timestamp))];
    let mut line = |name: &str, text: String| lines.push(format!("  {name:<8}{text}"));
    let path = if letter.path.is_empty() { String::new() } else { format!("{}: ", letter.path) };
    line("reason", text(&format!("{path}{}", letter.error)));
    if let Some((offset, count)) = letter.topic_offset.zip(letter.delivery_count) {
        line("source", format!("offset {offset}, delivery count {count}"));
    } else if !letter.is_from_consumer && !letter.user.is_empty() {
        let caveat = if matches!(letter.writer, LetterWriter::Client(_)) { " (as the writer claims)" } else { "" };
        line("sender", text(&format!("{}, client {}", letter.user, letter.client_id)) + caveat);
    }
    // Unless the broker wrote the letter, the lines above are only claims.
    if letter.writer != LetterWriter::Broker {
        line("writer", text(letter.writer.name()));
    }
    line("key", shown(letter.key.as_deref()));
    for header in &letter.headers {
        line("header", format!("{}={}", shown(Some(&header.key)), shown(header.value.as_deref())));
    }
    line("value", shown(letter.value.as_deref()));
    let replays = match letter.replays {
        0 => String::new(),
        1 => ", replayed once before".to_owned(),
        count => format!(", replayed {count} times before"),
    };
    line("stored", format!("partition {} of {topic}, offset {}{replays}", letter.partition, letter.offset));
    lines.join("\n") + "\n"
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn letter(offset: i64, value: Vec<u8>) -> Letter {
        Letter { offset, timestamp: offset / 2, value: Some(Bytes::from(value)), ..Letter::default() }
    }

    #[test]
    fn the_last_ones_are_kept_as_far_as_there_is_room() {
        let mut last = Last::default();
        (0..10).for_each(|offset| last.add(&letter(offset, vec![0; 100]), 3));
        let offsets: Vec<i64> = last.letters.values().map(|letter| letter.offset).collect();
        assert_eq!((offsets.as_slice(), last.is_cut), ([7, 8, 9].as_slice(), false));
        (10..13).for_each(|offset| last.add(&letter(offset, vec![0; KEPT_BYTES_MAX / 2]), 3));
        assert!(last.is_cut && last.bytes <= KEPT_BYTES_MAX && last.letters.len() == 1);
    }

    #[test]
    fn a_letter_is_told_in_a_few_lines() {
        let letter = Letter {
            topic: "usage".into(),
            topic_partition: Some(2),
            path: "/n".into(),
            error: "null is wrong".into(),
            user: "User:ada".into(),
            client_id: "gate\u{7}way".into(),
            replays: 1,
            ..letter(4, b"\0{\"n\": null}".to_vec())
        };
        let expected = "\
usage-2  1970-01-01T00:00:00.002Z
  reason  /n: null is wrong
  sender  User:ada, client gate\\u{7}way
  writer  unknown
  key     -
  value   \\u{0}{\"n\"...
  stored  partition 0 of dead_letter, offset 4, replayed once before
";
        // Short enough for the value, long enough for the rest.
        let whole = as_text(&letter, "dead_letter", 500);
        assert_eq!(whole.replace("{\"n\": null}", "{\"n\"..."), expected);
        assert!(as_text(&letter, "dead_letter", 5).contains("  value   \\u{0}{\"n\"...\n"));
    }
}
