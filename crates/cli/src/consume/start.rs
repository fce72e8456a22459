//! Where reading begins.

use std::collections::BTreeMap;

use stream_admin::record::offsets;
use stream_client::{Client, OffsetSpec, StartAt};

use super::selection::Selection;
use crate::error::CliError;

/// A topic's name and the number of one of its partitions.
pub(crate) type Partition = (String, i32);

/// What `--offset` says.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Start {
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
pub(crate) async fn starts(
    client: &Client,
    selection: &Selection,
    partitions: &[Partition],
) -> Result<Vec<(String, i32, StartAt)>, CliError> {
    let everywhere = |start: StartAt| partitions.iter().map(|(topic, index)| (topic.clone(), *index, start)).collect();
    if let Some(time) = selection.times.since {
        return Ok(everywhere(StartAt::Time(time)));
    }
    Ok(match selection.offset {
        _ if selection.from_beginning => everywhere(StartAt::Earliest),
        Some(Start::Earliest) => everywhere(StartAt::Earliest),
        Some(Start::Offset(offset)) => everywhere(StartAt::Offset(offset)),
        Some(Start::Latest) | None => match selection.has_end() {
            // The end of now is behind whoever starts there.
            true if selection.offset.is_none() => everywhere(StartAt::Earliest),
            _ => everywhere(StartAt::Latest),
        },
        Some(Start::BeforeEnd(count)) => {
            let earliest = offsets(client, partitions, OffsetSpec::Earliest).await?;
            before(&offsets(client, partitions, selection.isolation().end()).await?, count, &earliest)
        }
    })
}

/// `count` offsets before the end of each partition, or its first record.
pub(super) fn before(
    ends: &BTreeMap<Partition, i64>,
    count: i64,
    earliest: &BTreeMap<Partition, i64>,
) -> Vec<(String, i32, StartAt)> {
    let start = |(partition, end): (&Partition, &i64)| {
        let first = earliest.get(partition).copied().unwrap_or(0);
        (partition.0.clone(), partition.1, StartAt::Offset(end.saturating_sub(count).max(first)))
    };
    ends.iter().map(start).collect()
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
