//! Users of `credentials` with a password: they log in by SCRAM.
//!
//! Only `--set-passwords` changes the password of a user that exists. The stored one may have replaced a leaked one that the file still has.
//!
//! A user that the brokers declare gets no credential, because that would override later changes of its password.

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use stream_catalog::{Credential, PasswordSource};
use stream_client::placeholders::left_over;
use stream_client::{Client, ScramUser, text_file};
use stream_security::Secret;
use stream_security::acl::Operation;
use stream_security::sasl::scram::{ITERATIONS_MIN, ScramMechanism};
use stream_types::ErrorCode;

use super::change::{Action, Change, Difference};
use super::kind::{Comparison, Context, Kind, Work};
use super::needed;
use crate::error::{CliError, Tried};

/// Most bytes of a file with a password.
const PASSWORD_BYTES_MAX: u64 = 64 * 1024;

const UNREADABLE: &str = "the declared password cannot be read";
const DENIED: &str = "that needs Alter on the cluster";
const UNSUPPORTED: &str = "the broker cannot do that; --set-passwords replaces them without a comparison";

/// For each existing user with a declared password: the mechanisms that have another one, or why that is unknown.
type Compared = BTreeMap<String, Result<Vec<ScramMechanism>, &'static str>>;

/// What is done to a user.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum UserWork {
    /// The password, or why there is none.
    Set {
        password: Result<Secret, String>,
        mechanisms: Vec<ScramMechanism>,
    },
    /// The stored password differs, and `--set-passwords` was not given.
    Refuse,
    Delete,
}

pub(super) async fn compare(context: &Context<'_>) -> Result<Comparison, CliError> {
    let found = context.client.scram_users(None).await.tried(|| "reading users".to_owned())?;
    let password = |credential: &Credential, source: &PasswordSource| {
        password(context, credential, source).map_err(|problem| {
            let place = context.paths.place(credential.at);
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
    let compared = compare_passwords(context, &credentials, &found).await?;
    let set_passwords = context.wishes.set_passwords;
    let mut comparison = differences(&credentials, &found, &compared, set_passwords, own_user.as_deref(), password);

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
        comparison.has_unknown_passwords = true;
    }
    Ok(comparison)
}

async fn compare_passwords(
    context: &Context<'_>,
    declared: &[Credential],
    found: &[ScramUser],
) -> Result<Compared, CliError> {
    let mut compared = Compared::new();
    let mut passwords = Vec::new();
    for credential in declared {
        let Some(source) = &credential.password else { continue };
        let Some(user) = found.iter().find(|user| user.name == credential.username) else { continue };
        if let Ok(secret) = password(context, credential, source) {
            passwords.push((user.name.clone(), secret));
        } else {
            compared.insert(user.name.clone(), Err(UNREADABLE));
        }
    }
    if passwords.is_empty() {
        return Ok(compared);
    }

    // The broker would audit a denial for each `plan` of a user who may only read.
    let differing = if context.client.may_on_cluster(Operation::Alter).await == Some(false) {
        Err(DENIED)
    } else {
        let differing = context.client.differing_credentials(&passwords).await;
        differing.tried(|| "comparing passwords".to_owned())?.ok_or(UNSUPPORTED)
    };

    for (name, _) in passwords {
        let mechanisms = match &differing {
            Ok(all) => Ok(all.iter().filter(|(user, _)| *user == name).map(|(_, mechanism)| *mechanism).collect()),
            Err(reason) => Err(*reason),
        };
        compared.insert(name, mechanisms);
    }
    Ok(compared)
}

fn differences(
    declared: &[Credential],
    found: &[ScramUser],
    compared: &Compared,
    set_passwords: bool,
    own_user: Option<&str>,
    password: impl Fn(&Credential, &PasswordSource) -> Result<Secret, String>,
) -> Comparison {
    let mut comparison = Comparison::default();
    let mut not_compared = BTreeMap::<&str, Vec<&str>>::new();
    for credential in declared {
        let Some(source) = &credential.password else { continue };

        // Both exits also skip a mechanism that the user lacks: adding it would make the file's password valid.
        let differing: &[ScramMechanism] = match compared.get(&credential.username) {
            None => &[],
            Some(Ok(differing)) => differing,
            Some(Err(_)) if set_passwords => ScramMechanism::ALL,
            Some(Err(reason)) => {
                not_compared.entry(*reason).or_default().push(&credential.username);
                continue;
            }
        };
        if !differing.is_empty() && !set_passwords {
            let mut change =
                Change::new(Kind::Users, Action::Alter, &credential.username, Work::User(UserWork::Refuse));
            change.differences.push(Difference::new("password", None::<&str>, Some("differs")));
            comparison.changes.push(change);
            continue;
        }

        let user = found.iter().find(|user| user.name == credential.username);
        let has = |mechanism: &ScramMechanism| {
            user.is_some_and(|user| user.credentials.iter().any(|(name, _)| name == mechanism.name()))
        };
        let mechanisms: Vec<ScramMechanism> =
            ScramMechanism::ALL.iter().copied().filter(|it| differing.contains(it) || !has(it)).collect();
        if mechanisms.is_empty() {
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

    for (reason, users) in not_compared {
        comparison.notes.push(format!("the passwords of {} were not compared: {reason}", users.join(", ")));
        comparison.has_unknown_passwords = true;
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
fn password(context: &Context<'_>, credential: &Credential, source: &PasswordSource) -> Result<Secret, String> {
    let (text, place) = match source {
        PasswordSource::Environment(name) => {
            let text = std::env::var(name).map_err(|_| format!("the environment variable {name} is not set"))?;
            (text, format!("the environment variable {name}"))
        }
        PasswordSource::File(name) => {
            let path = context.paths.resolve(credential.password_at, name);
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

fn refusal(name: &str) -> CliError {
    CliError::refused(
        format!("comparing the password of user '{name}'"),
        "the cluster has another one; nothing was changed: correct the declared password if it is outdated, or replace \
         the cluster's with --set-passwords",
    )
}

impl UserWork {
    pub(super) fn check(&self, name: &str) -> Result<(), CliError> {
        match self {
            UserWork::Set { password: Err(problem), .. } => Err(CliError::usage(format!(
                "{problem}; nothing was changed: set it, or leave users out with --only schemas,topics,groups,quotas (and acls, with an authorizer)"
            ))),
            UserWork::Refuse => Err(refusal(name)),
            _ => Ok(()),
        }
    }

    pub(super) async fn apply(&self, client: &Client, name: &str) -> Result<(), CliError> {
        match self {
            UserWork::Set { password: Err(problem), .. } => Err(CliError::usage(problem)),
            UserWork::Set { password: Ok(password), mechanisms } => {
                let iterations = NonZeroU32::new(ITERATIONS_MIN).unwrap_or(NonZeroU32::MIN);
                let credentials: Vec<_> = mechanisms.iter().map(|it| (*it, password, iterations)).collect();
                let set = client.set_scram_credentials(name, &credentials).await;
                set.tried(|| format!("setting the password of user '{name}'"))
            }
            UserWork::Refuse => Err(refusal(name)),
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

    const BOTH: &[&str] = &["SCRAM-SHA-256", "SCRAM-SHA-512"];
    const NEW_EVE: &str = "+ user eve: password for SCRAM-SHA-256 and SCRAM-SHA-512";

    /// `ada` is the result of comparing her password. That of any other user is equal.
    fn check(
        found: &[(&str, &[&str])],
        ada: Result<Vec<ScramMechanism>, &'static str>,
        set_passwords: bool,
        expected: &[&str],
    ) {
        let text =
            "credentials: [{username: ada, password_env: A}, {username: eve, password_env: E}, {username: token}]";
        let catalog = Catalog::parse(text).expect("a catalog");
        let user = |(name, mechanisms): &(&str, &[&str])| ScramUser {
            name: (*name).to_owned(),
            credentials: mechanisms.iter().map(|mechanism| ((*mechanism).to_owned(), 4096)).collect(),
        };
        let found: Vec<ScramUser> = found.iter().map(user).collect();
        let mut compared: Compared = found.iter().map(|user| (user.name.clone(), Ok(Vec::new()))).collect();
        compared.insert("ada".to_owned(), ada);
        let password = |_: &Credential, _: &PasswordSource| Ok(Secret::new("hunter2".to_owned()));
        let comparison = differences(&catalog.credentials, &found, &compared, set_passwords, Some("admin"), password);
        assert!(!format!("{comparison:?}").contains("hunter2"));
        let first = |change: &Change| change.text().lines().next().unwrap_or_default().to_owned();
        assert_eq!(comparison.changes.iter().map(first).chain(comparison.notes).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn users_are_compared_by_what_can_be_seen() {
        check(&[("ada", BOTH)], Ok(Vec::new()), false, &[NEW_EVE]);
        // Somebody was interrupted between the two.
        check(
            &[("ada", &BOTH[..1]), ("eve", BOTH)],
            Ok(Vec::new()),
            false,
            &["~ user ada: password for SCRAM-SHA-512"],
        );
        let stays = "user admin is not declared, and is kept because this command authenticates as it";
        let others: &[(&str, &[&str])] = &[("ada", BOTH), ("admin", BOTH), ("eve", BOTH), ("old", BOTH)];
        check(others, Ok(Vec::new()), false, &["- user old", stays]);
    }

    #[test]
    fn only_set_passwords_replaces_a_password_and_only_one_that_may_differ() {
        let found: &[(&str, &[&str])] = &[("ada", &BOTH[..1]), ("eve", BOTH)];
        let replaced = "~ user ada: password for SCRAM-SHA-256 and SCRAM-SHA-512";
        check(found, Ok(vec![ScramMechanism::Sha256]), false, &["~ user ada: password differs"]);
        check(found, Ok(vec![ScramMechanism::Sha256]), true, &[replaced]);

        let note = "the passwords of ada were not compared: that needs Alter on the cluster";
        check(found, Err(DENIED), false, &[note]);
        check(found, Err(UNSUPPORTED), true, &[replaced]);

        let one = "~ user ada: password for SCRAM-SHA-512";
        check(&[("ada", BOTH)], Ok(vec![ScramMechanism::Sha512]), true, &[one, NEW_EVE]);
    }
}
