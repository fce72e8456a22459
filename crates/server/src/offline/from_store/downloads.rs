//! Downloads the pieces of a backup concurrently, and shows the progress on standard error.

use std::io::{self, Write};
use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use stream_client::clock::Clock;
use stream_remote::backup::{Piece, Writer};
use stream_store::backup::TailCache;
use stream_store::{Concurrent, Store, StoreError};
use tokio::time::Instant;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
/// The end of a download of this size is shown even if it was fast.
const SHOWN_BYTES_MIN: u64 = 1 << 20;

type Download = Pin<Box<dyn Future<Output = Result<Bytes, StoreError>> + Send>>;

pub(super) struct Downloads {
    requests: Concurrent<Box<dyn Iterator<Item = Download>>, Bytes>,
    /// What the progress calls it.
    verb: &'static str,
    done_bytes: u64,
    total_bytes: u64,
    clock: Clock,
    next_line: Instant,
}

impl Downloads {
    pub(super) fn new(store: &Store, tails: &TailCache, verb: &'static str, pieces: Vec<(Writer, Piece)>) -> Downloads {
        let total_bytes = pieces.iter().map(|(_, piece)| u64::from(piece.blob.size)).sum();
        let (store, tails, clock) = (store.clone(), tails.clone(), Clock::start());
        let requests: Box<dyn Iterator<Item = Download>> =
            Box::new(pieces.into_iter().map(move |(writer, piece)| -> Download {
                let (store, tails) = (store.clone(), tails.clone());
                Box::pin(async move { tails.read_blob(&store, writer, &piece.blob).await })
            }));
        Downloads {
            requests: Concurrent::new(requests),
            verb,
            done_bytes: 0,
            total_bytes,
            clock,
            next_line: clock.deadline(PROGRESS_INTERVAL),
        }
    }

    /// The verified content of the next piece.
    pub(super) async fn take(&mut self) -> Result<Bytes, StoreError> {
        let bytes = self.requests.take().await?;
        self.done_bytes += bytes.len() as u64;
        let (verb, done, total) = (self.verb, self.done_bytes, self.total_bytes);
        if self.clock.has_passed(self.next_line) || (done == total && total >= SHOWN_BYTES_MIN) {
            self.next_line = self.clock.deadline(PROGRESS_INTERVAL);
            print_progress(&format!("{verb} {done} of {total} bytes ({}%)", done * 100 / total));
        }
        Ok(bytes)
    }
}

/// A closed pipe must not interrupt a restore.
pub(super) fn print_progress(line: &str) {
    let _ = writeln!(io::stderr(), "{line}");
}
