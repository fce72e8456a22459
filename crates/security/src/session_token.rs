//! The value of a console cookie, and what brokers derive from it. Only derived values are stored.

use ring::hmac;

use crate::Secret;

/// The secret that a browser presents.
#[derive(Debug)]
pub struct SessionToken(hmac::Key);

impl SessionToken {
    /// The token with this text.
    pub fn new(text: &str) -> SessionToken {
        SessionToken(hmac::Key::new(hmac::HMAC_SHA256, text.as_bytes()))
    }

    /// The name under which the session is stored.
    pub fn id(&self) -> String {
        self.derive("id", &[])
    }

    /// The CSRF token of the session's forms.
    pub fn form_key(&self) -> String {
        self.derive("form", &[])
    }

    /// Changes when a credential is added, changed or removed. Without the token it cannot be used to guess a password.
    pub fn credential_digest(&self, credentials: &[Option<Secret>]) -> String {
        self.derive("credentials", credentials)
    }

    pub(crate) fn derive(&self, purpose: &str, parts: &[Option<Secret>]) -> String {
        let mut context = hmac::Context::with_key(&self.0);
        context.update(purpose.as_bytes());
        for part in parts {
            let bytes = part.as_ref().map_or(&[][..], Secret::as_bytes);
            context.update(&[u8::from(part.is_some())]);
            context.update(&(bytes.len() as u64).to_be_bytes());
            context.update(bytes);
        }
        hex::encode(context.sign())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_token_purpose_and_credential_gives_another_value() {
        let (token, secret) = (SessionToken::new("a"), |text| Some(Secret::new(text)));
        let values = [
            token.id(),
            token.form_key(),
            SessionToken::new("b").id(),
            token.credential_digest(&[None, None]),
            token.credential_digest(&[secret(""), None]),
            token.credential_digest(&[secret("x"), None]),
            token.credential_digest(&[None, secret("x")]),
        ];
        assert_eq!(values.iter().collect::<BTreeSet<_>>().len(), values.len());
        assert_eq!(token.id(), SessionToken::new("a").id());
    }
}
