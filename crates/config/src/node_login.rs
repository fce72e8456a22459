//! The SASL mechanism and credentials with which this node authenticates at other nodes.

use stream_security::sasl::jaas::{self, LoginModule};

use super::declared::DeclaredUser;
use super::listener::list;
use super::settings::{Settings, Source};

const JAAS: &str = "sasl.jaas.config";

/// Where the login for one of the two listeners between nodes is configured.
#[derive(Clone, Copy, Debug)]
pub(super) struct NodeLogin<'a> {
    mechanism_key: &'static str,
    /// The user of the Bitnami image's variable.
    user: Option<&'a DeclaredUser>,
}

impl<'a> NodeLogin<'a> {
    pub(super) fn at_brokers(users: &'a [DeclaredUser]) -> Self {
        let user = user_of("KAFKA_INTER_BROKER_USER", users);
        NodeLogin { mechanism_key: "sasl.mechanism.inter.broker.protocol", user }
    }

    pub(super) fn at_controllers(users: &'a [DeclaredUser]) -> Self {
        let user = user_of("KAFKA_CONTROLLER_USER", users);
        NodeLogin { mechanism_key: "sasl.mechanism.controller.protocol", user }
    }

    /// `sasl.mechanism` and `sasl.jaas.config` for the listener whose keys begin with `prefix`. A JAAS configuration that names a user
    /// wins over the variable.
    pub(super) fn resolve<'s>(self, settings: &'s Settings, prefix: &str) -> (&'s str, Option<String>) {
        let find = |key: &str| settings.text(&format!("{prefix}{key}")).or_else(|| settings.text(key));
        let enabled = || list(find("sasl.enabled.mechanisms").unwrap_or_default());
        let mechanism = settings
            .text(self.mechanism_key)
            .filter(|name| *name != "GSSAPI")
            .or_else(|| enabled().find(|name| *name == "PLAIN"))
            .or_else(|| enabled().find(|name| name.starts_with("SCRAM-")))
            .unwrap_or("PLAIN");
        let given = settings.text(&format!("{prefix}{}.{JAAS}", mechanism.to_ascii_lowercase())).or_else(|| find(JAAS));
        let given = given.map(|text| own_module(text, mechanism));
        let of_variable =
            self.user.filter(|_| !given.is_some_and(names_user)).and_then(|user| jaas_of(user, mechanism));
        (mechanism, of_variable.or_else(|| given.map(str::to_owned)))
    }
}

fn user_of<'a>(variable: &str, users: &'a [DeclaredUser]) -> Option<&'a DeclaredUser> {
    users.iter().find(|user| matches!(&user.given, Source::Environment(name) if name == variable))
}

/// A server's configuration may have a module for each mechanism. Kafka logs in with the first password in it, whether that is in a
/// module for PLAIN or for SCRAM. Without a suitable module the text is returned whole, and the client reports what is wrong with it.
fn own_module<'t>(text: &'t str, mechanism: &str) -> &'t str {
    let modules = jaas::parse_with_texts(text).unwrap_or_default();
    let is_suitable = |module: &LoginModule| match mechanism {
        "OAUTHBEARER" => module.class_name() == "OAuthBearerLoginModule",
        _ => module.option("username").is_some(),
    };
    modules.into_iter().find(|(module, _)| is_suitable(module)).map_or(text, |(_, text)| text)
}

fn names_user(text: &str) -> bool {
    jaas::parse(text).is_ok_and(|modules| modules.iter().any(|module| module.option("username").is_some()))
}

/// `None` for a mechanism without passwords.
fn jaas_of(user: &DeclaredUser, mechanism: &str) -> Option<String> {
    let module = match mechanism {
        "PLAIN" => "plain.PlainLoginModule",
        _ if mechanism.starts_with("SCRAM-") => "scram.ScramLoginModule",
        _ => return None,
    };
    let escape = |text: &str| text.replace('\\', r"\\").replace('"', r#"\""#);
    let (name, password) = (escape(&user.name), escape(&String::from_utf8_lossy(user.password.as_bytes())));
    Some(format!(r#"org.apache.kafka.common.security.{module} required username="{name}" password="{password}";"#))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_logs_in_with_one_of_several_modules() {
        let users = "PlainLoginModule required user_app=\"a;b\";";
        let first = " ScramLoginModule required username=\"one\" password=\"1\";";
        let second = " PlainLoginModule required username=\"two\" password=\"2\";";
        let bearer = " OAuthBearerLoginModule required;";
        let text = [users, first, second, bearer].concat();
        assert_eq!(own_module(&text, "SCRAM-SHA-256"), first);
        assert_eq!(own_module(&text, "PLAIN"), first);
        assert_eq!(own_module(&text, "OAUTHBEARER"), bearer);
        assert_eq!(own_module(users, "PLAIN"), users);
    }
}
