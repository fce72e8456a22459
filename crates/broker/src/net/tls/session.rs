//! The bytes of one TLS connection after its handshake. It holds what is encrypted and not yet sent, at most
//! [`OUTPUT_BYTES_MAX`] and a little; what it reads goes straight into the connection's own buffer.

use std::cell::RefCell;
use std::io::{self, BufRead, IoSlice, Read, Write};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::BytesMut;
use rustls::ServerConnection;
use stream_security::Principal;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedReadHalf;

use crate::net::quick_ack::QuickAck;

/// Encrypted bytes that wait for the socket before no more is encrypted (bytes).
const OUTPUT_BYTES_MAX: usize = 128 * 1024;
/// The same while memory is short: one record.
const OUTPUT_BYTES_SHORT_MAX: usize = 16 * 1024;
/// Bytes taken from a socket or a file at once. Each thread has one such buffer, whatever the number of connections.
const SCRATCH_BYTES: usize = 64 * 1024;

thread_local! {
    static SCRATCH: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// Lends this thread's buffer, up to `length` bytes of it.
pub(in crate::net) fn with_scratch<T>(length: usize, work: impl FnOnce(&mut [u8]) -> T) -> T {
    SCRATCH.with_borrow_mut(|scratch| {
        scratch.resize(SCRATCH_BYTES, 0);
        work(&mut scratch[..length.min(SCRATCH_BYTES)])
    })
}

/// One connection's TLS, its handshake done.
#[derive(Debug)]
pub(crate) struct TlsSession {
    connection: ServerConnection,
    /// From the client's certificate.
    pub(crate) principal: Principal,
    /// What was encrypted since everything was last sent (bytes).
    encrypted_bytes: usize,
}

impl TlsSession {
    pub(super) fn new(mut connection: ServerConnection, principal: Principal) -> TlsSession {
        connection.set_buffer_limit(Some(OUTPUT_BYTES_MAX));
        TlsSession { connection, principal, encrypted_bytes: 0 }
    }

    /// Reads into `buffer`, within its room; 0 at the end.
    pub(crate) fn poll_read(
        &mut self,
        context: &mut Context<'_>,
        socket: &mut OwnedReadHalf,
        ack: &mut QuickAck,
        buffer: &mut BytesMut,
    ) -> Poll<io::Result<usize>> {
        // Requests that arrived with the end of the handshake are decrypted already, and the socket will not signal them again.
        if let Some(bytes) = self.take_decrypted(buffer)? {
            return Poll::Ready(Ok(bytes));
        }
        let room = (buffer.capacity() - buffer.len()).max(1);
        with_scratch(room, |scratch| {
            loop {
                let mut encrypted = ReadBuf::new(scratch);
                // Unlike `try_read`, this takes a short read as proof that the socket is empty, and saves the next system call.
                ready!(Pin::new(&mut *socket).poll_read(context, &mut encrypted))?;
                match self.decrypt(encrypted.filled(), buffer)? {
                    Some(bytes) => return Poll::Ready(Ok(bytes)),
                    None => ack.received_partial_record(),
                }
            }
        })
    }

    /// None while no record is whole.
    fn decrypt(&mut self, mut encrypted: &[u8], buffer: &mut BytesMut) -> io::Result<Option<usize>> {
        let (before, mut ended) = (buffer.len(), encrypted.is_empty());
        while !encrypted.is_empty() && !ended {
            ended = self.connection.read_tls(&mut encrypted)? == 0;
            self.connection.process_new_packets().map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
            ended |= self.take_decrypted(buffer)? == Some(0);
        }

        // rustls shrinks its input buffer only before a read, so a waiting connection would keep that of its last record.
        if !ended {
            let _would_block = self.connection.read_tls(&mut NoData);
        }

        let taken = buffer.len() - before;
        Ok((taken > 0 || ended).then_some(taken))
    }

    /// Moves decrypted bytes to `buffer`. Returns 0 after close_notify, and `None` if there are none yet.
    fn take_decrypted(&mut self, buffer: &mut BytesMut) -> io::Result<Option<usize>> {
        let mut taken = 0;

        // rustls wants to read only when it has neither plaintext nor a close_notify.
        while !self.connection.wants_read() {
            let mut reader = self.connection.reader();
            let chunk = match reader.fill_buf() {
                Ok([]) => return Ok(Some(taken)),
                Ok(chunk) => chunk,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            };

            let count = chunk.len();
            buffer.extend_from_slice(chunk);
            reader.consume(count);
            taken += count;
        }

        Ok((taken > 0).then_some(taken))
    }

    /// Whether encrypted bytes wait for the socket.
    pub(crate) fn has_unsent(&self) -> bool {
        self.connection.wants_write()
    }

    /// An upper bound of their size.
    pub(crate) fn unsent_bytes(&self) -> usize {
        self.encrypted_bytes
    }

    /// Sets how much is encrypted ahead of the socket.
    pub(crate) fn limit_output(&mut self, is_memory_short: bool) {
        self.connection.set_buffer_limit(Some(if is_memory_short { OUTPUT_BYTES_SHORT_MAX } else { OUTPUT_BYTES_MAX }));
    }

    /// Sends encrypted bytes until there are none or the socket takes no more; returns how many went.
    pub(crate) fn send(&mut self, socket: &TcpStream) -> io::Result<usize> {
        let mut sent = 0;
        while self.connection.wants_write() {
            match self.connection.write_tls(&mut Socket(socket)) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(count) => sent += count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(sent),
                Err(error) => return Err(error),
            }
        }

        self.encrypted_bytes = 0;
        Ok(sent)
    }

    /// Encrypts as much as there is room for; returns how many bytes were taken.
    pub(crate) fn encrypt(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let taken = self.connection.writer().write_vectored(slices)?;
        self.encrypted_bytes += taken;
        Ok(taken)
    }

    /// Sends close_notify, without waiting for the socket.
    pub(crate) fn close(&mut self, socket: &TcpStream) {
        self.connection.send_close_notify();
        let _ = self.send(socket);
    }
}

/// A source that has nothing yet.
struct NoData;

impl Read for NoData {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(io::ErrorKind::WouldBlock.into())
    }
}

/// A non-blocking socket, for rustls.
pub(super) struct Socket<'a>(pub(super) &'a TcpStream);

impl Read for Socket<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.try_read(buffer)
    }
}

impl Write for Socket<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_write(bytes)
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.try_write_vectored(slices)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
