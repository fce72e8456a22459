//! The socket calls that only Linux has, each with its fallback.
#![cfg_attr(not(target_os = "linux"), allow(unused))]

use std::io;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use stream_disk::DiskFile;
use stream_types::platform::uses_fallbacks;
use tokio::io::Interest;
use tokio::net::TcpStream;

/// Without sendfile, the bytes that the socket does not take are read again, so each piece is small.
const COPY_BYTES_MAX: usize = 64 * 1024;

/// Sends as much of a file range as the socket takes now. Returns the bytes sent, which are 0 at the end of the file.
pub(super) fn send_file(socket: &TcpStream, file: &dyn DiskFile, position: u64, len: usize) -> io::Result<usize> {
    #[cfg(target_os = "linux")]
    if !uses_fallbacks()
        && let Some(fd) = file.as_fd()
    {
        let mut offset = position;
        return socket.try_io(Interest::WRITABLE, || Ok(rustix::fs::sendfile(socket, fd, Some(&mut offset), len)?));
    }

    let mut buffer = vec![0; len.min(COPY_BYTES_MAX)];
    let read = file.read_at(&mut buffer, position)?;
    socket.try_write(buffer.get(..read).unwrap_or(&[]))
}

/// Sends a delayed TCP ACK now. Elsewhere, or after a failure, the kernel's timer sends it.
pub(super) fn acknowledge(socket: &TcpStream) {
    #[cfg(target_os = "linux")]
    if !uses_fallbacks() {
        let _ = rustix::net::sockopt::set_tcp_quickack(socket, true);
    }
}

/// Whether the peer has closed the connection, even if bytes before that are unread.
pub(super) fn is_closed_by_peer(socket: &TcpStream) -> bool {
    #[cfg(target_os = "linux")]
    if !uses_fallbacks() {
        let mut polled = [PollFd::new(socket, PollFlags::RDHUP)];
        return poll(&mut polled, Some(&Timespec::default())).is_ok_and(|ready| ready > 0);
    }

    // The runtime remembers the end of the stream from its last poll. A later close is seen by the next call.
    let readiness = pin!(socket.ready(Interest::READABLE)).poll(&mut Context::from_waker(Waker::noop()));
    matches!(readiness, Poll::Ready(Ok(ready)) if ready.is_read_closed())
}
