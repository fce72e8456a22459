//! `--archive`: reads each partition's log, and takes the offsets that the log lacks from the archive.
//!
//! Partitions are read one after another, so that only one object is decompressed at a time.

mod merge;
mod objects;

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::path::PathBuf;

use bytes::Bytes;
use clap::Args;
use futures_util::future::LocalBoxFuture;
use stream_admin::log_reader::{BatchRecord, LogReader};
use stream_admin::record::{LogEnds, offsets};
use stream_client::{Client, Isolation, OffsetSpec, Topic};
use stream_codec::batch::Batch;
use stream_types::Uuid;

use super::gaps::Gaps;
use super::selection::Selection;
use super::start::{Partition, Start};
use crate::backup::key_and_value;
use crate::error::CliError;
use merge::Merge;
use objects::Objects;

/// Whether the archive is read, and where it is.
#[derive(Debug, Args)]
pub struct ArchiveSource {
    /// Also read the topic's archive, for the records that the log no longer has; implies --exit-at-end
    #[arg(long, conflicts_with_all = ["tail", "read_uncommitted"])]
    pub(crate) archive: bool,
    /// With --archive, read the object store's keys from the broker's .properties file
    #[arg(long, value_name = "FILE", requires = "archive", value_hint = clap::ValueHint::FilePath)]
    pub config: Option<PathBuf>,
    /// With --archive, set a key of the object store, overriding the file and the environment; may be repeated
    #[arg(long, value_name = "KEY=VALUE", requires = "archive", value_parser = key_and_value)]
    pub set: Vec<(String, String)>,
    /// The binary opens it before it runs the command.
    #[arg(skip)]
    pub store: Option<Box<dyn ArchiveStore>>,
}

/// The objects of an archive. Errors are sentences for the user.
pub trait ArchiveStore: fmt::Debug {
    /// The objects of this topic id. Those of a partition are in the order of their offsets.
    fn list<'a>(&'a self, topic: &'a str, topic_id: Uuid) -> LocalBoxFuture<'a, Result<Vec<ArchiveObject>, String>>;

    /// None if it was deleted since it was listed.
    fn download<'a>(&'a self, object: &'a ArchiveObject) -> LocalBoxFuture<'a, Result<Option<Bytes>, String>>;

    /// The records of a download, at their offsets.
    fn unpack(&self, object: &ArchiveObject, bytes: &[u8]) -> Result<Batch, String>;
}

/// An object, as its name describes it.
#[derive(Clone, Debug)]
pub struct ArchiveObject {
    pub key: String,
    pub topic: String,
    pub topic_id: Uuid,
    pub partition: i32,
    pub first_offset: i64,
    /// The start of a UTC day (milliseconds since 1970). The object has no record of a later day.
    pub day: i64,
}

/// The committed records of the selected offsets, by partition and offset.
pub(crate) struct History<'a> {
    unread: VecDeque<Merge<'a>>,
    gaps: Gaps,
    /// The partitions that end at an open transaction, and its offset.
    pub(crate) blocked: BTreeMap<Partition, i64>,
}

impl<'a> History<'a> {
    /// None without `--archive`.
    pub(crate) async fn open(
        client: &'a Client,
        selection: &'a Selection,
        topics: &[Topic],
        partitions: &[Partition],
    ) -> Result<Option<History<'a>>, CliError> {
        let Some(store) = selection.source.store.as_deref() else { return Ok(None) };

        // Retention waits for the archive. So the log starts are read before the listing, and every record below them
        // is listed. The ends are read after it, so that no listed record is newer than they are.
        let log_starts = offsets(client, partitions, OffsetSpec::Earliest).await?;
        let mut listed = list(store, topics).await?;
        let log_ends = LogEnds::of(client, partitions, Isolation::ReadCommitted).await?;

        let since = selection.times.since;
        let mut first_in_log = BTreeMap::new();
        if let Some(since) = since {
            first_in_log = offsets(client, partitions, OffsetSpec::At(since.max(0))).await?;
        }

        let mut unread = VecDeque::new();
        for (partition, log_end) in log_ends.offsets {
            let objects = Objects::new(store, listed.remove(&partition).unwrap_or_default());
            let start = match selection.offset {
                Some(Start::Offset(offset)) => offset,
                Some(Start::BeforeEnd(count)) => log_end.saturating_sub(count).max(0),
                Some(Start::Latest) => log_end,
                Some(Start::Earliest) | None => {
                    let in_log = first_in_log.get(&partition).copied().filter(|offset| *offset >= 0);
                    since.map_or(0, |since| objects.start_for(since).min(in_log.unwrap_or(i64::MAX)))
                }
            };

            let log_start = log_starts.get(&partition).copied().unwrap_or(0);
            let log = LogReader::new(client, partition.clone(), log_start..log_end);
            unread.push_back(Merge::new(partition, log, objects, start..selection.end_offset(), since));
        }
        Ok(Some(History { unread, gaps: Gaps::default(), blocked: log_ends.blocked }))
    }

    /// None at the end. The caller has yet to apply the range of times.
    pub(crate) async fn next(&mut self) -> Result<Option<BatchRecord>, CliError> {
        while let Some(merge) = self.unread.front_mut() {
            if let Some(record) = merge.next().await? {
                return Ok(Some(record));
            }
            merge.move_gaps_to(&mut self.gaps);
            self.unread.pop_front();
        }
        Ok(None)
    }

    /// The gaps up to the last record that was taken.
    pub(crate) fn into_gaps(mut self) -> Gaps {
        if let Some(merge) = self.unread.front_mut() {
            merge.move_gaps_to(&mut self.gaps);
        }
        self.gaps
    }
}

async fn list(store: &dyn ArchiveStore, topics: &[Topic]) -> Result<BTreeMap<Partition, Vec<ArchiveObject>>, CliError> {
    let mut listed: BTreeMap<Partition, Vec<ArchiveObject>> = BTreeMap::new();
    for topic in topics {
        let objects = store.list(&topic.name, topic.id).await.map_err(|reason| store_error(&topic.name, reason))?;
        for object in objects {
            listed.entry((object.topic.clone(), object.partition)).or_default().push(object);
        }
    }
    Ok(listed)
}

fn store_error(topic: &str, reason: String) -> CliError {
    CliError::refused(format!("reading the archive of topic '{topic}'"), reason)
}
