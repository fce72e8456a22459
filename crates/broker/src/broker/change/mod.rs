//! The one gate between a client's request and the controller, which trusts whatever a broker sends.
//!
//! It authorizes the final command, whatever its handler has checked, and audits what the command changes. Handlers check
//! earlier only to give Kafka's errors in Kafka's order, or to keep denied entries out of a quota. `tests/tidy` forbids
//! them every other way to the controller.

mod archive_keys;
mod authorize;
mod config_edit;
mod configs;
mod dead_letter_target;
mod guarantee_keys;
mod quorum;
mod subscription_selectors;
mod topics;

use stream_metadata::{Command, Reply};
use stream_types::ErrorCode;

use super::Broker;
use crate::controller::LEADERLESS_MAX;
use crate::net::Session;
use authorize::Rejected;

impl Broker {
    /// Submits what `session` may do of `command`. The reply lists the rejected entries after the others.
    ///
    /// # Errors
    /// If the whole command is denied; otherwise as [`crate::controller::ControllerHandle::submit`].
    pub(crate) async fn change(&self, session: &Session, mut command: Command) -> Result<Reply, ErrorCode> {
        let rejected = self.authorize_command(session, &mut command).await?;
        if let Rejected::Restore(error) = rejected {
            return Ok(Reply::RestoreTopic(Err(error)));
        }

        let mut reply = self.controller.submit_within(command.clone(), LEADERLESS_MAX).await?;
        self.audit.changed_by_command(session, &command, &reply);

        rejected.add_to(&mut reply);
        Ok(reply)
    }
}
