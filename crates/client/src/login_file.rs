//! The JAAS file of a JVM, `KAFKA_OPTS=-Djava.security.auth.login.config=FILE`. Kafka's tools log in with its section `KafkaClient`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use stream_security::sasl::jaas;

use crate::text_file;

const FILE_PROPERTY: &str = "java.security.auth.login.config";
const SECTION: &str = "KafkaClient";
const JAAS: &str = "sasl.jaas.config";

/// The file that the options of a JVM name.
pub fn named_in(options: &str) -> Option<PathBuf> {
    let path = system_properties(options).remove(FILE_PROPERTY)?;
    // With a second equals sign it replaces the JVM's own file, which does not matter here.
    let path = path.trim_start_matches('=').trim_matches(['"', '\'']);
    let path = path.strip_prefix("file:").unwrap_or(path);
    (!path.is_empty()).then(|| PathBuf::from(path))
}

/// Sets `sasl.jaas.config` from the file that `options` name, if the properties use SASL and have no login of their own.
///
/// # Errors
/// If the file is needed, and is unreadable, invalid or without a login for clients.
pub fn add_login(properties: &mut BTreeMap<String, String>, options: &str) -> Result<(), String> {
    let text = |key: &str| properties.get(key).map_or("", |value| value.trim());
    let uses_sasl = text("security.protocol").to_ascii_uppercase().starts_with("SASL_");
    let has_login = [JAAS, "sasl.username", "sasl.password"].iter().any(|key| !text(key).is_empty());
    if !uses_sasl || has_login {
        return Ok(());
    }

    let Some(path) = named_in(options) else { return Ok(()) };
    let is_bearer = [text("sasl.mechanism"), text("sasl.mechanisms")].contains(&"OAUTHBEARER");
    let mut module = match client_module(&path, is_bearer) {
        Ok(module) => module,
        // The token comes from other keys, and the file may be a broker's.
        Err(_) if is_bearer => return Ok(()),
        Err(problem) => return Err(format!("cannot use {} named by KAFKA_OPTS: {problem}", path.display())),
    };

    // Java expands system properties in the file.
    for (name, value) in system_properties(options) {
        module = module.replace(&format!("${{{name}}}"), &escape(value));
    }
    properties.insert(JAAS.to_owned(), module);
    Ok(())
}

/// A value as it stands between the quotes of a JAAS option.
pub(crate) fn escape(value: &str) -> String {
    value.replace('\\', "\\\\").replace('"', "\\\"")
}

/// The options `-DNAME=VALUE`. The last one of a name counts.
fn system_properties(options: &str) -> BTreeMap<&str, &str> {
    let words = options.split_whitespace();
    words.filter_map(|word| word.trim_matches(['"', '\'']).strip_prefix("-D")?.split_once('=')).collect()
}

/// Unlike `sasl.jaas.config`, a section may have several modules. The first one with the right kind of credentials counts.
fn client_module(path: &Path, is_bearer: bool) -> Result<String, String> {
    let text = text_file::read(path).map_err(|error| error.to_string())?.replace('\r', "\n");
    let sections = jaas::sections(&text).map_err(|error| error.to_string())?;
    let Some((_, section)) = sections.iter().find(|(name, _)| name == SECTION) else {
        return Err(format!("it has no section {SECTION}; add one, or set {JAAS}"));
    };

    let classes: &[&str] =
        if is_bearer { &["OAuthBearerLoginModule"] } else { &["PlainLoginModule", "ScramLoginModule"] };
    for (module, text) in jaas::parse_with_texts(section).map_err(|error| format!("{SECTION}: {error}"))? {
        if classes.contains(&module.class_name()) {
            return Ok(text.to_owned());
        }
    }
    Err(format!("{SECTION} has no {}", classes.join(" or ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_is_found_among_the_options() {
        for (options, expected) in [
            ("-Xmx1g -Djava.security.auth.login.config=/etc/kafka/jaas.conf -Dx=y", Some("/etc/kafka/jaas.conf")),
            ("-Djava.security.auth.login.config==\"/a b\"", Some("/a")),
            ("'-Djava.security.auth.login.config=file:/a'", Some("/a")),
            ("-Djava.security.krb5.conf=/etc/krb5.conf", None),
            ("", None),
        ] {
            assert_eq!(named_in(options), expected.map(PathBuf::from), "{options}");
        }
    }
}
