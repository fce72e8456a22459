//! Migrates the metadata of an earlier release that an offline command is about to write, as a start would.

use stream_broker::check_subnet_acls;
use stream_config::ServerConfig;
use stream_metadata::{MetadataImage, migration};

use super::error::OfflineError;

/// Call it before the command's first change.
///
/// # Errors
/// When the migration would put ACLs into force that the operator has not accepted.
pub(super) fn migrate(config: &ServerConfig, image: &mut MetadataImage) -> Result<(), OfflineError> {
    check_subnet_acls(config, image).map_err(OfflineError::Refused)?;
    Ok(image.replay_all(&migration::records(image))?)
}
