//! A question before something is lost, for people at a terminal.

use std::io::{self, IsTerminal};

use crate::error::CliError;
use crate::output::escaped;

/// Whether somebody is there to answer.
pub(crate) fn can_ask() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Asks whether to do it. Where nobody is there to answer, the command is the answer.
pub(crate) fn confirm(what: &str) -> Result<(), CliError> {
    if !can_ask() {
        return Ok(());
    }
    eprint!("{}? [y/N] ", escaped(what));
    let mut answer = String::new();
    io::stdin().read_line(&mut answer).map_err(|error| CliError::local("reading the answer", &error))?;
    match answer.trim().to_ascii_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(CliError::Local {
            tried: what.to_owned(),
            reason: "not confirmed; nothing was changed".to_owned(),
            closed_pipe: false,
        }),
    }
}
