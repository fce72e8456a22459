//! The socket option that only Linux has.
#![cfg_attr(not(target_os = "linux"), allow(unused))]

use std::io;
use std::time::Duration;

use socket2::SockRef;
use stream_types::platform::uses_fallbacks;
use tokio::net::TcpStream;

/// Closes the connection once sent bytes stay unacknowledged for `timeout`. Elsewhere, the request's own timeout detects a silent peer.
pub(crate) fn set_user_timeout(stream: &TcpStream, timeout: Duration) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    if !uses_fallbacks() {
        return SockRef::from(stream).set_tcp_user_timeout(Some(timeout));
    }
    Ok(())
}
