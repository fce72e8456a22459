//! `users`: SCRAM credentials, one file a command.

mod create;
mod delete;
mod list;
mod password;

use std::collections::BTreeMap;

use clap::{Subcommand, ValueEnum};
use stream_client::Client;
use stream_security::sasl::scram::ScramMechanism;
use tokio::time::timeout;

use crate::acls::warnings::WARNING_WAIT_MAX;
use crate::error::{CliError, Tried};

/// Commands about users who log in by SCRAM.
#[derive(Debug, Subcommand)]
pub enum UsersCommand {
    /// Create a user, or change its password
    Create(create::CreateArguments),
    /// List users and their mechanisms
    List(list::ListArguments),
    /// Delete users, or their credentials for one mechanism
    Delete(delete::DeleteArguments),
}

pub(crate) async fn run(command: UsersCommand) -> Result<(), CliError> {
    match command {
        UsersCommand::Create(arguments) => create::run(arguments).await,
        UsersCommand::List(arguments) => list::run(arguments).await,
        UsersCommand::Delete(arguments) => delete::run(arguments).await,
    }
}

/// A mechanism by its name.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum MechanismArgument {
    /// SCRAM-SHA-256
    #[value(name = "SCRAM-SHA-256", alias = "scram-sha-256", alias = "256")]
    Sha256,
    /// SCRAM-SHA-512
    #[value(name = "SCRAM-SHA-512", alias = "scram-sha-512", alias = "512")]
    Sha512,
}

/// The mechanisms that were named; all, if none was.
fn mechanisms(named: &[MechanismArgument]) -> Vec<ScramMechanism> {
    let of = |named: &MechanismArgument| match named {
        MechanismArgument::Sha256 => ScramMechanism::Sha256,
        MechanismArgument::Sha512 => ScramMechanism::Sha512,
    };
    if named.is_empty() { ScramMechanism::ALL.to_vec() } else { named.iter().map(of).collect() }
}

/// The users whose passwords are in the brokers' configuration, with the mechanisms that those serve.
async fn declared(client: &Client) -> Result<BTreeMap<String, &'static str>, CliError> {
    const TRIED: &str = "reading the users that the brokers declare";
    let read = async {
        let mut users = BTreeMap::new();
        let jaas = client.jaas_users().await.tried(|| TRIED.to_owned())?;
        users.extend(jaas.into_iter().map(|name| (name, "PLAIN")));
        let declared = client.declared_users().await.tried(|| TRIED.to_owned())?;
        users.extend(declared.into_iter().map(|name| (name, "PLAIN,SCRAM")));
        Ok(users)
    };
    timeout(WARNING_WAIT_MAX, read).await.unwrap_or_else(|_| Err(CliError::refused(TRIED, "a broker did not respond")))
}

fn warn_of_declared_password(name: &str) {
    eprintln!(
        "warning: {name} can still log in with the password that the brokers' configuration declares: remove it \
         there, and restart the brokers one by one"
    );
}
