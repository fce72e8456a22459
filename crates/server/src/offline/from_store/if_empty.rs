//! `restore --if-empty`, which runs before every start of a single node. Nobody reads its warnings, so it restores everything or fails.

use stream_config::ServerConfig;
use stream_store::Store;

use super::open_store;
use super::plan::Plan;
use super::target::{Content, Target};
use crate::offline::error::OfflineError;
use crate::offline::stopped_node::{print_line, short_list};

/// Whether there is anything to restore. With data, the store is not contacted: its outage must not keep a broker from starting.
pub(super) fn is_needed(config: &ServerConfig) -> Result<bool, OfflineError> {
    let content = Target::content(config)?;
    let refusal = match content {
        Content::Data => {
            print_line("the node has data, so nothing is restored");
            return Ok(false);
        }
        Content::ManualRestore => {
            "a restore without --if-empty was interrupted here, and may have had other flags: run that command again"
        }
        _ if !config.is_sole_voter() => {
            "--if-empty is for a single node: in a cluster, an empty node copies from the others, and a restore would lock them out"
        }
        Content::UnattendedRestore => return Ok(true),
        Content::Nothing => {
            let store = open_store(config)?;
            let is_new = store.block_on(is_empty(&store))?;
            is_new.then(|| print_line(&format!("the object store {} is empty, so this is a new cluster", store.url())));
            return Ok(!is_new);
        }
    };
    Err(OfflineError::Refused(refusal.to_owned()))
}

/// The shortest listing comes first.
async fn is_empty(store: &Store) -> Result<bool, OfflineError> {
    Ok(store.used_generation().await?.is_none()
        && store.read_owner().await?.is_none()
        && store.keys("backup").await?.is_empty()
        && store.keys("tier").await?.is_empty())
}

/// Fails unless the plan has all that the newest backup had.
pub(super) fn check(plan: &Plan) -> Result<(), OfflineError> {
    let missing: Vec<_> = plan.partitions.iter().filter(|one| !one.has_backup).map(|one| &one.name).collect();
    let missing = (!missing.is_empty()).then(|| format!("no backup has {}", short_list(&missing)));
    match plan.losses.first().cloned().or(missing) {
        Some(loss) => Err(OfflineError::Incomplete(loss)),
        None => Ok(()),
    }
}
