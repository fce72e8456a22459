//! Walks through one partition's objects, its log and its saved digests together, in the order of the offsets.
//!
//! Every offset ends up in exactly one range. A saved digest's range is kept as it is. Elsewhere a range ends where an
//! object or the log begins or ends, so that a digest usually covers one object, and expires with it.

use bytes::Bytes;
use futures_util::future::join_all;
use ring::digest::{Context, SHA256};
use stream_admin::AdminError;
use stream_store::{Store, StoreError};
use stream_store_logic::archive::{ArchiveError, ArchivedPartition, read_lines};
use stream_types::Offset;

use super::VerifyError;
use super::digests::{Digest, hex};
use super::listing::{BadObject, Object};
use super::log_reader::{Entry, LogReader};
use super::range::{Doubt, OffsetRange, Tally, Verdict, decide};

/// The objects that are downloaded together.
const DOWNLOADS_MAX: usize = 8;

#[derive(Default)]
pub(super) struct Outcome {
    pub(super) ranges: Vec<OffsetRange>,
    /// Of the ranges without a saved digest that match the log or were compacted.
    pub(super) digests: Vec<Digest>,
    /// Of the unproven ranges.
    pub(super) unproven_digests: Vec<Digest>,
    pub(super) bad_objects: Vec<BadObject>,
}

pub(super) struct Comparison<'a> {
    log: LogReader<'a>,
    /// The saved digests from the open range on.
    saved: &'a [Digest],
    /// The offsets below are not compared.
    expired_end: i64,
    /// The open range is `start..position`.
    start: i64,
    position: i64,
    tally: Tally,
    hash: Context,
    /// The object of the open range's last line.
    object: Option<&'a Object>,
    outcome: Outcome,
}

impl<'a> Comparison<'a> {
    pub(super) fn new(log: LogReader<'a>, saved: &'a [Digest], expired_end: i64) -> Comparison<'a> {
        // A digest cannot be compared in part, so one that has only partly expired is compared as a whole.
        let saved = &saved[saved.partition_point(|digest| digest.offsets.end <= expired_end)..];
        let start = saved.first().map_or(expired_end, |digest| expired_end.min(digest.offsets.start));

        let mut outcome = Outcome::default();
        OffsetRange::unread(0..start, Verdict::Expired).append_to(&mut outcome.ranges);
        Comparison {
            log,
            saved,
            expired_end: start,
            start,
            position: start,
            tally: Tally::default(),
            hash: Context::new(&SHA256),
            object: None,
            outcome,
        }
    }

    pub(super) async fn run(
        mut self,
        store: &Store,
        partition: &ArchivedPartition,
        objects: &'a [Object],
        on_object: impl Fn(),
    ) -> Result<Outcome, VerifyError> {
        // Expired objects are not downloaded: a lifecycle rule may have made them unreadable.
        let expired = objects
            .windows(2)
            .take_while(|pair| pair[0].first_offset < self.expired_end && pair[1].first_offset <= self.expired_end);
        let (expired, objects) = objects.split_at(expired.count());
        expired.iter().for_each(|_| on_object());

        for chunk in objects.chunks(DOWNLOADS_MAX) {
            let downloads = join_all(chunk.iter().map(|object| store.get(&object.key))).await;
            for (object, download) in chunk.iter().zip(downloads) {
                // The offsets of an object that cannot be used are compared as a gap.
                match download.map(|bytes| read_lines(partition, &object.key, &bytes)) {
                    Ok(Ok(lines)) => self.add_object(object, lines).await?,
                    Ok(Err(ArchiveError::Damaged { reason, .. })) | Err(StoreError::Damaged { reason, .. }) => {
                        self.report_object(object, format!("is damaged: {reason}"));
                    }
                    Ok(Err(error)) => self.report_object(object, format!("is damaged: {error}")),
                    Err(StoreError::NotFound { .. }) => {}
                    Err(error) => return Err(error.into()),
                }
                on_object();
            }
        }
        Ok(self.finish().await?)
    }

    async fn add_object(&mut self, object: &'a Object, lines: Vec<(Offset, Bytes)>) -> Result<(), AdminError> {
        self.advance_to(object.first_offset).await?;
        self.close_unless_saved();

        // Queries and lifecycle rules go by the date in the name.
        let saved = self.open_digest().filter(|digest| digest.offsets.contains(&object.first_offset));
        if saved.and_then(|digest| digest.day).is_some_and(|day| day != object.day) {
            self.report_object(object, "had another date when its digest was saved".to_owned());
        }

        let mut repeated = 0;
        for (Offset(offset), line) in lines {
            if offset >= self.position {
                self.advance_to(offset).await?;
                self.add_line(object, &line).await?;
            } else if offset >= self.expired_end {
                repeated += 1;
            }
        }
        self.close_unless_saved();

        if repeated > 0 {
            self.report_object(object, format!("overlaps an earlier object; repeated offsets: {repeated}"));
        }
        Ok(())
    }

    /// Compares the line at the current position.
    async fn add_line(&mut self, object: &'a Object, line: &[u8]) -> Result<(), AdminError> {
        let offset = self.position;
        let boundary = self.boundary();
        match self.log.next(offset, offset + 1).await? {
            Some(Entry { line: Some(expected), .. }) if expected == line => {}
            Some(Entry { line: Some(_), .. }) => self.tally.altered.add(offset),
            Some(Entry { line: None, .. }) => self.tally.uncommitted.add(offset),
            None => self.tally.only_archived += 1,
        }

        self.tally.records += 1;
        self.hash.update(line);
        self.object = Some(object);
        self.position += 1;
        if self.position == boundary {
            self.close();
        }
        Ok(())
    }

    /// Passes offsets that have no line.
    async fn advance_to(&mut self, end: i64) -> Result<(), AdminError> {
        while self.position < end {
            let boundary = self.boundary();
            let stop = end.min(boundary);
            while let Some(entry) = self.log.next(self.position, stop).await? {
                match entry.line {
                    Some(_) => self.tally.missing.add(entry.offset),
                    None => self.tally.left_out += 1,
                }
                self.position = entry.offset + 1;
            }

            self.position = stop;
            if stop == boundary {
                self.close();
            }
        }
        Ok(())
    }

    /// Compares what should follow the last object.
    async fn finish(mut self) -> Result<Outcome, AdminError> {
        // Offsets below the log start cannot be waiting for the archive.
        let state = self.log.state.clone();
        let saved_end = self.saved.last().map_or(0, |digest| digest.offsets.end);
        self.advance_to(saved_end.max(state.log.start).max(state.progress.unwrap_or(0))).await?;
        self.close();

        let rest = if state.progress.is_some() { Verdict::Pending } else { Verdict::Unproven(Doubt::NoProgress) };
        OffsetRange::unread(self.position..state.log.end, rest).append_to(&mut self.outcome.ranges);
        Ok(self.outcome)
    }

    /// The saved digest of the open range.
    fn open_digest(&self) -> Option<&'a Digest> {
        self.saved.first().filter(|digest| digest.offsets.start == self.start)
    }

    /// Where the open range ends at the latest.
    fn boundary(&self) -> i64 {
        if let Some(digest) = self.open_digest() {
            return digest.offsets.end;
        }

        let log = &self.log.state.log;
        let next_saved = self.saved.first().map_or(i64::MAX, |digest| digest.offsets.start);
        [log.start, log.end].into_iter().filter(|offset| *offset > self.position).fold(next_saved, i64::min)
    }

    fn close_unless_saved(&mut self) {
        if self.open_digest().is_none() {
            self.close();
        }
    }

    fn close(&mut self) {
        let offsets = self.start..self.position;
        if offsets.is_empty() {
            return;
        }

        let saved = self.open_digest();
        let tally = std::mem::take(&mut self.tally);
        let sha256 = hex(std::mem::replace(&mut self.hash, Context::new(&SHA256)));
        let object = self.object.take();
        let verdict = decide(&offsets, &tally, &sha256, saved, &self.log.state);

        if let Some(saved) = saved {
            assert_eq!(saved.offsets, offsets, "a saved range is compared as a whole");
            self.saved = &self.saved[1..];
        } else if !matches!(verdict, Verdict::Different { .. }) {
            let Outcome { digests, unproven_digests, .. } = &mut self.outcome;
            let digests = if matches!(verdict, Verdict::Unproven(_)) { unproven_digests } else { digests };
            digests.push(Digest {
                offsets: offsets.clone(),
                records: tally.records,
                day: object.map(|object| object.day),
                was_unproven: verdict != Verdict::MatchesLog,
                sha256,
            });
        }

        let object = object.map(|object| object.key.clone());
        OffsetRange { offsets, verdict, tally, object }.append_to(&mut self.outcome.ranges);
        self.start = self.position;
    }

    fn report_object(&mut self, object: &Object, problem: String) {
        self.outcome.bad_objects.push(BadObject { key: object.key.clone(), problem });
    }
}
