//! A question before something is lost, for people at a terminal. It names the cluster.
//!
//! Without a terminal, a command named delete or purge is its own confirmation. Any other that destroys records needs `--yes`.
//!
//! A prompt can stay open for hours. So the preview is computed again after a yes, and shown again if it has become materially worse.

use std::io::{self, IsTerminal};

use stream_admin::impact::Impact;

use crate::cluster_name::ClusterName;
use crate::error::CliError;
use crate::output::escaped;

/// The last line of a dry run.
pub(crate) const DRY_RUN: &str = "this was a dry run; nothing was changed\n";

/// What a command shows before it asks.
#[derive(Default)]
pub(crate) struct Preview {
    /// For stderr.
    pub(crate) lines: Vec<String>,
    /// None if there is nothing to confirm.
    pub(crate) question: Option<String>,
    pub(crate) impact: Impact,
}

impl Preview {
    /// Adds a warning that is compared by its text.
    pub(crate) fn warn(&mut self, warning: String) {
        self.warn_measured(&warning);
        self.impact.add_fact(warning);
    }

    /// Adds a warning whose numbers the caller adds to the impact.
    pub(crate) fn warn_measured(&mut self, warning: &str) {
        self.lines.push(format!("hanzo-stream: warning: {warning}"));
    }

    pub(crate) fn print(&self) {
        for line in &self.lines {
            eprintln!("{line}");
        }
    }
}

/// Shows a preview and asks, until the confirmed one still holds.
pub(crate) async fn confirm_preview(
    cluster: &ClusterName,
    preview: impl AsyncFn() -> Result<Preview, CliError>,
) -> Result<(), CliError> {
    let mut shown = Box::pin(preview()).await?;
    while let Some(question) = &shown.question {
        shown.print();
        confirm(cluster, question)?;
        let now = Box::pin(preview()).await?;
        if now.question.is_none() || still_holds(&shown.impact, &now.impact) {
            break;
        }
        shown = now;
    }
    Ok(())
}

/// Confirms a change that destroys records, although its command is not named delete or purge.
pub(crate) async fn confirm_destruction(
    cluster: &ClusterName,
    preview: impl AsyncFn() -> Result<Preview, CliError>,
) -> Result<(), CliError> {
    if can_ask() {
        return confirm_preview(cluster, preview).await;
    }

    let preview = Box::pin(preview()).await?;
    let Some(question) = &preview.question else { return Ok(()) };
    preview.print();
    Err(CliError::refused(
        format!("{cluster}: {question}"),
        "there is no terminal to prompt at; nothing was changed: confirm with --yes",
    ))
}

/// Whether a confirmation of `shown` covers the change as it is `now`. If not, it says why, and the caller asks again.
pub(crate) fn still_holds(shown: &Impact, now: &Impact) -> bool {
    let Some(reason) = now.worse_than(shown) else { return true };
    eprintln!("hanzo-stream: nothing was changed, because the preview is out of date: {reason}");
    false
}

/// Whether somebody is there to answer.
pub(crate) fn can_ask() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Asks whether to do it. Where nobody is there to answer, the command is the answer.
pub(crate) fn confirm(cluster: &ClusterName, what: &str) -> Result<(), CliError> {
    if !can_ask() {
        return Ok(());
    }
    eprint!("{cluster}: {}? [y/N] ", escaped(what));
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
