//! DeleteGroups 0 to 3: forgets a group without members, and its offsets.

use stream_types::{ErrorCode, Now};

use super::reply::GroupReply;
use super::{Group, Groups};
use crate::share::ShareChange;
use crate::{DeleteGroup, Step, record};

impl<Token> Groups<Token> {
    pub(super) fn delete_group(&mut self, now: Now, delete: DeleteGroup, token: Token, step: &mut Step<Token>) {
        let error = match self.groups.get(&delete.group_id) {
            None => ErrorCode::GroupIdNotFound,
            Some(group) if group.has_members() => ErrorCode::NonEmptyGroup,
            Some(_) => ErrorCode::None,
        };
        if error.is_none() {
            for (topic, partition) in self.offsets.keys_of_group(&delete.group_id) {
                step.records.push(self.offsets.propose(&delete.group_id, &topic, partition, None));
            }
            match self.groups[&delete.group_id] {
                Group::Classic(_) => {
                    step.records.push(record::group_tombstone(&delete.group_id));
                    self.remove_group(&delete.group_id);
                }
                Group::Consumer(_) => self.delete_consumer_group(now, &delete.group_id, step),
                Group::Streams(_) => self.delete_streams_group(&delete.group_id, step),
                Group::Share(_) => {
                    return self.change_share_group(now, &delete.group_id, ShareChange::DeleteGroup, token, step);
                }
            }
        }
        step.replies.push((token, GroupReply::Delete(error)));
    }
}
