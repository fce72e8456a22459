//! Request bodies: limited in size and time, and charged as they arrive.

use std::time::Duration;

use http_body_util::BodyExt;
use hyper::StatusCode;
use hyper::body::{Body, Incoming};
use stream_types::panics::isolated;
use tokio::time::{Instant, timeout, timeout_at};

use crate::memory::{Charge, NoMemory};

/// A body that takes longer counts as slow (`memory`).
const SLOW_AFTER: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(10);
const WAIT_MAX: Duration = Duration::from_secs(60);

/// The body of a request. What was not read is skipped in the background: closing the socket with unread data would reset the
/// connection, and a client that is still sending would never see the response.
#[derive(Debug)]
pub struct RequestBody(Option<Incoming>);

/// Why a body was not read.
#[derive(Debug, thiserror::Error)]
pub enum BodyError {
    /// It exceeds the limit.
    #[error("the body has more than {bytes_max} bytes")]
    TooLarge {
        /// The limit.
        bytes_max: usize,
    },
    /// The client is too slow.
    #[error("the body did not arrive in time")]
    TimedOut,
    /// The connection ended, or a chunk is malformed.
    #[error("the body is incomplete or malformed")]
    Malformed,
    /// It does not fit now.
    #[error(transparent)]
    NoMemory(#[from] NoMemory),
}

impl BodyError {
    /// The status of the response.
    pub fn status(&self) -> StatusCode {
        match self {
            BodyError::TooLarge { .. } => StatusCode::PAYLOAD_TOO_LARGE,
            BodyError::TimedOut => StatusCode::REQUEST_TIMEOUT,
            BodyError::Malformed => StatusCode::BAD_REQUEST,
            BodyError::NoMemory(_) => StatusCode::SERVICE_UNAVAILABLE,
        }
    }
}

impl RequestBody {
    pub(super) fn new(body: Incoming) -> RequestBody {
        RequestBody(Some(body))
    }

    /// Reads the whole body, and adds its memory to `charge`.
    ///
    /// # Errors
    /// If it is too large, too slow or incomplete, or memory is full.
    pub async fn read(mut self, bytes_max: usize, charge: &mut Charge) -> Result<Vec<u8>, BodyError> {
        let mut bytes: Vec<u8> = Vec::new();
        let Some(body) = &mut self.0 else { return Ok(bytes) };
        let announced = body.size_hint().exact().map(|size| usize::try_from(size).unwrap_or(usize::MAX));
        if announced.is_some_and(|size| size > bytes_max) {
            return Err(BodyError::TooLarge { bytes_max });
        }
        let began = Instant::now();
        let (mut deadline, mut is_slow) = (began + SLOW_AFTER, false);
        loop {
            let data = match timeout_at(deadline, body.frame()).await {
                Ok(None) => break,
                Ok(Some(frame)) => frame.map_err(|_| BodyError::Malformed)?.into_data().unwrap_or_default(),
                Err(_) if is_slow => {
                    // Dropping it closes the connection.
                    self.0 = None;
                    return Err(BodyError::TimedOut);
                }
                Err(_) => {
                    is_slow = true;
                    charge.set_slow(true)?;
                    Default::default()
                }
            };
            if is_slow {
                deadline = (Instant::now() + PAUSE_MAX).min(began + WAIT_MAX);
            }
            let size = bytes.len() + data.len();
            if size > bytes_max {
                return Err(BodyError::TooLarge { bytes_max });
            }
            if size > bytes.capacity() {
                let capacity = size.next_power_of_two().min(announced.unwrap_or(bytes_max)).max(size);
                charge.grow(capacity - bytes.capacity())?;
                bytes.reserve_exact(capacity - bytes.len());
            }
            bytes.extend_from_slice(&data);
        }
        self.0 = None;
        if is_slow {
            charge.set_slow(false)?;
        }
        Ok(bytes)
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        if let Some(mut body) = self.0.take().filter(|body| !body.is_end_stream()) {
            tokio::spawn(isolated(timeout(PAUSE_MAX, async move { while let Some(Ok(_)) = body.frame().await {} })));
        }
    }
}
