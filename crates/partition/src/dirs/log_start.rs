//! Checkpointing the log starts of followers.

use stream_log::LogError;

use super::LogDirs;
use crate::Replica;

impl LogDirs {
    /// Stores where these followers' logs start, with one write for each log directory; their next fetches report it. Unlike a leader's,
    /// a follower's log start moves back when its log is truncated below it.
    ///
    /// # Errors
    /// When a disk refuses: its replicas still have an unsaved log start.
    pub fn save_log_starts<'a, T: 'a>(
        &self,
        replicas: impl IntoIterator<Item = &'a Replica<T>>,
    ) -> Result<(), LogError> {
        let mut notes = self.notes.lock();
        let mut by_dir = vec![Vec::new(); self.dirs.len()];
        for replica in replicas.into_iter().filter(|replica| !replica.is_leading()) {
            if let (Some(dir), Some(reader)) = (self.index_of(&replica.id, replica.topic_id), replica.reader()) {
                by_dir[dir].push((replica, reader.log_start()));
            }
        }
        let mut result = Ok(());
        for ((before, dir), starts) in notes.iter_mut().zip(&self.dirs).zip(by_dir) {
            if starts.is_empty() {
                continue;
            }
            let mut after = before.clone();
            for (replica, start) in &starts {
                after.replace_log_start(&replica.id, replica.topic_id, *start);
            }
            match self.write_notes(dir, before, after) {
                Ok(()) => starts.iter().for_each(|(replica, start)| replica.set_saved_log_start(*start)),
                Err(error) => result = Err(error),
            }
        }
        result
    }
}
