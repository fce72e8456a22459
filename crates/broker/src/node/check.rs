//! `server --check`: the verdict of a start on the data directories. It takes no lock, so it works beside a running broker.

use std::error::Error;
use std::path::Path;

use stream_config::ServerConfig;
use stream_host::Host;
use stream_metadata::MetadataImage;
use stream_quorum::OfflineLog;

use crate::clock;
use crate::security::unsecured;
use crate::storage::data_dir::{self, METADATA_DIR};

/// Checks the data directories against the configuration, and logs the warnings that follow from their metadata.
///
/// # Errors
/// Why a start would be refused, in one line.
pub fn check_data(host: &dyn Host, config: &ServerConfig) -> Result<(), String> {
    data_dir::look_for_metadata(host, config).map_err(|error| error.to_string())?;
    data_dir::verify_ids(host, config).map_err(|error| error.to_string())?;
    super::founding::check_name(host, config)?;
    if let Some(refusal) = super::owned_store::open_port_refusal(host, config) {
        tracing::warn!("this node can only join an existing cluster: {refusal}");
    }
    let dir = config.log_dirs.iter().map(|dir| dir.join(METADATA_DIR)).find(|dir| dir.is_dir());
    let Some(dir) = dir else { return Ok(()) };
    // A running broker may replace a snapshot during the first read.
    match read_metadata(host, &dir).or_else(|_| read_metadata(host, &dir)) {
        Ok(Some(image)) => return check_security(config, &image),
        Ok(None) => {}
        Err(error) => tracing::warn!("users and ACLs are not checked: cannot read {}: {error}", dir.display()),
    }
    Ok(())
}

fn check_security(config: &ServerConfig, image: &MetadataImage) -> Result<(), String> {
    match super::check_subnet_acls(config, image) {
        Err(reason) if config.is_sole_voter() => return Err(reason),
        // This node's metadata may be stale.
        Err(reason) => tracing::warn!("{reason}"),
        Ok(()) => {}
    }

    match unsecured::refusal(config, image) {
        Some(reason) if config.roles.broker => return Err(reason),
        // A controller-only node does not wait for the metadata before it starts.
        Some(reason) => tracing::warn!("{reason}"),
        None => {}
    }
    if let Some(warning) = unsecured::staged_users_warning(config, image) {
        tracing::warn!("{warning}");
    }
    Ok(())
}

/// The image in a metadata log. `None` while the log is empty or still being copied.
///
/// # Errors
/// When the log cannot be read.
pub fn read_metadata(host: &dyn Host, dir: &Path) -> Result<Option<MetadataImage>, Box<dyn Error>> {
    let Some(log) = OfflineLog::read(host.disk(), dir, clock::random_u64())? else { return Ok(None) };
    let mut image = MetadataImage::empty(&log.cluster_id);
    for content in &log.contents {
        image.replay_entry(content.clone())?;
    }
    Ok(Some(image))
}

/// Log directories that are missing, which does not keep the broker from starting: one line each.
pub fn missing_log_dirs(host: &dyn Host, config: &ServerConfig) -> Vec<String> {
    let missing = data_dir::missing(host, config).into_iter();
    missing
        .map(|dir| format!("log directory {} is missing: the partitions in it will be offline", dir.display()))
        .collect()
}
