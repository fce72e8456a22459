//! This broker's clients, and those that it rejected.

use stream_http::console::{ApiUse, Client, Clients, TurnedAway};

use super::Pages;
use crate::reports::refusals;

impl Clients for Pages {
    fn clients(&self) -> Vec<Client> {
        let clients = self.broker.clients.all(self.broker.clock.now()).into_iter().map(|client| {
            let (identity, counts) = (&client.identity, client.counts());
            let software = identity.software.clone();
            let (software, version) = software.map(|software| (software.name, software.version)).unwrap_or_default();
            let apis = counts.apis.into_iter();
            Client {
                client_id: identity.client_id.clone(),
                software,
                version,
                address: identity.ip.to_string(),
                user: identity.user.clone(),
                listener: identity.listener.clone(),
                since: client.since.0,
                connections: counts.connections,
                apis: apis.map(|(name, requests, errors)| ApiUse { name, requests, errors: errors.into() }).collect(),
                refused: counts.refused,
                paused_ms: counts.paused_millis,
            }
        });
        clients.collect()
    }

    fn unlisted(&self) -> usize {
        self.broker.clients.unlisted()
    }

    fn refusals(&self) -> Vec<TurnedAway> {
        refusals(&self.broker)
    }
}
