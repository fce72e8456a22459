//! Listening sockets: those of the HTTP server, and how every server of this process has them.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use rustix::net::sockopt;
use tokio::net::{TcpListener, TcpSocket, lookup_host};

/// How long a connection may be silent before its peer is asked whether it is still there: less than load balancers wait before they
/// forget a connection (Azure four minutes, AWS nearly six).
const KEEPALIVE_IDLE: Duration = Duration::from_secs(60);
/// Between two such questions.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
/// How many remain without an answer before the connection is over.
const KEEPALIVE_COUNT: u32 = 4;
/// Connections that may wait to be accepted by the HTTP server.
const BACKLOG: u32 = 1024;

/// A listening socket whose connections find out when their peer is gone. One for every IPv6 address takes IPv4 as well, whatever
/// `net.ipv6.bindv6only` says.
///
/// # Errors
/// When the address cannot be bound.
pub fn listen(address: SocketAddr, backlog: u32) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket.set_reuseaddr(true)?;
    if address.ip() == Ipv6Addr::UNSPECIFIED {
        sockopt::set_ipv6_v6only(&socket, false)?;
    }
    // Accepted sockets have these from the one that listens.
    sockopt::set_socket_keepalive(&socket, true)?;
    sockopt::set_tcp_keepidle(&socket, KEEPALIVE_IDLE)?;
    sockopt::set_tcp_keepintvl(&socket, KEEPALIVE_INTERVAL)?;
    sockopt::set_tcp_keepcnt(&socket, KEEPALIVE_COUNT)?;
    socket.bind(address)?;
    socket.listen(backlog)
}

/// The error of a name that has no address now.
pub fn unresolved(error: io::Error) -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, error.to_string())
}

/// Whether an address could not be bound because its name does not resolve or this machine does not have it: both may come.
pub fn is_not_there_yet(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::AddrNotAvailable)
}

/// An address that could not be bound.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen for HTTP on {address}: {error}")]
pub struct BindError {
    /// The address, or host and port where the host has no address.
    pub address: String,
    /// What the operating system said.
    pub error: io::Error,
}

impl BindError {
    /// Whether another socket has the port.
    pub fn is_in_use(&self) -> bool {
        self.error.kind() == io::ErrorKind::AddrInUse
    }

    /// Whether the host may get its address in a moment.
    pub fn may_pass(&self) -> bool {
        is_not_there_yet(&self.error)
    }
}

/// Bound sockets, not yet served.
#[derive(Debug)]
pub struct Sockets {
    pub(crate) listeners: Vec<TcpListener>,
}

impl Sockets {
    /// Binds `host:port`: both loopback addresses for `localhost`, every interface for an empty host. A machine without
    /// IPv6 does without.
    pub async fn bind(host: &str, port: u16) -> Result<Sockets, BindError> {
        let v4: SocketAddr = (Ipv4Addr::LOCALHOST, port).into();
        let failed = |address: String| move |error| BindError { address, error };
        let listeners = match host {
            "localhost" => {
                let first = listen(v4, BACKLOG).map_err(failed(v4.to_string()))?;
                let port = first.local_addr().map_err(failed(v4.to_string()))?.port();
                let v6: SocketAddr = (Ipv6Addr::LOCALHOST, port).into();
                match listen(v6, BACKLOG) {
                    Ok(second) => vec![first, second],
                    Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                        return Err(failed(v6.to_string())(error));
                    }
                    Err(_) => vec![first],
                }
            }
            "" => match listen((Ipv6Addr::UNSPECIFIED, port).into(), BACKLOG) {
                Ok(listener) => vec![listener],
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                    return Err(failed(format!("port {port}"))(error));
                }
                Err(_) => {
                    let v4 = (Ipv4Addr::UNSPECIFIED, port).into();
                    vec![listen(v4, BACKLOG).map_err(failed(format!("port {port}")))?]
                }
            },
            host => {
                let address = format!("{host} port {port}");
                let mut addresses =
                    lookup_host((host, port)).await.map_err(unresolved).map_err(failed(address.clone()))?;
                let first = addresses.next().ok_or_else(|| failed(address)(io::ErrorKind::NotFound.into()))?;
                vec![listen(first, BACKLOG).map_err(failed(first.to_string()))?]
            }
        };
        Ok(Sockets { listeners })
    }

    /// For a server of another crate.
    pub fn into_listeners(self) -> Vec<TcpListener> {
        self.listeners
    }

    /// The addresses that were bound, with the ports that the operating system chose.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.listeners.iter().filter_map(|listener| listener.local_addr().ok()).collect()
    }
}
