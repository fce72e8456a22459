//! Has the controller [migrate](stream_metadata::migration) the metadata of an earlier release, before this node does anything else.
//!
//! The same requests work for a single node, for a cluster that was stopped as a whole, and beside a controller of 0.9.0. A controller of
//! an older release refuses them. No log is opened until they succeed, because the publisher applies no image from before the migration.

use std::sync::Arc;
use std::time::Duration;

use stream_admin::text::escaped;
use stream_config::ServerConfig;
use stream_host::Exit;
use stream_metadata::features::{HANZO_VERSION, HANZO_VERSION_MIN};
use stream_metadata::{ApiError, Command, MetadataImage, Reply, migration};
use stream_security::acl::{AclHost, Permission};

use super::error::NodeError;
use super::register::submit_at_start;
use crate::broker::Broker;
use crate::security::audit::acl_text;

/// How long a refusal is retried: a controller of 0.9.0 refuses while it has not heard a dedicated controller that has just started.
const RETRY_MAX: Duration = Duration::from_secs(2);
const RETRY_BACKOFF: Duration = Duration::from_millis(250);
/// So many ACLs are named in the refusal.
const NAMED_ACLS_MAX: usize = 20;

/// Returns when the metadata is migrated, and waits for as long as there is no controller.
///
/// # Errors
/// When the migration is refused. The log directories are then as they were found.
pub(super) async fn migrate(broker: &Arc<Broker>) -> Result<(), NodeError> {
    // Levels never fall, so a node's own log is enough to show that nothing is to do. That it is old shows nothing: it may be stale.
    let result = tokio::select! {
        biased;
        () = broker.controller.migrated() => Ok(()),
        result = request_migration(broker) => result,
    };

    if result.is_err() && !broker.controller.is_migrated() {
        let log_dirs = Arc::clone(&broker.log_dirs);
        // Without the marks, the next start only checks more.
        let _ = tokio::task::spawn_blocking(move || log_dirs.leave_unopened()).await;
        return result;
    }
    Ok(())
}

/// As [`migrate`], for a node that is only a controller. Its start does not wait, because the other voters may start only after it.
pub(super) async fn migrate_or_exit(broker: Arc<Broker>) {
    if let Err(error) = migrate(&broker).await {
        broker.host.exit(Exit::Configuration, &error.message);
    }
}

async fn request_migration(broker: &Broker) -> Result<(), NodeError> {
    // The reply to the dry run comes with the controller's metadata, so the ACLs that are reviewed next are the current ones.
    submit(broker, true).await?;
    check_subnet_acls(&broker.config, &broker.image()).map_err(|reason| {
        NodeError::configuration(format!("{reason}; no log was changed, so the earlier release can start again"))
    })?;

    let level = broker.image().feature_level(HANZO_VERSION);
    tracing::info!(
        "migrating the metadata, which has {HANZO_VERSION} {level}; releases before 0.9.0 cannot run it afterwards"
    );
    submit(broker, false).await
}

async fn submit(broker: &Broker, validate_only: bool) -> Result<(), NodeError> {
    let command = Command::UpdateFeatures(migration::request(validate_only));
    let mut deadline = None;

    loop {
        let Reply::UpdateFeatures(Err(refusal)) = submit_at_start(broker, &command).await? else { return Ok(()) };

        let deadline = *deadline.get_or_insert_with(|| broker.clock.deadline(RETRY_MAX));
        if broker.clock.has_passed(deadline) {
            return Err(refused(&refusal));
        }
        tokio::time::sleep(RETRY_BACKOFF).await;
    }
}

fn refused(refusal: &ApiError) -> NodeError {
    NodeError::configuration(format!(
        "this release needs {HANZO_VERSION} {HANZO_VERSION_MIN}, and the controller refused to raise it: {}; no log was \
         changed; either upgrade every node to 0.9.0 first, one at a time, or stop all nodes and then start them with \
         this release",
        refusal.message
    ))
}

/// Refuses a migration that would let new clients in, unless the operator has accepted that.
///
/// # Errors
/// One line that names the ACLs, and says what to do.
pub fn check_subnet_acls(config: &ServerConfig, image: &MetadataImage) -> Result<(), String> {
    if config.accepts_subnet_acls || image.feature_level(HANZO_VERSION) >= migration::SUBNET_LEVEL {
        return Ok(());
    }

    let mut dormant = Vec::new();
    for acl in image.security().acls.values() {
        if acl.permission_type == Permission::Allow.code() && AclHost::parse(&acl.host).is_subnet() {
            dormant.push(escaped(&acl_text(&acl.into())));
        }
    }
    if dormant.is_empty() {
        return Ok(());
    }

    dormant.sort_unstable();
    let count = dormant.len();
    dormant.truncate(NAMED_ACLS_MAX);
    let more = if count > NAMED_ACLS_MAX { format!("; and {} more", count - NAMED_ACLS_MAX) } else { String::new() };
    Err(format!(
        "this release would put ACLs into force that allow a subnet, and have had no effect so far ({}{more}): remove \
         them with the earlier release, or set hanzo.upgrade.accept.subnet.acls=true",
        dormant.join("; ")
    ))
}
