//! A client's socket, in plaintext or with TLS. The connection reads the same frames from either.

use std::future::poll_fn;
use std::io;
use std::pin::pin;

use bytes::BytesMut;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

use super::output::Output;
use super::platform;
use super::quick_ack::QuickAck;
use super::tls::TlsSession;

/// What is between the socket and Kafka's frames.
#[derive(Debug)]
pub(crate) enum Layer {
    /// Nothing.
    Plain,
    /// TLS.
    Tls(Box<TlsSession>),
}

/// A client's socket.
#[derive(Debug)]
pub(crate) struct Transport {
    pub(crate) read: OwnedReadHalf,
    pub(crate) write: OwnedWriteHalf,
    pub(crate) layer: Layer,
    pub(crate) ack: QuickAck,
}

impl Transport {
    pub(crate) fn new(stream: TcpStream, layer: Layer) -> Transport {
        let (read, write) = stream.into_split();
        Transport { read, write, layer, ack: QuickAck::default() }
    }

    /// Whether bytes that left the output wait in the layer for the socket.
    pub(crate) fn has_unsent(&self) -> bool {
        match &self.layer {
            Layer::Plain => false,
            Layer::Tls(session) => session.has_unsent(),
        }
    }

    /// About how many.
    pub(crate) fn unsent_bytes(&self) -> usize {
        match &self.layer {
            Layer::Plain => 0,
            Layer::Tls(session) => session.unsent_bytes(),
        }
    }

    /// Whether the client has sent something that was not read yet.
    pub(crate) fn has_unread(&self) -> bool {
        rustix::io::ioctl_fionread(self.read.as_ref()).is_ok_and(|bytes| bytes > 0)
    }

    /// Whether the client has closed the connection, even if bytes before that are unread.
    pub(crate) fn is_closed_by_peer(&self) -> bool {
        platform::is_closed_by_peer(self.read.as_ref())
    }

    /// Writes what the socket takes now; returns the bytes that went.
    ///
    /// # Errors
    /// When the peer is gone, or a promised file range cannot be read any more.
    pub(crate) fn write_some(&mut self, output: &mut Output, is_memory_short: bool) -> io::Result<usize> {
        let written = match &mut self.layer {
            Layer::Plain => output.write_some(self.write.as_ref())?,
            Layer::Tls(session) => {
                session.limit_output(is_memory_short);
                output.encrypt_some(session, self.write.as_ref())?
            }
        };
        self.ack.sent(written);
        Ok(written)
    }

    /// Sends TLS close_notify, if there is TLS.
    pub(crate) fn close(&mut self) {
        match &mut self.layer {
            Layer::Plain => {}
            Layer::Tls(session) => session.close(self.write.as_ref()),
        }
    }
}

/// Reads into `buffer`, which holds at most an incomplete frame; 0 at the end.
pub(crate) async fn read(
    half: &mut OwnedReadHalf,
    layer: &mut Layer,
    ack: &mut QuickAck,
    buffer: &mut BytesMut,
) -> io::Result<usize> {
    poll_fn(|context| {
        let read = match layer {
            Layer::Plain => pin!(half.read_buf(buffer)).poll(context),
            Layer::Tls(session) => session.poll_read(context, half, ack, buffer),
        };
        match read.is_ready() {
            true => ack.received(),
            false => ack.before_waiting(half.as_ref(), !buffer.is_empty()),
        }
        read
    })
    .await
}
