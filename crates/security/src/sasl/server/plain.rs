//! PLAIN (RFC 4616): one message, `authzid NUL user NUL password`.

use super::password::check_password_for;
use super::{Context, Login, OTHER_AUTHORIZATION_ID, Refusal, Step, Users};
use crate::sasl::scram::ScramMechanism;
use crate::secret::{Secret, same_secret};

/// Compared with the guess where there is no such user.
const NOBODYS_PASSWORD: &[u8] = b"\0nobody has this password";

/// Whether the user has this password, in either reading of it. A user that does not exist takes as long.
pub(super) fn is_password(users: &dyn Users, user: &str, guess: &[u8]) -> bool {
    let fits = |expected: Option<Secret>| {
        let expected = expected.filter(|expected| !expected.is_empty());
        same_secret(expected.as_ref().map_or(NOBODYS_PASSWORD, Secret::as_bytes), guess) & expected.is_some()
    };
    fits(users.password(user)) | fits(users.password_as_java(user))
}

/// Checks the message. A user without a configured password needs a credential for one of `scram`.
pub(super) fn check(message: &[u8], scram: &[ScramMechanism], context: &Context<'_>) -> Result<Step, Refusal> {
    let tokens: Vec<&[u8]> = message.split(|byte| *byte == 0).collect();
    let [authorization_id, user, password] = tokens[..] else {
        let found = tokens.len();
        return Err(Refusal::malformed(format!("Invalid SASL/PLAIN response: expected 3 tokens, got {found}")));
    };
    let Ok(user) = std::str::from_utf8(user) else {
        return Err(Refusal::malformed("the user name is not UTF-8"));
    };
    if user.is_empty() {
        return Err(Refusal::malformed("Authentication failed: username not specified"));
    }
    if password.is_empty() {
        return Err(Refusal::credentials(user, "Authentication failed: password not specified"));
    }
    let users = context.users;
    let is_stored_for = |mechanisms: &[ScramMechanism]| {
        users.password(user).is_none() && mechanisms.iter().any(|mechanism| users.scram(*mechanism, user).is_some())
    };
    let login = if is_password(users, user, password) {
        Some(Login::by_password(user, None))
    } else if scram.is_empty() {
        None
    } else {
        // Keys are derived for every name, so that the time does not reveal which users exist.
        let checked = check_password_for(scram, user, password, users, context.salt_key);
        if is_stored_for(scram) { checked.ok() } else { None }
    };
    let Some(login) = login else {
        let mut refusal = Refusal::told(Some(user), "Authentication failed: Invalid username or password".to_owned());
        if is_stored_for(ScramMechanism::ALL) && !is_stored_for(scram) {
            refusal.reason =
                "PLAIN accepts a SCRAM user only if sasl.enabled.mechanisms has its SCRAM mechanism".to_owned();
        }
        return Err(refusal);
    };
    if !authorization_id.is_empty() && authorization_id != user.as_bytes() {
        return Err(Refusal::told(Some(user), OTHER_AUTHORIZATION_ID.to_owned()));
    }
    Ok(Step::Done(login, Vec::new()))
}
