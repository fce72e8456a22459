//! The checks of OpenID Connect's authorization code flow with PKCE (RFC 7636).
//!
//! State, nonce and code verifier are derived from one random cookie. Brokers store nothing, so any of them can finish a login.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::digest;
use serde_json::Value;
use stream_types::WallMillis;

use crate::sasl::server::BearerLogin;
use crate::sasl::{BearerError, BearerPolicy, KeySet};
use crate::{SessionToken, same_secret};

/// One browser's login in progress.
#[derive(Debug)]
pub struct LoginAttempt(SessionToken);

/// `hanzo.console.oidc.principal.token`
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PrincipalToken {
    /// The token that a Kafka client would present.
    Access,
    /// For providers whose access tokens are opaque.
    Id,
}

/// What the tokens of a login must say.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OidcPolicy {
    /// The issuer of ID tokens.
    pub issuer: String,
    /// Their audience.
    pub client_id: String,
    /// The token that names the user.
    pub principal_token: PrincipalToken,
    /// The policy of OAUTHBEARER.
    pub bearer: BearerPolicy,
}

/// The response of the token endpoint.
#[allow(missing_debug_implementations, reason = "tokens must not be logged")]
pub struct Tokens {
    /// The ID token.
    pub id: String,
    /// The access token.
    pub access: String,
}

/// Why the tokens of a login are rejected.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum OidcError {
    /// The ID token is invalid.
    #[error("the ID token is invalid: {0}")]
    IdToken(BearerError),
    /// The ID token belongs to another login.
    #[error("the ID token has the wrong nonce")]
    Nonce,
    /// OAUTHBEARER would reject the access token.
    #[error("the access token is invalid for OAUTHBEARER: {0}{advice}", advice = access_token_advice(.0))]
    AccessToken(BearerError),
}

/// Only where another token could help: the ID token has the same groups and the same clock.
fn access_token_advice(error: &BearerError) -> &'static str {
    use BearerError::{Expired, GroupOverage, NotYet, RefreshToken, TooManyGroups};
    match error {
        Expired | NotYet | RefreshToken | GroupOverage | TooManyGroups => "",
        _ => "; request one for the brokers' audience, or set hanzo.console.oidc.principal.token=id",
    }
}

impl OidcError {
    /// As [`BearerError::may_have_old_keys`].
    pub fn may_have_old_keys(&self) -> bool {
        matches!(self, OidcError::IdToken(error) | OidcError::AccessToken(error) if error.may_have_old_keys())
    }

    /// Whether the provider has certainly signed with a key that is not known here.
    pub fn is_unknown_key(&self) -> bool {
        matches!(
            self,
            OidcError::IdToken(BearerError::UnknownKey(_)) | OidcError::AccessToken(BearerError::UnknownKey(_))
        )
    }
}

impl LoginAttempt {
    /// The attempt of the browser that has this secret.
    pub fn new(secret: &str) -> LoginAttempt {
        LoginAttempt(SessionToken::new(secret))
    }

    /// Binds the callback to the browser.
    pub fn state(&self) -> String {
        self.0.derive("state", &[])
    }

    /// Binds the ID token to the browser.
    pub fn nonce(&self) -> String {
        self.0.derive("nonce", &[])
    }

    /// Binds the authorization code to the browser.
    pub fn code_verifier(&self) -> String {
        self.0.derive("verifier", &[])
    }

    /// For the method `S256`.
    pub fn code_challenge(&self) -> String {
        URL_SAFE_NO_PAD.encode(digest::digest(&digest::SHA256, self.code_verifier().as_bytes()))
    }
}

impl OidcPolicy {
    /// The user who has logged in. The two tokens' subjects are not compared: some providers give each audience its own.
    ///
    /// # Errors
    /// Why the tokens are rejected.
    pub fn check(
        &self,
        tokens: &Tokens,
        attempt: &LoginAttempt,
        keys: &KeySet,
        now: WallMillis,
    ) -> Result<BearerLogin, OidcError> {
        let claims = BearerPolicy::signed_claims(&tokens.id, keys).map_err(OidcError::IdToken)?;
        let login = self.id_token_policy().check_claims(&claims, now).map_err(OidcError::IdToken)?;
        let text = |claim| claims.get(claim).and_then(Value::as_str);
        let has_other_audiences = claims.get("aud").and_then(Value::as_array).is_some_and(|all| all.len() > 1);
        if text("azp").map_or(has_other_audiences, |party| party != self.client_id) {
            return Err(OidcError::IdToken(BearerError::Audience));
        }
        if !text("nonce").is_some_and(|nonce| same_secret(attempt.nonce().as_bytes(), nonce.as_bytes())) {
            return Err(OidcError::Nonce);
        }
        self.bearer.check_email(&claims).map_err(OidcError::IdToken)?;
        match self.principal_token {
            PrincipalToken::Access => self.bearer.check(&tokens.access, keys, now).map_err(OidcError::AccessToken),
            PrincipalToken::Id => Ok(login),
        }
    }

    fn id_token_policy(&self) -> BearerPolicy {
        BearerPolicy {
            audiences: vec![self.client_id.clone()],
            issuer: Some(self.issuer.clone()),
            user_claim: match self.principal_token {
                PrincipalToken::Access => "sub".to_owned(),
                PrincipalToken::Id => self.bearer.user_claim.clone(),
            },
            groups_claim: self.bearer.groups_claim.clone().filter(|_| self.principal_token == PrincipalToken::Id),
            ..self.bearer.clone()
        }
    }
}
