//! SCRAM credentials in the metadata that override the password of a declared user.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stream_metadata::MetadataImage;
use stream_rpc::{NodeRequest, json_content};
use stream_security::sasl::scram::ScramMechanism;
use stream_security::sasl::server::is_credential_of;
use stream_wire::node_message::MessageKind;

use super::{Credentials, stored};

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
        let (mut compared, mut overrides) = (self.compared.lock(), Overrides::default());
        for (user, password) in &self.declared {
            for &mechanism in ScramMechanism::ALL {
                let Some(record) = image.security().scram.get(&(user.clone(), mechanism.code())) else { continue };
                let (key, credential) = ((mechanism, user.clone()), stored(record));
                let is_equal = match compared.get(&key) {
                    Some((known, is_equal)) if *known == credential => *is_equal,
                    _ => is_credential_of(mechanism, &credential, password.as_bytes()),
                };
                compared.insert(key, (credential, is_equal));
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
}
