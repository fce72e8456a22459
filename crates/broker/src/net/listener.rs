//! Binding listeners and accepting connections.

use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use stream_config::BindAddress;
use stream_disk::is_out_of_descriptors;
use stream_types::panics::isolated;
use tokio::net::{TcpListener, TcpStream};

use super::connection;
use super::connection_quotas::ConnectionQuotas;
use super::service::Service;
use super::session::ListenerInfo;
use crate::tasks;

const BACKLOG_MAX: u32 = 4096;
/// The wait after a failed `accept`.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
/// The time for evicted connections to close their descriptors.
const EVICTION_BACKOFF: Duration = Duration::from_millis(5);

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
    /// Its name in the configuration.
    pub(crate) fn name(&self) -> &str {
        &self.info.name
    }

    /// Whether it is a controller listener.
    pub(crate) fn is_controller(&self) -> bool {
        self.info.is_controller
    }

    /// The bound port.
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
    let mut failure = AcceptFailure::default();
    loop {
        let accepted = tokio::select! {
            accepted = socket.accept() => accepted,
            () = service.stopping().requested() => return,
        };
        match accepted {
            Ok((stream, peer)) => match move_off_reserved_descriptor(stream, service.connection_quotas()).await {
                Some(stream) => {
                    failure.is_logged = false;
                    admit(stream, peer, &info, &service);
                }
                None => {
                    failure.log_once(&info.name, "too many files are open");
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                }
            },
            // The new connection stays in the backlog meanwhile.
            Err(error) if is_out_of_descriptors(&error) && service.connection_quotas().evict_for_descriptors() => {
                tokio::time::sleep(EVICTION_BACKOFF).await;
            }
            Err(error) => {
                // Most likely the descriptors have run out. Without a backoff this loop would spin until a connection closes.
                failure.log_once(&info.name, &error.to_string());
                tokio::time::sleep(ACCEPT_BACKOFF).await;
            }
        }
    }
}

/// Moves a connection off a descriptor that is reserved for logs. `None`, which closes it, if established connections have all the others.
async fn move_off_reserved_descriptor(stream: TcpStream, connection_quotas: &ConnectionQuotas) -> Option<TcpStream> {
    if !stream_disk::is_for_logs(stream.as_fd()) {
        return Some(stream);
    }
    while connection_quotas.evict_for_descriptors() {
        tokio::time::sleep(EVICTION_BACKOFF).await;
        let lower = stream.as_fd().try_clone_to_owned().ok()?;
        if !stream_disk::is_for_logs(lower.as_fd()) {
            drop(stream);
            return TcpStream::from_std(lower.into()).ok();
        }
    }
    None
}

/// Serves a connection in a task of its own, unless a quota refuses it.
fn admit<S: Service>(stream: TcpStream, peer: SocketAddr, info: &Arc<ListenerInfo>, service: &Arc<S>) {
    let slot = match service.connection_quotas().admit(info, peer.ip()) {
        Ok(slot) => slot,
        // Dropping the stream closes the connection.
        Err(refusal) => return service.connection_refused(&info.name, peer.ip(), refusal.reason()),
    };
    let service = Arc::clone(service);
    tokio::spawn(isolated(async move {
        service.metrics().connection_opened();
        service.metrics().connections.fetch_add(1, Ordering::Relaxed);
        connection::serve(stream, peer, slot, Arc::clone(&service)).await;
        service.metrics().connections.fetch_sub(1, Ordering::Relaxed);
    }));
}

/// A failure to accept is logged once, until a connection is accepted again.
#[derive(Default)]
struct AcceptFailure {
    is_logged: bool,
}

impl AcceptFailure {
    fn log_once(&mut self, listener: &str, reason: &str) {
        if !std::mem::replace(&mut self.is_logged, true) {
            let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current.unwrap_or(u64::MAX);
            tracing::warn!(
                listener,
                "cannot accept connections until others close: {reason}; this process may have {limit} files open \
                 (ulimit -n, LimitNOFILE= of systemd)"
            );
        }
    }
}
