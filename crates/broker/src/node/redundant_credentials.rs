//! Removes stored SCRAM credentials that equal a declared password: they would keep that password valid after it is changed.
//!
//! A removal must not change who can authenticate. So every registered broker has to confirm that it declares the same password,
//! which it does not half-way through a rolling restart. The broker with the lowest id collects the confirmations.

use std::sync::Arc;
use std::time::Duration;

use stream_metadata::commands::AlterUserScramCredentials;
use stream_metadata::{Command, MetadataImage};
use tokio::task::spawn_blocking;

use crate::broker::Broker;
use crate::security::credentials::{RedundantCredentialsRequest, StoredCredential};
use crate::storage::data_dir::ADOPTED_DIR;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_BACKOFF: Duration = Duration::from_secs(2);

pub(super) fn start(broker: &Arc<Broker>) {
    // After `adopt --undo`, Apache Kafka has only the stored credentials.
    let is_adopted = || broker.config.log_dirs.iter().any(|dir| dir.join(ADOPTED_DIR).exists());
    if broker.config.declared.users.is_empty() || is_adopted() {
        return;
    }
    let (context, broker) = (&broker.context, Arc::clone(broker));
    context.spawn("redundant credentials", async move {
        let mut images = broker.metadata.changes();
        loop {
            let image = Arc::clone(&images.borrow_and_update());
            if remove(&broker, image).await.is_none() {
                tokio::time::sleep(RETRY_BACKOFF).await;
            } else if images.changed().await.is_err() {
                return;
            }
        }
    });
}

/// `None` if a credential is left that another broker has not confirmed; its metadata may be behind.
async fn remove(broker: &Broker, image: Arc<MetadataImage>) -> Option<()> {
    let is_responsible = image.brokers().map(|known| known.id).min() == Some(broker.node_id());
    if !is_responsible || image.security().scram.is_empty() || image.brokers().any(|known| known.fenced) {
        return Some(());
    }
    let (credentials, compared) = (Arc::clone(&broker.credentials), Arc::clone(&image));
    let mut redundant = spawn_blocking(move || credentials.overrides(&compared).redundant).await.ok()?;
    let kept = user_at_dedicated_controllers(broker, &image);
    redundant.retain(|credential| kept.as_ref() != Some(&credential.user));
    let count = redundant.len();
    for other in image.brokers().filter(|known| known.id != broker.node_id()) {
        if redundant.is_empty() {
            break;
        }
        let confirmed = broker.router.probe(other.id, REQUEST_TIMEOUT, &RedundantCredentialsRequest).await.ok()?;
        redundant.retain(|credential| confirmed.contains(credential));
    }
    let is_complete = redundant.len() == count;
    if !redundant.is_empty() {
        delete(broker, redundant).await?;
    }
    is_complete.then_some(())
}

/// Dedicated controllers confirm nothing, and may know this user only by its stored credential.
fn user_at_dedicated_controllers(broker: &Broker, image: &MetadataImage) -> Option<String> {
    let has_dedicated =
        broker.controller.status().voters.iter().any(|voter| image.broker(voter.replica.node).is_none());
    broker.config.cluster.controller_security.username().filter(|_| has_dedicated)
}

async fn delete(broker: &Broker, credentials: Vec<StoredCredential>) -> Option<()> {
    let (deletions, salts) = credentials.into_iter().map(|it| ((it.user, it.mechanism), it.salt)).unzip();
    let command = AlterUserScramCredentials {
        deletions,
        upsertions: Vec::new(),
        anonymous_listeners: None,
        expected_salts: Some(salts),
    };
    broker.audit.submit_as_broker(&broker.context, Command::AlterUserScramCredentials(command)).await.ok()?;
    Some(())
}
