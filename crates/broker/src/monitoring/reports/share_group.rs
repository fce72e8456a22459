//! A share group and its members, from its coordinator.

use stream_console::Member;
use stream_coordinator::share::{ASSIGNOR, ShareCommand, ShareReply};
use stream_coordinator::{GroupCommand, GroupReply, GroupType};
use stream_security::acl::ResourceType;

use super::{GroupReport, Reporter};

impl Reporter<'_> {
    pub(super) fn share_group(self, id: &str) -> Option<GroupReport> {
        let reply = self.broker.groups.submit(id, GroupCommand::Share(id.into(), Box::new(ShareCommand::Describe)));
        let GroupReply::Share(Ok(ShareReply::Described(group))) = self.wait(reply)? else { return None };
        let members = group.members.into_iter().map(|member| {
            let visible = member.assignment.into_iter().filter(|topic| self.sees(ResourceType::Topic, &topic.name));
            Member {
                id: member.member_id.into(),
                client_id: member.client_id.into(),
                host: member.client_host.trim_start_matches('/').to_owned(),
                instance_id: None,
                assignment: visible.map(|topic| (topic.name.into(), topic.partitions)).collect(),
                target_assignment: None,
                tasks: None,
            }
        });
        Some(GroupReport {
            group_type: GroupType::Share.name().to_owned(),
            state: group.state.to_owned(),
            assignor: ASSIGNOR.to_owned(),
            members: members.collect(),
            ..GroupReport::default()
        })
    }
}
