//! Removes delegation tokens that are over.

use std::sync::Arc;

use stream_metadata::{Command, Reply};

use crate::broker::Broker;

/// Removes tokens that are over, every `delegation.token.expiry.check.interval.ms`, until the broker stops.
pub(super) fn start(broker: &Arc<Broker>) {
    if !broker.tokens.are_on() {
        return;
    }
    let (context, broker, interval) = (&broker.context, Arc::clone(broker), broker.config.tokens.check_interval);
    context.spawn("token expiry", async move {
        while broker.stopping.sleep(interval).await {
            match broker.controller.submit(Command::RemoveExpiredTokens).await {
                Ok(Reply::RemoveExpiredTokens(ids)) => {
                    for id in ids {
                        broker.audit.changed_by_broker("ExpireDelegationToken", format_args!("token {id} has expired"));
                    }
                }
                Ok(_) => {}
                Err(error) => tracing::debug!("cannot remove expired delegation tokens yet: {error}"),
            }
        }
    });
}
