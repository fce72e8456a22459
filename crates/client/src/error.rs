//! Why an operation of the client failed.

use std::time::Duration;

use stream_codec::{DecodeError, EncodeError};
use stream_types::ErrorCode;

use crate::connection::NodeIdentity;

/// Why an operation failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ClientError {
    /// No broker could be reached.
    #[error("cannot connect to {address}: {reason}")]
    Connect {
        /// What was dialled.
        address: String,
        /// The system's words.
        reason: String,
        /// What kind of failure it was.
        kind: std::io::ErrorKind,
    },
    /// Another node responded, and the connection was closed.
    #[error(
        "{address} leads to another node than node {} of cluster {}: DNS may still have an old address; if this lasts, compare the \
         configured ids and addresses",
        expected.node_id,
        expected.cluster_id
    )]
    WrongNode {
        /// What was dialled.
        address: String,
        /// The node that should be there.
        expected: NodeIdentity,
    },
    /// The two sides do not agree on TLS: certificates, names, versions.
    #[error("TLS with {address} failed: {reason}")]
    Tls {
        /// The broker's address.
        address: String,
        /// What happened and what to do.
        reason: String,
    },
    /// The broker does not believe who the client is, or cannot be believed itself.
    #[error("{address}: {mechanism} authentication failed: {reason}")]
    Authentication {
        /// The broker's address.
        address: String,
        /// The SASL mechanism.
        mechanism: &'static str,
        /// What happened and what to do.
        reason: String,
    },
    /// The connection ended before the answer came.
    #[error("{address} closed the connection: {reason}")]
    Disconnected {
        /// The broker's address.
        address: String,
        /// What was seen.
        reason: String,
    },
    /// An answer over HTTP that is none.
    #[error("{address}: {reason}")]
    Http {
        /// The server's address.
        address: String,
        /// What is wrong with it.
        reason: String,
    },
    /// No answer in time.
    #[error("{address} {}", timeout_text(api, *waited, *is_throttled))]
    NoAnswer {
        /// The broker's address.
        address: String,
        /// The API that was asked.
        api: &'static str,
        /// How long.
        waited: Duration,
        /// Whether a quota holds the request back. It may still take effect, so this is no refusal.
        is_throttled: bool,
    },
    /// An address that cannot be one.
    #[error("'{address}' is not an address: write HOST:PORT")]
    InvalidAddress {
        /// What was given.
        address: String,
    },
    /// The broker does not offer an API, or none of the versions that this client knows.
    #[error("{address} does not offer {api}{}", .versions.map(|(first, last)| format!(" in a version that this client knows (it offers {first} to {last})")).unwrap_or_default())]
    Unsupported {
        /// The broker's address.
        address: String,
        /// The API.
        api: &'static str,
        /// What it offers instead.
        versions: Option<(i16, i16)>,
    },
    /// The answer is not one.
    #[error("{address} sent a malformed {api} response: {source}")]
    Malformed {
        /// The broker's address.
        address: String,
        /// The API.
        api: &'static str,
        /// What is wrong with it.
        source: DecodeError,
    },
    /// The request cannot be written in the version that the broker offers.
    #[error("cannot encode the {api} request for {address}: {source}")]
    Unencodable {
        /// The broker's address.
        address: String,
        /// The API.
        api: &'static str,
        /// What has no place in it.
        source: EncodeError,
    },
    /// The cluster refused, in Kafka's words.
    #[error("{what}: {}{}", error_name(*code), message.as_deref().map(|text| format!(": {text}")).unwrap_or_default())]
    Refused {
        /// What it was about: a topic, a group, a partition.
        what: String,
        /// Kafka's number of the error.
        code: i16,
        /// The broker's explanation.
        message: Option<String>,
    },
    /// The cluster answered with something that is newer than this client.
    #[error("the cluster has {what}, which this version does not know")]
    Unknown {
        /// What it is.
        what: String,
    },
    /// Records that were fetched cannot be read.
    #[error("{what}: {reason}")]
    Records {
        /// Topic and partition.
        what: String,
        /// What is wrong with them.
        reason: String,
    },
}

fn timeout_text(api: &str, waited: Duration, is_throttled: bool) -> String {
    let millis = waited.as_millis();
    if is_throttled {
        format!("throttled {api} for more than {millis} ms: THROTTLING_QUOTA_EXCEEDED")
    } else {
        format!("did not respond to {api} within {millis} ms")
    }
}

/// Kafka's name for an error code; its number, if it is a new one.
pub(crate) fn error_name(code: i16) -> String {
    ErrorCode::from_code(code).map_or_else(|| format!("error {code}"), |code| code.name().to_owned())
}

const OBJECT_STORE: &str = "the leader cannot read its tiered records from the object store";

impl ClientError {
    /// An answer as an error, unless the code is 0.
    ///
    /// # Errors
    /// [`ClientError::Refused`].
    pub fn check(what: impl Into<String>, code: i16, message: Option<&str>) -> Result<(), ClientError> {
        if code == 0 {
            return Ok(());
        }
        let message = message.filter(|text| !text.is_empty()).map(str::to_owned);
        Err(ClientError::Refused { what: what.into(), code, message })
    }

    /// A refusal without the broker's words.
    pub fn refused(what: impl Into<String>, code: ErrorCode) -> ClientError {
        ClientError::Refused { what: what.into(), code: code.code(), message: None }
    }

    /// Kafka has one error code for disks and for tiered storage. This is it for the latter.
    pub(crate) fn of_object_store(topic: &str, partition: i32) -> ClientError {
        let what = format!("partition {topic}-{partition}");
        ClientError::Refused { what, code: ErrorCode::KafkaStorageError.code(), message: Some(OBJECT_STORE.to_owned()) }
    }

    /// Whether the leader could not read tiered records.
    pub fn is_of_object_store(&self) -> bool {
        matches!(self, ClientError::Refused { message: Some(message), .. } if message == OBJECT_STORE)
    }

    /// Kafka's error, if the cluster gave one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            ClientError::Refused { code, .. } => ErrorCode::from_code(*code),
            _ => None,
        }
    }

    /// Whether a request that failed with this error may have taken effect all the same.
    pub fn is_in_doubt(&self) -> bool {
        matches!(self, ClientError::Disconnected { .. } | ClientError::NoAnswer { .. })
            || matches!(self.code(), Some(ErrorCode::RequestTimedOut | ErrorCode::NotEnoughReplicasAfterAppend))
    }

    /// Whether nobody could be reached, or nobody answered.
    pub fn is_unreachable(&self) -> bool {
        matches!(
            self,
            ClientError::Connect { .. }
                | ClientError::WrongNode { .. }
                | ClientError::Disconnected { .. }
                | ClientError::NoAnswer { .. }
        )
    }

    /// Whether the machine answered that no process listens there.
    pub fn is_nobody_there(&self) -> bool {
        matches!(self, ClientError::Connect { kind: std::io::ErrorKind::ConnectionRefused, .. })
    }

    /// Whether the same request may work a moment later.
    pub fn is_retriable(&self) -> bool {
        match self {
            ClientError::Connect { kind, .. } => *kind != std::io::ErrorKind::Unsupported,
            ClientError::WrongNode { .. } | ClientError::Disconnected { .. } => true,
            ClientError::Refused { .. } => self.code().is_some_and(is_retriable),
            _ => false,
        }
    }

    /// Whether leaders or coordinators have to be looked up again.
    pub(crate) fn is_stale_metadata(&self) -> bool {
        use ErrorCode::*;
        self.is_unreachable()
            || matches!(
                self.code(),
                Some(
                    LeaderNotAvailable
                        | NotLeaderOrFollower
                        | ReplicaNotAvailable
                        | NotCoordinator
                        | CoordinatorNotAvailable
                        | FencedLeaderEpoch
                        | UnknownLeaderEpoch
                        | KafkaStorageError
                        | UnknownTopicOrPartition
                        | UnknownTopicId
                        | InconsistentTopicId
                )
            )
    }
}

/// The errors that Kafka's own clients repeat, but for an unknown topic: a person wants to hear of that at once.
fn is_retriable(code: ErrorCode) -> bool {
    use ErrorCode::*;
    matches!(
        code,
        LeaderNotAvailable
            | NotLeaderOrFollower
            | RequestTimedOut
            | ReplicaNotAvailable
            | NetworkException
            | CoordinatorLoadInProgress
            | CoordinatorNotAvailable
            | NotCoordinator
            | NotEnoughReplicas
            | NotEnoughReplicasAfterAppend
            | NotController
            | KafkaStorageError
            | FetchSessionIdNotFound
            | InvalidFetchSessionEpoch
            | ListenerNotFound
            | FencedLeaderEpoch
            | UnknownLeaderEpoch
            | OffsetNotAvailable
            | PreferredLeaderNotAvailable
            | UnstableOffsetCommit
            | ConcurrentTransactions
            | ThrottlingQuotaExceeded
            | UnknownTopicId
            | InconsistentTopicId
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_name_kafkas_error() {
        let error = ClientError::check("topic 't'", 36, Some("already there")).expect_err("refused");
        assert_eq!(error.to_string(), "topic 't': TOPIC_ALREADY_EXISTS: already there");
        assert_eq!(error.code(), Some(ErrorCode::TopicAlreadyExists));
        assert!(!error.is_retriable());
        let unknown = ClientError::check("x", 999, None).expect_err("refused");
        assert_eq!(unknown.to_string(), "x: error 999");
        assert!(ClientError::check("x", 0, None).is_ok());
    }

    #[test]
    fn a_missing_leader_is_waited_for_and_a_missing_topic_is_not() {
        assert!(ClientError::refused("t-0", ErrorCode::NotLeaderOrFollower).is_retriable());
        assert!(!ClientError::refused("t", ErrorCode::UnknownTopicOrPartition).is_retriable());
        assert!(ClientError::refused("t", ErrorCode::UnknownTopicOrPartition).is_stale_metadata());
    }
}
