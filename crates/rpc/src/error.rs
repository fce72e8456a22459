//! Why a call has no response.

use std::io::ErrorKind;

use stream_client::ClientError;
use stream_types::{ErrorCode, NodeId};

/// Why a call failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CallError {
    /// The partition has no leader, does not exist, or got another leader during the call.
    #[error("the partition has no leader")]
    NoLeader,
    /// There is no connection to the broker, or it ended before the response.
    #[error("{0}")]
    Unreachable(ClientError),
    /// The broker may still act on the request.
    #[error("no response in time")]
    TimedOut,
    /// The broker runs an older release, which does not know the request.
    #[error("the broker runs an older release")]
    Unsupported,
    /// The broker responded with an error code, and perhaps a reason.
    #[error("the broker responded with {0}")]
    Rejected(ErrorCode, String),
}

impl CallError {
    /// A rejection without a reason.
    pub fn rejected(code: ErrorCode) -> CallError {
        CallError::Rejected(code, String::new())
    }

    /// The nearest error code of Kafka.
    pub fn code(&self) -> ErrorCode {
        match self {
            CallError::NoLeader => ErrorCode::LeaderNotAvailable,
            CallError::Unreachable(_) => ErrorCode::NetworkException,
            CallError::TimedOut => ErrorCode::RequestTimedOut,
            CallError::Unsupported => ErrorCode::InvalidRequest,
            CallError::Rejected(code, _) => *code,
        }
    }

    /// Whether the receiver did not consider itself the leader: its metadata, or the caller's, is behind.
    pub fn is_stale_metadata(&self) -> bool {
        matches!(self, CallError::Rejected(ErrorCode::NotLeaderOrFollower | ErrorCode::UnknownTopicOrPartition, _))
    }

    pub(crate) fn unreachable(node: NodeId, reason: String) -> CallError {
        CallError::Unreachable(ClientError::Connect {
            address: format!("broker {node}"),
            reason,
            kind: ErrorKind::Other,
        })
    }
}

impl From<ClientError> for CallError {
    fn from(error: ClientError) -> CallError {
        match error {
            ClientError::NoAnswer { .. } => CallError::TimedOut,
            other => CallError::Unreachable(other),
        }
    }
}
