//! `mirror verify`: reads this cluster as a consumer, and the source through a broker.
//! `mirror promote` uses the same comparison to find deleted keys.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use clap::Args;
use indicatif::ProgressBar;
use serde_json::json;
use stream_client::OffsetSpec;
use stream_codec::batch::{Batch, BatchError, BatchIter};
use stream_mirror::api::{SourceRange, SourceRanges, SourceRead, VerifyRequest};
use stream_mirror::verify::{Comparison, Record};
use stream_types::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use stream_wire::node_message::MessageKind;

use super::session::{POLL_INTERVAL, Session};
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::output::{Rows, print_json};
use crate::progress;

const EXAMPLES: &str = "\
Examples:
  hanzo-stream mirror verify
      exits with status 1 if any record differs
  hanzo-stream mirror verify orders";

const READ_BYTES: usize = 1024 * 1024;
/// How often a partition is read again because the source's retention or compaction has changed it meanwhile.
const ATTEMPTS_MAX: usize = 10;
/// How long each partition may take to catch up, once `--timeout` has passed.
const LAG_WAIT_MIN: std::time::Duration = std::time::Duration::from_secs(10);

/// Arguments of `mirror verify`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct VerifyArguments {
    /// The topics [default: all mirror topics]
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,
    #[command(flatten)]
    connection: ConnectionArguments,
}

struct Verifier {
    session: Session,
    scope: Scope,
    bar: ProgressBar,
}

/// What is reported, besides records that differ.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    /// Every key whose last values differ, and records that the source has lost.
    All,
    /// Keys that have a value only here.
    DeletedKeys,
}

/// The first difference of a partition, as text.
enum Difference {
    /// The logs have other records or other bounds.
    Records(String),
    /// The logs agree, except for a key's last value.
    Key(String),
}

/// The records of one partition in one cluster. One batch at a time is decompressed.
struct Reader<'a> {
    session: &'a Session,
    range: &'a SourceRange,
    is_source: bool,
    wanted: Range<i64>,
    next_offset: i64,
    batches: VecDeque<(Batch, Option<bool>)>,
    records: VecDeque<Record>,
}

pub(super) async fn run(arguments: &VerifyArguments) -> Result<(), CliError> {
    let session = Session::new(&arguments.connection, "verifying the mirror")?;
    let SourceRanges { ranges, unreadable } = source_ranges(&session, arguments.topics.clone()).await?;
    let verifier = Verifier::new(session, Scope::All, &ranges);
    let mut results: BTreeMap<String, (u64, Vec<String>)> =
        unreadable.into_iter().map(|(topic, error)| (topic, (0, vec![error]))).collect();
    for range in ranges {
        let (compared, difference) = verifier.partition(range.clone()).await?;
        let (records, differences) = results.entry(range.topic).or_default();
        *records += compared;
        if let Some(Difference::Records(text) | Difference::Key(text)) = difference {
            differences.push(format!("partition {}: {text}", range.partition));
        }
    }
    verifier.bar.finish_and_clear();
    if arguments.connection.is_json() {
        print_json(
            &results
                .iter()
                .map(|(topic, (records, found))| json!({"topic": topic, "records": records, "differences": found}))
                .collect(),
        )?;
    } else {
        let mut rows = Rows::new(&["TOPIC", "RECORDS", "RESULT"]);
        for (topic, (records, found)) in &results {
            rows.push(vec![
                topic.clone(),
                records.to_string(),
                if found.is_empty() { "equal".to_owned() } else { found.join("; ") },
            ]);
        }
        rows.print_or("there are no mirror topics")?;
    }
    verifier.session.check(results.iter().filter_map(|(topic, (_, found))| Some((topic, found.first()?))))
}

/// For each of these topics that has one, the first key that has a value here and none in the source.
///
/// # Errors
/// When a topic cannot be compared up to the source's end.
pub(super) async fn deleted_keys(session: Session, topics: Vec<String>) -> Result<BTreeMap<String, String>, CliError> {
    let SourceRanges { ranges, unreadable } = source_ranges(&session, topics).await?;
    session.check(&unreadable)?;

    let verifier = Verifier::new(session, Scope::DeletedKeys, &ranges);
    let mut found = BTreeMap::<String, String>::new();
    for range in ranges {
        // The remedy copies all partitions of a topic again, so one key is enough.
        if found.contains_key(&range.topic) {
            continue;
        }

        let (_, difference) = verifier.partition(range.clone()).await?;
        let SourceRange { topic, partition, .. } = range;
        match difference {
            Some(Difference::Key(text)) => _ = found.insert(topic, format!("partition {partition}: {text}")),
            Some(Difference::Records(text)) => {
                return Err(verifier.session.refused(format!("{topic}: partition {partition}: {text}")));
            }
            None => {}
        }
    }

    verifier.bar.finish_and_clear();
    Ok(found)
}

async fn source_ranges(session: &Session, topics: Vec<String>) -> Result<SourceRanges, CliError> {
    Ok(session.call(MessageKind::MirrorVerify, &VerifyRequest::Ranges(topics)).await?.0)
}

impl Verifier {
    fn new(session: Session, scope: Scope, ranges: &[SourceRange]) -> Verifier {
        let bar = progress::records(Some(ranges.iter().map(|range| range.end.abs_diff(range.start)).sum()));
        Verifier { session, scope, bar }
    }

    /// The number of equal records, and the first difference.
    async fn partition(&self, mut range: SourceRange) -> Result<(u64, Option<Difference>), CliError> {
        let (mut comparison, mut from, mut attempts) = (Comparison::new(range.is_compacted), range.start, 0);
        loop {
            let result = self.compare(&range, from, &mut comparison).await;
            let key = match range.copied_end {
                None if self.scope == Scope::DeletedKeys => comparison.kept_key(),
                None => comparison.differing_key(),
                // After a promotion, this cluster's own records replace values. They bring no deleted key back.
                Some(end) if end == range.end => comparison.kept_key(),
                // The source's later records replace values too.
                Some(_) => None,
            };
            let are_records_equal = matches!(result, Ok(None));
            if are_records_equal && key.is_none() {
                // Records that the source has lost must not stop a promotion, which is how it gets them back.
                let lost = if self.scope == Scope::All { self.last_copy(&range).await? } else { None };
                return Ok((comparison.compared, lost.map(Difference::Records)));
            }
            attempts += 1;
            let ranges = source_ranges(&self.session, vec![range.topic.clone()]).await?.ranges;
            match ranges.into_iter().find(|now| now.partition == range.partition && attempts < ATTEMPTS_MAX) {
                Some(now) if now.start > range.start => {
                    (comparison, from, range) = (Comparison::new(now.is_compacted), now.start, now)
                }
                Some(now) if are_records_equal && now.end > range.end => (from, range) = (range.end, now),
                _ => return Ok((comparison.compared, result?.map(Difference::Records).or(key.map(Difference::Key)))),
            }
        }
    }

    async fn compare(
        &self,
        range: &SourceRange,
        from: i64,
        comparison: &mut Comparison,
    ) -> Result<Option<String>, CliError> {
        let own_end = self.wait_for_end(range).await?.min(range.copied_end.unwrap_or(i64::MAX));
        // A promoted topic has its own retention.
        let from = if range.copied_end.is_some() {
            from.max(self.own_offset(range, OffsetSpec::Earliest).await?)
        } else {
            from
        };
        let [mut source, mut own] = [true, false].map(|is_source| Reader {
            session: &self.session,
            range,
            is_source,
            wanted: from..range.end.min(own_end),
            next_offset: from,
            batches: VecDeque::new(),
            records: VecDeque::new(),
        });
        let position = self.bar.position();
        while let Some(offset) = [source.peek().await?, own.peek().await?].into_iter().flatten().min() {
            let [source, own] =
                [&mut source, &mut own].map(|reader| reader.records.pop_front_if(|record| record.offset == offset));
            if let Err(difference) = comparison.add(source.as_ref(), own.as_ref()) {
                return Ok(Some(difference));
            }
            self.bar.set_position(position + offset.abs_diff(from));
        }
        let copied_end = range.copied_end.unwrap_or(own_end);
        let is_longer = copied_end > range.end && (!range.is_copying || self.has_not_grown(range).await?);
        Ok((own_end < range.end || is_longer)
            .then(|| format!("it ends at offset {} in the source, and its copy at {copied_end}", range.end)))
    }

    /// The records that this cluster keeps because the source has lost them.
    async fn last_copy(&self, range: &SourceRange) -> Result<Option<String>, CliError> {
        let Some(lost_from) = range.lost_from else { return Ok(None) };
        let first = lost_from.max(self.own_offset(range, OffsetSpec::Earliest).await?);
        Ok((first < range.start)
            .then(|| format!("the source has lost offsets {first} to {}, which are kept here", range.start - 1)))
    }

    async fn has_not_grown(&self, range: &SourceRange) -> Result<bool, CliError> {
        let ranges = source_ranges(&self.session, vec![range.topic.clone()]).await?.ranges;
        Ok(ranges.iter().any(|now| now.partition == range.partition && now.end <= range.end))
    }

    /// Under load the mirror is always a little behind.
    async fn wait_for_end(&self, range: &SourceRange) -> Result<i64, CliError> {
        let deadline = self.session.timeout.max(self.session.elapsed() + LAG_WAIT_MIN);
        loop {
            let end = self.own_offset(range, OffsetSpec::Latest).await?;
            if end >= range.end || !range.is_copying || self.session.elapsed() > deadline {
                return Ok(end);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn own_offset(&self, range: &SourceRange, spec: OffsetSpec) -> Result<i64, CliError> {
        let found = self.session.client.list_offsets(&range.topic, &[(range.partition, spec)]).await;
        Ok(found.tried(|| self.session.tried.to_owned())?.get(&range.partition).map_or(0, |found| found.offset))
    }
}

impl Reader<'_> {
    /// The offset of the next record.
    async fn peek(&mut self) -> Result<Option<i64>, CliError> {
        while self.records.is_empty() {
            match self.batches.pop_front() {
                Some((batch, is_committed)) => self.decode(&batch, is_committed).map_err(|error| {
                    let (SourceRange { topic, partition, .. }, offset) = (self.range, batch.header().base_offset);
                    self.session
                        .refused(format!("the batch at offset {offset} of {topic}-{partition} cannot be read: {error}"))
                })?,
                None if self.next_offset < self.wanted.end => self.fetch().await?,
                None => break,
            }
        }
        Ok(self.records.front().map(|record| record.offset))
    }

    async fn fetch(&mut self) -> Result<(), CliError> {
        let (topic, partition, start, end) =
            (self.range.topic.clone(), self.range.partition, self.next_offset, self.wanted.end);
        if self.is_source {
            let (read, batches): (SourceRead, _) = self
                .session
                .call(MessageKind::MirrorVerify, &VerifyRequest::Read { topic, partition, start, end })
                .await?;
            (self.next_offset, self.batches) =
                (read.next_offset, BatchIter::new(batches).flatten().zip(read.committed).collect());
        } else {
            let read = self
                .session
                .client
                .read_batches(&topic, partition, start..end, READ_BYTES)
                .await
                .tried(|| self.session.tried.to_owned())?;
            (self.next_offset, self.batches) =
                (read.next_offset, read.batches.iter().map(|it| (it.batch.clone(), it.is_committed())).collect());
        }
        Ok(())
    }

    fn decode(&mut self, batch: &Batch, is_committed: Option<bool>) -> Result<(), BatchError> {
        // An empty batch has nothing to decompress.
        if batch.header().record_count == 0 {
            return Ok(());
        }
        for record in batch.records(DECOMPRESSED_BATCH_BYTES_MAX)? {
            let record = record?;
            let (offset, timestamp) = (batch.offset_of(&record).get(), batch.timestamp_of(&record));
            if self.wanted.contains(&offset) {
                self.records.push_back(Record {
                    offset,
                    timestamp,
                    key: record.key,
                    value: record.value,
                    headers: record.headers,
                    is_committed,
                });
            }
        }
        Ok(())
    }
}
