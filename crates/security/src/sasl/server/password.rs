//! A password that is shown as it is, outside of SASL (HTTP's Basic, RFC 7617), for whoever may log in by PLAIN or by SCRAM.

use std::collections::HashMap;
use std::num::NonZeroU32;
use std::sync::Mutex;

use ring::hmac;

use super::plain::is_password;
use super::scram::decoy;
use super::{Login, LoginCredential, Refusal, Users};
use crate::sasl::scram::{ITERATIONS_MAX, ITERATIONS_MIN, ScramCredential, ScramMechanism};
use crate::secret::{Secret, same_secret};

/// Whether this is the user's password. A wrong one costs one key derivation for each SCRAM mechanism, whichever
/// credentials the user has, so that the time does not reveal which users exist.
///
/// # Errors
/// Why it is not, for the log; the caller says no more than that.
pub fn check_password(user: &str, password: &[u8], users: &dyn Users, salt_key: &Secret) -> Result<Login, Refusal> {
    check_password_for(ScramMechanism::ALL, user, password, users, salt_key)
}

/// Remembers which passwords were right, for clients that send theirs with every request.
///
/// It holds a keyed hash of the password together with the user's credentials, so any change of those ends the entry.
#[derive(Debug, Default)]
pub struct VerifiedPasswords(Mutex<HashMap<String, (hmac::Tag, Login)>>);

impl VerifiedPasswords {
    const USERS_MAX: usize = 10_000;

    /// The login, if [`VerifiedPasswords::check`] has accepted this password under the current credentials. Takes microseconds.
    pub fn find(&self, user: &str, password: &[u8], users: &dyn Users, salt_key: &Secret) -> Option<Login> {
        let (known, login) = self.0.lock().ok()?.get(user)?.clone();
        let is_same = same_secret(known.as_ref(), fingerprint(user, password, users, salt_key).as_ref());
        is_same.then_some(login)
    }

    /// As [`check_password`].
    ///
    /// # Errors
    /// The same.
    pub fn check(&self, user: &str, password: &[u8], users: &dyn Users, salt_key: &Secret) -> Result<Login, Refusal> {
        // Before and after, because the credentials may be reloaded meanwhile.
        let before = fingerprint(user, password, users, salt_key);
        let login = check_password(user, password, users, salt_key)?;
        if same_secret(before.as_ref(), fingerprint(user, password, users, salt_key).as_ref())
            && let Ok(mut known) = self.0.lock()
        {
            if known.len() >= Self::USERS_MAX {
                known.clear();
            }
            known.insert(user.to_owned(), (before, login.clone()));
        }
        Ok(login)
    }
}

fn fingerprint(user: &str, password: &[u8], users: &dyn Users, salt_key: &Secret) -> hmac::Tag {
    let mut context = hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, salt_key.as_bytes()));
    context.update(b"verified password");
    let stored = ScramMechanism::ALL.iter().map(|mechanism| users.scram(*mechanism, user).map(|it| it.stored_key));
    for secret in stored.chain([users.password(user)]) {
        let bytes = secret.as_ref().map_or(&[][..], Secret::as_bytes);
        context.update(&(bytes.len() as u64).to_be_bytes());
        context.update(bytes);
    }
    context.update(password);
    context.sign()
}

/// As [`check_password`], with only the credentials of these mechanisms, the weakest first.
pub(super) fn check_password_for(
    mechanisms: &[ScramMechanism],
    user: &str,
    password: &[u8],
    users: &dyn Users,
    salt_key: &Secret,
) -> Result<Login, Refusal> {
    if is_password(users, user, password) {
        return Ok(Login::by_password(user, None));
    }
    let mut has_stronger = false;
    for &mechanism in mechanisms.iter().rev() {
        let (stored, decoy) = (users.scram(mechanism, user), decoy(mechanism, user, users, salt_key));
        let is_match = is_credential_of(mechanism, stored.as_ref().unwrap_or(&decoy), password);
        // Only the user's strongest credential counts.
        if is_match && stored.is_some() && !has_stronger && !password.is_empty() {
            let used = stored.map(|stored| LoginCredential::Scram(mechanism, stored));
            return Ok(Login::by_password(user, used));
        }
        has_stronger |= stored.is_some();
    }
    Err(Refusal::credentials(user, "wrong password, or no such user"))
}

/// Whether the credential was derived from this password. Takes milliseconds.
pub fn is_credential_of(mechanism: ScramMechanism, credential: &ScramCredential, password: &[u8]) -> bool {
    let Some(iterations) = NonZeroU32::new(credential.iterations.min(ITERATIONS_MAX)) else { return false };
    let salted = mechanism.salted_password(password, &credential.salt, iterations);
    let stored_key = mechanism.stored_key(mechanism.client_key(&salted).as_bytes());
    same_secret(credential.stored_key.as_bytes(), stored_key.as_bytes()) && credential.iterations >= ITERATIONS_MIN
}

#[cfg(test)]
mod tests {
    use stream_types::WallMillis;

    use super::*;
    use crate::sasl::server::{BearerLogin, ScramShape, TokenLogin};

    /// `plain` has a password in the configuration, `scram` a credential for SHA-256.
    struct Two;

    impl Users for Two {
        fn password(&self, user: &str) -> Option<Secret> {
            match user {
                "plain" => Some(Secret::new("plain-secret")),
                "empty" => Some(Secret::new("")),
                _ => None,
            }
        }

        fn scram(&self, mechanism: ScramMechanism, user: &str) -> Option<ScramCredential> {
            let iterations = NonZeroU32::new(ITERATIONS_MIN)?;
            let salted = mechanism.salted_password(b"scram-secret", b"salt", iterations);
            (user == "scram" && mechanism == ScramMechanism::Sha256)
                .then(|| mechanism.credential(&salted, b"salt", ITERATIONS_MIN))
        }

        fn scram_shape(&self, _: ScramMechanism, _: &str) -> ScramShape {
            ScramShape::USUAL
        }

        fn delegation_token(&self, _: ScramMechanism, _: &str) -> Option<TokenLogin> {
            None
        }

        fn bearer(&self, _: &str, _: WallMillis) -> Result<BearerLogin, String> {
            Err("none".to_owned())
        }
    }

    fn is_let_in(user: &str, password: &str) -> bool {
        match check_password(user, password.as_bytes(), &Two, &Secret::new("key")) {
            Ok(login) => {
                assert_eq!(login.user, user);
                true
            }
            Err(refusal) => {
                assert!(!refusal.reason.contains(password) || password.is_empty(), "the reason shows the password");
                false
            }
        }
    }

    #[test]
    fn the_credential_of_a_disabled_mechanism_does_not_count() {
        let check = |enabled| check_password_for(&[enabled], "scram", b"scram-secret", &Two, &Secret::new("key"));
        assert!(check(ScramMechanism::Sha256).is_ok());
        assert!(check(ScramMechanism::Sha512).is_err());
    }

    #[test]
    fn either_kind_of_password_lets_its_user_in_and_nobody_else() {
        assert!(is_let_in("plain", "plain-secret"));
        assert!(is_let_in("scram", "scram-secret"));
        for (user, password) in [
            ("plain", "scram-secret"),
            ("scram", "plain-secret"),
            ("plain", ""),
            ("empty", ""),
            ("nobody", "plain-secret"),
            ("nobody", ""),
        ] {
            assert!(!is_let_in(user, password), "{user} {password}");
        }
    }
}
