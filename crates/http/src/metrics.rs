//! The text of `/metrics`. It is written once for everybody who waits for it, so that a hundred scrapes at the same time cost no more
//! than one, and hold up nobody else.

use std::sync::Arc;

use axum::body::Bytes;
use stream_types::panics::isolated_fn;
use tokio::sync::{mpsc, oneshot};
use tokio::task::spawn_blocking;

use crate::Backend;

/// Scrapes that are answered with the same text.
const TOGETHER_MAX: usize = 64;

/// Where scrapes ask for the text.
#[derive(Clone, Debug)]
pub(crate) struct MetricsText {
    waiting: mpsc::Sender<oneshot::Sender<Bytes>>,
}

impl MetricsText {
    /// Begins to write for whoever asks, until the last of those who could ask is gone.
    pub(crate) fn of(backend: Arc<dyn Backend>) -> MetricsText {
        let (waiting, asked) = mpsc::channel(TOGETHER_MAX);
        tokio::spawn(answer(backend, asked));
        MetricsText { waiting }
    }

    /// The metrics as they are now or a little later; none if they could not be written.
    pub(crate) async fn get(&self) -> Option<Bytes> {
        let (answer, answered) = oneshot::channel();
        self.waiting.send(answer).await.ok()?;
        answered.await.ok()
    }
}

async fn answer(backend: Arc<dyn Backend>, mut asked: mpsc::Receiver<oneshot::Sender<Bytes>>) {
    let mut scrapes = Vec::new();
    while asked.recv_many(&mut scrapes, TOGETHER_MAX).await > 0 {
        scrapes.retain(|scrape| !scrape.is_closed());
        if scrapes.is_empty() {
            continue;
        }
        let backend = Arc::clone(&backend);
        // Thousands of partitions take milliseconds to write down; connections of clients do not wait for that.
        let text = spawn_blocking(isolated_fn(move || Bytes::from(backend.metrics()))).await;
        for scrape in scrapes.drain(..) {
            if let Ok(text) = &text {
                // Nobody is there any more who asked.
                let _ = scrape.send(text.clone());
            }
        }
    }
}
