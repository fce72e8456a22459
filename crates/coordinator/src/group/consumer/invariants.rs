//! What must hold for consumer groups between any two commands; the list is in `mod.rs`.

use std::collections::BTreeMap;

use stream_codec::Str;

use super::ConsumerGroup;
use super::transition::{rebalance_key, session_key};
use crate::group::Groups;

/// Live and rebuilt from the log, the groups are the same.
pub(in crate::group) fn check_durable<Token>(live: &Groups<Token>, rebuilt: &Groups<Token>) {
    let [live, rebuilt]: [BTreeMap<_, _>; 2] =
        [live, rebuilt].map(|shard| visible(shard).chain(&shard.consumer.hidden).collect());
    assert!(live.keys().eq(rebuilt.keys()));
    for (live, rebuilt) in live.values().zip(rebuilt.values()) {
        assert_eq!(live.durable, rebuilt.durable);
    }
}

fn visible<Token>(shard: &Groups<Token>) -> impl Iterator<Item = (&Str, &ConsumerGroup)> {
    shard.groups.keys().filter_map(|group_id| Some((group_id, shard.consumer_group(group_id)?)))
}

/// Returns how many timers the groups have.
pub(in crate::group) fn check_groups<Token>(shard: &Groups<Token>) -> usize {
    assert_eq!(shard.consumer.replayed_ahead, 0);
    let mut timer_count = 0;
    for (group_id, group) in visible(shard) {
        let group = &group.durable;
        assert!(!shard.stored.contains_key(group_id));
        assert!(group.target_epoch() <= group.epoch());
        assert!(group.index.owners.values().all(|holders| *holders == 1), "a partition has two owners: {group:#?}");
        assert!(group.recorded_member_ids().iter().eq(group.members.keys()));
        assert!(group.regexes.keys().all(|regex| group.index.regexes.contains_key(regex)));
        for (member_id, member) in &group.members {
            let assignment = group.assignment(member_id);
            assert!(assignment.epoch <= group.target_epoch());
            assert!(member.instance_id.as_ref().is_none_or(|id| group.static_member(id) == Some(member_id)));
            assert!(shard.timers.contains(&session_key(group_id, member_id)));
            let has_deadline = shard.timers.contains(&rebalance_key(group_id, member_id));
            assert!(member.classic.is_some() || has_deadline != assignment.revoking.is_empty());
            timer_count += 1 + usize::from(has_deadline);
        }
    }
    timer_count
}
