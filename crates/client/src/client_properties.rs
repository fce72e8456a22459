//! Kafka's `client.properties`, for `--command-config` and for the source of a mirror. Errors are one line that names the file.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use crate::placeholders::{Outside, Providers};
use crate::{ClientConfig, Security, librdkafka, parse_bootstrap, properties, text_file};

/// How long an operation may take if nothing else is configured.
pub const TIMEOUT: Duration = Duration::from_secs(10);

/// What a file of client properties says.
#[derive(Clone, Debug, Default)]
pub struct ClientProperties {
    pub bootstrap_servers: Option<String>,
    pub client_id: Option<String>,
    pub timeout: Option<Duration>,
    pub request_timeout: Option<Duration>,
    pub security: Security,
}

impl ClientProperties {
    /// Reads a file; security that it asks for and that cannot be had is an error.
    pub fn load(path: &Path) -> Result<ClientProperties, String> {
        let properties = read_properties(path)?;
        ClientProperties::of(&properties).map_err(|reason| format!("{}: {reason}", path.display()))
    }

    /// What properties say of a client; the reason if they cannot be honoured.
    pub fn of(properties: &BTreeMap<String, String>) -> Result<ClientProperties, String> {
        let properties = &filled(properties, &["security.", "sasl.", "ssl."])?;
        let millis = |key: &str| match properties.get(key) {
            None => Ok(None),
            Some(value) => match value.trim().parse() {
                Ok(millis) => Ok(Some(Duration::from_millis(millis))),
                Err(_) => Err(format!("{key}={value} is not a number of milliseconds")),
            },
        };

        // Such a key is the likely cause of any other error.
        let miscased = miscased_keys(properties);
        let with_cause = |error: String| miscased.iter().fold(error, |error, cause| format!("{error}; {cause}"));
        let mut security = Security::from_properties(&librdkafka::to_java(properties).map_err(with_cause)?)
            .map_err(|error| format!("{}: {}", librdkafka::written_as(properties, &error.key), error.problem))
            .map_err(with_cause)?;
        security.warnings.extend(miscased);
        if security.tls.is_some() {
            security.warnings.extend(librdkafka::verification_warning(properties));
        }

        Ok(ClientProperties {
            bootstrap_servers: bootstrap_servers(properties),
            client_id: properties.get("client.id").cloned(),
            timeout: millis("default.api.timeout.ms")?,
            request_timeout: millis("request.timeout.ms")?,
            security,
        })
    }

    /// The configuration of a client of these servers. A `timeout` overrides that of the properties.
    pub fn into_config(self, bootstrap: Vec<String>, timeout: Option<Duration>) -> ClientConfig {
        let mut config = ClientConfig::new(bootstrap, timeout.or(self.timeout).unwrap_or(TIMEOUT));
        // An explicit timeout also limits a single slow response.
        config.request_timeout = self.request_timeout.or(timeout).unwrap_or(config.request_timeout);
        config.client_id = self.client_id.unwrap_or(config.client_id);
        config.security = self.security;
        config
    }
}

/// A warning for each key that would have an effect in lower case.
fn miscased_keys(properties: &BTreeMap<String, String>) -> Vec<String> {
    const PREFIXES: [&str; 8] = [
        "bootstrap.",
        "metadata.broker.",
        "client.id",
        "default.api.",
        "request.timeout.",
        "security.",
        "sasl.",
        "ssl.",
    ];

    let mut warnings = Vec::new();
    for key in properties.keys() {
        let lower = key.to_ascii_lowercase();
        if lower != *key && PREFIXES.iter().any(|prefix| lower.starts_with(prefix)) {
            let [key, lower] = [key, &lower].map(|text| text.escape_debug());
            warnings.push(format!("the key {key} is not understood, because keys are in lower case: write {lower}"));
        }
    }
    warnings
}

/// `bootstrap.servers`, or librdkafka's other name for it.
pub fn bootstrap_servers(properties: &BTreeMap<String, String>) -> Option<String> {
    let servers = properties.get("bootstrap.servers").or_else(|| properties.get("metadata.broker.list"))?;
    let protocol = properties.get("security.protocol").map_or("PLAINTEXT", |protocol| protocol.trim());

    // An address may repeat the protocol, as in SASL_SSL://host:9093. Any other scheme stays, and is refused later.
    let addresses = servers.split(',').map(|address| match address.trim().split_once("://") {
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case(protocol) => rest,
        _ => address,
    });
    Some(addresses.collect::<Vec<_>>().join(","))
}

/// The client configuration in a properties file, which must have `bootstrap.servers`.
pub fn config_of_file(path: &Path, default_client_id: &str) -> Result<ClientConfig, String> {
    let mut properties = ClientProperties::load(path)?;
    properties.client_id.get_or_insert_with(|| default_client_id.to_owned());
    let servers =
        properties.bootstrap_servers.take().ok_or_else(|| format!("{} has no bootstrap.servers", path.display()))?;
    let bootstrap = parse_bootstrap(&servers).map_err(|error| format!("bootstrap.servers: {error}"))?;
    Ok(properties.into_config(bootstrap, None))
}

/// The properties with what the file's `config.providers` fill in, as in Java. Those that begin as `needed` says have to be
/// filled in.
pub fn filled(properties: &BTreeMap<String, String>, needed: &[&str]) -> Result<BTreeMap<String, String>, String> {
    let variable = |name: &str| std::env::var(name).ok();
    let outside = Outside { variable: &variable, read_file: &text_file::read };
    let providers = Providers::new(|key| properties.get(key).map(String::as_str), outside);
    let mut filled = BTreeMap::new();
    for (key, value) in properties {
        let text = match providers.fill(value) {
            Ok(text) => text.into_owned(),
            Err(problem) if needed.iter().any(|start| key.starts_with(start)) => {
                return Err(format!("{key}: {problem}"));
            }
            // Nobody relies on a key that is for another program.
            Err(_) => value.clone(),
        };
        filled.insert(key.clone(), text);
    }
    Ok(filled)
}

/// The pairs of a file of Java properties.
pub fn read_properties(path: &Path) -> Result<BTreeMap<String, String>, String> {
    let bytes = std::fs::read(path).map_err(|error| format!("reading {}: {error}", path.display()))?;
    properties::decode(&bytes)
        .map_err(|error| error.to_string())
        .and_then(|text| pairs(&text))
        .map_err(|reason| format!("{}: {reason}", path.display()))
}

fn pairs(text: &str) -> Result<BTreeMap<String, String>, String> {
    let properties = properties::parse(&librdkafka::escape_credentials(text))
        .map_err(|error| format!("line {}: {}", error.line, error.problem))?;
    Ok(properties.into_iter().map(|property| (property.key, property.value)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<ClientProperties, String> {
        pairs(text).and_then(|properties| ClientProperties::of(&properties))
    }

    #[test]
    fn kafkas_own_files_are_read() {
        let text =
            "# comment\n! another\n client.id : me\nrequest.timeout.ms=30\\\n 000\nsecurity.protocol=PLAINTEXT\n";
        let read = parse(text).expect("valid");
        assert_eq!(read.client_id.as_deref(), Some("me"));
        assert_eq!(read.request_timeout, Some(Duration::from_secs(30)));
        assert_eq!(read.timeout, None);
    }

    fn refusal(text: &str) -> String {
        parse(text).map(|_| ()).expect_err("refused")
    }

    #[test]
    fn security_that_cannot_be_had_is_refused() {
        for protocol in ["plain", "TLS", "SASL"] {
            assert!(refusal(&format!("security.protocol={protocol}")).contains("is none of"), "{protocol}");
        }
        for key in ["ssl.engine.factory.class", "sasl.client.callback.handler.class", "ssl.trustore.location"] {
            let expected = format!("{key}: this security key is not supported; remove or correct it");
            assert_eq!(refusal(&format!("{key}=x")), expected);
        }
        assert!(refusal("security.protocol=SSL\nssl.truststore.location=/nowhere/ca.pem").contains("cannot read"));
        assert!(refusal("request.timeout.ms=soon").contains("milliseconds"));
    }

    #[test]
    fn sasl_is_read_and_its_mistakes_are_named_without_the_password() {
        let sasl = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config=";
        let scram = "org.apache.kafka.common.security.scram.ScramLoginModule required \\\n username=\"a\" password=\"hunter2\";";
        let read = parse(&format!("{sasl}{scram}")).expect("valid");
        assert_eq!(read.security.protocol(), "SASL_PLAINTEXT");
        assert!(read.security.warnings.is_empty());
        assert!(!format!("{read:?}").contains("hunter2"));
        for (text, problem) in [
            (
                "security.protocol=SASL_PLAINTEXT".to_owned(),
                "sasl.mechanism: it is missing, and Kafka's default GSSAPI",
            ),
            (sasl.to_owned(), "sasl.jaas.config: it is missing: write sasl.jaas.config=org.apache"),
            (
                format!("{sasl}a.ScramLoginModule required username=a password=\"hunter2\""),
                "does not end with a semicolon",
            ),
            (format!("{sasl}a.ScramLoginModule required password=\"hunter2\";"), "there is no username"),
            (
                format!("{sasl}a.Krb5LoginModule required password=\"hunter2\";"),
                "Krb5LoginModule is not a login module for",
            ),
            ("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=GSSAPI".to_owned(), "'GSSAPI' is not supported"),
            ("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER".to_owned(), "no token is configured"),
        ] {
            let found = refusal(&text);
            assert!(found.contains(problem), "{found}");
            assert!(!found.contains("hunter2"), "{found}");
        }
    }

    #[test]
    fn keys_that_only_a_jvm_or_a_broker_obeys_are_passed_over() {
        let text = "ssl.client.auth=required\nssl.provider=x\nsasl.kerberos.service.name=kafka\nsasl.login.refresh.window.factor=0.8\n\
                    sasl.login.callback.handler.class=\
                    org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler\nacks=all\n";
        assert!(parse(text).is_ok());
        assert!(refusal("sasl.login.callback.handler.class=com.example.Mine").contains("is not supported"));
    }

    #[test]
    fn a_placeholder_is_filled_in_or_refused_and_never_the_password() {
        let login = |password: &str| {
            format!(
                "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\n\
                 sasl.jaas.config=a.ScramLoginModule required username=a password=\"{password}\";\nother=${{x:y}}\n"
            )
        };
        let problem = refusal(&login("${env:CARGO_PKG_NAME}"));
        assert!(
            problem.starts_with("sasl.jaas.config: no config provider resolves its placeholder ${env:CARGO"),
            "{problem}"
        );
        assert!(refusal(&login("${ADMIN_PW}")).contains("the password is still the placeholder ${ADMIN_PW}"));
        let provider = "config.providers=env\n\
                        config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n";
        assert!(refusal(&format!("{provider}{}", login("${env:}"))).contains("environment variable  is not set"));
        // The tests' own environment has it.
        assert!(parse(&format!("{provider}{}", login("${env:PATH}"))).is_ok());
    }

    #[test]
    fn a_password_in_the_clear_is_warned_of() {
        let text = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
                    sasl.jaas.config=a.PlainLoginModule required username=a password=b;";
        let read = parse(text).expect("valid");
        assert_eq!(read.security.warnings.len(), 1);
    }
}
