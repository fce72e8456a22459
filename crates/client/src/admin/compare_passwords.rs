//! Compares passwords with the stored SCRAM credentials. Not an API of Apache Kafka.
//!
//! The first request gets each credential's salt, and the second sends a fingerprint that is derived with it. So no password leaves
//! this machine, and no key leaves the broker.

use std::num::NonZeroU32;

use serde::{Deserialize, Serialize};
use stream_security::Secret;
use stream_security::sasl::scram::{ITERATIONS_MAX, ScramMechanism};
use stream_types::ErrorCode;
use stream_wire::node_message::MessageKind;

use crate::client::{Client, Target};
use crate::error::ClientError;

/// An entry of the request.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PasswordQuery {
    /// The user's name.
    pub user: String,
    /// The code of the SCRAM mechanism.
    pub mechanism: i8,
    /// [`ScramMechanism::fingerprint`] of the password's stored key; empty while the salt is unknown.
    pub fingerprint: Vec<u8>,
}

/// An entry of the response, which has null for a credential that does not exist.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PasswordVerdict {
    /// The credential's salt.
    pub salt: Vec<u8>,
    /// Its rounds of PBKDF2.
    pub iterations: u32,
    /// Whether it has the query's fingerprint.
    pub is_equal: bool,
}

impl Client {
    /// The stored credentials of these users that are of another password, as user and mechanism. `None` if the broker cannot
    /// compare passwords, or the client lacks Alter on the cluster.
    ///
    /// # Errors
    /// When the broker does not respond.
    pub async fn differing_credentials(
        &self,
        passwords: &[(String, Secret)],
    ) -> Result<Option<Vec<(String, ScramMechanism)>>, ClientError> {
        // Apache Kafka would log an error and close the connection.
        if self.offered_versions(Target::Any).await?.hanzo_version().is_none() {
            return Ok(None);
        }

        let mut candidates = Vec::new();
        let mut queries = Vec::new();
        for (user, password) in passwords {
            for &mechanism in ScramMechanism::ALL {
                candidates.push((mechanism, password));
                queries.push(PasswordQuery {
                    user: user.clone(),
                    mechanism: mechanism.code(),
                    fingerprint: Vec::new(),
                });
            }
        }
        let salts = match self.compare_passwords(&queries).await {
            Ok(salts) => salts,
            Err(error) if error.code().is_some() && error.is_unknown_node_message() => return Ok(None),
            Err(error) => return Err(error),
        };

        for ((query, &(mechanism, password)), stored) in queries.iter_mut().zip(&candidates).zip(&salts) {
            if let Some(stored) = stored {
                query.fingerprint = fingerprint(mechanism, password, stored);
            }
        }
        let verdicts = self.compare_passwords(&queries).await?;

        let mut differing = Vec::new();
        for ((query, (mechanism, _)), verdict) in queries.into_iter().zip(candidates).zip(verdicts) {
            if verdict.is_some_and(|verdict| !verdict.is_equal) {
                differing.push((query.user, mechanism));
            }
        }
        Ok(Some(differing))
    }

    /// Has one entry for each query.
    async fn compare_passwords(&self, queries: &[PasswordQuery]) -> Result<Vec<Option<PasswordVerdict>>, ClientError> {
        let connection = Box::pin(self.connection(Target::Any, self.config().timeout)).await?;
        let request = serde_json::json!(queries).to_string().into();
        let content =
            connection.node_message(MessageKind::ComparePasswords, request, self.config().request_timeout).await?;

        match serde_json::from_slice::<Vec<Option<PasswordVerdict>>>(&content) {
            Ok(verdicts) if verdicts.len() == queries.len() => Ok(verdicts),
            _ => Err(ClientError::refused(connection.address().to_owned(), ErrorCode::CorruptMessage)),
        }
    }
}

/// The fingerprint that the stored credential has if it is of this password.
fn fingerprint(mechanism: ScramMechanism, password: &Secret, stored: &PasswordVerdict) -> Vec<u8> {
    let iterations = NonZeroU32::new(stored.iterations.min(ITERATIONS_MAX)).unwrap_or(NonZeroU32::MIN);
    let salted = mechanism.salted_password(password.as_bytes(), &stored.salt, iterations);
    let credential = mechanism.credential(&salted, &stored.salt, iterations.get());
    mechanism.fingerprint(credential.stored_key.as_bytes())
}
