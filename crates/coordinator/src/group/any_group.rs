//! A group of any type. A new type is a variant here, and the compiler then names every request that must decide about it.

use stream_codec::Str;

use super::classic::{ClassicGroup, GroupState};
use super::consumer::ConsumerGroup;
use super::namespace::GroupType;
use super::reply::ListedGroup;
use super::share::ShareGroup;
use super::streams::StreamsGroup;
use super::{CONSUMER_PROTOCOL_TYPE, Groups};

#[derive(Debug)]
pub(super) enum Group<Token> {
    Classic(Box<ClassicGroup<Token>>),
    Consumer(Box<ConsumerGroup>),
    Share(Box<ShareGroup<Token>>),
    Streams(Box<StreamsGroup>),
}

impl<Token> Group<Token> {
    pub(super) fn group_type(&self) -> GroupType {
        match self {
            Group::Classic(_) => GroupType::Classic,
            Group::Consumer(_) => GroupType::Consumer,
            Group::Share(_) => GroupType::Share,
            Group::Streams(_) => GroupType::Streams,
        }
    }

    pub(super) fn as_classic(&self) -> Option<&ClassicGroup<Token>> {
        if let Group::Classic(group) = self { Some(group) } else { None }
    }

    pub(super) fn has_members(&self) -> bool {
        match self {
            Group::Classic(group) => group.state != GroupState::Empty,
            Group::Consumer(group) => group.has_members(),
            Group::Streams(group) => group.has_members(),
            Group::Share(group) => group.member_count() > 0,
        }
    }

    pub(super) fn member_count(&self) -> usize {
        match self {
            Group::Classic(group) => group.members.len(),
            Group::Consumer(group) => group.member_count(),
            Group::Streams(group) => group.member_count(),
            Group::Share(group) => group.member_count(),
        }
    }

    /// The client id and host of a member whose id is random. A classic member's id begins with its client or instance id.
    pub(super) fn client_of(&self, member_id: &str) -> Option<(&Str, &Str)> {
        match self {
            Group::Classic(_) => None,
            Group::Consumer(group) => group.client_of(member_id),
            Group::Streams(group) => group.client_of(member_id),
            Group::Share(group) => group.client_of(member_id),
        }
    }

    /// By name or by regular expression.
    pub(super) fn is_subscribed_to(&self, topic: &str) -> bool {
        match self {
            Group::Classic(group) => group.is_subscribed_to(topic),
            Group::Consumer(group) => group.is_subscribed_to(topic),
            Group::Streams(group) => group.is_subscribed_to(topic),
            // It has no committed offsets that a subscription would protect.
            Group::Share(_) => false,
        }
    }

    /// The topics that its members are known to subscribe to.
    pub(super) fn subscribed_topics(&self) -> Vec<Str> {
        match self {
            Group::Classic(group) => group.subscribed_topics(),
            Group::Consumer(group) => group.subscribed_topics(),
            Group::Streams(group) => group.subscribed_topics(),
            // `share_topics` has each topic before a member is assigned to it.
            Group::Share(_) => Vec::new(),
        }
    }

    /// A number that every rebalance increases.
    pub(super) fn generation(&self) -> i32 {
        match self {
            Group::Classic(group) => group.generation,
            Group::Consumer(group) => group.rebalances(),
            Group::Streams(group) => group.rebalances(),
            // A new assignment stops no member.
            Group::Share(_) => 0,
        }
    }

    pub(super) fn listed(&self, group_id: &Str) -> ListedGroup {
        let (protocol_type, state) = match self {
            Group::Classic(group) => (group.protocol_type.clone().unwrap_or_default(), group.state.name()),
            Group::Consumer(group) => (Str::from_static(CONSUMER_PROTOCOL_TYPE), group.state()),
            Group::Share(group) => (Str::from_static(GroupType::Share.name()), group.state()),
            Group::Streams(group) => (Str::from_static(GroupType::Streams.name()), group.state()),
        };
        let (state, group_type) = (Str::from_static(state), Str::from_static(self.group_type().name()));
        ListedGroup { group_id: group_id.clone(), protocol_type, state, group_type }
    }
}

impl<Token> Groups<Token> {
    pub(super) fn classic_group(&self, group_id: &str) -> Option<&ClassicGroup<Token>> {
        self.groups.get(group_id)?.as_classic()
    }

    pub(super) fn consumer_group(&self, group_id: &str) -> Option<&ConsumerGroup> {
        if let Group::Consumer(group) = self.groups.get(group_id)? { Some(group) } else { None }
    }

    pub(super) fn insert_classic_group(&mut self, group: ClassicGroup<Token>) {
        let replaced = self.groups.insert(group.id.clone(), Group::Classic(Box::new(group)));
        assert!(replaced.is_none(), "an id has one group");
    }
}
