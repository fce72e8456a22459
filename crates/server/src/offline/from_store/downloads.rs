//! Downloads the pieces of a backup concurrently, and shows the progress on standard error.

use std::io::{self, Write};
use std::pin::Pin;
use std::time::Duration;

use stream_client::clock::Clock;
use stream_store::backup::{PieceReader, StoredPiece};
use stream_store::{Concurrent, StoreError};
use stream_store_logic::backup::{PartitionId, Piece, Writer};
use tokio::time::Instant;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
/// The end of a download of this size is shown even if it was fast.
const SHOWN_BYTES_MIN: u64 = 1 << 20;

type Download = Pin<Box<dyn Future<Output = Result<(u32, StoredPiece), StoreError>> + Send>>;

pub(super) struct Downloads {
    requests: Concurrent<Box<dyn Iterator<Item = Download>>, (u32, StoredPiece)>,
    /// What the progress calls it.
    verb: &'static str,
    done_bytes: u64,
    total_bytes: u64,
    clock: Clock,
    next_line: Instant,
}

impl Downloads {
    pub(super) fn new(
        reader: &PieceReader,
        verb: &'static str,
        pieces: Vec<(PartitionId, Writer, Piece)>,
    ) -> Downloads {
        let total_bytes = pieces.iter().map(|(.., piece)| u64::from(piece.blob.size)).sum();
        let reader = reader.clone();
        let clock = Clock::start();

        let requests: Box<dyn Iterator<Item = Download>> =
            Box::new(pieces.into_iter().map(move |(id, writer, piece)| -> Download {
                let reader = reader.clone();
                Box::pin(async move { Ok((piece.blob.size, reader.read(id, writer, &piece).await?)) })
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
    pub(super) async fn take(&mut self) -> Result<StoredPiece, StoreError> {
        let (size, piece) = self.requests.take().await?;
        self.done_bytes += u64::from(size);

        let verb = self.verb;
        let done = self.done_bytes;
        let total = self.total_bytes;
        if self.clock.has_passed(self.next_line) || (done == total && total >= SHOWN_BYTES_MIN) {
            self.next_line = self.clock.deadline(PROGRESS_INTERVAL);
            print_progress(&format!("{verb} {done} of {total} bytes ({}%)", done * 100 / total));
        }
        Ok(piece)
    }
}

/// A closed pipe must not interrupt a restore.
pub(super) fn print_progress(line: &str) {
    let _ = writeln!(io::stderr(), "{line}");
}
