//! The tasks that a worker has skipped, because it ran before its queue was created.
//!
//! The share state has only a start offset, which does not tell skipped tasks from finished ones. So nothing is reset.

use serde::Serialize;
use stream_catalog::QueueDeclaration;
use stream_catalog::retention_groups::GROUPS_KEY;
use stream_client::{Client, OffsetSpec};

use super::create::OFFSET_RESET_KEY;
use super::{NewQueue, Step};
use crate::AdminError;
use crate::error::Tried;

/// Partitions that the warning lists.
const SHOWN_MAX: usize = 8;

/// Offsets that a partition still has below the group's start offset.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
pub struct SkippedTasks {
    /// Of the queue's topic.
    pub partition: i32,
    /// The log start offset.
    pub first_offset: i64,
    /// Inclusive.
    pub last_offset: i64,
}

impl NewQueue {
    /// What the queue will not deliver after the `steps` of [`NewQueue::plan`]. Call it before they are executed.
    ///
    /// # Errors
    /// If the offsets cannot be read.
    pub async fn skipped_tasks(&self, client: &Client, steps: &[Step]) -> Result<Vec<SkippedTasks>, AdminError> {
        let QueueDeclaration { topic, group, .. } = &self.declared;
        let sets = |key| steps.iter().any(|step| matches!(step, Step::Configure(_, change, _) if change.name == key));
        // In an established queue, the tasks below the start offset are simply finished.
        let is_new = sets(OFFSET_RESET_KEY) || sets(GROUPS_KEY);
        if !is_new || !self.starts_at_first() || steps.iter().any(|step| matches!(step, Step::Start(_))) {
            return Ok(Vec::new());
        }
        let mut starts = client.group_positions(group, true).await.tried(|| self.tried())?;
        starts.retain(|(name, _), start| name == topic && start.offset > 0);
        if starts.is_empty() {
            return Ok(Vec::new());
        }
        let partitions: Vec<i32> = starts.keys().map(|(_, partition)| *partition).collect();
        let log_starts = client.list_offsets_online(topic, &partitions, OffsetSpec::Earliest).await;
        let log_starts = log_starts.tried(|| self.tried())?.found;
        let ranges = starts.into_iter().map(|((_, partition), start)| SkippedTasks {
            partition,
            // An offline partition may still have all of them.
            first_offset: log_starts.get(&partition).map_or(0, |found| found.offset),
            last_offset: start.offset - 1,
        });
        Ok(ranges.filter(|range| range.first_offset <= range.last_offset).collect())
    }

    /// Names them, and the command that delivers them.
    pub fn skipped_warning(&self, skipped: &[SkippedTasks]) -> Option<String> {
        if skipped.is_empty() {
            return None;
        }
        let QueueDeclaration { topic, group, .. } = &self.declared;
        let count: i64 = skipped.iter().map(|range| range.last_offset - range.first_offset + 1).sum();
        let text = |SkippedTasks { partition, first_offset, last_offset }: &SkippedTasks| {
            format!("{topic}-{partition} offsets {first_offset} to {last_offset}")
        };
        let mut ranges: Vec<String> = skipped.iter().take(SHOWN_MAX).map(text).collect();
        ranges.extend((skipped.len() > SHOWN_MAX).then(|| format!("and {} more", skipped.len() - SHOWN_MAX)));
        Some(format!(
            "an earlier worker of group {group} may have skipped up to {count} task{}, which will not be delivered: {}. \
             To deliver all tasks, including finished ones, stop the workers and run: hanzo-stream groups reset-offsets \
             {group} --share --topic {topic} --to-earliest --execute",
            if count == 1 { "" } else { "s" },
            ranges.join(", ")
        ))
    }
}
