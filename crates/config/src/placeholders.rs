//! Placeholders such as `${env:ADMIN_PASSWORD}` in values of every source, filled in by `config.providers`.
//!
//! One that nobody fills in refuses the start: Kafka would take it for the value, and whoever has seen the file would know the
//! password. Keys that nothing here reads keep theirs, which are never asked for.

use std::cell::RefCell;
use std::path::{Path, PathBuf};

use stream_client::placeholders::{self, PROVIDERS, Providers};
use stream_metadata::config_def;
use stream_security::Secret;

use super::declared::{DeclaredUser, Outside};
use super::error::ConfigError;
use super::keys;
use super::reader::invalid;
use super::settings::{Settings, Source};

/// Fills in what the settings and the users of the environment hold. Returns the files with values that every user of the machine
/// can read.
pub(super) fn fill(
    settings: &mut Settings,
    users: &mut [DeclaredUser],
    outside: &Outside<'_>,
) -> Result<Vec<PathBuf>, ConfigError> {
    let open_files = RefCell::new(Vec::new());
    let read_file = |path: &Path| {
        let file = (outside.read_file)(path)?;
        if file.others_read && !open_files.borrow().iter().any(|open| open == path) {
            open_files.borrow_mut().push(path.to_owned());
        }
        Ok(file.text)
    };
    let outside = placeholders::Outside { variable: outside.variable, read_file: &read_file };
    let providers = Providers::new(|key| settings.text(key), outside);
    let mut filled = Vec::new();
    for (key, setting) in settings.iter().filter(|(key, _)| is_read(key)) {
        let text = providers.fill(&setting.text).map_err(|problem| invalid(key, Some(setting), problem))?;
        // A login configuration has several secrets: `sasl` looks at each.
        if stream_security::is_secret_key(key) && !key.ends_with("sasl.jaas.config") && is_template(&text) {
            return Err(invalid(key, Some(setting), TEMPLATE));
        }
        if text != setting.text {
            filled.push((key.to_owned(), text.into_owned(), setting.source.clone()));
        }
    }
    for user in users {
        let text = String::from_utf8_lossy(user.password.as_bytes());
        let text = providers.fill(&text).map_err(|problem| refusal(&user.name, &user.given, problem))?;
        user.password = Secret::new(text.into_owned());
    }
    for (key, text, source) in filled {
        settings.set(key, &text, source);
    }
    Ok(open_files.into_inner())
}

/// What is wrong with a secret that is still a placeholder.
pub(super) const TEMPLATE: &str =
    "a secret is still a placeholder, which is public in the template; replace it with the secret";

/// Whether a secret is a placeholder that nobody filled in.
pub(super) fn is_template(secret: &str) -> bool {
    placeholders::left_over(secret).is_some()
}

/// Refuses users whose password is a placeholder, wherever they were declared.
pub(super) fn check_users(users: &[DeclaredUser]) -> Result<(), ConfigError> {
    let is_template = |user: &&DeclaredUser| is_template(&String::from_utf8_lossy(user.password.as_bytes()));
    match users.iter().find(is_template) {
        Some(user) => Err(refusal(&user.name, &user.given, TEMPLATE.to_owned())),
        None => Ok(()),
    }
}

fn refusal(user: &str, given: &Source, problem: String) -> ConfigError {
    ConfigError::Password { user: user.to_owned(), given: given.clone(), problem }
}

/// Whether something here acts on the value of this key.
fn is_read(key: &str) -> bool {
    !key.starts_with(PROVIDERS) && (keys::is_honoured(key) || config_def::is_security_key(key))
}
