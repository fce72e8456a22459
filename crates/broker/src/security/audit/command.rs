//! Submits an audited command to the controller.
//!
//! The controller commits the events with the change, and `recorded` reports them, so nothing depends on the reply. Only while the
//! metadata cannot take events, as below `hanzo.version` 7, does a command need an attempt.

use std::sync::Arc;
use std::time::Duration;

use stream_metadata::commands::{AuditedCommand, SuppliedEvent};
use stream_metadata::image::AuditedClient;
use stream_metadata::{Command, MetadataImage, Reply};
use stream_types::ErrorCode;

use super::event::{Event, shorten};
use super::in_flight::{AuditedChange, Description};
use super::{AuditTrail, changes, intended};
use crate::context::Context;
use crate::net::Session;
use crate::quorum_driver::{LEADERLESS_MAX, REQUEST_TIMEOUT, Submission};

/// The action and the text of each event of a command. The active controller calls this for the command's entry.
pub(crate) fn describe_change(audited: &AuditedCommand, reply: &Reply) -> Vec<(String, String)> {
    let derived = if audited.client.is_some() {
        changes::with_action(changes::of(&audited.command, reply))
    } else {
        changes::by_broker(&audited.command, reply)
    };
    describe(derived, changes::confirmed(&audited.events, reply), &audited.detail)
}

impl AuditedChange {
    /// Submits the client's command, and returns at its commit. `detail` is appended to the text of each event.
    pub(crate) async fn commit(&self, context: &Context, command: Command, detail: String) -> Submission {
        let audited = AuditedCommand { detail, ..self.audited(context, command) };
        self.commit_audited(context, audited).await
    }

    /// Submits a command that is one step of the client's request, with its events, and returns at its commit.
    pub(crate) async fn commit_step(
        &self,
        context: &Context,
        command: Command,
        events: Vec<SuppliedEvent>,
    ) -> Submission {
        let audited = AuditedCommand { events, ..self.audited(context, command) };
        Box::pin(self.commit_audited(context, audited)).await
    }

    /// As [`AuditedChange::commit_step`], but returns when this broker has applied the step.
    ///
    /// # Errors
    /// As [`crate::quorum_driver::ControllerHandle::submit`].
    pub(crate) async fn submit_step(
        &self,
        context: &Context,
        command: Command,
        events: Vec<SuppliedEvent>,
    ) -> Result<Reply, ErrorCode> {
        let submission = self.commit_step(context, command, events).await;
        self.trail.wait_until_logged(context, submission).await
    }

    fn audited(&self, context: &Context, command: Command) -> AuditedCommand {
        AuditedCommand::new(context.node_id(), Some(client_of(self.session())), command)
    }

    async fn commit_audited(&self, context: &Context, audited: AuditedCommand) -> Submission {
        if context.image().can_record_changes() {
            self.trail.commit_with_events(context, audited, LEADERLESS_MAX).await
        } else {
            self.commit_as_attempt(context, audited).await
        }
    }

    /// Logs what the controller's reply confirms, and what may have changed besides.
    async fn commit_as_attempt(&self, context: &Context, audited: AuditedCommand) -> Submission {
        let audited = Arc::new(audited);
        let (announced, image) = (Arc::clone(&audited), context.image());
        let attempt = self.attempt_all(move || describe_intent(&announced, &image));

        let submission = context.controller.commit(&audited.command, LEADERLESS_MAX).await;

        // At the commit, because the wait for this broker's own image can still time out.
        let confirmed = submission.reply().map(|reply| describe_change(&audited, reply)).unwrap_or_default();
        for (action, what) in &confirmed {
            self.changed(action, what);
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
        let audited = AuditedCommand::new(context.node_id(), None, command);
        let submission = self.commit(context, audited, REQUEST_TIMEOUT).await;
        self.wait_until_logged(context, submission).await
    }

    /// Submits a console user's login or logout with its event.
    ///
    /// # Errors
    /// As [`crate::quorum_driver::ControllerHandle::submit`].
    pub(crate) async fn submit_as_user(
        &self,
        context: &Context,
        session: &Session,
        command: Command,
        event: SuppliedEvent,
    ) -> Result<Reply, ErrorCode> {
        // With the groups, which the event of a login lists.
        let client = AuditedClient { principal: session.principal.encode(), ..client_of(session) };
        let audited = AuditedCommand::new(context.node_id(), Some(client), command);

        let submission = self.commit(context, AuditedCommand { events: vec![event], ..audited }, LEADERLESS_MAX).await;
        self.wait_until_logged(context, submission).await
    }

    /// Submits a command that needs no admission, and returns at its commit. It has no attempt, so while the metadata cannot take
    /// events, they depend on the reply.
    pub(crate) async fn commit(
        &self,
        context: &Context,
        audited: AuditedCommand,
        leaderless_max: Duration,
    ) -> Submission {
        if context.image().can_record_changes() {
            return Box::pin(self.commit_with_events(context, audited, leaderless_max)).await;
        }

        let submission = context.controller.commit(&audited.command, leaderless_max).await;
        if let Some(reply) = submission.reply() {
            self.log_unrecorded(&audited, reply, 0);
        }
        submission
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
            self.change(Event::changed_by(audited.client.as_ref(), &action, what));
        }
    }
}

/// The session's client, without its groups.
fn client_of(session: &Session) -> AuditedClient {
    AuditedClient {
        principal: session.principal.to_string(),
        address: session.peer.to_string(),
        listener: session.listener.name.to_string(),
    }
}

/// The events that a command would have if it succeeded.
fn describe_intent(audited: &AuditedCommand, image: &MetadataImage) -> Description {
    describe(changes::with_action(intended::of(&audited.command, image)), &audited.events, &audited.detail)
}

fn describe<'a>(
    derived: Vec<(&'static str, String)>,
    supplied: impl IntoIterator<Item = &'a SuppliedEvent>,
    detail: &str,
) -> Description {
    let mut events: Description = derived.into_iter().map(|(action, what)| (action.to_owned(), what)).collect();
    events.extend(supplied.into_iter().map(|event| (event.action.clone(), event.what.clone())));

    for (_, what) in &mut events {
        what.push_str(detail);
        shorten(what);
    }
    events
}
