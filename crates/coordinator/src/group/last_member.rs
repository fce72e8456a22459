//! When a group last had a member. A consumer in a crash loop leaves its group empty between its starts.
//!
//! This is soft state: a new coordinator knows only the groups that have become empty since its load.

use std::time::Duration;

use stream_types::Monotonic;

use super::Groups;

impl<Token> Groups<Token> {
    /// How long the group has been without members: zero while it has some, and `None` if it is not known to have had any.
    pub fn since_last_member(&self, group_id: &str, now: Monotonic) -> Option<Duration> {
        if self.groups.get(group_id)?.has_members() {
            return Some(Duration::ZERO);
        }
        self.emptied_at.get(group_id).map(|emptied_at| now.since(*emptied_at))
    }

    /// Call this after a transition of a group that had members before it.
    pub(super) fn note_if_emptied(&mut self, group_id: &str, now: Monotonic) {
        let Some((group_id, group)) = self.groups.get_key_value(group_id) else { return };
        if group.has_members() {
            return;
        }
        self.emptied_at.insert(group_id.clone(), now);

        // Groups end in many places. Dropping their entries here costs a constant time for each entry.
        if self.emptied_at.len() > 2 * self.groups.len() {
            self.emptied_at.retain(|group_id, _| self.groups.contains_key(group_id));
        }
    }
}
