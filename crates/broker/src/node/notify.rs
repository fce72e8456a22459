//! Reports the state of a start to systemd, for a unit of `Type=notify`.

use std::os::unix::net::UnixDatagram;

/// Sends lines such as `READY=1`. Does nothing in a process that systemd has not started.
pub fn notify_systemd(state: &str) {
    let Some(path) = std::env::var_os("NOTIFY_SOCKET") else { return };
    if let Err(error) = UnixDatagram::unbound().and_then(|socket| socket.send_to(state.as_bytes(), &path)) {
        tracing::debug!("cannot notify systemd: {error}");
    }
}
