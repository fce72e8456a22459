//! The audit of one command of the controller, from before it is submitted until its outcome.

use std::collections::HashSet;

use stream_metadata::{Command, MetadataImage, Reply};

use super::in_flight::{Attempt, AuditedChange};
use super::{changes, intended};

/// An attempt for each entry of a command.
#[derive(Debug)]
pub(crate) struct CommandAttempts<'a> {
    change: &'a AuditedChange,
    command: &'a Command,
    detail: &'a str,
    attempts: Vec<(String, Attempt<'a>)>,
}

impl AuditedChange {
    /// Announces a command. `detail` is appended to the text of each event.
    pub(crate) fn attempt_command<'a>(
        &'a self,
        command: &'a Command,
        detail: &'a str,
        image: &MetadataImage,
    ) -> CommandAttempts<'a> {
        let (action, texts) = intended::of(command, image);
        let mut attempts = Vec::new();
        for text in texts {
            let attempt = self.attempt(action, format_args!("{text}{detail}"));
            attempts.push((text, attempt));
        }
        CommandAttempts { change: self, command, detail, attempts }
    }
}

impl CommandAttempts<'_> {
    /// Logs what the controller's `reply` confirms, and what may have changed besides.
    ///
    /// With `has_lost_reply`, the command may have been committed earlier. Its retry then fails for what it has changed
    /// itself, as with TOPIC_ALREADY_EXISTS, so a refusal proves nothing.
    pub(crate) fn end(self, reply: Option<&Reply>, has_lost_reply: bool) {
        let (action, confirmed) = reply.map(|reply| changes::of(self.command, reply)).unwrap_or_default();
        for text in &confirmed {
            self.change.changed(action, format_args!("{text}{}", self.detail));
        }

        let is_known = !has_lost_reply || confirmed.len() >= self.attempts.len();
        let confirmed: HashSet<String> = confirmed.into_iter().collect();
        for (text, attempt) in self.attempts {
            if is_known || confirmed.contains(&text) {
                attempt.dismiss();
            }
        }
    }
}
