//! Creating and deleting SCRAM users, and changing their passwords.

use std::num::NonZeroU32;

use stream_console::{Effect, Password, Refused};
use stream_security::acl::Operation;
use stream_security::sasl::scram::{ITERATIONS_MIN, ScramMechanism};
use stream_security::{Principal, Secret};

use super::{CHANGE_WAIT_MAX, Pages, authorize_on_cluster, run};
use crate::console::access::is_super;
use crate::net::Session;

const DEFAULT_ITERATIONS: NonZeroU32 = NonZeroU32::new(ITERATIONS_MIN).expect("the minimum is positive");
const SESSIONS_END: &str = "Its open connections, console sessions and delegation tokens end.";

/// A new user gets every mechanism, and an existing one keeps its mechanisms and iterations.
pub(super) fn set_password(
    pages: &Pages,
    user: &str,
    password: &Password,
    is_new: bool,
    executes: bool,
) -> Result<Effect, Refused> {
    authorize_on_cluster(pages, Operation::Alter)?;
    let (credentials, says) = if is_new {
        check_new(pages, user)?;
        let all = ScramMechanism::ALL.iter().map(|mechanism| (*mechanism, DEFAULT_ITERATIONS)).collect();
        (all, vec![format!("New user: {user}, for SCRAM-SHA-256 and SCRAM-SHA-512."), permissions(pages, user)])
    } else {
        (existing(pages, user)?, vec![format!("Replaces the password of {user}."), SESSIONS_END.to_owned()])
    };
    if executes {
        if password.0.is_empty() {
            return Err("Enter a password.".to_owned().into());
        }
        let (client, secret) = (pages.client_within(CHANGE_WAIT_MAX), Secret::new(password.0.as_bytes()));
        for (mechanism, iterations) in credentials {
            run(client.set_scram_credentials(user, &[(mechanism, &secret, iterations)]))?;
        }
    }
    let overrides = "A stored password overrides it at once: its SCRAM logins fail until you delete this user here.";
    let mut warnings = Vec::from_iter(declared_warning(pages, user, overrides));
    if !is_new {
        warnings
            .extend(is_caller(pages, user).then(|| "This is your own user: you will have to log in again.".to_owned()));
        warnings.extend(broker_warning(pages, user));
    }
    Ok(Effect { says, warnings, ..Effect::default() })
}

pub(super) fn delete(pages: &Pages, user: &str, executes: bool) -> Result<Effect, Refused> {
    authorize_on_cluster(pages, Operation::Alter)?;
    let credentials = existing(pages, user)?;
    if executes {
        let client = pages.client_within(CHANGE_WAIT_MAX);
        for (mechanism, _) in credentials {
            run(client.delete_scram_credential(user, mechanism))?;
        }
    }
    let warning =
        declared_warning(pages, user, "That password becomes valid again.").unwrap_or_else(|| {
            match is_caller(pages, user) {
                true => format!("This locks you out: you are logged in as {user}."),
                false => format!("Clients can no longer log in with the password of {user}."),
            }
        });
    let kept = format!("{} ACLs and quotas stay, and apply to a later user of this name.", permissions(pages, user));
    let says = vec![format!("Deletes the SCRAM credentials of {user}."), SESSIONS_END.to_owned(), kept];
    Ok(Effect {
        says,
        warnings: [warning].into_iter().chain(broker_warning(pages, user)).collect(),
        ..Effect::default()
    })
}

fn check_new(pages: &Pages, user: &str) -> Result<(), String> {
    if user.starts_with("User:") {
        return Err("Enter the name without User:.".to_owned());
    }
    if existing(pages, user).is_ok() {
        return Err(format!("User {user} exists already. Change its password instead."));
    }
    Ok(())
}

/// The user's mechanisms with their iterations; at least one.
fn existing(pages: &Pages, user: &str) -> Result<Vec<(ScramMechanism, NonZeroU32)>, String> {
    let image = pages.broker.image();
    let stored = |mechanism: &ScramMechanism| {
        let record = image.security().scram.get(&(user.to_owned(), mechanism.code()))?;
        Some((*mechanism, NonZeroU32::new(record.iterations.unsigned_abs()).unwrap_or(DEFAULT_ITERATIONS)))
    };
    let credentials: Vec<_> = ScramMechanism::ALL.iter().filter_map(stored).collect();
    if credentials.is_empty() {
        return Err(declared_warning(pages, user, "Change it there.")
            .unwrap_or_else(|| format!("User {user} has no stored credentials.")));
    }
    Ok(credentials)
}

fn permissions(pages: &Pages, user: &str) -> String {
    let principal = format!("User:{user}");
    if is_super(&pages.broker, &principal) {
        return format!("{principal} is a super user.");
    }
    let count = pages.broker.image().security().acls.values().filter(|acl| acl.principal.as_str() == principal).count();
    format!("{principal} has {count} ACL{}.", if count == 1 { "" } else { "s" })
}

fn is_caller(pages: &Pages, user: &str) -> bool {
    pages.session.principal.to_string() == format!("User:{user}")
}

fn broker_warning(pages: &Pages, user: &str) -> Option<String> {
    let session = Session { principal: Principal::parse(&format!("User:{user}"))?, ..pages.session.clone() };
    let may_be_broker = pages.broker.would_let_on_cluster(&session, Operation::ClusterAction);
    may_be_broker.then(|| format!("If the brokers log in as {user}, their new connections to each other fail."))
}

fn declared_warning(pages: &Pages, user: &str, consequence: &str) -> Option<String> {
    let is_declared = pages.broker.config.declared.users.iter().any(|declared| declared.name == user);
    is_declared.then(|| format!("The brokers' configuration declares a password for {user}. {consequence}"))
}
