//! This broker's clients, and those that it rejected.

use stream_console::{ApiUse, Client, ClientInstance, ClientList};

use super::Reporter;
use super::status::refusals;

pub(super) fn clients(reporter: Reporter<'_>, instances: Vec<ClientInstance>) -> ClientList {
    let broker = reporter.broker;
    let clients = broker.clients.all(broker.clock.now()).into_iter().map(|client| {
        let (identity, counts) = (&client.identity, client.counts());
        let software = identity.software.clone();
        let (software, version) = software.map(|software| (software.name, software.version)).unwrap_or_default();
        let apis = counts.apis.into_iter();
        let apis =
            apis.map(|(name, requests, errors)| ApiUse { name: name.to_owned(), requests, errors: errors.into() });
        Client {
            client_id: identity.client_id.clone(),
            software,
            version,
            address: identity.ip.to_string(),
            user: identity.user.clone(),
            listener: identity.listener.clone(),
            brokers: vec![broker.node_id().get()],
            since: client.since.0,
            connections: counts.connections,
            apis: apis.collect(),
            refused: counts.refused,
            paused_ms: counts.paused_millis,
        }
    });
    ClientList {
        clients: clients.collect(),
        unlisted: broker.clients.unlisted(),
        refusals: refusals(reporter),
        instances,
    }
}
