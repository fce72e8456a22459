//! Why the registry gave no answer.

use crate::error::ClientError;
use crate::security::SecurityError;

/// Why a question to the registry was not answered.
#[derive(Clone, Debug, thiserror::Error)]
pub enum RegistryError {
    /// What is given as its address is none.
    #[error("{problem}")]
    Address {
        /// What is wrong with it.
        problem: String,
    },
    /// Client properties that cannot be honoured.
    #[error(transparent)]
    Settings(#[from] SecurityError),
    /// The login would be readable on its way.
    #[error("credentials are not sent to {address}: the connection is not encrypted")]
    Readable {
        /// The registry.
        address: String,
    },
    /// No connection, or no answer.
    #[error(transparent)]
    Connection(#[from] ClientError),
    /// Somebody answers who is no schema registry.
    #[error("{address} does not respond like a schema registry: {reason}")]
    NoRegistry {
        /// Who was asked.
        address: String,
        /// What came.
        reason: String,
    },
    /// The registry refused, in its own words.
    #[error("{message} (error {code})")]
    Refused {
        /// Its number of the error: the status of HTTP, and mostly two more digits.
        code: i64,
        /// Its explanation.
        message: String,
    },
}

impl RegistryError {
    /// The registry's number of the error, if it refused.
    pub fn code(&self) -> Option<i64> {
        match self {
            RegistryError::Refused { code, .. } => Some(*code),
            _ => None,
        }
    }

    /// Whether there is no such subject, version, schema or level.
    pub fn is_missing(&self) -> bool {
        matches!(self.code(), Some(40401 | 40402 | 40403 | 40408))
    }

    /// Whether a subject or version was deleted already, and not for good.
    pub(super) fn is_deleted_already(&self) -> bool {
        matches!(self.code(), Some(40404 | 40406))
    }
}
