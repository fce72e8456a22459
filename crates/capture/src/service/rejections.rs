//! Why requests are rejected, and how often. Anyone can send one, so nothing here grows with the input.

use std::time::Duration;

use hyper::StatusCode;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::decode::{NO_TOKEN, UNKNOWN_TOKEN};

/// A reason is recent for this long.
const RECENT_MAX: Duration = Duration::from_secs(3600);
const PATH_CHARS_MAX: usize = 64;

/// Why a request is rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RejectionReason {
    /// 401
    MissingToken,
    /// 401
    UnknownToken,
    /// 401: the events of one request have different tokens.
    MixedTokens,
    /// 404
    UnknownRoute,
    /// 404 for a script of the browser SDK.
    MissingStaticFile,
    /// 400
    Malformed,
    /// 408
    TooSlow,
    /// 413
    TooLarge,
    /// 503
    Unavailable,
}

/// The rejections for one reason.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RejectionCount {
    /// The reason.
    pub reason: RejectionReason,
    /// Since the start.
    pub requests: u64,
    /// The path of the last one, shortened and without special characters.
    pub last_path: String,
    last_at: Option<Instant>,
}

/// An error response.
#[derive(Debug)]
pub(super) struct Refusal {
    pub(super) reason: RejectionReason,
    pub(super) message: String,
}

#[derive(Debug)]
pub(super) struct Rejections(Mutex<Vec<RejectionCount>>);

impl RejectionReason {
    const ALL: [Self; 9] = [
        Self::MissingToken,
        Self::UnknownToken,
        Self::MixedTokens,
        Self::UnknownRoute,
        Self::MissingStaticFile,
        Self::Malformed,
        Self::TooSlow,
        Self::TooLarge,
        Self::Unavailable,
    ];

    /// Its name in metrics.
    pub fn label(self) -> &'static str {
        match self {
            Self::MissingToken => "missing_token",
            Self::UnknownToken => "unknown_token",
            Self::MixedTokens => "mixed_tokens",
            Self::UnknownRoute => "unknown_route",
            Self::MissingStaticFile => "missing_static_file",
            Self::Malformed => "malformed",
            Self::TooSlow => "too_slow",
            Self::TooLarge => "too_large",
            Self::Unavailable => "unavailable",
        }
    }

    pub(super) fn status(self) -> StatusCode {
        match self {
            Self::MissingToken | Self::UnknownToken | Self::MixedTokens => StatusCode::UNAUTHORIZED,
            Self::UnknownRoute | Self::MissingStaticFile => StatusCode::NOT_FOUND,
            Self::Malformed => StatusCode::BAD_REQUEST,
            Self::TooSlow => StatusCode::REQUEST_TIMEOUT,
            Self::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            Self::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        }
    }
}

impl RejectionCount {
    /// Whether there was one in the last hour.
    pub fn is_recent(&self) -> bool {
        self.last_at.is_some_and(|at| at.elapsed() < RECENT_MAX)
    }
}

impl Refusal {
    pub(super) fn new(reason: RejectionReason, message: impl ToString) -> Refusal {
        Refusal { reason, message: message.to_string() }
    }

    pub(super) fn unauthorized(message: &'static str) -> Refusal {
        let reason = match message {
            NO_TOKEN => RejectionReason::MissingToken,
            UNKNOWN_TOKEN => RejectionReason::UnknownToken,
            _ => RejectionReason::MixedTokens,
        };
        Refusal::new(reason, message)
    }

    /// The cause is for the log: it names topics and brokers.
    pub(super) fn unavailable() -> Refusal {
        Refusal::new(RejectionReason::Unavailable, "events cannot be stored now; retry later")
    }
}

impl Rejections {
    pub(super) fn new() -> Rejections {
        let none = |reason| RejectionCount { reason, requests: 0, last_path: String::new(), last_at: None };
        Rejections(Mutex::new(RejectionReason::ALL.map(none).into()))
    }

    pub(super) fn add(&self, reason: RejectionReason, path: &str) {
        let printable = |char: char| if char.is_ascii_alphanumeric() || "/._-".contains(char) { char } else { '?' };
        let last_path = path.chars().take(PATH_CHARS_MAX).map(printable).collect();
        if let Some(count) = self.0.lock().iter_mut().find(|count| count.reason == reason) {
            *count = RejectionCount { reason, requests: count.requests + 1, last_path, last_at: Some(Instant::now()) };
        }
    }

    pub(super) fn counts(&self) -> Vec<RejectionCount> {
        self.0.lock().clone()
    }
}
