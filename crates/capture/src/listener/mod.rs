//! An HTTP/1.1 listener for a public port.
//!
//! - A new connection is never refused. At the limit it evicts the one whose last request is the oldest.
//! - A connection ends when no request has begun or been served on it for [`IDLE_MAX`]. That includes a client that sends its head byte
//!   by byte, and one that does not read its response.
//! - A request is served even if its client has closed the connection, as a page that unloads does.

mod body;
mod connections;
mod socket;

use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use rustls_pki_types::CertificateDer;
use stream_http::{Sockets, Tls};
use stream_types::panics::isolated;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use crate::memory::HttpMemory;
pub use body::{BodyError, RequestBody};
use connections::{Connections, Slot};
use socket::Socket;

/// Longer than the minute for which load balancers keep an idle connection, and than a body and its commit together.
const IDLE_MAX: Duration = Duration::from_secs(75);
const HANDSHAKE_MAX: Duration = Duration::from_secs(10);
/// The request line and the headers. It also limits a connection's read buffer (bytes).
const HEAD_BYTES_MAX: usize = 16 * 1024;
/// How long requests that have begun may take once the listener stops.
const DRAIN_MAX: Duration = Duration::from_secs(9);
/// After a failed accept, such as without file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// Serves the requests of a [`Listener`].
pub trait Handler: Send + Sync + 'static {
    /// The future is dropped if the connection is evicted.
    fn handle(&self, request: Request<RequestBody>, peer: &Peer) -> impl Future<Output = Response<Bytes>> + Send;
}

/// The client's end of a connection.
#[derive(Clone, Debug)]
pub struct Peer {
    /// Its address.
    pub address: SocketAddr,
    /// The address of this machine that it connected to.
    pub local_ip: Option<IpAddr>,
    /// Whether it uses TLS.
    pub encrypted: bool,
    /// The certificate that it presented.
    pub certificate: Option<CertificateDer<'static>>,
    socket: Socket,
}

impl Peer {
    /// Waits until it has closed the connection.
    pub async fn closed(&self) {
        self.socket.closed().await;
    }
}

/// A running listener.
#[derive(Debug)]
pub struct Listener {
    connections: Arc<Connections>,
    /// Every task holds a receiver.
    stop: watch::Sender<bool>,
}

/// What the tasks of one listener share.
struct Server<H> {
    handler: Arc<H>,
    tls: Option<Arc<dyn Tls>>,
    memory: Arc<HttpMemory>,
    connections: Arc<Connections>,
}

impl Listener {
    /// Serves `sockets` until it is stopped or dropped.
    pub fn start<H: Handler>(
        sockets: Sockets,
        tls: Option<Arc<dyn Tls>>,
        memory: &Arc<HttpMemory>,
        handler: Arc<H>,
    ) -> Listener {
        let connections = Arc::new(Connections::new(memory.connections_max(tls.is_some())));
        let server = Server { handler, tls, memory: Arc::clone(memory), connections: Arc::clone(&connections) };
        let (server, stop) = (Arc::new(server), watch::Sender::new(false));
        for socket in sockets.into_listeners() {
            tokio::spawn(Arc::clone(&server).accept(socket, stop.subscribe()));
        }
        Listener { connections, stop }
    }

    /// Closes the port, and waits for the responses to requests that have begun.
    pub async fn stop(&self) {
        self.stop.send_replace(true);
        let _ = timeout(DRAIN_MAX, self.stop.closed()).await;
    }

    /// Open connections.
    pub fn connections(&self) -> usize {
        self.connections.count()
    }

    /// How many may be open.
    pub fn connections_max(&self) -> usize {
        self.connections.max
    }

    /// Connections that were closed to admit new ones.
    pub fn evicted(&self) -> u64 {
        self.connections.evicted()
    }
}

impl<H: Handler> Server<H> {
    async fn accept(self: Arc<Self>, socket: TcpListener, mut stop: watch::Receiver<bool>) {
        loop {
            let accepted = tokio::select! {
                accepted = socket.accept() => accepted,
                () = stopped(&mut stop) => return,
            };
            let Ok((stream, address)) = accepted else {
                sleep(ACCEPT_BACKOFF).await;
                continue;
            };
            let (server, slot, stop) = (Arc::clone(&self), self.connections.admit(), stop.clone());
            tokio::spawn(isolated(async move {
                let _charge = server.memory.charge_connection(server.tls.is_some());
                tokio::select! {
                    () = server.connect(stream, address, &slot, stop) => {}
                    () = slot.expired(IDLE_MAX) => {}
                }
            }));
        }
    }

    async fn connect(&self, stream: TcpStream, address: SocketAddr, slot: &Slot, mut stop: watch::Receiver<bool>) {
        // A client that has sent nothing gets no buffers.
        tokio::select! {
            _ = stream.readable() => {}
            () = stopped(&mut stop) => return,
        }
        // It fails only if the client is gone.
        let _ = stream.set_nodelay(true);
        let address = SocketAddr::new(address.ip().to_canonical(), address.port());
        let local_ip = stream.local_addr().ok().map(|local| local.ip().to_canonical());
        let stream = Socket::new(stream);
        let socket = stream.clone();
        let Some(tls) = &self.tls else {
            let peer = Peer { address, local_ip, encrypted: false, certificate: None, socket };
            return Box::pin(self.serve(Box::new(stream), peer, slot, stop)).await;
        };
        let handshake = Box::pin(TlsAcceptor::from(tls.config()).accept(stream));
        match timeout(HANDSHAKE_MAX, handshake).await {
            Ok(Ok(stream)) => {
                let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first).cloned();
                let peer = Peer { address, local_ip, encrypted: true, certificate, socket };
                Box::pin(self.serve(Box::new(stream), peer, slot, stop)).await;
            }
            // Such as a TCP health check.
            Ok(Err(error)) if error.kind() == std::io::ErrorKind::UnexpectedEof => {}
            Ok(Err(error)) => tls.handshake_failed(address, &error.to_string()),
            Err(_) => tls.handshake_failed(address, &format!("not done within {} s", HANDSHAKE_MAX.as_secs())),
        }
    }

    async fn serve(&self, stream: Box<dyn Stream>, peer: Peer, slot: &Slot, mut stop: watch::Receiver<bool>) {
        let peer = &peer;
        let service = service_fn(move |request: Request<Incoming>| {
            // Boxed, so that an idle connection holds no room for a request.
            Box::pin(async move {
                slot.touch();
                let response = self.handler.handle(request.map(RequestBody::new), peer).await;
                slot.touch();
                Ok::<_, Infallible>(response.map(Full::new))
            })
        });
        let mut builder = http1::Builder::new();
        builder.max_buf_size(HEAD_BYTES_MAX).half_close(true).writev(true).header_read_timeout(None);
        let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
        tokio::select! {
            // Errors are the client's, and hyper has responded to those that it can.
            _ = connection.as_mut() => return,
            () = stopped(&mut stop) => connection.as_mut().graceful_shutdown(),
        }
        let _ = connection.await;
    }
}

async fn stopped(stop: &mut watch::Receiver<bool>) {
    // An error means that the listener was dropped.
    let _ = stop.wait_for(|is_stopped| *is_stopped).await;
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}
