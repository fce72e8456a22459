//! Submits an audited command to the controller.
//!
//! The controller commits the events with the change, and `recorded` reports them, so nothing depends on the reply. Only while the
//! metadata cannot take events, as below `hanzo.version` 7, does a command need an attempt.

use std::sync::Arc;
use std::time::Duration;

use stream_metadata::commands::AuditedCommand;
use stream_metadata::image::AuditedClient;
use stream_metadata::{Command, Reply};
use stream_types::ErrorCode;

use super::event::{Event, shorten};
use super::in_flight::{AuditedChange, Description};
use super::{AuditTrail, changes, intended};
use crate::context::Context;
use crate::quorum_driver::{LEADERLESS_MAX, REQUEST_TIMEOUT, Submission};

/// The action and the text of each event of a command. The active controller calls this for the command's entry.
pub(crate) fn describe_change(audited: &AuditedCommand, reply: &Reply) -> Vec<(&'static str, String)> {
    let mut events: Vec<(&'static str, String)> = if audited.client.is_some() {
        let (action, texts) = changes::of(&audited.command, reply);
        texts.into_iter().map(|what| (action, what)).collect()
    } else {
        changes::by_broker(reply)
    };

    for (_, what) in &mut events {
        what.push_str(&audited.detail);
        shorten(what);
    }
    events
}

impl AuditedChange {
    /// Submits the client's command, and returns at its commit. `detail` is appended to the text of each event.
    pub(crate) async fn commit(&self, context: &Context, command: Command, detail: String) -> Submission {
        if !context.image().can_record_changes() {
            return self.commit_as_attempt(context, command, detail).await;
        }

        let session = self.session();
        let client = AuditedClient {
            principal: session.principal.to_string(),
            address: session.peer.to_string(),
            listener: session.listener.name.to_string(),
        };
        let audited = AuditedCommand { node_id: context.node_id(), client: Some(client), detail, command };
        self.trail.commit_with_events(context, audited, LEADERLESS_MAX).await
    }

    /// Logs what the controller's reply confirms, and what may have changed besides.
    async fn commit_as_attempt(&self, context: &Context, command: Command, detail: String) -> Submission {
        let command = Arc::new(command);
        let (announced, suffix, image) = (Arc::clone(&command), detail.clone(), context.image());
        let attempt = self.attempt_all(move || with_detail(intended::of(&announced, &image), &suffix));

        let submission = context.controller.commit(&command, LEADERLESS_MAX).await;

        // At the commit, because the wait for this broker's own image can still time out.
        let changed = submission.reply().map(|reply| changes::of(&command, reply)).unwrap_or_default();
        let (action, confirmed) = with_detail(changed, &detail);
        for text in &confirmed {
            self.changed(action, text);
        }

        // After a lost reply, a refusal proves nothing: the retry fails for what the command has changed itself, as with
        // TOPIC_ALREADY_EXISTS.
        if submission.has_lost_reply {
            attempt.end_partly(confirmed);
        } else {
            attempt.dismiss();
        }
        submission
    }
}

impl AuditTrail {
    /// Submits and audits a command that this broker's own configuration calls for.
    ///
    /// # Errors
    /// As [`crate::quorum_driver::ControllerHandle::submit`].
    pub(crate) async fn submit_as_broker(&self, context: &Context, command: Command) -> Result<Reply, ErrorCode> {
        let audited = AuditedCommand { node_id: context.node_id(), client: None, detail: String::new(), command };

        let submission = if context.image().can_record_changes() {
            self.commit_with_events(context, audited, REQUEST_TIMEOUT).await
        } else {
            let submission = context.controller.commit(&audited.command, REQUEST_TIMEOUT).await;
            if let Some(reply) = submission.reply() {
                self.log_unrecorded(&audited, reply, 0);
            }
            submission
        };
        self.wait_until_logged(context, submission).await
    }

    /// Returns a command's reply when this broker has applied its change, and logged its events.
    ///
    /// # Errors
    /// As [`crate::quorum_driver::ControllerHandle::submit`].
    pub(crate) async fn wait_until_logged(
        &self,
        context: &Context,
        submission: Submission,
    ) -> Result<Reply, ErrorCode> {
        match context.controller.wait_until_applied(submission).await? {
            Reply::Audited { reply, .. } => {
                // The task in `recorded` would do so too, but perhaps after the events of the client's next request.
                self.report_recorded(context);
                Ok(*reply)
            }
            reply => Ok(reply),
        }
    }

    async fn commit_with_events(
        &self,
        context: &Context,
        audited: AuditedCommand,
        leaderless_max: Duration,
    ) -> Submission {
        let command = Command::Audited(Box::new(audited));
        let submission = context.controller.commit(&command, leaderless_max).await;

        if let Command::Audited(audited) = &command
            && let Some(Reply::Audited { recorded_events, reply }) = submission.reply()
        {
            self.log_unrecorded(audited, reply, *recorded_events);
        }
        submission
    }

    /// Logs the events that the command's entry lacks.
    fn log_unrecorded(&self, audited: &AuditedCommand, reply: &Reply, recorded_events: usize) {
        for (action, what) in describe_change(audited, reply).into_iter().skip(recorded_events) {
            self.change(Event::changed_by(audited.client.as_ref(), action, what));
        }
    }
}

fn with_detail((action, mut texts): Description, detail: &str) -> Description {
    for text in &mut texts {
        text.push_str(detail);
    }
    (action, texts)
}
