//! The HTTP client below the library. It reports every piece that is sent or received to the attempt's [`Progress`].
//!
//! The library's own client hands hyper a whole body at once. Such an upload looks silent while it flows, and goes on
//! after it was given up.

use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body, Frame, SizeHint};
use object_store::client::{
    HttpClient, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpResponseBody, HttpService,
};
use reqwest::dns::{Addrs, Name, Resolve, Resolving};

use super::failure;
use crate::link::Progress;

/// Below the 20 seconds after which S3 closes an idle connection.
const IDLE_CONNECTION_MAX: Duration = Duration::from_secs(15);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// hyper takes pieces until it holds about 400 KiB.
const PIECE_BYTES: usize = 64 << 10;

#[derive(Debug)]
struct Service(reqwest::Client);

/// Changes the payload of each PUT after the library has computed its checksum, as damage on the way would.
#[derive(Debug)]
pub(super) struct Damaging(pub(super) HttpClient);

/// The body of an upload.
struct Pieces {
    body: HttpRequestBody,
    /// What is left of the last buffer of `body`.
    buffer: Bytes,
    progress: Progress,
    /// Alive while the request or its response is wanted. The connection has a task of its own, which outlives both.
    wanted: Weak<()>,
}

/// Begins with another address each time. A cloud has many for one name, and limits the speed of each.
#[derive(Default)]
struct RotatingResolver(AtomicUsize);

/// Reads the CA certificates, unless the server `is_plain`. Proxies come from the environment.
pub(super) fn connect(is_plain: bool) -> object_store::Result<HttpClient> {
    let mut builder = reqwest::Client::builder()
        .user_agent(concat!("hanzo-stream/", env!("CARGO_PKG_VERSION")))
        .http1_only()
        .https_only(!is_plain)
        .connect_timeout(CONNECT_TIMEOUT)
        .pool_idle_timeout(IDLE_CONNECTION_MAX)
        .dns_resolver(RotatingResolver::default());
    if is_plain {
        builder = builder.tls_certs_only([]);
    }

    // Decompression would change the size of an object.
    let client = builder.no_gzip().no_brotli().no_zstd().no_deflate().build().map_err(failure)?;
    Ok(HttpClient::new(Service(client)))
}

#[async_trait]
impl HttpService for Service {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let progress = Progress::current();
        let wanted = Arc::new(());

        let request = request.map(|body| match body.as_bytes() {
            // Only objects are large, and the library passes those in another form. This one can follow a redirect.
            Some(bytes) => reqwest::Body::from(bytes.clone()),
            None => {
                let wanted = Arc::downgrade(&wanted);
                reqwest::Body::wrap(Pieces { body, buffer: Bytes::new(), progress: progress.clone(), wanted })
            }
        });
        let response = self.0.execute(request.try_into().map_err(http_error)?).await.map_err(http_error)?;
        progress.note_received(0);

        // A server may refuse an upload before its end. Breaking that off now would lose the error's code.
        let note = move |frame: Frame<Bytes>| {
            let _until_the_response_is_dropped = &wanted;
            progress.note_received(frame.data_ref().map_or(0, Bytes::len));
            frame
        };
        let response = hyper::Response::<reqwest::Body>::from(response);
        Ok(response.map(|body| HttpResponseBody::new(body.map_frame(note).map_err(http_error))))
    }
}

#[async_trait]
impl HttpService for Damaging {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if request.method() == reqwest::Method::PUT {
            *request.body_mut() = vec![b'?'; request.body().content_length()].into();
        }
        self.0.execute(request).await
    }
}

impl Body for Pieces {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        let pieces = self.get_mut();
        if pieces.wanted.strong_count() == 0 {
            let error = HttpError::new_boxed(HttpErrorKind::Interrupted, "the upload was given up".into());
            return Poll::Ready(Some(Err(error)));
        }

        while pieces.buffer.is_empty() {
            let Some(frame) = ready!(Pin::new(&mut pieces.body).poll_frame(context)) else { return Poll::Ready(None) };
            pieces.buffer = frame?.into_data().unwrap_or_default();
        }

        let piece = pieces.buffer.split_to(pieces.buffer.len().min(PIECE_BYTES));
        pieces.progress.note_sent(piece.len());
        Poll::Ready(Some(Ok(Frame::data(piece))))
    }

    fn is_end_stream(&self) -> bool {
        self.size_hint().lower() == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.buffer.len() as u64 + self.body.size_hint().lower())
    }
}

impl Resolve for RotatingResolver {
    fn resolve(&self, name: Name) -> Resolving {
        let turn = self.0.fetch_add(1, Ordering::Relaxed);
        Box::pin(async move {
            let mut addresses: Vec<_> = tokio::net::lookup_host((name.as_str(), 0)).await?.collect();
            let first = turn % addresses.len().max(1);
            addresses.rotate_left(first);
            Ok(Box::new(addresses.into_iter()) as Addrs)
        })
    }
}

/// The kind only decides about the library's retries, which are off.
fn http_error(error: reqwest::Error) -> HttpError {
    HttpError::new(HttpErrorKind::Unknown, error.without_url())
}
