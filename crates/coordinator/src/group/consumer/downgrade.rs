//! A consumer group becomes a classic group when only classic members are left.

use stream_codec::Str;
use stream_types::Now;

use super::{ConsumerGroup, Transition};
use crate::Step;
use crate::group::{CONSUMER_PROTOCOL_TYPE, ClassicGroup, GroupState, Groups, classic};

impl<Token> Groups<Token> {
    pub(super) fn downgrade_if_all_classic(&mut self, now: Now, group_id: &Str, step: &mut Step<Token>) {
        let Some(ConsumerGroup { durable, .. }) = self.consumer_group(group_id) else { return };
        let member_count = durable.members.len();
        if durable.index.classic_count != member_count || !(1..=self.config.size_max).contains(&member_count) {
            return;
        }
        let is_settled = durable.target_epoch() == durable.epoch() && durable.are_all_reconciled();
        let record_bytes_max = self.record_bytes_max;
        let converted = self.transition(now, group_id, step, |transition| {
            let group: ClassicGroup<Token> = transition.to_classic_group()?;
            (group.metadata_record().size() <= record_bytes_max / 2).then(|| {
                transition.delete_group();
                group
            })
        });
        let Some(group) = converted else { return };

        // Each member was told its own first protocol. One that still has to sync with another than the selected one must join again.
        let has_selected =
            |member: &classic::Member<Token>| group.protocol_name.as_ref() == Some(&member.protocols[0].name);
        let is_settled = is_settled && group.members.values().all(has_selected);

        self.insert_classic_group(group);
        self.with_group(group_id, now, step, |group, context| {
            // The record has no room for "a rebalance is due". It gets the next generation instead, which no member has, so that
            // the members also join again if another coordinator loads it.
            let generation = group.generation;
            group.generation = generation.saturating_add((!is_settled).into());
            context.step.records.push(group.metadata_record());
            group.generation = generation;
            for member_id in group.members.keys() {
                group.renew_session(context, member_id);
            }
            if !is_settled {
                group.prepare_rebalance(context);
            }
        });
    }
}

impl Transition<'_> {
    /// A stable classic group with the same members and partitions, if the policy allows it.
    fn to_classic_group<Token>(&self) -> Option<ClassicGroup<Token>> {
        if !self.settings.allows_downgrade {
            return None;
        }
        let mut group = ClassicGroup::new(self.group_id.clone(), self.now.wall);
        for (member_id, member) in &self.group().members {
            let classic = member.classic.as_ref()?;
            let converted = classic::Member {
                id: member_id.clone(),
                group_instance_id: member.instance_id.clone(),
                client_id: member.client_id.clone(),
                client_host: member.client_host.clone(),
                rebalance_timeout_ms: member.rebalance_timeout_ms,
                session_timeout_ms: classic.session_timeout_ms,
                protocols: classic.protocols.clone(),
                assignment: self.classic_assignment(member_id, &classic.protocols[0].metadata),
                joining: None,
                syncing: None,
                is_new: false,
            };
            group.add_member(converted, &Str::from_static(CONSUMER_PROTOCOL_TYPE));
            group.generation = group.generation.max(self.group().assignment(member_id).epoch);
        }
        group.state = GroupState::Stable;
        group.protocol_name = Some(group.select_protocol()?);
        group.read_subscriptions();
        Some(group)
    }
}
