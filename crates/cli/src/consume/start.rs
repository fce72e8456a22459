//! Where reading begins.

use stream_admin::record::offsets;
use stream_client::{Client, OffsetSpec, StartAt, wall_millis};

use super::ConsumeArguments;
use crate::error::CliError;
use crate::time::parse_moment;

/// A topic's name and the number of one of its partitions.
pub(crate) type Partition = (String, i32);

/// What `--offset` says.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Start {
    Earliest,
    Latest,
    Offset(i64),
    BeforeEnd(i64),
}

pub(super) fn parse_start(text: &str) -> Result<Start, String> {
    match text {
        "earliest" | "beginning" | "start" => return Ok(Start::Earliest),
        "latest" | "end" => return Ok(Start::Latest),
        "json" => return Err("-o is the offset here; --format json prints JSON".to_owned()),
        _ => {}
    }
    match (text.strip_prefix('-'), text.parse::<i64>()) {
        (Some(_), Ok(negative)) => Ok(Start::BeforeEnd(negative.saturating_neg())),
        (None, Ok(offset)) => Ok(Start::Offset(offset)),
        _ => Err("write a number, earliest, latest, or -N for N before the end".to_owned()),
    }
}

/// Where each partition begins, as the arguments say.
pub(super) async fn starts(
    client: &Client,
    arguments: &ConsumeArguments,
    partitions: &[Partition],
) -> Result<Vec<(String, i32, StartAt)>, CliError> {
    let everywhere = |start: StartAt| partitions.iter().map(|(topic, index)| (topic.clone(), *index, start)).collect();
    if let Some(text) = &arguments.at {
        let time = parse_moment(text, wall_millis()).map_err(|reason| CliError::usage(format!("--at: {reason}")))?;
        return Ok(everywhere(StartAt::Time(time)));
    }
    Ok(match arguments.offset {
        _ if arguments.from_beginning => everywhere(StartAt::Earliest),
        Some(Start::Earliest) => everywhere(StartAt::Earliest),
        Some(Start::Offset(offset)) => everywhere(StartAt::Offset(offset)),
        Some(Start::Latest) | None => match arguments.has_end() {
            // The end of now is behind whoever starts there.
            true if arguments.offset.is_none() => everywhere(StartAt::Earliest),
            _ => everywhere(StartAt::Latest),
        },
        Some(Start::BeforeEnd(count)) => before_end(client, partitions, count, arguments.end()).await?,
    })
}

/// So many offsets before the end of each partition, or at its first record.
pub(super) async fn before_end(
    client: &Client,
    partitions: &[Partition],
    count: i64,
    end: OffsetSpec,
) -> Result<Vec<(String, i32, StartAt)>, CliError> {
    let earliest = offsets(client, partitions, OffsetSpec::Earliest).await?;
    let latest = offsets(client, partitions, end).await?;
    let start = |partition: &Partition| {
        let first = earliest.get(partition).copied().unwrap_or(0);
        let end = latest.get(partition).copied().unwrap_or(0);
        (partition.0.clone(), partition.1, StartAt::Offset(end.saturating_sub(count).max(first)))
    };
    Ok(partitions.iter().map(start).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn starts_are_numbers_or_words() {
        assert_eq!(parse_start("12"), Ok(Start::Offset(12)));
        assert_eq!(parse_start("-12"), Ok(Start::BeforeEnd(12)));
        assert_eq!(parse_start("earliest"), Ok(Start::Earliest));
        assert_eq!(parse_start("latest"), Ok(Start::Latest));
        for text in ["", "first", "-", "1.5"] {
            assert!(parse_start(text).is_err(), "{text}");
        }
    }
}
