//! Counts the dead letters that no replay has handled yet, cheaply enough for a page that refreshes itself.
//!
//! Offsets decide what a replay without a filter has passed, and what no replay has reached. Only the dead letters in between are read.
//! That scan is cached and continues with the next call, until a replay or retention changes its range.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use stream_client::Client;
use stream_types::Uuid;
use tokio::time::{Instant, timeout_at};

use super::progress::{Progress, REPLAY_GROUP};
use super::read::{Range, Reader, Selection};
use crate::error::{AdminError, Tried};

/// Topics whose scans are cached.
const TOPICS_MAX: usize = 1000;

/// The pending dead letters of a topic.
#[derive(Clone, Copy, Debug)]
pub struct Pending {
    /// How many there are.
    pub letters: u64,
    /// Whether that includes dead letters which have not been read yet, and may have been replayed.
    pub is_upper_bound: bool,
}

/// The scans, by topic id.
#[derive(Debug, Default)]
pub struct PendingCounter(Mutex<BTreeMap<Uuid, Scan>>);

#[derive(Clone, Debug)]
struct Scan {
    progress: Progress,
    range: Range,
    /// The rest of `range`.
    unread: Range,
    /// Among those that were read.
    pending: u64,
}

impl PendingCounter {
    /// Reads dead letters until `read_deadline` at most, and none without one.
    ///
    /// # Errors
    /// If the topic or the progress of replays cannot be read.
    pub async fn count(
        &self,
        client: &Client,
        topic: &str,
        read_deadline: Option<Instant>,
    ) -> Result<Pending, AdminError> {
        let tried = || format!("counting the pending dead letters of topic '{topic}'");
        let id = client.topic(topic).await.tried(tried)?.id;
        let progress = Progress::read(client, REPLAY_GROUP, topic).await.tried(tried)?;
        let selection = Selection::of(topic, &[]);
        let log = selection.range(client).await?.unwrap_or_default();
        let range = progress.partly_handled(&log);
        let unreached = Range::between(range.ends.clone(), log.ends).len();

        let mut scan = match self.cached(id) {
            Some(scan) if scan.progress == progress && scan.range == range => scan,
            _ => Scan { progress, unread: range.clone(), range, pending: 0 },
        };
        if let Some(deadline) = read_deadline
            && !scan.unread.is_empty()
        {
            timeout_at(deadline, Box::pin(scan.advance(client, &selection))).await.unwrap_or(Ok(()))?;
            self.store(id, scan.clone());
        }

        Ok(Pending { letters: scan.pending + scan.unread.len() + unreached, is_upper_bound: !scan.unread.is_empty() })
    }

    fn cached(&self, id: Uuid) -> Option<Scan> {
        self.0.lock().get(&id).cloned()
    }

    fn store(&self, id: Uuid, scan: Scan) {
        let mut scans = self.0.lock();
        if scans.len() >= TOPICS_MAX {
            scans.clear();
        }
        scans.insert(id, scan);
    }
}

impl Scan {
    /// May be cancelled: the count and the position change together.
    async fn advance(&mut self, client: &Client, selection: &Selection) -> Result<(), AdminError> {
        let mut reader = Reader::new(client, selection, &self.unread, indicatif::ProgressBar::hidden()).await?;
        while let Some(letters) = reader.next().await? {
            for letter in &letters {
                self.pending += u64::from(!self.progress.was_handled(letter));
                self.unread.starts.insert(letter.partition, letter.offset + 1);
            }
        }

        self.unread = Range::default();
        Ok(())
    }
}
