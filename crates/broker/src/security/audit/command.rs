//! The audit of one command of the controller, from before it is submitted until its outcome.

use std::sync::Arc;

use stream_metadata::{Command, MetadataImage, Reply};

use super::in_flight::{Attempt, AuditedChange, Description};
use super::{changes, intended};

/// A command that may be committed from now on.
#[derive(Debug)]
pub(crate) struct CommandAttempt<'a> {
    change: &'a AuditedChange,
    command: Arc<Command>,
    detail: String,
    attempt: Attempt<'a>,
}

impl AuditedChange {
    /// Announces a command. `detail` is appended to the text of each event.
    pub(crate) fn attempt_command(
        &self,
        command: Arc<Command>,
        detail: String,
        image: Arc<MetadataImage>,
    ) -> CommandAttempt<'_> {
        let (announced, suffix) = (Arc::clone(&command), detail.clone());
        let attempt = self.attempt_all(move || with_detail(intended::of(&announced, &image), &suffix));
        CommandAttempt { change: self, command, detail, attempt }
    }
}

impl CommandAttempt<'_> {
    /// Logs what the controller's `reply` confirms, and what may have changed besides.
    ///
    /// With `has_lost_reply`, the command may have been committed earlier. Its retry then fails for what it has changed
    /// itself, as with TOPIC_ALREADY_EXISTS, so a refusal proves nothing.
    pub(crate) fn end(self, reply: Option<&Reply>, has_lost_reply: bool) {
        let changed = reply.map(|reply| changes::of(&self.command, reply)).unwrap_or_default();
        let (action, confirmed) = with_detail(changed, &self.detail);
        for text in &confirmed {
            self.change.changed(action, text);
        }

        if has_lost_reply {
            self.attempt.end_partly(confirmed);
        } else {
            self.attempt.dismiss();
        }
    }
}

fn with_detail((action, mut texts): Description, detail: &str) -> Description {
    for text in &mut texts {
        text.push_str(detail);
    }
    (action, texts)
}
