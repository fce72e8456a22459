//! Whether the credential of a login still exists in the metadata, and how to set a password again without replacing that.

use std::sync::Arc;

use stream_metadata::MetadataImage;
use stream_security::sasl::scram::{ScramCredential, ScramMechanism};
use stream_security::sasl::server::LoginCredential;
use stream_types::WallMillis;

use super::{Credentials, stored};

impl Credentials {
    /// Whether `user` could no longer log in with `credential`. Every request calls it, so the usual case is one lookup.
    pub(crate) fn is_revoked(
        &self,
        image: &MetadataImage,
        user: &str,
        credential: &LoginCredential,
        now: WallMillis,
    ) -> bool {
        match credential {
            LoginCredential::Scram(mechanism, used) => !self.is_current(image, user, *mechanism, used),
            LoginCredential::DelegationToken(id) => {
                image.security().tokens.get(id).is_none_or(|token| token.expiration_timestamp < now.0)
            }
        }
    }

    /// The salts with which the user's password would give its stored credentials again, each with its mechanism's code.
    pub(crate) fn reusable_salts(&self, image: &MetadataImage, user: &str) -> Vec<(i8, Vec<u8>)> {
        let mut salts = Vec::new();
        for &mechanism in ScramMechanism::ALL {
            let Some(record) = image.security().scram.get(&(user.to_owned(), mechanism.code())) else { continue };

            // The brokers remove the copy of a declared password by its salt, and would remove a successor with that salt too.
            if !self.is_declared_password(user, mechanism, &stored(record)) {
                salts.push((record.mechanism, record.salt.to_vec()));
            }
        }
        salts
    }

    fn is_current(&self, image: &MetadataImage, user: &str, mechanism: ScramMechanism, used: &ScramCredential) -> bool {
        let record = image.security().scram.get(&(user.to_owned(), mechanism.code()));
        // The client chooses neither key, so the comparison need not take constant time.
        if record.is_some_and(|record| record.stored_key[..] == *used.stored_key.as_bytes()) {
            return true;
        }

        // A declared password has several credentials: one that each broker derives, and perhaps a stored copy. Storing or
        // removing that copy changes no password.
        self.is_declared_password(user, mechanism, used)
            && record.is_none_or(|record| self.is_declared_password(user, mechanism, &stored(record)))
    }
}

/// The stored credential that verifies the user's password over HTTP.
pub(crate) fn strongest_stored(image: &MetadataImage, user: &str) -> Option<Arc<LoginCredential>> {
    ScramMechanism::ALL.iter().rev().find_map(|mechanism| {
        let record = image.security().scram.get(&(user.to_owned(), mechanism.code()))?;
        Some(Arc::new(LoginCredential::Scram(*mechanism, stored(record))))
    })
}
