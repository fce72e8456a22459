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

use std::sync::Arc;

use stream_metadata::{Command, Reply};
use stream_types::ErrorCode;

use super::Broker;
use crate::net::Session;
use crate::security::audit::{ChangeError, request_bytes};
use authorize::Rejected;

impl Broker {
    /// Submits what `session` may do of `command`. The reply lists the rejected entries after the others.
    ///
    /// Once the command is submitted, it is completed and audited even if this future is dropped.
    ///
    /// # Errors
    /// If the whole command is denied, or not admitted; otherwise as [`crate::quorum_driver::ControllerHandle::submit`].
    pub(crate) async fn change(&self, session: &Session, command: Command) -> Result<Reply, ErrorCode> {
        self.change_with_detail(session, command, String::new()).await
    }

    /// As [`Broker::change`]. `detail` is what the audit event says beyond the command.
    pub(crate) async fn change_with_detail(
        &self,
        session: &Session,
        mut command: Command,
        detail: String,
    ) -> Result<Reply, ErrorCode> {
        let rejected = self.authorize_command(session, &mut command).await?;
        if let Rejected::Restore(error) = rejected {
            return Ok(Reply::RestoreTopic(Err(error)));
        }

        let context = Arc::clone(&self.context);
        let submitted = self.audit.run(session, request_bytes(&command), |change| async move {
            change.commit(&context, command, detail).await
        });
        let submission = submitted.await.map_err(ChangeError::code)?;

        let mut reply = self.audit.wait_until_logged(&self.context, submission).await?;
        rejected.add_to(&mut reply);
        Ok(reply)
    }
}
