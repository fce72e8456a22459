//! Removes delegation tokens that are over.

use std::sync::Arc;

use stream_metadata::Command;

use crate::broker::Broker;

/// Removes tokens that are over, every `delegation.token.expiry.check.interval.ms`, until the broker stops.
pub(super) fn start(broker: &Arc<Broker>) {
    if !broker.tokens.are_on() {
        return;
    }
    let (context, broker, interval) = (&broker.context, Arc::clone(broker), broker.config.tokens.check_interval);
    context.spawn("token expiry", async move {
        while broker.stopping.sleep(interval).await {
            if let Err(error) = broker.audit.submit_as_broker(&broker.context, Command::RemoveExpiredTokens).await {
                tracing::debug!("cannot remove expired delegation tokens yet: {error}");
            }
        }
    });
}
