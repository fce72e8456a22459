//! Request bodies: limited in size and time, and charged to the broker's memory as they arrive.

use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use http_body_util::BodyExt;
use stream_types::panics::isolated;
use tokio::time::{Instant, timeout, timeout_at};

/// The memory of one request body. It is released on drop.
pub trait BodyCharge: Send + Sync {
    /// Raises the charge to `bytes`, and waits until that much is available.
    fn grow_to(&mut self, bytes: usize) -> Pin<Box<dyn Future<Output = ()> + Send + '_>>;
}

/// How large a body may be, and how long it may take.
#[derive(Clone, Copy, Debug)]
pub struct BodyLimits {
    pub bytes_max: usize,
    pub wait_max: Duration,
}

/// Why a body was not read.
#[derive(Debug, thiserror::Error)]
pub enum BodyError {
    #[error("the body has more than {bytes_max} bytes")]
    TooLarge { bytes_max: usize },
    #[error("the body did not arrive in time")]
    TimedOut,
    #[error("the body is incomplete or malformed")]
    Malformed,
    #[error("other requests use the memory for large bodies (hanzo.memory.bytes); retry later")]
    NoMemory,
}

impl BodyError {
    pub fn status(&self) -> StatusCode {
        match self {
            BodyError::TooLarge { .. } => StatusCode::PAYLOAD_TOO_LARGE,
            BodyError::TimedOut => StatusCode::REQUEST_TIMEOUT,
            BodyError::Malformed => StatusCode::BAD_REQUEST,
            BodyError::NoMemory => StatusCode::SERVICE_UNAVAILABLE,
        }
    }
}

impl IntoResponse for BodyError {
    fn into_response(self) -> Response {
        (self.status(), format!("{self}\n")).into_response()
    }
}

impl BodyLimits {
    /// Reads a whole body. The caller keeps `charge` until its response is ready.
    pub async fn read(self, mut body: Body, charge: &mut dyn BodyCharge) -> Result<Vec<u8>, BodyError> {
        let deadline = Instant::now() + self.wait_max;
        let mut bytes: Vec<u8> = Vec::new();
        while let Some(frame) = timeout_at(deadline, body.frame()).await.map_err(|_| BodyError::TimedOut)? {
            let Ok(data) = frame.map_err(|_| BodyError::Malformed)?.into_data() else { continue };
            let size = bytes.len() + data.len();
            if size > self.bytes_max {
                self.discard(body);
                return Err(BodyError::TooLarge { bytes_max: self.bytes_max });
            }
            if size > bytes.capacity() {
                let capacity = size.next_power_of_two().min(self.bytes_max);
                if timeout_at(deadline, charge.grow_to(capacity)).await.is_err() {
                    self.discard(body);
                    return Err(BodyError::NoMemory);
                }
                bytes.reserve_exact(capacity - bytes.len());
            }
            bytes.extend_from_slice(&data);
        }
        Ok(bytes)
    }

    /// Skips the body of a rejected request in the background. Closing the socket with unread data would reset the connection, and
    /// a client that is still sending would never see the response.
    pub fn discard(self, mut body: Body) {
        if body.is_end_stream() {
            return;
        }
        tokio::spawn(isolated(timeout(self.wait_max, async move { while let Some(Ok(_)) = body.frame().await {} })));
    }
}
