//! `server` on the data directory of an Apache Kafka node adopts it, if nothing is lost by that.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use stream_broker::offline::unsecured;
use stream_client::clock;
use stream_config::ServerConfig;
use stream_disk::Disk;

use super::error::AdoptError;
use super::survey::{self, Survey};
use super::{KAFKA_METADATA_DIR, METADATA_DIR, carry_out, finish, report, retention};

/// Adopts what is in `log.dirs`, or finishes an adoption that was begun; nothing happens where there is no Kafka's.
/// Returns why deletion is suspended, if it is because of the adoption.
///
/// # Errors
/// When there is, and it is not to be adopted without being asked; nothing was changed then.
pub(crate) fn adopt_at_start(disk: &Arc<dyn Disk>, config: &ServerConfig) -> Result<Option<String>, AdoptError> {
    adopt(disk, config)?;
    retention::check(disk, config)
}

fn adopt(disk: &Arc<dyn Disk>, config: &ServerConfig) -> Result<(), AdoptError> {
    let has = |name: &'static str| move |dir: &&PathBuf| disk.list(&dir.join(name)).is_ok();
    let Some(dir) = config.log_dirs.iter().find(has(KAFKA_METADATA_DIR)) else { return Ok(()) };
    if config.log_dirs.iter().any(|dir| has(METADATA_DIR)(&dir)) {
        let _lock = survey::lock(&**disk, dir)?;
        return finish(&**disk, dir);
    }
    let survey = Survey::of(&**disk, &config.log_dirs)?;
    let refuse = |reason: String| Err(AdoptError::Refused { dir: dir.clone(), reason });
    if let Some(reason) = other_identity(&survey, config) {
        return refuse(reason);
    }
    if dir != config.first_log_dir() {
        return refuse(format!("Kafka's metadata log is in it; make {} the first of log.dirs", dir.display()));
    }
    let unclean = survey.dirs.iter().find(|dir| !dir.clean).map(|_| "Kafka did not stop cleanly".to_owned());
    let adoption = &survey.adoption;
    let lost = adoption.refused.iter().chain(&adoption.not_carried).cloned().chain(unclean).next();
    if let Some(lost) = lost {
        return refuse(format!(
            "{lost}; 'hanzo-stream adopt {} --dry-run' lists all findings, and without --dry-run it adopts the rest",
            dir.display(),
        ));
    }
    if let Some(reason) = unsecured::refusal(config, survey.read.metadata.image()) {
        return refuse(reason);
    }
    report::table(&survey).lines().filter(|line| !line.is_empty()).for_each(|line| tracing::info!("{line}"));
    carry_out::carry_out(disk, &survey, clock::random_u64())?;
    tracing::info!("adopted the data directory of an Apache Kafka node");
    Ok(())
}

/// Why the broker would not start on this directory with this configuration.
pub(super) fn mismatch(survey: &Survey, config: &ServerConfig) -> Option<String> {
    other_identity(survey, config).or_else(|| unsecured::refusal(config, survey.read.metadata.image()))
}

/// A warning, if the broker would use other directories than the surveyed ones.
pub(super) fn other_log_dirs(survey: &Survey, config: &ServerConfig) -> Option<String> {
    let surveyed: Vec<PathBuf> = survey.dirs.iter().map(|dir| dir.path.clone()).collect();
    let resolve = |dirs: &[PathBuf]| -> BTreeSet<PathBuf> {
        dirs.iter().map(|dir| dir.canonicalize().unwrap_or_else(|_| dir.clone())).collect()
    };
    let adopted = resolve(&surveyed);
    let configured = resolve(&config.log_dirs);
    if adopted == configured {
        return None;
    }

    let outcome = if adopted.is_disjoint(&configured) {
        "would start without this data, possibly as an empty cluster"
    } else {
        "would not use the same directories"
    };
    let names = |dirs: &[PathBuf]| dirs.iter().map(|dir| dir.display().to_string()).collect::<Vec<_>>().join(",");
    Some(format!(
        "the configuration has log.dirs={}, so the broker {outcome}; set log.dirs={}",
        names(&config.log_dirs),
        names(&surveyed)
    ))
}

fn other_identity(survey: &Survey, config: &ServerConfig) -> Option<String> {
    if survey.node_id != config.node_id {
        return Some(format!("it belongs to node {}; set node.id={}", survey.node_id, survey.node_id));
    }
    let wanted = config.cluster_id.as_ref().filter(|wanted| **wanted != survey.cluster_id)?;
    Some(format!("it belongs to cluster {}, not to {wanted}", survey.cluster_id))
}
