//! `users create`.

use std::num::NonZeroU32;
use std::path::PathBuf;

use clap::Args;
use serde_json::json;
use stream_client::ScramUser;
use stream_security::sasl::scram::{ITERATIONS_MAX, ITERATIONS_MIN, ScramMechanism};

use super::{MechanismArgument, declared, mechanisms, password, warn_of_declared_password};
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::output::{print, print_json};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream users create billing
      prompts for the password
  hanzo-stream users create billing --password-file /run/secrets/billing
  hanzo-stream users create billing --password-env BILLING_PASSWORD \\
      --mechanism SCRAM-SHA-512 --iterations 8192";

/// Arguments of `users create`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct CreateArguments {
    /// The user's name
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    name: String,
    /// Read the password from an environment variable
    #[arg(long, value_name = "VARIABLE", conflicts_with = "password_file")]
    password_env: Option<String>,
    /// Read the password from the first line of a file; - is standard input
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// The SCRAM mechanism [default: SCRAM-SHA-256 and SCRAM-SHA-512]
    #[arg(long, value_enum, ignore_case = true)]
    mechanism: Vec<MechanismArgument>,
    /// SCRAM iterations; more slow down both password guessing and authentication [default: the user's, or 4096]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(i64::from(ITERATIONS_MIN)..=i64::from(ITERATIONS_MAX)))]
    iterations: Option<u32>,
    #[command(flatten)]
    connection: ConnectionArguments,
}

pub(crate) async fn run(arguments: CreateArguments) -> Result<(), CliError> {
    let client = arguments.connection.client()?;
    let name = &arguments.name;
    let password = match (&arguments.password_env, &arguments.password_file) {
        (Some(variable), _) => password::from_environment(variable)?,
        (None, Some(path)) => password::from_file(path)?,
        (None, None) => password::ask(name)?,
    };
    let mechanisms = mechanisms(&arguments.mechanism);

    // Before the change, after which a user who changes its own password could not log in to the other brokers.
    let is_declared = declared(&client).await.is_ok_and(|users| users.contains_key(name));
    let found =
        client.scram_users(Some(std::slice::from_ref(name))).await.tried(|| format!("looking for user '{name}'"))?;
    let existing = found.iter().find(|user| user.name == *name);
    let existed = existing.is_some();

    let mut credentials = Vec::new();
    for &mechanism in &mechanisms {
        // Other iterations would make another credential of the same password, and close its connections.
        let iterations = arguments.iterations.or_else(|| stored_iterations(existing?, mechanism));
        let iterations = NonZeroU32::new(iterations.unwrap_or(ITERATIONS_MIN));
        credentials.push((mechanism, &password, iterations.ok_or_else(|| CliError::usage("--iterations is 0"))?));
    }

    // After a leak, the operator must not take the old password for a new one. Not every broker can compare them.
    let has_credentials = credentials.iter().all(|(mechanism, _, iterations)| {
        existing.and_then(|user| stored_iterations(user, *mechanism)) == Some(iterations.get())
    });
    let is_unchanged = has_credentials
        && match client.differing_credentials(&[(name.clone(), password.clone())]).await {
            Ok(Some(differing)) => !differing.iter().any(|(_, mechanism)| mechanisms.contains(mechanism)),
            Ok(None) | Err(_) => false,
        };

    client.set_scram_credentials(name, &credentials).await.tried(|| format!("creating user '{name}'"))?;
    if is_declared {
        warn_of_declared_password(name);
    }

    let names: Vec<&str> = mechanisms.iter().map(|mechanism| mechanism.name()).collect();
    if arguments.connection.is_json() {
        let iterations = credentials.iter().map(|(_, _, iterations)| iterations.get()).min();
        return print_json(&json!({"name": name, "created": !existed, "mechanisms": names, "iterations": iterations}));
    }

    let done = match (existed, is_unchanged) {
        (false, _) => "created",
        (true, false) => "has a new password",
        (true, true) => "already had this password",
    };
    print(&format!("{name} {done}: {}\n", names.join(", ")))
}

/// `None` also for a number that a new credential may not have.
fn stored_iterations(user: &ScramUser, mechanism: ScramMechanism) -> Option<u32> {
    let (_, iterations) = user.credentials.iter().find(|(name, _)| name == mechanism.name())?;
    u32::try_from(*iterations).ok().filter(|iterations| (ITERATIONS_MIN..=ITERATIONS_MAX).contains(iterations))
}
