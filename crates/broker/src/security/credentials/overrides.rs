//! SCRAM credentials in the metadata that override the password of a declared user.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stream_metadata::MetadataImage;
use stream_rpc::{NodeRequest, json_content};
use stream_security::sasl::scram::{ScramCredential, ScramMechanism};
use stream_security::sasl::server::is_credential_of;
use stream_wire::node_message::MessageKind;

use super::{Credentials, stored};

/// Remembered comparisons of one user. Each mechanism can have a derived credential, a stored one, and those of open connections.
const COMPARED_PER_USER_MAX: usize = 16;

/// Identifies a credential without its keys.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct StoredCredential {
    pub(crate) user: String,
    pub(crate) mechanism: i8,
    pub(crate) salt: Bytes,
}

/// The stored credentials of declared users, sorted by user.
#[derive(Debug, Default)]
pub(crate) struct Overrides {
    /// Those of the declared password.
    pub(crate) redundant: Vec<StoredCredential>,
    /// Those of another password.
    pub(crate) conflicting: Vec<StoredCredential>,
}

/// Requests [`Overrides::redundant`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RedundantCredentialsRequest;

json_content!(RedundantCredentialsRequest);

impl NodeRequest for RedundantCredentialsRequest {
    const KIND: MessageKind = MessageKind::RedundantCredentials;
    type Response = Vec<StoredCredential>;
}

impl Credentials {
    /// Derives a key for each credential that is new since the last call: not for threads that poll sockets.
    pub(crate) fn overrides(&self, image: &MetadataImage) -> Overrides {
        let mut overrides = Overrides::default();
        for user in self.declared.keys() {
            for &mechanism in ScramMechanism::ALL {
                let Some(record) = image.security().scram.get(&(user.clone(), mechanism.code())) else { continue };
                let is_equal = self.is_declared_password(user, mechanism, &stored(record));
                let list = if is_equal { &mut overrides.redundant } else { &mut overrides.conflicting };
                list.push(StoredCredential {
                    user: user.clone(),
                    mechanism: mechanism.code(),
                    salt: record.salt.clone(),
                });
            }
        }
        overrides
    }

    /// Whether `credential` is of the user's declared password. Only the first call for a credential derives a key.
    pub(super) fn is_declared_password(
        &self,
        user: &str,
        mechanism: ScramMechanism,
        credential: &ScramCredential,
    ) -> bool {
        let Some(password) = self.declared.get(user) else { return false };

        // Locked during the derivation, so that a user's many connections do not each repeat it.
        let mut compared = self.compared.lock();
        let of_user = compared.entry(user.to_owned()).or_default();
        if let Some((_, is_equal)) = of_user.iter().find(|(known, _)| known == credential) {
            return *is_equal;
        }

        let is_equal = is_credential_of(mechanism, credential, password.as_bytes());
        if of_user.len() >= COMPARED_PER_USER_MAX {
            of_user.remove(0);
        }
        of_user.push((credential.clone(), is_equal));
        is_equal
    }
}
