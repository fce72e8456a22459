//! Who may log in how: the `sasl.*` keys, for every listener that speaks SASL.
//!
//! A key is looked for as `listener.name.<listener>.<mechanism>.<key>`, then without the mechanism, then as it is.
//! Login configurations (`sasl.jaas.config`) belong to one mechanism, whose module they name.

use std::collections::BTreeMap;
use std::time::Duration;

use stream_metadata::SecurityProtocol;
use stream_security::Secret;
use stream_security::sasl::jaas::{self, LoginModule};
use stream_security::sasl::{BearerPolicy, Mechanism};

use super::error::ConfigError;
use super::listener::{Listener, list};
use super::placeholders;
use super::reader::{Reader, invalid};
use super::settings::{Setting, Settings};

const MECHANISMS: &str = "sasl.enabled.mechanisms";
const PROXY: &str = "hanzo.oauth.proxy";
const JAAS: &str = "sasl.jaas.config";
const REAUTHENTICATION: &str = "connections.max.reauth.ms";
const SPOKEN: &str = "the supported mechanisms are PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 and OAUTHBEARER";
/// The prefix of an option of PlainLoginModule that names a user.
const USER: &str = "user_";

/// Passwords of PLAIN by user.
type Passwords = BTreeMap<String, Secret>;

/// All that is configured about logging in.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct SaslSettings {
    /// What listeners that speak SASL take, by their names in capitals.
    pub listeners: BTreeMap<String, ListenerSasl>,
    /// `connection.failed.authentication.delay.ms`
    pub failure_delay: Duration,
    /// `sasl.server.max.receive.size`
    pub receive_bytes_max: usize,
}

/// What one listener takes.
#[derive(Clone, PartialEq, Debug)]
pub struct ListenerSasl {
    /// In the order in which clients are told.
    pub mechanisms: Vec<MechanismSettings>,
    /// How tokens are checked, where OAUTHBEARER is one of them.
    pub bearer: Option<BearerSettings>,
}

/// One mechanism of a listener.
#[derive(Clone, PartialEq, Debug)]
pub struct MechanismSettings {
    /// The mechanism.
    pub mechanism: Mechanism,
    /// `connections.max.reauth.ms`; none for ever.
    pub session_max: Option<Duration>,
    /// Users of PLAIN and their passwords, from JAAS.
    pub users: BTreeMap<String, Secret>,
    /// The same as Java reads them from a file in UTF-8, where that is something else.
    pub users_as_java: BTreeMap<String, Secret>,
}

/// How the tokens of OAUTHBEARER are checked.
#[derive(Clone, PartialEq, Debug)]
pub struct BearerSettings {
    /// What a token must say.
    pub policy: BearerPolicy,
    /// `sasl.oauthbearer.jwks.endpoint.url`
    pub keys_url: String,
    /// `sasl.oauthbearer.jwks.endpoint.refresh.ms`
    pub keys_refresh: Duration,
    /// `sasl.oauthbearer.jwks.endpoint.retry.backoff.ms`, and its maximum.
    pub keys_backoff: (Duration, Duration),
    /// `hanzo.oauth.proxy`
    pub proxy: Option<String>,
}

impl SaslSettings {
    /// Those of the first of these listeners with OAUTHBEARER. Single sign-on and the HTTP listeners validate tokens by them.
    pub fn first_bearer(&self, listeners: &[Listener]) -> Option<&BearerSettings> {
        listeners.iter().find_map(|listener| self.listeners.get(&listener.name)?.bearer.as_ref())
    }

    /// Refuses a listener for clients that takes PLAIN alone and knows no user; `listeners` are those for clients.
    pub(super) fn check_somebody_can_log_in(&self, listeners: &[Listener]) -> Result<(), ConfigError> {
        let is_closed = |sasl: &ListenerSasl| {
            sasl.mechanisms.iter().all(|settings| settings.mechanism == Mechanism::Plain && settings.users.is_empty())
        };
        let of = |listener: &&Listener| self.listeners.get(&listener.name).is_some_and(is_closed);
        let Some(listener) = listeners.iter().find(of) else { return Ok(()) };
        let problem = format!(
            "no user can authenticate on listener {}, which enables only PLAIN; declare users, such as \
             listener.name.{}.plain.{JAAS}=org.apache.kafka.common.security.plain.PlainLoginModule required \
             user_NAME=\"PASSWORD\";",
            listener.name,
            listener.name.to_ascii_lowercase()
        );
        Err(ConfigError::Missing { key: JAAS, problem })
    }

    /// The listeners on which what shows who somebody is travels as it is.
    pub fn readable_passwords(&self, clients: &[Listener], controllers: &[Listener]) -> Vec<String> {
        let readable = |sasl: &ListenerSasl| {
            sasl.mechanism(Mechanism::Plain).is_some() || sasl.mechanism(Mechanism::OAuthBearer).is_some()
        };
        let listeners = clients.iter().chain(controllers);
        let plain = listeners.filter(|listener| listener.protocol == SecurityProtocol::SaslPlaintext);
        let open = plain.filter(|listener| self.listeners.get(&listener.name).is_some_and(readable));
        open.filter(|listener| !listener.endpoint.is_loopback()).map(ToString::to_string).collect()
    }
}

impl ListenerSasl {
    /// The settings of a mechanism, if it is enabled.
    pub fn mechanism(&self, mechanism: Mechanism) -> Option<&MechanismSettings> {
        self.mechanisms.iter().find(|settings| settings.mechanism == mechanism)
    }
}

/// Reads the keys of SASL for these listeners.
pub(super) fn resolve<'a>(
    settings: &Settings,
    listeners: impl Iterator<Item = &'a Listener>,
) -> Result<SaslSettings, ConfigError> {
    let reader = Reader { settings };
    let mut sasl = SaslSettings {
        failure_delay: Duration::from_millis(reader.long("connection.failed.authentication.delay.ms")? as u64),
        receive_bytes_max: reader.size("sasl.server.max.receive.size")?,
        ..SaslSettings::default()
    };
    for listener in listeners {
        if matches!(listener.protocol, SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl) {
            let keys = ListenerKeys { reader, listener: &listener.name };
            sasl.listeners.insert(listener.name.clone(), keys.listener()?);
        }
    }
    Ok(sasl)
}

/// Refuses keys of a listener that there is not: what they were to close would stay open. A map may name listeners that
/// are not in use.
pub(super) fn check_listener_names<'a>(
    settings: &'a Settings,
    listeners: impl Iterator<Item = &'a str>,
) -> Result<(), ConfigError> {
    let reader = Reader { settings };
    let mapped =
        list(reader.text_or_default("listener.security.protocol.map")).filter_map(|entry| entry.split(':').next());
    let controllers = list(reader.text_or_default("controller.listener.names"));
    // Listener names may have dots.
    let prefixes: Vec<String> = listeners
        .chain(mapped)
        .chain([super::HTTP_LISTENER, super::REGISTRY_LISTENER, super::REST_LISTENER])
        .chain(controllers)
        .map(|name| format!("{}.", name.trim().to_ascii_lowercase()))
        .collect();
    for (key, setting) in settings.iter() {
        let lower = key.to_ascii_lowercase();
        let Some(rest) = lower.strip_prefix("listener.name.") else { continue };
        if !prefixes.iter().any(|prefix| rest.starts_with(prefix)) {
            let problem = "there is no listener of this name; add it to listeners and listener.security.protocol.map";
            return Err(invalid(key, Some(setting), problem));
        }
    }
    Ok(())
}

/// Refuses a mechanism for brokers that their listener does not take.
pub(super) fn check_own_mechanism(
    settings: &Settings,
    key: &'static str,
    listener: Option<&ListenerSasl>,
) -> Result<(), ConfigError> {
    let reader = Reader { settings };
    let (Some(name), Some(listener)) = (reader.text(key), listener) else { return Ok(()) };
    match Mechanism::from_name(name) {
        Some(mechanism) if listener.mechanism(mechanism).is_some() => Ok(()),
        _ => {
            Err(reader.invalid(key, format!("its listener does not enable this mechanism; add it to its {MECHANISMS}")))
        }
    }
}

/// The keys of one listener.
#[derive(Clone, Copy)]
struct ListenerKeys<'a> {
    reader: Reader<'a>,
    listener: &'a str,
}

impl<'a> ListenerKeys<'a> {
    /// Where a key was given for a mechanism of the listener, or for the listener, or for all.
    fn find(self, mechanism: Option<Mechanism>, key: &str) -> Option<(&'a str, &'a Setting)> {
        let of_listener = format!("listener.name.{}.", self.listener.to_ascii_lowercase());
        let of_mechanism =
            mechanism.map(|mechanism| format!("{of_listener}{}.", mechanism.name().to_ascii_lowercase()));
        let prefixes = [of_mechanism, Some(of_listener), Some(String::new())];
        prefixes.into_iter().flatten().find_map(|prefix| {
            let name = format!("{prefix}{key}");
            let found = self.reader.settings.iter().find(|(given, _)| given.eq_ignore_ascii_case(&name));
            found.filter(|(_, setting)| !setting.text.is_empty())
        })
    }

    fn text(self, mechanism: Option<Mechanism>, key: &str) -> &'a str {
        self.find(mechanism, key).map_or_else(|| self.reader.text_or_default(key), |(_, setting)| &setting.text)
    }

    fn long(self, mechanism: Mechanism, key: &str) -> Result<u64, ConfigError> {
        let text = self.text(Some(mechanism), key);
        // The table has checked that it is a number; what is below zero means what zero does.
        text.parse::<i64>()
            .map(|number| number.max(0) as u64)
            .map_err(|_| self.invalid(key, "it must be a whole number"))
    }

    fn invalid(self, key: &str, problem: impl Into<String>) -> ConfigError {
        let given = self.find(None, key);
        invalid(given.map_or(key, |(name, _)| name), given.map(|(_, setting)| setting), problem)
    }

    fn listener(self) -> Result<ListenerSasl, ConfigError> {
        let mut mechanisms: Vec<MechanismSettings> = Vec::new();
        for name in list(self.text(None, MECHANISMS)) {
            let Some(mechanism) = Mechanism::from_name(name) else {
                let problem = if self.find(None, MECHANISMS).is_none() {
                    format!(
                        "listener {}: no client could authenticate, because no user is declared and no mechanism is \
                         chosen: name users in hanzo.catalog.file or KAFKA_CLIENT_USERS, or choose PLAIN, \
                         SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER (Kafka's default, Kerberos, is not supported)",
                        self.listener
                    )
                } else if name == "GSSAPI" {
                    format!("listener {}: Kerberos (GSSAPI, Kafka's default) is not supported; {SPOKEN}", self.listener)
                } else {
                    format!("listener {}: {name} is not a SASL mechanism; {SPOKEN}", self.listener)
                };
                return Err(self.invalid(MECHANISMS, problem));
            };
            let (users, users_as_java) = self.all_users(mechanism)?;
            mechanisms.push(MechanismSettings {
                mechanism,
                session_max: Some(self.long(mechanism, REAUTHENTICATION)?)
                    .filter(|millis| *millis > 0)
                    .map(Duration::from_millis),
                users,
                users_as_java,
            });
        }
        if mechanisms.is_empty() {
            return Err(self.invalid(MECHANISMS, format!("listener {} has none; {SPOKEN}", self.listener)));
        }
        let takes_tokens = mechanisms.iter().any(|settings| settings.mechanism == Mechanism::OAuthBearer);
        Ok(ListenerSasl { mechanisms, bearer: if takes_tokens { Some(self.bearer()?) } else { None } })
    }

    /// The users in the mechanism's login configuration, and the same as Java reads it where that is something else.
    fn all_users(self, mechanism: Mechanism) -> Result<(Passwords, Passwords), ConfigError> {
        let Some((key, setting)) = self.find(Some(mechanism), JAAS) else { return Ok(Default::default()) };
        let users = Self::users(mechanism, key, setting, &setting.text)?;
        let as_java = self.reader.settings.as_java(key);
        let as_java = as_java.map(|text| Self::users(mechanism, key, setting, text)).transpose()?;
        Ok((users, as_java.unwrap_or_default()))
    }

    /// The users in a login configuration; other mechanisms than PLAIN keep theirs elsewhere.
    fn users(mechanism: Mechanism, key: &str, setting: &Setting, text: &str) -> Result<Passwords, ConfigError> {
        let mut users = BTreeMap::new();
        let refuse = |problem: String| invalid(key, Some(setting), problem);
        let modules = jaas::parse(text).map_err(|error| refuse(error.to_string()))?;
        let is_for_mechanism = key.contains(&format!(".{}.", mechanism.name().to_ascii_lowercase()));
        for LoginModule { class, options } in &modules {
            let module_of = match class.rsplit('.').next().unwrap_or_default() {
                "PlainLoginModule" => &[Mechanism::Plain][..],
                "ScramLoginModule" => &Mechanism::ALL[1..3],
                "OAuthBearerLoginModule" => &[Mechanism::OAuthBearer],
                "Krb5LoginModule" => return Err(refuse("Kerberos is not supported".to_owned())),
                _ => return Err(refuse(format!("{} is not a supported login module", class.escape_debug()))),
            };
            if !module_of.contains(&mechanism) {
                if is_for_mechanism {
                    return Err(refuse(format!("it names {class}, which is not for {mechanism}")));
                }
                continue;
            }
            if mechanism == Mechanism::OAuthBearer {
                if options.iter().any(|(name, _)| name.starts_with("unsecured")) {
                    return Err(refuse(
                        "unsigned tokens (unsecuredLogin..., unsecuredValidator...) are not accepted".to_owned(),
                    ));
                }
                continue;
            }
            for (name, password) in options {
                let Some(user) = name.strip_prefix(USER).filter(|_| mechanism == Mechanism::Plain) else { continue };
                if user.is_empty() || password.is_empty() {
                    return Err(refuse(format!("option {} has no user or no password", name.escape_debug())));
                }
                if placeholders::is_template(&String::from_utf8_lossy(password.as_bytes())) {
                    return Err(refuse(format!("user {}: {}", user.escape_debug(), placeholders::TEMPLATE)));
                }
                users.insert(user.to_owned(), password.clone());
            }
        }
        Ok(users)
    }

    fn bearer(self) -> Result<BearerSettings, ConfigError> {
        const URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
        let mechanism = Mechanism::OAuthBearer;
        let text = |key| self.text(Some(mechanism), key);
        let url = text(URL);
        if url.is_empty() {
            return Err(ConfigError::Missing {
                key: URL,
                problem: format!(
                    "listener {} enables OAUTHBEARER; give the identity provider's JWKS URL, such as \
                     https://idp.example/keys or file:///etc/kafka/jwks.json (unsigned tokens, which Kafka accepts \
                     without it, are not accepted)",
                    self.listener
                ),
            });
        }
        if !["https://", "http://", "file:///"].iter().any(|scheme| url.starts_with(scheme)) {
            return Err(self.invalid(URL, "give an https:// or http:// address, or file:/// and an absolute path"));
        }
        for (key, allowed, whose) in [
            ("sasl.oauthbearer.expected.audience", "sasl.oauthbearer.allow.unverified.audience", "for any audience"),
            ("sasl.oauthbearer.expected.issuer", "sasl.oauthbearer.allow.unverified.issuer", "from any issuer"),
        ] {
            if text(key).is_empty() && !text(allowed).eq_ignore_ascii_case("true") {
                let problem = format!(
                    "listener {} would accept OAuth tokens {whose}; set this key, or {allowed}=true if that is \
                     intended",
                    self.listener
                );
                return Err(ConfigError::Missing { key, problem });
            }
        }
        let proxy = self.reader.text(PROXY);
        if let Some(Err(problem)) = proxy.map(stream_client::http::check_proxy) {
            return Err(self.reader.invalid(PROXY, problem));
        }
        let millis = |key| self.long(mechanism, key).map(Duration::from_millis);
        let some = |text: &str| Some(text.to_owned()).filter(|text| !text.is_empty());
        Ok(BearerSettings {
            policy: BearerPolicy {
                audiences: list(text("sasl.oauthbearer.expected.audience")).map(str::to_owned).collect(),
                issuer: some(text("sasl.oauthbearer.expected.issuer")),
                user_claim: text("sasl.oauthbearer.sub.claim.name").to_owned(),
                scope_claim: text("sasl.oauthbearer.scope.claim.name").to_owned(),
                clock_skew_seconds: self.long(mechanism, "sasl.oauthbearer.clock.skew.seconds")? as i64,
                requires_verified_email: self.reader.bool("hanzo.oauth.require.verified.email")?,
                groups_claim: self.reader.text("hanzo.oauth.groups.claim.name").map(str::to_owned),
            },
            keys_url: url.to_owned(),
            keys_refresh: millis("sasl.oauthbearer.jwks.endpoint.refresh.ms")?,
            keys_backoff: (
                millis("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms")?,
                millis("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms")?,
            ),
            proxy: proxy.map(str::to_owned),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::declared::Outside;
    use super::super::environment::Environment;
    use super::super::{Arguments, Machine, ServerConfig};
    use super::*;

    fn load(set: &[(&str, &str)]) -> Result<SaslSettings, String> {
        let fixed = [("listeners", "CLIENT://:9092"), ("listener.security.protocol.map", "CLIENT:SASL_PLAINTEXT")];
        let set = fixed.iter().chain(set).map(|(key, text)| ((*key).to_owned(), (*text).to_owned())).collect();
        let arguments = Arguments { set, ..Arguments::default() };
        let machine = Machine {
            host_name: "box".to_owned(),
            memory_bytes: 1 << 30,
            bitnami_volume: false,
            is_image: false,
            volumes: Default::default(),
        };
        let read_file = |_: &std::path::Path| Err(std::io::ErrorKind::NotFound.into());
        let outside = Outside { variable: &|_| None, read_file: &read_file };
        let loaded = ServerConfig::from_sources(&arguments, None, Environment::default(), &machine, &outside);
        loaded.map(|loaded| loaded.config.sasl).map_err(|error| error.to_string())
    }

    const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required ";

    #[test]
    fn users_come_from_the_login_configuration_of_the_mechanism() {
        let of_mechanism = format!("{PLAIN} username=\"b\" password=\"x\" user_alice=\"a1\" user_bob=\"b1\";");
        let of_all = format!("{PLAIN} user_carol=\"c1\";");
        for (key, text, users) in [
            ("listener.name.client.plain.sasl.jaas.config", &of_mechanism, &["alice", "bob"][..]),
            ("listener.name.CLIENT.PLAIN.sasl.jaas.config", &of_mechanism, &["alice", "bob"]),
            ("listener.name.client.sasl.jaas.config", &of_all, &["carol"]),
            ("sasl.jaas.config", &of_all, &["carol"]),
        ] {
            let sasl = load(&[("sasl.enabled.mechanisms", "SCRAM-SHA-512, PLAIN"), (key, text)]).unwrap();
            let listener = &sasl.listeners["CLIENT"];
            let names: Vec<_> = listener.mechanisms.iter().map(|settings| settings.mechanism.name()).collect();
            assert_eq!(names, ["SCRAM-SHA-512", "PLAIN"]);
            let plain = listener.mechanism(Mechanism::Plain).unwrap();
            assert_eq!(plain.users.keys().collect::<Vec<_>>(), users, "{key}");
            assert!(!format!("{sasl:?}").contains("a1"));
        }
    }

    #[test]
    fn the_key_of_a_listener_goes_before_the_key_of_all() {
        let sasl = load(&[
            ("sasl.enabled.mechanisms", "GSSAPI"),
            ("listener.name.client.sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256"),
            ("connections.max.reauth.ms", "7000"),
            ("listener.name.client.plain.connections.max.reauth.ms", "0"),
        ])
        .unwrap();
        let listener = &sasl.listeners["CLIENT"];
        assert_eq!(listener.mechanism(Mechanism::Plain).unwrap().session_max, None);
        assert_eq!(listener.mechanisms[1].session_max, Some(Duration::from_secs(7)));
        assert_eq!((sasl.failure_delay, sasl.receive_bytes_max), (Duration::from_millis(100), 524_288));
    }

    #[test]
    fn what_cannot_be_honoured_is_refused_and_no_secret_is_shown() {
        let open = format!("{PLAIN} user_alice=\"hunter2;");
        let nobody = format!("{PLAIN} user_=\"hunter2\";");
        let kerberos = "com.sun.security.auth.module.Krb5LoginModule required;";
        let scram = "org.apache.kafka.common.security.scram.ScramLoginModule required;";
        let plain = ("sasl.enabled.mechanisms", "PLAIN");
        let jaas = "listener.name.client.plain.sasl.jaas.config";
        let tokens = ("sasl.enabled.mechanisms", "OAUTHBEARER");
        let keys = ("sasl.oauthbearer.jwks.endpoint.url", "file:///keys.json");
        for (set, part) in [
            (&[][..], "no user is declared and no mechanism is chosen"),
            (
                &[("sasl.enabled.mechanisms", "GSSAPI")],
                "is not supported; the supported mechanisms are PLAIN, SCRAM-SHA-256",
            ),
            (&[("sasl.enabled.mechanisms", "PLAIN,NTLM")], "NTLM is not a SASL mechanism"),
            (&[("sasl.enabled.mechanisms", "PLAIN,plain")], "plain is not a SASL mechanism"),
            (&[plain, ("listener.name.clinet.plain.sasl.jaas.config", &nobody)], "there is no listener of this name"),
            (&[plain, (jaas, &open)], "[hidden] (--set): a quotation mark after user_alice is not closed"),
            (&[plain, (jaas, &nobody)], "option user_ has no user or no password"),
            (&[plain, (jaas, kerberos)], "Kerberos is not supported"),
            (&[plain, (jaas, scram)], "which is not for PLAIN"),
            (&[plain, ("sasl.mechanism.inter.broker.protocol", "SCRAM-SHA-512")], "does not enable this mechanism"),
            (&[tokens], "sasl.oauthbearer.jwks.endpoint.url is not set"),
            (&[tokens, ("sasl.oauthbearer.jwks.endpoint.url", "ftp://x")], "give an https://"),
            (&[tokens, keys], "sasl.oauthbearer.expected.audience is not set"),
            (
                &[tokens, keys, ("sasl.oauthbearer.expected.audience", "kafka")],
                "sasl.oauthbearer.expected.issuer is not",
            ),
        ] {
            let problem = load(set).unwrap_err();
            assert!(problem.contains(part) && !problem.contains("hunter2"), "{problem}");
        }
    }

    #[test]
    fn unsigned_tokens_are_refused_with_one_line() {
        let module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required";
        let jaas = "listener.name.client.oauthbearer.sasl.jaas.config";
        let url = ("sasl.oauthbearer.jwks.endpoint.url", "file:///keys.json");
        let audience = ("sasl.oauthbearer.expected.audience", "kafka");
        let issuer = ("sasl.oauthbearer.allow.unverified.issuer", "true");
        let set = |text| [("sasl.enabled.mechanisms", "OAUTHBEARER"), url, audience, issuer, (jaas, text)];
        let unsecured = format!("{module} unsecuredLoginStringClaim_sub=\"admin\";");
        assert!(load(&set(&unsecured)).unwrap_err().contains("unsigned tokens"));
        let sasl = load(&set(&format!("{module};"))).unwrap();
        let bearer = sasl.listeners["CLIENT"].bearer.as_ref().unwrap();
        assert_eq!((bearer.policy.user_claim.as_str(), bearer.policy.clock_skew_seconds), ("sub", 30));
    }
}
