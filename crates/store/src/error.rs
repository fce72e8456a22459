//! Why an operation failed, in one line for an operator.
//!
//! The body of an S3 error can repeat the request's access key and session token. Only its status and its code are kept.

use std::error::Error;
use std::fmt::Display;
use std::time::Duration;

use stream_types::ProblemKind;

/// The longest text that is taken from a library's error (characters).
const REASON_CHARACTERS_MAX: usize = 200;
pub(crate) const STATUS_PREFIX: &str = "status code: ";

/// Why the store is [`StoreError::Unavailable`], as far as that decides what is tried next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// There was no HTTP status, as when the server had closed the connection.
    NoResponse,
    /// The object was written too recently: Google accepts one write a second.
    Throttled,
    /// The server wants fewer requests: S3's SlowDown, Azure's ServerBusy, or a proxy's 503.
    Overloaded,
    /// Another write of the object is in flight.
    Conflict,
    /// Any other failure that may pass in a moment.
    Transient,
    /// The server objects to the form of the request, as it does to a missing or an unknown header.
    BadRequest,
    /// The same, for a feature that it lacks.
    NotImplemented,
    /// The same request would be refused again.
    Refused,
    /// The platform's token service has failed, so the store was not asked. That may pass in a moment.
    NoToken,
}

impl Cause {
    fn of(status: Option<u16>, code: Option<&str>) -> Cause {
        match (status, code) {
            (None, None) => Cause::NoResponse,
            (Some(429), _) => Cause::Throttled,
            (Some(503), _) => Cause::Overloaded,
            (Some(409), _) => Cause::Conflict,
            (Some(408), _) | (Some(400), Some("RequestTimeout")) => Cause::Transient,
            (Some(400), _) => Cause::BadRequest,
            (Some(501), _) => Cause::NotImplemented,
            (Some(300..=499), _) => Cause::Refused,
            _ => Cause::Transient,
        }
    }
}

/// A failed operation. The first four variants concern one object or task, the others the whole store.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The store works, and has no such object.
    #[error("the object {key} is missing from the object store")]
    NotFound {
        /// Below the store's URL.
        key: String,
    },
    /// The object does not have the expected size or content.
    #[error("the object {key} in the object store is damaged: {reason}")]
    Damaged {
        /// Below the store's URL.
        key: String,
        /// What is wrong with it.
        reason: String,
    },
    /// The object is missing, and the broker has no copy of it.
    #[error("the object {key} in the object store is damaged: it is missing; it cannot be repaired: {reason}")]
    Lost {
        /// Below the store's URL.
        key: String,
        /// Why the repair has failed.
        reason: String,
    },
    /// A failure of a task, as a complete message.
    #[error("{0}")]
    Other(String),
    /// The credentials are wrong or lack a permission.
    #[error("the object store {url} denies access ({reason}): check the credentials and their permissions")]
    Denied {
        /// The store.
        url: String,
        /// S3's error code, or the operating system's error.
        reason: String,
    },
    /// The platform's token service has refused this identity, so the store was not asked.
    #[error(
        "the object store {url} cannot be used, because {reason}: check the identity of this workload or machine, and \
         what the role trusts"
    )]
    IdentityRefused {
        /// The store.
        url: String,
        /// The service, and its code.
        reason: String,
    },
    /// The bucket does not exist.
    #[error("the bucket of the object store {url} does not exist: create it, or correct the URL")]
    NoBucket {
        /// The store.
        url: String,
    },
    /// The root of a `file://` store does not exist.
    #[error("the directory of the object store {url} is missing: create or mount it")]
    NoDirectory {
        /// The store.
        url: String,
    },
    /// The deadline passed. A write may still take effect.
    #[error("the object store {url} did not respond within {timeout:?}")]
    Timeout {
        /// The store.
        url: String,
        /// How long the operation waited.
        timeout: Duration,
    },
    /// Any other failure of the network or the server. A write may have taken effect.
    #[error("the object store {url} is unavailable: {reason}")]
    Unavailable {
        /// The store.
        url: String,
        /// The status and code, or the innermost error.
        reason: String,
        /// What kind of failure that is.
        cause: Cause,
    },
    /// The `cluster` object names another cluster.
    #[error(
        "the object store {url} belongs to cluster {owner}, not to this cluster {cluster_id}, so nothing is written to it: \
         give each cluster its own hanzo.store.url, or get that cluster back with `hanzo-stream restore` on an empty data directory"
    )]
    OtherCluster {
        /// The store.
        url: String,
        /// The cluster id in the store.
        owner: String,
        /// This cluster's id.
        cluster_id: String,
    },
    /// The cluster has been restored elsewhere.
    #[error(
        "this cluster was restored from the object store {url} on another node, or a copy took the store over (generation \
         {restored}, here {generation}), so nothing is written to it: stop this broker, or stop the other cluster and run \
         `hanzo-stream backup takeover`"
    )]
    Superseded {
        /// The store.
        url: String,
        /// The generation in the store.
        restored: u64,
        /// This broker's generation.
        generation: u64,
    },
    /// This cluster is not the proved writer of the store, or of the archive.
    #[error("nothing is written to the object store {url}: {reason}")]
    NotWriter {
        /// The store or the archive.
        url: String,
        /// Why, and what to do.
        reason: String,
    },
    /// The claim on the store cannot be checked or renewed. That is no fault of the store.
    #[error("no controller has confirmed this cluster's claim on the object store")]
    NoController,
    /// The cluster has used the store, and its `cluster` object is gone.
    #[error(
        "the object store {url} has lost its 'cluster' object, so nothing is written to it: mount the volume, or put the \
         objects back (docs/object-storage.md)"
    )]
    OwnerMissing {
        /// The store.
        url: String,
    },
    /// The store is empty, and the cluster may have its real one elsewhere.
    #[error("the object store {url} is empty, and nothing is written to it: {reason}")]
    Unclaimed {
        /// The store.
        url: String,
        /// Why, and what to do.
        reason: String,
    },
    /// A conditional write replaced an object, or is not implemented.
    #[error(
        "the object store {url} does not honour create-if-absent (If-None-Match: *), so nothing is written to it: use a \
         server that supports conditional writes"
    )]
    NoCreateIfAbsent {
        /// The store.
        url: String,
    },
}

/// A failure of a token service, on its way through the library.
#[derive(Debug, thiserror::Error)]
#[error("{service} has issued no credentials ({reason})")]
pub(crate) struct TokenError {
    service: &'static str,
    reason: String,
    is_refused: bool,
}

impl TokenError {
    pub(crate) fn new(service: &'static str, error: &object_store::Error) -> TokenError {
        let text = innermost(error).to_string();
        let status = status_in(&text);
        let code = xml_code(&text).or_else(|| json_code(&text));

        // STS throttles with the status 400, and has the same for an identity provider that it cannot reach.
        let may_pass = matches!(code.as_deref(), Some("Throttling" | "IDPCommunicationError"));
        let is_refused = !may_pass && matches!(status, Some(400..=407));
        TokenError { service, reason: reason(&text, status, code.as_deref()), is_refused }
    }
}

impl StoreError {
    /// The object `key` does not have the expected size or content.
    pub fn damaged(key: impl Display, reason: impl Display) -> StoreError {
        StoreError::Damaged { key: key.to_string(), reason: reason.to_string() }
    }

    /// Names the object in the store's refusal of a read.
    pub(crate) fn in_read_of(mut self, key: &str) -> StoreError {
        if let StoreError::Denied { reason, .. } | StoreError::Unavailable { reason, .. } = &mut self {
            *reason = format!("{reason}, reading {key}");
        }
        self
    }

    /// The kind of its finding in `cluster status`.
    pub fn kind(&self) -> ProblemKind {
        match self {
            StoreError::NotFound { .. } | StoreError::Damaged { .. } | StoreError::Lost { .. } => {
                ProblemKind::StoreObject
            }
            StoreError::Other(_) | StoreError::NoController => ProblemKind::StoreTask,
            StoreError::Denied { .. } | StoreError::IdentityRefused { .. } => ProblemKind::StoreDenied,
            StoreError::NoBucket { .. }
            | StoreError::NoDirectory { .. }
            | StoreError::OwnerMissing { .. }
            | StoreError::Unclaimed { .. } => ProblemKind::StoreMissing,
            StoreError::Timeout { .. } | StoreError::Unavailable { .. } => ProblemKind::StoreUnavailable,
            StoreError::OtherCluster { .. } | StoreError::Superseded { .. } | StoreError::NotWriter { .. } => {
                ProblemKind::StoreOwner
            }
            StoreError::NoCreateIfAbsent { .. } => ProblemKind::StoreUnsupported,
        }
    }

    /// Whether one object is missing or damaged, in a store that works.
    pub fn is_damage(&self) -> bool {
        matches!(self, StoreError::NotFound { .. } | StoreError::Damaged { .. } | StoreError::Lost { .. })
    }

    /// Whether the same request may succeed a moment later.
    pub(crate) fn is_transient(&self) -> bool {
        match self {
            StoreError::Timeout { .. } => true,
            StoreError::Unavailable { cause, .. } => {
                !matches!(cause, Cause::BadRequest | Cause::NotImplemented | Cause::Refused)
            }
            _ => false,
        }
    }

    /// Whether fewer transfers in flight may help. One that timed out may have starved among too many others.
    pub(crate) fn is_congestion(&self) -> bool {
        matches!(self, StoreError::Timeout { .. }) || matches!(self.cause(), Some(Cause::Overloaded | Cause::Throttled))
    }

    /// Whether the server objects to the form of the request, as it does to a missing or an unknown header.
    pub(crate) fn is_bad_request(&self) -> bool {
        matches!(self.cause(), Some(Cause::BadRequest | Cause::NotImplemented))
    }

    /// The store's status and code, if it would refuse the same request again.
    pub(crate) fn refusal(&self) -> Option<&str> {
        match self {
            StoreError::Denied { reason, .. } | StoreError::Unavailable { reason, .. } if !self.is_transient() => {
                Some(reason)
            }
            _ => None,
        }
    }

    pub(crate) fn cause(&self) -> Option<Cause> {
        if let StoreError::Unavailable { cause, .. } = self { Some(*cause) } else { None }
    }

    /// A failure that is not one of an HTTP request.
    pub(crate) fn unavailable(url: String, reason: impl Display) -> StoreError {
        StoreError::Unavailable { url, reason: reason.to_string(), cause: Cause::Transient }
    }

    /// The store's URL, if the error concerns the whole store.
    pub(crate) fn url(&self) -> Option<&str> {
        match self {
            StoreError::NotFound { .. }
            | StoreError::Damaged { .. }
            | StoreError::Lost { .. }
            | StoreError::Other(_)
            | StoreError::NoController => None,
            StoreError::Denied { url, .. }
            | StoreError::IdentityRefused { url, .. }
            | StoreError::NoBucket { url }
            | StoreError::NoDirectory { url }
            | StoreError::Timeout { url, .. }
            | StoreError::Unavailable { url, .. }
            | StoreError::OtherCluster { url, .. }
            | StoreError::Superseded { url, .. }
            | StoreError::OwnerMissing { url }
            | StoreError::Unclaimed { url, .. }
            | StoreError::NotWriter { url, .. }
            | StoreError::NoCreateIfAbsent { url } => Some(url),
        }
    }

    /// Classifies an error of the library, which exposes status and code only as text. `key` is the object that was
    /// addressed, if its absence is a possible outcome.
    pub(crate) fn classify(error: &object_store::Error, url: String, key: Option<&str>) -> StoreError {
        let innermost = innermost(error);
        match innermost.downcast_ref::<TokenError>() {
            Some(token) if token.is_refused => return StoreError::IdentityRefused { url, reason: token.to_string() },
            Some(token) => return StoreError::Unavailable { url, reason: token.to_string(), cause: Cause::NoToken },
            None => {}
        }

        let text = innermost.to_string();
        let status = status_in(&text);
        let code = xml_code(&text);
        let code = code.as_deref();
        let reason = reason(&text, status, code);

        let is_not_found = matches!(error, object_store::Error::NotFound { .. });
        let is_denied = matches!(status, Some(401 | 403))
            || matches!(code, Some("ExpiredToken" | "InvalidToken"))
            || innermost.downcast_ref::<std::io::Error>().map(std::io::Error::kind)
                == Some(std::io::ErrorKind::PermissionDenied);
        let is_past_the_end = status == Some(416) || text.starts_with("Wanted range starting at");
        let cause = Cause::of(status, code);
        match (key, code) {
            (_, Some("NoSuchBucket" | "ContainerNotFound" | "ContainerBeingDeleted" | "ResourceNotFound")) => {
                StoreError::NoBucket { url }
            }
            (_, Some("AuthorizationHeaderMalformed")) => {
                StoreError::Unavailable { url, reason: format!("{reason}; check hanzo.store.region"), cause }
            }
            (Some(key), Some("InvalidObjectState" | "BlobArchived")) => {
                StoreError::damaged(key, "it is in a storage class that cannot be read, such as Glacier")
            }
            _ if is_denied => StoreError::Denied { url, reason },
            (Some(key), _) if is_not_found => StoreError::NotFound { key: key.to_owned() },
            (Some(key), _) if is_past_the_end => StoreError::too_short(key),
            _ => StoreError::Unavailable { url, reason, cause },
        }
    }

    pub(crate) fn too_short(key: &str) -> StoreError {
        StoreError::damaged(key, "it is shorter than expected")
    }
}

fn innermost(error: &object_store::Error) -> &(dyn Error + 'static) {
    let mut innermost: &(dyn Error + 'static) = error;
    while let Some(source) = innermost.source() {
        innermost = source;
    }
    innermost
}

fn status_in(text: &str) -> Option<u16> {
    text.split_once(STATUS_PREFIX)?.1.get(..3)?.parse().ok()
}

fn xml_code(text: &str) -> Option<String> {
    crate::xml::error_code(text).filter(|code| is_code(code))
}

/// OAuth's `error`, with the number that Entra ID adds, or the `code` of a container's endpoint.
fn json_code(text: &str) -> Option<String> {
    let body: serde_json::Value = serde_json::from_str(&text[text.find('{')?..]).ok()?;
    let code = ["error", "code", "Code"].iter().find_map(|field| body[field].as_str()).filter(|code| is_code(code))?;
    Some(body["error_codes"][0].as_u64().map_or_else(|| code.to_owned(), |number| format!("{code} AADSTS{number}")))
}

fn is_code(text: &str) -> bool {
    text.len() <= 64 && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

/// The status and the code of a response, or else the beginning of the error's `text`.
fn reason(text: &str, status: Option<u16>, code: Option<&str>) -> String {
    match (status, code) {
        (Some(status), Some(code)) => format!("HTTP {status} {code}"),
        (Some(status), None) => format!("HTTP {status}"),
        (None, Some(code)) => code.to_owned(),
        (None, None) => text.chars().take_while(|c| *c != '<' && !c.is_control()).take(REASON_CHARACTERS_MAX).collect(),
    }
}

/// `None` if the object is missing or damaged.
pub fn unless_damaged<T>(result: Result<T, StoreError>) -> Result<Option<T>, StoreError> {
    result.map(Some).or_else(|error| if error.is_damage() { Ok(None) } else { Err(error) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn classify(status: &str, body: &str) -> StoreError {
        let source = format!("Server returned non-2xx status code: {status}: {body}").into();
        StoreError::classify(&object_store::Error::Generic { store: "S3", source }, "s3://b".to_owned(), Some("k"))
    }

    #[test]
    fn only_the_status_and_the_code_of_a_response_are_shown() {
        let body = "<Error><Code>ExpiredToken</Code><Token-0>a-session-token</Token-0></Error>";
        let reason = "HTTP 400 ExpiredToken".to_owned();
        assert_eq!(classify("400 Bad Request", body), StoreError::Denied { url: "s3://b".to_owned(), reason });
        let message = classify("502 Bad Gateway", "token=a-session-token <Code>\u{1b}[2J</Code>").to_string();
        assert_eq!(message, "the object store s3://b is unavailable: HTTP 502");
    }

    #[test]
    fn a_request_to_slow_down_is_congestion_and_is_retried() {
        for (status, code, is_congestion) in [
            ("503 Service Unavailable", "SlowDown", true),
            ("503 Service Unavailable", "ServerBusy", true),
            ("429 Too Many Requests", "SlowDown", true),
            ("500 Internal Server Error", "InternalError", false),
        ] {
            let error = classify(status, &format!("<Error><Code>{code}</Code></Error>"));
            assert_eq!(error.is_congestion(), is_congestion, "{error}");
            assert!(error.is_transient(), "{error}");
        }
    }
}
