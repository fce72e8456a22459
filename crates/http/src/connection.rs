//! One connection: it has its place until it is dropped, and ends when others need that place or nothing happened on it for too
//! long. A client that sends a header byte by byte, or nothing, so holds no place for ever.

use std::future::{Future, poll_fn};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval};
use tokio_rustls::server::TlsStream;

use crate::places::{Place, Ticket};

/// How long a connection may stay without a request, an answer or work on one. Prometheus asks once a minute or more often.
const QUIET_MAX: Duration = Duration::from_secs(90);
/// How often that is looked at.
const LOOK: Duration = Duration::from_secs(1);
/// The size of one read. The HTTP library grows a connection's buffer with its reads, outside of the memory budget.
const READ_BYTES_MAX: usize = 15 * 1024;
const LOST: &str = "evicted for a new connection";

/// What is between the socket and HTTP.
#[derive(Debug)]
pub(crate) enum Layer {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

/// A client's connection.
#[derive(Debug)]
pub(crate) struct Connection {
    layer: Layer,
    place: Place,
    /// When something was last seen to happen, and the moment that its place had then.
    busy: (Instant, u64),
    look: Interval,
}

trait Stream: AsyncRead + AsyncWrite + Unpin {}
impl<T: AsyncRead + AsyncWrite + Unpin> Stream for T {}

impl Connection {
    /// A connection without TLS.
    pub(crate) fn new(stream: TcpStream, place: Place) -> Connection {
        let mut look = interval(LOOK);
        look.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Connection { layer: Layer::Plain(stream), busy: (Instant::now(), place.last()), place, look }
    }

    /// The same with TLS, once `shake` is done.
    pub(crate) async fn map_stream<F>(self, shake: impl FnOnce(TcpStream) -> F) -> io::Result<Connection>
    where
        F: Future<Output = io::Result<TlsStream<TcpStream>>>,
    {
        let Connection { layer, mut place, busy, look } = self;
        let layer = match layer {
            Layer::Plain(stream) => tokio::select! {
                shaken = shake(stream) => Layer::Tls(Box::new(shaken?)),
                () = poll_fn(|context| place.poll_lost(context)) => return Err(io::Error::other(LOST)),
            },
            tls @ Layer::Tls(_) => tls,
        };
        Ok(Connection { layer, place, busy, look })
    }

    /// What is between the socket and HTTP.
    pub(crate) fn layer(&self) -> &Layer {
        &self.layer
    }

    /// What its requests know its place by.
    pub(crate) fn ticket(&self) -> &Ticket {
        self.place.ticket()
    }

    /// Ready once the connection has to end, with the reason.
    fn poll_over(&mut self, context: &mut Context<'_>) -> Poll<io::Error> {
        if self.place.poll_lost(context).is_ready() {
            return Poll::Ready(io::Error::other(LOST));
        }
        loop {
            ready!(self.look.poll_tick(context));
            let last = self.place.last();
            if last != self.busy.1 {
                self.busy = (Instant::now(), last);
            }
            if self.busy.0.elapsed() > QUIET_MAX {
                return Poll::Ready(io::ErrorKind::TimedOut.into());
            }
        }
    }

    fn stream(&mut self) -> Pin<&mut dyn Stream> {
        match &mut self.layer {
            Layer::Plain(stream) => Pin::new(stream),
            Layer::Tls(stream) => Pin::new(stream.as_mut()),
        }
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let size = buffer.remaining().min(READ_BYTES_MAX);
        let mut limited = ReadBuf::new(buffer.initialize_unfilled_to(size));
        if let Poll::Ready(read) = self.stream().poll_read(context, &mut limited) {
            let filled = limited.filled().len();
            buffer.advance(filled);
            return Poll::Ready(read);
        }
        self.poll_over(context).map(Err)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[io::IoSlice::new(bytes)])
    }

    /// Otherwise hyper copies each response into a buffer of the connection.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if let Poll::Ready(written) = self.stream().poll_write_vectored(context, slices) {
            self.place.touch();
            return Poll::Ready(written);
        }
        self.poll_over(context).map(Err)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream().poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream().poll_shutdown(context)
    }
}
