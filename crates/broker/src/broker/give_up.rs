//! Giving up a log directory that is missing.
//!
//! With the last one, its replicas restart with empty logs. Most of them copy their leader, or enter an election by log comparison,
//! which records any loss. But a partition that this broker leads alone serves from offset 0 at once, and groups would skip its new
//! records. So two things become durable, in this order: its committed offsets go back to 0, and the directory is forgotten. A crash
//! in between leaves the directory missing, and the operator repeats the command.

use std::path::PathBuf;
use std::sync::Arc;

use stream_partition::GiveUpError;

use super::Broker;

impl Broker {
    /// Gives up what was in the missing log directory `dir`; only says whether it could, if `validate_only`.
    ///
    /// # Errors
    /// When `dir` is not missing, when a group cannot be asked now, or when the disk refuses.
    pub(crate) async fn give_up_log_dir(
        self: &Arc<Self>,
        dir: PathBuf,
        validate_only: bool,
    ) -> Result<(), GiveUpError> {
        // Of two that are given up at once, one is the last.
        let _turn = self.log_dirs.turn_to_give_up().await;
        self.log_dirs.give_up(&dir, true)?;
        if validate_only {
            return Ok(());
        }
        if self.log_dirs.missing().len() == 1 {
            let mut partitions = self.partitions.all();
            let (image, node) = (self.image(), self.node_id());
            partitions.retain(|partition| {
                let topic = image.topics().by_id(partition.topic_id);
                let state = topic.and_then(|topic| topic.partition(partition.id.partition));
                partition.misses_log_dir()
                    && state.is_some_and(|state| state.leader == Some(node) && state.isr == [node])
            });
            if !partitions.is_empty() {
                self.groups.begin_anew(&partitions).await.map_err(GiveUpError::Groups)?;
                self.share_state.partitions_emptied(&partitions).await.map_err(GiveUpError::Groups)?;
            }
        }
        let broker = Arc::clone(self);
        let given_up = tokio::task::spawn_blocking(move || broker.log_dirs.give_up(&dir, false)).await;
        given_up.unwrap_or_else(|error| Err(GiveUpError::Unwritten(std::io::Error::other(error))))
    }
}
