//! A streams group for its page: statuses, and members with their tasks.

use stream_console::{Member, StreamsTasks};
use stream_coordinator::group::streams::{
    ASSIGNOR, DescribedStreamsMember, Partitions, Role, StreamsCommand, StreamsReply, topic_names,
};
use stream_coordinator::{GroupCommand, GroupReply, GroupType};
use stream_security::acl::ResourceType;

use super::{GroupReport, Reporter};

impl Reporter<'_> {
    /// `None` unless this broker coordinates a streams group with this id.
    pub(super) fn streams_group(self, id: &str) -> Option<GroupReport> {
        let reply =
            self.wait(self.broker.groups.submit(id, GroupCommand::Streams(StreamsCommand::Describe(id.into()))))?;
        let GroupReply::Streams(StreamsReply::Describe(Ok(group))) = reply else { return None };
        // Statuses name topics.
        let sees_all = topic_names(&group.topology).all(|name| self.sees(ResourceType::Topic, name));
        Some(GroupReport {
            group_type: GroupType::Streams.name().to_owned(),
            state: group.state.to_owned(),
            assignor: ASSIGNOR.to_owned(),
            statuses: group.statuses.into_iter().filter(|_| sees_all).map(|status| status.detail).collect(),
            members: group.members.into_iter().map(|member| self.streams_member(member)).collect(),
            ..GroupReport::default()
        })
    }

    fn streams_member(self, described: DescribedStreamsMember) -> Member {
        let visible = |partitions: Partitions| {
            let topics = partitions.into_iter().filter(|(topic, _)| self.sees(ResourceType::Topic, topic));
            topics.map(|(topic, numbers)| (topic.into(), Vec::from_iter(numbers))).collect()
        };
        let [active, standby] = [Role::Active, Role::Standby].map(|wanted| {
            let tasks = described.assignment.iter().filter(|(role, _)| *role == wanted);
            tasks.map(|(_, (subtopology, partition))| format!("{subtopology}_{partition}")).collect()
        });
        let member = described.member;
        Member {
            id: described.member_id.into(),
            client_id: member.client_id.into(),
            host: member.client_host.trim_start_matches('/').to_owned(),
            instance_id: member.instance_id.map(String::from),
            assignment: visible(described.partitions),
            target_assignment: Some(visible(described.target_partitions)),
            tasks: Some(StreamsTasks { process_id: member.process_id.into(), active, standby }),
        }
    }
}
