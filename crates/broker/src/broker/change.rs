//! Changes of the metadata in somebody's name.

use stream_metadata::{Command, Reply};
use stream_types::ErrorCode;

use super::Broker;
use super::subscription_selectors::InvalidSubscriptions;
use crate::controller::LEADERLESS_MAX;
use crate::net::Session;

impl Broker {
    /// Asks the controller for a change in the name of `session`; what changes is in the audit trail.
    ///
    /// # Errors
    /// As [`crate::controller::ControllerHandle::submit`].
    pub(crate) async fn change(&self, session: &Session, mut command: Command) -> Result<Reply, ErrorCode> {
        let refused = self.check_archive_keys(session, &mut command).await;
        let invalid = InvalidSubscriptions::take_from(&mut command);
        let asked = command.clone();
        let mut reply = self.controller.submit_within(command, LEADERLESS_MAX).await?;
        self.audit.changed_by_command(session, &asked, &reply);
        refused.add_to(&mut reply);
        invalid.add_to(&mut reply);
        Ok(reply)
    }
}
