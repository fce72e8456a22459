//! Users of `credentials` with a password: they log in by SCRAM. What a cluster keeps of a password tells nobody whether it is the same.
//!
//! A user that the brokers declare gets no credential, because that would override later changes of its password.

use std::num::NonZeroU32;

use stream_catalog::{Credential, PasswordSource};
use stream_client::placeholders::left_over;
use stream_client::{Client, ScramUser, text_file};
use stream_security::Secret;
use stream_security::sasl::scram::{ITERATIONS_MIN, ScramMechanism};
use stream_types::ErrorCode;

use super::change::{Action, Change, Difference};
use super::file;
use super::kind::{Comparison, Context, Kind, Work};
use super::needed;
use crate::error::{CliError, Tried};

/// Most bytes of a file with a password.
const PASSWORD_BYTES_MAX: u64 = 64 * 1024;

const SAME_PASSWORD: &str =
    "1 user already has a password, which cannot be compared with the declared one; --set-passwords resets it";

/// What is done to a user.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum UserWork {
    /// The password, or why there is none.
    Set {
        password: Result<Secret, String>,
        mechanisms: Vec<ScramMechanism>,
    },
    Delete,
}

pub(super) async fn compare(context: &Context<'_>) -> Result<Comparison, CliError> {
    let found = context.client.scram_users(None).await.tried(|| "reading users".to_owned())?;
    let password = |credential: &Credential, source: &PasswordSource| {
        password(context, source).map_err(|problem| {
            let place = format!("{} {}", context.path.display(), credential.at);
            format!("{place}: user {} has no password: {problem}", credential.username)
        })
    };
    let own_user = context.client.username();
    let on_brokers =
        context.client.declared_users().await.tried(|| "reading the brokers' declared users".to_owned())?;
    let (mut credentials, mut skipped) = (context.catalog.credentials.clone(), Vec::new());
    for credential in credentials.iter_mut().filter(|credential| on_brokers.contains(&credential.username)) {
        skipped.extend(credential.password.take().map(|_| credential.username.clone()));
    }
    let mut comparison = differences(&credentials, &found, context.wishes.set_passwords, own_user.as_deref(), password);

    if comparison.changes.iter().any(|change| change.is_undeclared) {
        let of_nodes = needed::users(context, &mut comparison.notes).await?;
        for kept in comparison.changes.extract_if(.., |change| change.is_undeclared && of_nodes.contains(&change.name))
        {
            comparison.notes.push(format!(
                "user {} is not declared, and is kept because it has ClusterAction, as nodes do",
                kept.name
            ));
        }
    }

    if !skipped.is_empty() {
        let users = skipped.join(", ");
        comparison.notes.push(format!("no password is stored for users that the brokers declare themselves: {users}"));
    }
    Ok(comparison)
}

fn differences(
    declared: &[Credential],
    found: &[ScramUser],
    set_passwords: bool,
    own_user: Option<&str>,
    password: impl Fn(&Credential, &PasswordSource) -> Result<Secret, String>,
) -> Comparison {
    let mut comparison = Comparison::default();
    let mut not_compared = 0;
    for credential in declared {
        let Some(source) = &credential.password else { continue };
        let user = found.iter().find(|user| user.name == credential.username);
        let has = |mechanism: &ScramMechanism| {
            user.is_some_and(|user| user.credentials.iter().any(|(name, _)| name == mechanism.name()))
        };
        let mechanisms: Vec<ScramMechanism> =
            ScramMechanism::ALL.iter().copied().filter(|mechanism| set_passwords || !has(mechanism)).collect();
        if mechanisms.is_empty() {
            not_compared += 1;
            continue;
        }
        let password = password(credential, source);
        comparison.notes.extend(password.as_ref().err().cloned());
        let action = if user.is_some() { Action::Alter } else { Action::Create };
        let names: Vec<&str> = mechanisms.iter().map(|mechanism| mechanism.name()).collect();
        let difference = Difference::new("password for", None::<&str>, Some(names.join(" and ")));
        let work = Work::User(UserWork::Set { password, mechanisms });
        let mut change = Change::new(Kind::Users, action, &credential.username, work);
        change.differences.push(difference);
        comparison.changes.push(change);
    }
    match not_compared {
        0 => {}
        1 => comparison.notes.push(SAME_PASSWORD.to_owned()),
        count => comparison.notes.push(format!(
            "{count} users already have passwords, which cannot be compared with the declared ones; --set-passwords resets them"
        )),
    }
    for user in found.iter().filter(|user| declared.iter().all(|credential| credential.username != user.name)) {
        if own_user == Some(&user.name) {
            comparison.notes.push(format!(
                "user {} is not declared, and is kept because this command authenticates as it",
                user.name
            ));
            continue;
        }
        let mut change = Change::new(Kind::Users, Action::Delete, &user.name, Work::User(UserWork::Delete));
        change.dangers.push("they can no longer authenticate with SCRAM".to_owned());
        change.is_undeclared = true;
        comparison.changes.push(change);
    }
    comparison
}

/// The password as a broker with the same file reads it.
fn password(context: &Context<'_>, source: &PasswordSource) -> Result<Secret, String> {
    let (text, place) = match source {
        PasswordSource::Environment(name) => {
            let text = std::env::var(name).map_err(|_| format!("the environment variable {name} is not set"))?;
            (text, format!("the environment variable {name}"))
        }
        PasswordSource::File(name) => {
            let path = file::beside(context.path, name);
            let text = text_file::read_at_most(&path, PASSWORD_BYTES_MAX);
            (text.map_err(|error| format!("reading {}: {error}", path.display()))?, path.display().to_string())
        }
    };
    let text = text.strip_suffix('\n').unwrap_or(&text);
    let text = text.strip_suffix('\r').unwrap_or(text);
    match left_over(text) {
        _ if text.is_empty() => Err(format!("{place} is empty")),
        Some(placeholder) => Err(format!("{place} is still the placeholder {placeholder}")),
        None => Ok(Secret::new(text.to_owned())),
    }
}

impl UserWork {
    pub(super) fn check(&self) -> Result<(), CliError> {
        match self {
            UserWork::Set { password: Err(problem), .. } => Err(CliError::usage(format!(
                "{problem}; nothing was changed: set it, or leave users out with --only schemas,topics,groups,quotas (and acls, with an authorizer)"
            ))),
            _ => Ok(()),
        }
    }

    pub(super) async fn apply(&self, client: &Client, name: &str) -> Result<(), CliError> {
        match self {
            UserWork::Set { password: Err(problem), .. } => Err(CliError::usage(problem)),
            UserWork::Set { password: Ok(password), mechanisms } => {
                let iterations = NonZeroU32::new(ITERATIONS_MIN).unwrap_or(NonZeroU32::MIN);
                let set = client.set_scram_password(name, mechanisms, password, iterations).await;
                set.tried(|| format!("setting the password of user '{name}'"))
            }
            UserWork::Delete => {
                for mechanism in ScramMechanism::ALL {
                    match client.delete_scram_credential(name, *mechanism).await {
                        Err(error) if error.code() == Some(ErrorCode::ResourceNotFound) => {}
                        deleted => deleted.tried(|| format!("deleting user '{name}'"))?,
                    }
                }
                Ok(())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use stream_catalog::Catalog;

    use super::*;

    fn check(found: &[(&str, &[&str])], set_passwords: bool, expected: &[&str]) {
        let text =
            "credentials: [{username: ada, password_env: A}, {username: eve, password_env: E}, {username: token}]";
        let catalog = Catalog::parse(text).expect("a catalog");
        let user = |(name, mechanisms): &(&str, &[&str])| ScramUser {
            name: (*name).to_owned(),
            credentials: mechanisms.iter().map(|mechanism| ((*mechanism).to_owned(), 4096)).collect(),
        };
        let found: Vec<ScramUser> = found.iter().map(user).collect();
        let password = |_: &Credential, _: &PasswordSource| Ok(Secret::new("hunter2".to_owned()));
        let comparison = differences(&catalog.credentials, &found, set_passwords, Some("admin"), password);
        assert!(!format!("{comparison:?}").contains("hunter2"));
        let first = |change: &Change| change.text().lines().next().unwrap_or_default().to_owned();
        assert_eq!(comparison.changes.iter().map(first).chain(comparison.notes).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn users_are_compared_by_what_can_be_seen() {
        let both: &[&str] = &["SCRAM-SHA-256", "SCRAM-SHA-512"];
        let of_eve = "+ user eve: password for SCRAM-SHA-256 and SCRAM-SHA-512";
        check(&[("ada", both)], false, &[of_eve, SAME_PASSWORD]);
        // Somebody was interrupted between the two.
        check(&[("ada", &both[..1]), ("eve", both)], false, &["~ user ada: password for SCRAM-SHA-512", SAME_PASSWORD]);
        let ada = "~ user ada: password for SCRAM-SHA-256 and SCRAM-SHA-512";
        check(&[("ada", both)], true, &[ada, of_eve]);
        let stays = "user admin is not declared, and is kept because this command authenticates as it";
        let others: &[(&str, &[&str])] = &[("ada", both), ("admin", both), ("eve", both), ("old", both)];
        let two = "2 users already have passwords, which cannot be compared with the declared ones; --set-passwords resets them";
        check(others, false, &["- user old", two, stays]);
    }
}
