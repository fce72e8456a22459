//! A connection's socket, which hyper reads and writes while a long poll watches for its end.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::sleep;

/// Unread bytes keep a socket readable, so its end has to be polled for.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// All clones are used by the connection's task.
#[derive(Clone, Debug)]
pub(super) struct Socket(Arc<Mutex<TcpStream>>);

impl Socket {
    pub(super) fn new(stream: TcpStream) -> Socket {
        Socket(Arc::new(Mutex::new(stream)))
    }

    /// Waits until the client has closed the connection, or its direction of it. Consumes nothing.
    pub(super) async fn closed(&self) {
        let is_closed = |context: &mut Context<'_>| {
            let stream = self.0.lock();
            if !ready!(stream.poll_peek(context, &mut ReadBuf::new(&mut [0]))).is_ok_and(|count| count > 0) {
                return Poll::Ready(true);
            }
            // The next request, or the last record of TLS.
            let readiness = pin!(stream.ready(Interest::READABLE)).poll(context);
            Poll::Ready(matches!(readiness, Poll::Ready(Ok(readiness)) if readiness.is_read_closed()))
        };
        while !poll_fn(is_closed).await {
            sleep(POLL_INTERVAL).await;
        }
    }
}

impl AsyncRead for Socket {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0.lock()).poll_read(context, buffer)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.0.lock()).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.0.lock()).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0.lock()).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0.lock()).poll_shutdown(context)
    }
}
