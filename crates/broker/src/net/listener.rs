//! Binding listeners and accepting connections.

use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rustix::io::Errno;
use stream_config::BindAddress;
use stream_types::panics::isolated;
use tokio::net::{TcpListener, TcpStream};

use super::admission::Admission;
use super::connection::{self, ListenerInfo};
use super::service::Service;
use crate::tasks;

const BACKLOG_MAX: u32 = 4096;
/// Before the next connection is accepted.
const PAUSE_WITHOUT_DESCRIPTORS: Duration = Duration::from_millis(100);
/// For connections that make room to give their descriptors back.
const PAUSE_FOR_ROOM: Duration = Duration::from_millis(5);

/// A listener whose addresses are bound, not yet accepting.
#[derive(Debug)]
pub(crate) struct BoundListener {
    info: Arc<ListenerInfo>,
    sockets: Vec<TcpListener>,
}

/// Binds `addresses`, in this order. Where the port is 0, all of them have the one that the operating system chose for the first.
///
/// # Errors
/// When an address that is not optional cannot be bound, or any is in use.
pub(crate) fn bind(info: Arc<ListenerInfo>, addresses: &[BindAddress], backlog: i32) -> io::Result<BoundListener> {
    let mut sockets: Vec<TcpListener> = Vec::new();
    for address in addresses {
        let port = match sockets.first() {
            Some(first) => first.local_addr()?.port(),
            None => address.port,
        };
        match bind_address(&address.host, port, backlog) {
            Ok(socket) => {
                sockets.push(socket);
                if address.host == "::" {
                    // It takes IPv4 as well.
                    break;
                }
            }
            // A machine without IPv6 has no ::1; the other address is enough.
            Err(error) if address.optional && error.kind() != io::ErrorKind::AddrInUse => {}
            Err(error) => return Err(error),
        }
    }
    Ok(BoundListener { info, sockets })
}

fn bind_address(host: &str, port: u16, backlog: i32) -> io::Result<TcpListener> {
    let resolved = (host, port).to_socket_addrs().map_err(stream_http::unresolved)?.next();
    let resolved = resolved.ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "the host has no address"))?;
    stream_http::listen(resolved, u32::try_from(backlog).unwrap_or(BACKLOG_MAX).clamp(1, BACKLOG_MAX))
}

impl BoundListener {
    /// What the configuration calls it.
    pub(crate) fn name(&self) -> &str {
        &self.info.name
    }

    /// Whether it is for controllers.
    pub(crate) fn is_controller(&self) -> bool {
        self.info.is_controller
    }

    /// The port that it has.
    pub(crate) fn port(&self) -> io::Result<u16> {
        self.sockets[0].local_addr().map(|address| address.port())
    }

    /// The addresses that it is bound to.
    pub(crate) fn ips(&self) -> impl Iterator<Item = IpAddr> {
        self.sockets.iter().filter_map(|socket| Some(socket.local_addr().ok()?.ip()))
    }

    /// Starts accepting; runs until the broker stops.
    pub(crate) fn start<S: Service>(self, service: &Arc<S>) {
        for socket in self.sockets {
            tasks::spawn_draining("listener", accept(socket, Arc::clone(&self.info), Arc::clone(service)));
        }
    }
}

async fn accept<S: Service>(socket: TcpListener, info: Arc<ListenerInfo>, service: Arc<S>) {
    let mut shortage = Shortage::default();
    loop {
        let accepted = tokio::select! {
            accepted = socket.accept() => accepted,
            () = service.stopping().requested() => return,
        };
        match accepted {
            Ok((stream, peer)) => match leave_some_for_logs(stream, service.admission()).await {
                Some(stream) => {
                    shortage.is_said = false;
                    welcome(stream, peer, &info, &service);
                }
                None => {
                    shortage.say(&info.name, "too many files are open");
                    tokio::time::sleep(PAUSE_WITHOUT_DESCRIPTORS).await;
                }
            },
            // The client waits meanwhile.
            Err(error) if is_out_of_descriptors(&error) && service.admission().free_descriptors() => {
                tokio::time::sleep(PAUSE_FOR_ROOM).await;
            }
            Err(error) => {
                // Out of file descriptors, most likely: the pause lets some connection end.
                shortage.say(&info.name, &error.to_string());
                tokio::time::sleep(PAUSE_WITHOUT_DESCRIPTORS).await;
            }
        }
    }
}

fn is_out_of_descriptors(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

/// The same connection under a descriptor that clients may have. None if all of those belong to clients; dropping the stream closes the
/// connection.
async fn leave_some_for_logs(stream: TcpStream, admission: &Admission) -> Option<TcpStream> {
    if !stream_log::is_for_logs(stream.as_fd()) {
        return Some(stream);
    }
    while admission.free_descriptors() {
        tokio::time::sleep(PAUSE_FOR_ROOM).await;
        let lower = stream.as_fd().try_clone_to_owned().ok()?;
        if !stream_log::is_for_logs(lower.as_fd()) {
            drop(stream);
            return TcpStream::from_std(lower.into()).ok();
        }
    }
    None
}

/// Serves a connection, if it is to be taken.
fn welcome<S: Service>(stream: TcpStream, peer: SocketAddr, info: &Arc<ListenerInfo>, service: &Arc<S>) {
    let admitted = match service.admission().admit(info, peer.ip()) {
        Ok(admitted) => admitted,
        // Dropping the stream closes the connection.
        Err(refusal) => return service.connection_refused(&info.name, peer.ip(), refusal.reason()),
    };
    let service = Arc::clone(service);
    tokio::spawn(isolated(async move {
        service.metrics().connection_opened();
        service.metrics().connections.fetch_add(1, Ordering::Relaxed);
        connection::serve(stream, peer, admitted, Arc::clone(&service)).await;
        service.metrics().connections.fetch_sub(1, Ordering::Relaxed);
    }));
}

/// That connections cannot be accepted is said once, until one is again.
#[derive(Default)]
struct Shortage {
    is_said: bool,
}

impl Shortage {
    fn say(&mut self, listener: &str, reason: &str) {
        if !std::mem::replace(&mut self.is_said, true) {
            let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current.unwrap_or(u64::MAX);
            tracing::warn!(
                listener,
                "cannot accept connections until others close: {reason}; this process may have {limit} files open \
                 (ulimit -n, LimitNOFILE= of systemd)"
            );
        }
    }
}
