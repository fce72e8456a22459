//! Placeholders in values of a configuration, filled in as Apache Kafka does it (KIP-297, KIP-421): `${env:ADMIN_PASSWORD}`,
//! `${file:/etc/secrets.properties:password}`, `${directory:/run/secrets:password}`.
//!
//! - `config.providers` lists providers, `config.providers.NAME.class` is one of Kafka's three classes, and
//!   `config.providers.NAME.param.*` narrows what may be read.
//! - What was filled in is not looked at again.
//! - Kafka leaves a placeholder that nobody fills in where it is, and it becomes the password. Here it is an error.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use regex::Regex;

use crate::properties;

/// The key that lists the providers, and how the keys of each begin.
pub const PROVIDERS: &str = "config.providers";
const PACKAGE: &str = "org.apache.kafka.common.config.provider.";

/// What providers may look at.
#[derive(Clone, Copy)]
pub struct Outside<'a> {
    /// A variable of the environment; none if it is not set.
    pub variable: &'a dyn Fn(&str) -> Option<String>,
    /// The text of a file.
    pub read_file: &'a dyn Fn(&Path) -> io::Result<String>,
}

impl std::fmt::Debug for Outside<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the environment and files")
    }
}

/// Those who fill in placeholders, by their names.
#[derive(Debug)]
pub struct Providers<'a> {
    by_name: BTreeMap<String, Result<Provider, String>>,
    outside: Outside<'a>,
}

/// One of Kafka's three classes, with what its parameters allow.
#[derive(Debug)]
enum Provider {
    Environment { allowed: Option<Regex> },
    File { allowed: Option<Vec<PathBuf>> },
    Directory { allowed: Option<Vec<PathBuf>> },
}

impl<'a> Providers<'a> {
    /// The providers that a configuration names; `value` gives what it says of a key. One that cannot be used is an error for who uses it.
    pub fn new<'v>(value: impl Fn(&str) -> Option<&'v str>, outside: Outside<'a>) -> Providers<'a> {
        let names = value(PROVIDERS).unwrap_or_default().split(',').map(str::trim).filter(|name| !name.is_empty());
        let by_name = names.map(|name| (name.to_owned(), Provider::new(name, &value))).collect();
        Providers { by_name, outside }
    }

    /// The text with every placeholder filled in.
    ///
    /// # Errors
    /// For a placeholder that nobody fills in: which one and what is missing. Nothing that was filled in is in it.
    pub fn fill<'t>(&self, text: &'t str) -> Result<Cow<'t, str>, String> {
        let mut filled = String::new();
        let mut rest = text;
        while let Some((before, placeholder, after)) = next(rest) {
            filled.push_str(before);
            filled.push_str(&self.value(&placeholder)?);
            rest = after;
        }
        if rest.len() == text.len() {
            return Ok(Cow::Borrowed(text));
        }
        filled.push_str(rest);
        Ok(Cow::Owned(filled))
    }

    fn value(&self, placeholder: &Placeholder<'_>) -> Result<String, String> {
        let Placeholder { provider: name, path, key } = *placeholder;
        let shown = format!("no config provider resolves its placeholder {placeholder}");
        let provider = match self.by_name.get(name) {
            Some(Ok(provider)) => provider,
            Some(Err(problem)) => return Err(format!("{shown}: {problem}")),
            None => {
                let class = class_of(name);
                return Err(format!(
                    "{shown}: add '{name}' to {PROVIDERS}, and {PROVIDERS}.{name}.class={PACKAGE}{class}; or write the value itself"
                ));
            }
        };
        provider.value(path, key, self.outside).map_err(|problem| format!("{shown}: {problem}"))
    }
}

/// The class that a name lets one think of.
fn class_of(name: &str) -> &'static str {
    match name {
        "file" => "FileConfigProvider",
        "dir" | "directory" => "DirectoryConfigProvider",
        _ => "EnvVarConfigProvider",
    }
}

impl Provider {
    fn new<'v>(name: &str, value: &impl Fn(&str) -> Option<&'v str>) -> Result<Provider, String> {
        let key = format!("{PROVIDERS}.{name}.class");
        let class = value(&key).unwrap_or_default().trim();
        let parameter = |parameter: &str| value(&format!("{PROVIDERS}.{name}.param.{parameter}"));
        match class.strip_prefix(PACKAGE) {
            Some("EnvVarConfigProvider") => {
                let pattern = parameter("allowlist.pattern").map(Regex::new).transpose();
                let allowed = pattern
                    .map_err(|_| format!("{PROVIDERS}.{name}.param.allowlist.pattern is not a regular expression"))?;
                Ok(Provider::Environment { allowed })
            }
            Some("FileConfigProvider") => Ok(Provider::File { allowed: allowed_paths(parameter("allowed.paths"))? }),
            Some("DirectoryConfigProvider") => {
                Ok(Provider::Directory { allowed: allowed_paths(parameter("allowed.paths"))? })
            }
            _ if class.is_empty() => Err(format!("{key} is not set; write {key}={PACKAGE}{}", class_of(name))),
            _ => Err(format!(
                "{key}={class} is a Java class, which cannot be loaded; supported are EnvVarConfigProvider, \
                 FileConfigProvider and DirectoryConfigProvider of {}",
                PACKAGE.trim_end_matches('.')
            )),
        }
    }

    fn value(&self, path: &str, key: &str, outside: Outside<'_>) -> Result<String, String> {
        match self {
            Provider::Environment { .. } if !path.is_empty() => {
                Err("an environment variable has no path; write ${NAME:VARIABLE}".to_owned())
            }
            Provider::Environment { allowed: Some(allowed) } if !allowed.is_match(key) => {
                Err(format!("param.allowlist.pattern does not allow the environment variable {key}"))
            }
            Provider::Environment { .. } => {
                (outside.variable)(key).ok_or_else(|| format!("environment variable {key} is not set"))
            }
            Provider::File { allowed } => {
                let text = read(Path::new(path), allowed.as_deref(), outside)?;
                let found = properties::parse(&text)
                    .map_err(|error| format!("{path} line {}: {}", error.line, error.problem))?
                    .into_iter()
                    .rfind(|property| property.key == key);
                found.map(|property| property.value).ok_or_else(|| format!("{path} has no key {key}"))
            }
            Provider::Directory { allowed } => {
                if key.is_empty() || key.contains('/') {
                    return Err("it must name a file of the directory: ${NAME:DIRECTORY:FILE}".to_owned());
                }
                read(&Path::new(path).join(key), allowed.as_deref(), outside)
            }
        }
    }
}

fn read(path: &Path, allowed: Option<&[PathBuf]>, outside: Outside<'_>) -> Result<String, String> {
    let unreadable = |error: io::Error| format!("cannot read {}: {error}", path.display());
    if let Some(allowed) = allowed {
        let real = fs::canonicalize(path).map_err(unreadable)?;
        if !allowed.iter().any(|allowed| real.starts_with(allowed)) {
            return Err(format!("param.allowed.paths does not allow {}", path.display()));
        }
    }
    (outside.read_file)(path).map_err(unreadable)
}

/// `allowed.paths`: absolute paths that exist, without the links on the way to them.
fn allowed_paths(text: Option<&str>) -> Result<Option<Vec<PathBuf>>, String> {
    let Some(text) = text.filter(|text| !text.trim().is_empty()) else { return Ok(None) };
    let mut paths = Vec::new();
    for path in text.split(',').map(str::trim) {
        let real = fs::canonicalize(path).ok().filter(|_| path.starts_with('/'));
        paths.push(real.ok_or_else(|| format!("'{path}' of param.allowed.paths is not an existing absolute path"))?);
    }
    Ok(Some(paths))
}

/// `${provider:key}` or `${provider:path:key}`.
#[derive(Clone, Copy)]
struct Placeholder<'t> {
    provider: &'t str,
    path: &'t str,
    key: &'t str,
}

impl std::fmt::Display for Placeholder<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Placeholder { provider, path, key } = self;
        let path_end = if path.is_empty() { "" } else { ":" };
        write!(f, "${{{provider}:{path}{path_end}{key}}}")
    }
}

/// The first placeholder, with the text before and after it.
fn next(text: &str) -> Option<(&str, Placeholder<'_>, &str)> {
    let mut from = 0;
    loop {
        let start = from + text.get(from..)?.find("${")?;
        let inner = text.get(start + 2..)?;
        let inner = &inner[..inner.find('}')?];
        if let Some((provider, rest)) = inner.split_once(':') {
            let (path, key) = rest.split_once(':').unwrap_or(("", rest));
            let after = &text[start + 2 + inner.len() + 1..];
            return Some((&text[..start], Placeholder { provider, path, key }, after));
        }
        from = start + 2;
    }
}

/// The placeholder because of which a text is no secret: one that was to be filled in anywhere in it (`${env:NAME}`), or the whole
/// text (`${NAME}`, as templates have it). Everybody who has seen the template would know it.
pub fn left_over(secret: &str) -> Option<&str> {
    if let Some((before, _, after)) = next(secret) {
        return Some(&secret[before.len()..secret.len() - after.len()]);
    }
    let name = secret.trim().strip_prefix("${")?.strip_suffix('}')?;
    let is_name = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    is_name.then(|| secret.trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAIRS: &[(&str, &str)] = &[
        ("config.providers", "env, file,directory,some,vault,bare"),
        ("config.providers.env.class", "org.apache.kafka.common.config.provider.EnvVarConfigProvider"),
        ("config.providers.some.class", "org.apache.kafka.common.config.provider.EnvVarConfigProvider"),
        ("config.providers.some.param.allowlist.pattern", "^KAFKA_"),
        ("config.providers.file.class", "org.apache.kafka.common.config.provider.FileConfigProvider"),
        ("config.providers.directory.class", "org.apache.kafka.common.config.provider.DirectoryConfigProvider"),
        ("config.providers.vault.class", "com.example.VaultConfigProvider"),
    ];

    fn fill(text: &str) -> Result<String, String> {
        let variable = |name: &str| (name == "A").then(|| "${env:B} $1".to_owned());
        let read_file = |path: &Path| match path.to_str() {
            Some("/etc/secrets") => Ok("key=one\nkey=two \\\n three\n".to_owned()),
            Some("/run/secrets/word") => Ok("hunter2\n".to_owned()),
            _ => Err(io::ErrorKind::NotFound.into()),
        };
        let value = |key: &str| PAIRS.iter().find(|(known, _)| *known == key).map(|(_, text)| *text);
        let outside = Outside { variable: &variable, read_file: &read_file };
        Providers::new(value, outside).fill(text).map(Cow::into_owned)
    }

    #[test]
    fn kafkas_three_providers_fill_in_placeholders_once() {
        for (text, expected) in [
            ("no placeholder: ${A} $ { } ${", "no placeholder: ${A} $ { } ${"),
            ("a ${env:A}, ${env:A}", "a ${env:B} $1, ${env:B} $1"),
            ("user_a=\"${file:/etc/secrets:key}\";", "user_a=\"two three\";"),
            ("${directory:/run/secrets:word}", "hunter2\n"),
        ] {
            assert_eq!(fill(text).as_deref(), Ok(expected), "{text}");
        }
    }

    #[test]
    fn a_placeholder_that_nobody_fills_in_is_an_error_that_says_what_is_missing() {
        for (text, part) in [
            ("${env:B}", "no config provider resolves its placeholder ${env:B}: environment variable B is not set"),
            ("x${env:/p:A}", "an environment variable has no path"),
            ("${some:A}", "param.allowlist.pattern does not allow the environment variable A"),
            ("${file:/etc/secrets:other}", "/etc/secrets has no key other"),
            ("${file:/etc/nothing:key}", "cannot read /etc/nothing"),
            ("${directory:/run/secrets:../word}", "it must name a file of the directory"),
            ("${vault:a:b}", "config.providers.vault.class=com.example.VaultConfigProvider is a Java class"),
            ("${bare:A}", "config.providers.bare.class is not set; write config.providers.bare.class=org.apache"),
            (
                "${dir:/a:b}",
                "add 'dir' to config.providers, and config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider",
            ),
        ] {
            let problem = fill(text).expect_err(text);
            assert!(problem.contains(part), "{problem}");
        }
    }

    #[test]
    fn only_allowed_paths_are_read() {
        let directory = std::env::temp_dir().join(format!("hanzo-placeholders-{}", std::process::id()));
        let allowed = directory.join("allowed");
        fs::create_dir_all(&allowed).expect("creates");
        fs::write(allowed.join("word"), "yes").expect("writes");
        fs::write(directory.join("word"), "no").expect("writes");
        let allowed = allowed.to_str().expect("text").to_owned();
        let value = |key: &str| match key {
            "config.providers" => Some("d"),
            "config.providers.d.class" => Some("org.apache.kafka.common.config.provider.DirectoryConfigProvider"),
            "config.providers.d.param.allowed.paths" => Some(allowed.as_str()),
            _ => None,
        };
        let read_file = |path: &Path| fs::read_to_string(path);
        let providers = Providers::new(value, Outside { variable: &|_| None, read_file: &read_file });
        assert_eq!(providers.fill(&format!("${{d:{allowed}:word}}")).as_deref(), Ok("yes"));
        let problem = providers.fill(&format!("${{d:{allowed}/..:word}}")).expect_err("refused");
        assert!(problem.contains("param.allowed.paths does not allow"), "{problem}");
        fs::remove_dir_all(&directory).expect("removes");
    }

    #[test]
    fn a_template_is_no_secret() {
        for (text, expected) in [
            ("${env:ADMIN_PW}", Some("${env:ADMIN_PW}")),
            ("x${a:b}y", Some("${a:b}")),
            (" ${ADMIN_PW}\n", Some("${ADMIN_PW}")),
            ("x${ADMIN_PW}", None),
            ("${}", None),
            ("${a b}", None),
            ("hunter2", None),
        ] {
            assert_eq!(left_over(text), expected, "{text}");
        }
    }
}
