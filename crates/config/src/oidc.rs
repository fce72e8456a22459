//! `hanzo.console.oidc.*`: single sign-on to the console. Signing keys and the user claim are those of OAUTHBEARER.

use stream_client::http::check_confidential;
use stream_console::CALLBACK_PATH;
use stream_security::Secret;
use stream_security::oidc::{OidcPolicy, PrincipalToken};

use super::error::ConfigError;
use super::listener::{Listener, list};
use super::reader::Reader;
use super::sasl::{BearerSettings, SaslSettings};

const CLIENT_ID: &str = "hanzo.console.oidc.client.id";
const CLIENT_SECRET: &str = "hanzo.console.oidc.client.secret";
const ISSUER: &str = "hanzo.console.oidc.issuer";
const PARAMETERS: &str = "hanzo.console.oidc.parameters";
const PRINCIPAL_TOKEN: &str = "hanzo.console.oidc.principal.token";
const REDIRECT_URL: &str = "hanzo.console.oidc.redirect.url";
const SCOPES: &str = "hanzo.console.oidc.scopes";
const SESSION_MS: &str = "hanzo.console.oidc.session.ms";

/// Parameters of the authorization request that the flow depends on.
const RESERVED: &[&str] = &[
    "client_id",
    "code_challenge",
    "code_challenge_method",
    "nonce",
    "redirect_uri",
    "response_mode",
    "response_type",
    "scope",
    "state",
];

/// The console as a client of an OpenID provider.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OidcSettings {
    /// What the tokens must say.
    pub policy: OidcPolicy,
    /// `sasl.oauthbearer.jwks.endpoint.url`
    pub keys_url: String,
    /// `hanzo.oauth.proxy`
    pub proxy: Option<String>,
    /// None for a public client.
    pub client_secret: Option<Secret>,
    /// The console's URL in browsers: the redirect URL without [`CALLBACK_PATH`].
    pub console_url: String,
    /// Scopes, separated by spaces.
    pub scope: String,
    /// More parameters of the authorization request.
    pub parameters: Vec<(String, String)>,
    /// None if a session ends when its token expires.
    pub session_ms: Option<i64>,
}

/// Reads the keys; `listeners` are those for clients.
pub(super) fn resolve(
    reader: Reader<'_>,
    listeners: &[Listener],
    sasl: &SaslSettings,
    path_prefix: &str,
) -> Result<Option<OidcSettings>, ConfigError> {
    let Some(client_id) = reader.text(CLIENT_ID) else {
        return match [CLIENT_SECRET, ISSUER, PARAMETERS, REDIRECT_URL, SCOPES]
            .into_iter()
            .find(|key| reader.text(key).is_some())
        {
            Some(key) => {
                Err(ConfigError::Missing { key: CLIENT_ID, problem: format!("{key} has no effect without it") })
            }
            None => Ok(None),
        };
    };
    // A controller has no users, and may share its configuration with the brokers.
    if listeners.is_empty() {
        return Ok(None);
    }
    let Some(bearer) = sasl.first_bearer(listeners) else {
        return Err(reader
            .invalid(CLIENT_ID, "single sign-on needs a SASL listener with OAUTHBEARER in sasl.enabled.mechanisms"));
    };
    let scopes =
        list(reader.text_or_default(SCOPES)).flat_map(str::split_whitespace).filter(|scope| *scope != "openid");
    Ok(Some(OidcSettings {
        policy: OidcPolicy {
            issuer: issuer(reader, bearer)?,
            client_id: client_id.to_owned(),
            principal_token: match reader.text_or_default(PRINCIPAL_TOKEN) {
                "id" => PrincipalToken::Id,
                _ => PrincipalToken::Access,
            },
            bearer: bearer.policy.clone(),
        },
        keys_url: bearer.keys_url.clone(),
        proxy: bearer.proxy.clone(),
        client_secret: reader.text(CLIENT_SECRET).map(Secret::new),
        console_url: console_url(reader, path_prefix)?,
        scope: std::iter::once("openid").chain(scopes).collect::<Vec<_>>().join(" "),
        parameters: parameters(reader)?,
        session_ms: Some(reader.long(SESSION_MS)?).filter(|millis| *millis > 0),
    }))
}

fn issuer(reader: Reader<'_>, bearer: &BearerSettings) -> Result<String, ConfigError> {
    if let Some(issuer) = reader.text(ISSUER) {
        check_confidential(issuer).map_err(|problem| reader.invalid(ISSUER, problem))?;
        return Ok(issuer.to_owned());
    }
    bearer.policy.issuer.clone().filter(|issuer| check_confidential(issuer).is_ok()).ok_or_else(|| {
        ConfigError::Missing {
            key: ISSUER,
            problem: "single sign-on needs the provider's https URL, here or in sasl.oauthbearer.expected.issuer"
                .to_owned(),
        }
    })
}

fn console_url(reader: Reader<'_>, path_prefix: &str) -> Result<String, ConfigError> {
    let problem = format!("give https://HOST{path_prefix}{CALLBACK_PATH}, with the host and port that browsers use");
    let Some(url) = reader.text(REDIRECT_URL) else { return Err(ConfigError::Missing { key: REDIRECT_URL, problem }) };
    check_confidential(url).map_err(|problem| reader.invalid(REDIRECT_URL, problem))?;
    let is_origin = |origin: &str| origin.matches(['/', '?']).count() == 2;
    let console = url.strip_suffix(CALLBACK_PATH).filter(|url| url.strip_suffix(path_prefix).is_some_and(is_origin));
    console.map(str::to_owned).ok_or_else(|| reader.invalid(REDIRECT_URL, problem))
}

fn parameters(reader: Reader<'_>) -> Result<Vec<(String, String)>, ConfigError> {
    let parse = |entry: &str| match entry.split_once('=').map(|(name, value)| (name.trim(), value.trim())) {
        None | Some(("", _)) => Err(reader.invalid(PARAMETERS, "write each as NAME=VALUE, such as audience=kafka")),
        Some((name, _)) if RESERVED.contains(&name) => {
            Err(reader.invalid(PARAMETERS, format!("the console chooses {name} itself")))
        }
        Some((name, value)) => Ok((name.to_owned(), value.to_owned())),
    };
    list(reader.text_or_default(PARAMETERS)).map(parse).collect()
}
