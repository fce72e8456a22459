//! The console's requests to an OpenID provider: discovery, and the exchange of a code for tokens.
//!
//! Anybody can cause them, so discovery is cached, also when it fails, and only [`EXCHANGES_MAX`] exchanges run at a time.

use std::sync::Arc;
use std::time::Duration;

use serde::Deserialize;
use stream_client::http::{self, check_confidential, encode_form};
use stream_config::OidcSettings;
use stream_console::{CALLBACK_PATH, Callback, SignOnError};
use stream_security::oidc::{LoginAttempt, Tokens};
use stream_security::same_secret;
use stream_security::sasl::server::BearerLogin;
use stream_types::{Monotonic, WallMillis};
use tokio::sync::{Mutex, Semaphore};
use tokio::time::timeout;

use crate::broker::Broker;

const EXCHANGES_MAX: usize = 4;
/// How long a login waits for its turn.
const QUEUE_WAIT_MAX: Duration = Duration::from_secs(10);
const RESPONSE_BYTES_MAX: usize = 256 * 1024;
/// How long the result of a discovery is used.
const DISCOVERY_TTL: Duration = Duration::from_secs(600);
const FAILED_DISCOVERY_TTL: Duration = Duration::from_secs(1);
/// How long a login waits for an unknown signing key: a little more than the shortest interval between two reads of the keys.
const KEY_WAIT_MAX: Duration = Duration::from_secs(12);
const KEY_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Characters of the provider's text that a message repeats.
const QUOTE_CHARS_MAX: usize = 300;

/// The console as a client of its provider.
#[derive(Debug)]
pub(super) struct OidcClient {
    broker: Arc<Broker>,
    settings: OidcSettings,
    discovery: Mutex<Option<Discovery>>,
    exchanges: Semaphore,
}

#[derive(Debug)]
struct Discovery {
    at: Monotonic,
    result: Result<Provider, SignOnError>,
}

/// The provider's discovery document.
#[derive(Clone, Debug, Deserialize)]
struct Provider {
    issuer: String,
    authorization_endpoint: String,
    token_endpoint: String,
    #[serde(default)]
    token_endpoint_auth_methods_supported: Vec<String>,
}

#[derive(Default, Deserialize)]
struct TokenResponse {
    id_token: Option<String>,
    access_token: Option<String>,
    error: Option<String>,
    error_description: Option<String>,
}

impl OidcClient {
    pub(super) fn new(broker: &Arc<Broker>, settings: &OidcSettings) -> OidcClient {
        OidcClient {
            broker: Arc::clone(broker),
            settings: settings.clone(),
            discovery: Mutex::default(),
            exchanges: Semaphore::new(EXCHANGES_MAX),
        }
    }

    /// Where the browser that has this secret logs in.
    pub(super) async fn authorization_url(&self, secret: &str) -> Result<String, SignOnError> {
        let endpoint = self.provider().await?.authorization_endpoint;
        let attempt = LoginAttempt::new(secret);
        let (state, nonce, challenge) = (attempt.state(), attempt.nonce(), attempt.code_challenge());
        let redirect_url = self.redirect_url();
        let mut query: Vec<(&str, &str)> = vec![
            ("response_type", "code"),
            ("client_id", &self.settings.policy.client_id),
            ("redirect_uri", &redirect_url),
            ("scope", &self.settings.scope),
            ("state", &state),
            ("nonce", &nonce),
            ("code_challenge", &challenge),
            ("code_challenge_method", "S256"),
        ];
        query.extend(self.parameters());
        let separator = if endpoint.contains('?') { '&' } else { '?' };
        Ok(format!("{endpoint}{separator}{}", encode_form(&query)))
    }

    /// The user who returns from the provider, and when their session ends.
    pub(super) async fn authenticate(&self, callback: &Callback<'_>) -> Result<BearerLogin, SignOnError> {
        let (attempt, code) = self.check_callback(callback)?;
        let tokens = self.exchange(code, &attempt).await?;
        let login = self.check_tokens(&tokens, &attempt).await?;
        let now = self.broker.clock.wall().0;
        let expires = self.settings.session_ms.map_or(login.expires, |millis| WallMillis(now + millis));
        // Validation allows for clock skew, and sessions do not.
        if expires.0 <= now {
            return Err(rejected("the token has expired"));
        }
        Ok(BearerLogin { expires, ..login })
    }

    /// Nothing else in a callback is used or shown unless its state is this browser's.
    fn check_callback<'a>(&self, callback: &Callback<'a>) -> Result<(LoginAttempt, &'a str), SignOnError> {
        let secret =
            callback.secret.ok_or_else(|| rejected("this browser has not started a login, or it took too long"))?;
        let attempt = LoginAttempt::new(secret);
        if !callback.state.is_some_and(|state| same_secret(attempt.state().as_bytes(), state.as_bytes())) {
            return Err(rejected("the state is not that of this browser's login"));
        }
        if callback.issuer.is_some_and(|issuer| issuer != self.settings.policy.issuer) {
            return Err(rejected("the response is from another issuer"));
        }
        if let Some(error) = callback.error {
            return Err(provider_error(error, callback.error_description));
        }
        Ok((attempt, callback.code.ok_or_else(|| rejected("the response has no authorization code"))?))
    }

    async fn exchange(&self, code: &str, attempt: &LoginAttempt) -> Result<Tokens, SignOnError> {
        let provider = self.provider().await?;
        let (client_id, verifier, redirect_url) =
            (self.settings.policy.client_id.as_str(), attempt.code_verifier(), self.redirect_url());
        let mut form: Vec<(&str, &str)> = vec![
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", &redirect_url),
            ("code_verifier", &verifier),
        ];
        // RFC 8707 selects the access token's audience in this request.
        form.extend(self.parameters().filter(|(name, _)| *name == "resource"));
        let secret = self.settings.client_secret.as_ref().map(|secret| String::from_utf8_lossy(secret.as_bytes()));
        let basic = secret.as_deref().filter(|_| provider.accepts_basic()).map(|secret| (client_id, secret));
        if basic.is_none() {
            form.push(("client_id", client_id));
            form.extend(secret.as_deref().map(|secret| ("client_secret", secret)));
        }
        let turn = timeout(QUEUE_WAIT_MAX, self.exchanges.acquire()).await;
        let _turn = turn.map_err(|_| unavailable("too many logins are waiting for it"))?;
        let response =
            http::post_form(&provider.token_endpoint, self.settings.proxy.as_deref(), &form, basic, RESPONSE_BYTES_MAX)
                .await;
        let (status, body) = response.map_err(|problem| unavailable(&problem))?;
        match (status, serde_json::from_slice::<TokenResponse>(&body).unwrap_or_default()) {
            (200, TokenResponse { id_token: Some(id), access_token, .. }) => {
                Ok(Tokens { id, access: access_token.unwrap_or_default() })
            }
            (..500, TokenResponse { error: Some(error), error_description, .. }) => {
                Err(provider_error(&error, error_description.as_deref()))
            }
            _ => Err(unavailable(&format!("its token endpoint responded with status {status} and no ID token"))),
        }
    }

    /// Unlike a Kafka client, a browser does not retry, so this waits for the keys after a rotation.
    async fn check_tokens(&self, tokens: &Tokens, attempt: &LoginAttempt) -> Result<BearerLogin, SignOnError> {
        let (keys, url, clock) = (self.broker.credentials.bearer_keys(), &self.settings.keys_url, &self.broker.clock);
        let began = clock.monotonic();
        loop {
            match self.settings.policy.check(tokens, attempt, &keys.of(url), clock.wall()) {
                Err(error) if error.is_unknown_key() && clock.monotonic().since(began) < KEY_WAIT_MAX => {
                    keys.ask_again(url)
                }
                Err(error) => {
                    if error.may_have_old_keys() {
                        keys.ask_again(url);
                    }
                    return Err(rejected(&error.to_string()));
                }
                Ok(login) => return Ok(login),
            }
            tokio::time::sleep(KEY_POLL_INTERVAL).await;
        }
    }

    async fn provider(&self) -> Result<Provider, SignOnError> {
        // Held during the request, so that concurrent logins share it.
        let mut cached = self.discovery.lock().await;
        if let Some(Discovery { at, result }) = &*cached {
            let ttl = if result.is_ok() { DISCOVERY_TTL } else { FAILED_DISCOVERY_TTL };
            if self.broker.clock.monotonic().since(*at) < ttl {
                return result.clone();
            }
        }
        let issuer = &self.settings.policy.issuer;
        let url = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        let result = http::get(&url, self.settings.proxy.as_deref(), RESPONSE_BYTES_MAX)
            .await
            .and_then(|json| Provider::parse(&json, issuer));
        let result = result.map_err(|problem| unavailable(&format!("{url}: {problem}")));
        *cached = Some(Discovery { at: self.broker.clock.monotonic(), result: result.clone() });
        result
    }

    fn redirect_url(&self) -> String {
        format!("{}{CALLBACK_PATH}", self.settings.console_url)
    }

    fn parameters(&self) -> impl Iterator<Item = (&str, &str)> {
        self.settings.parameters.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }
}

impl Provider {
    fn parse(json: &[u8], issuer: &str) -> Result<Provider, String> {
        let provider: Provider = serde_json::from_slice(json).map_err(|_| "it is not a discovery document")?;
        if provider.issuer != issuer {
            return Err(format!("it names the issuer {}, not {issuer}", quote(&provider.issuer)));
        }
        for endpoint in [&provider.authorization_endpoint, &provider.token_endpoint] {
            check_confidential(endpoint).map_err(|problem| format!("endpoint {}: {problem}", quote(endpoint)))?;
        }
        Ok(provider)
    }

    fn accepts_basic(&self) -> bool {
        let methods = &self.token_endpoint_auth_methods_supported;
        methods.is_empty() || methods.iter().any(|method| method == "client_secret_basic")
    }
}

fn rejected(reason: &str) -> SignOnError {
    SignOnError::Rejected(reason.to_owned())
}

fn unavailable(problem: &str) -> SignOnError {
    SignOnError::Unavailable(format!("the identity provider is unavailable: {problem}"))
}

fn provider_error(error: &str, description: Option<&str>) -> SignOnError {
    let description = description.map(|text| format!(" ({})", quote(text))).unwrap_or_default();
    SignOnError::Rejected(format!("the identity provider responded with {}{description}", quote(error)))
}

/// Makes foreign text safe for a log line.
fn quote(text: &str) -> String {
    text.chars().filter(|character| matches!(character, ' '..='~')).take(QUOTE_CHARS_MAX).collect()
}
