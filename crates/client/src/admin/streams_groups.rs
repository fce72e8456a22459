//! StreamsGroupDescribe (KIP-1071).

use std::collections::{BTreeMap, BTreeSet};

use stream_types::ErrorCode;
use stream_wire::streams_group_describe::{
    DescribedGroup as WireGroup, Member, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse, Subtopology,
    TaskIds,
};

use super::find_coordinator::{CoordinatorKey, group_name};
use crate::client::Client;
use crate::error::ClientError;
use crate::{DescribedGroup, GroupMember};

/// The group type, and the protocol type.
const STREAMS: &str = "streams";

/// By subtopology id: its input topics with their partition counts.
type Inputs<'a> = BTreeMap<&'a str, Vec<(&'a str, usize)>>;

/// What a member of a streams group runs. Tasks are written as `SUBTOPOLOGY_PARTITION`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StreamsTasks {
    /// Shared by the threads of one instance of the application.
    pub process_id: String,
    /// The tasks that it processes.
    pub active: Vec<String>,
    /// The tasks of whose state it keeps a copy.
    pub standby: Vec<String>,
}

impl DescribedGroup {
    /// Whether it is a streams group.
    pub fn is_streams(&self) -> bool {
        self.protocol_type == STREAMS && self.group_epoch.is_some()
    }
}

impl Client {
    /// The streams group with this id; `None` also in a cluster without streams groups.
    pub(super) async fn find_streams_group(&self, group: &str) -> Result<Option<DescribedGroup>, ClientError> {
        const ABSENT: [ErrorCode; 3] =
            [ErrorCode::GroupIdNotFound, ErrorCode::InvalidGroupId, ErrorCode::UnsupportedVersion];
        match self.describe_streams_group(group).await {
            Err(ClientError::Unsupported { .. }) => Ok(None),
            Err(error) if error.code().is_some_and(|code| ABSENT.contains(&code)) => Ok(None),
            described => described.map(Some),
        }
    }

    /// The changelog and repartition topics of a streams group, which its coordinator creates whenever they are missing.
    ///
    /// # Errors
    /// Kafka's error for the group, or when its coordinator does not respond in time.
    pub async fn streams_internal_topics(&self, group: &str) -> Result<Vec<String>, ClientError> {
        let described = match self.request_streams_group(group).await {
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => return Ok(Vec::new()),
            described => described?.1,
        };

        let subtopologies = described.topology.and_then(|topology| topology.subtopologies).unwrap_or_default();
        let topics = subtopologies.iter().flat_map(|one| [&one.state_changelog_topics, &one.repartition_source_topics]);
        Ok(topics.flatten().map(|topic| topic.name.to_string()).collect())
    }

    /// Returns the coordinator's id, and its description of the group.
    async fn request_streams_group(&self, group: &str) -> Result<(i32, WireGroup), ClientError> {
        let request = |_| StreamsGroupDescribeRequest { group_ids: vec![group.into()], ..Default::default() };
        let check = |response: &StreamsGroupDescribeResponse| match response.groups.first() {
            Some(found) => ClientError::check(group_name(group), found.error_code, found.error_message.as_deref()),
            None => Ok(()),
        };
        let (coordinator, response) =
            self.call_coordinator_of(CoordinatorKey::Group(group), i16::MAX, request, check).await?;
        Ok((coordinator, response.groups.into_iter().next().unwrap_or_default()))
    }

    async fn describe_streams_group(&self, group: &str) -> Result<DescribedGroup, ClientError> {
        let (coordinator, described) = self.request_streams_group(group).await?;
        let subtopologies = described.topology.and_then(|topology| topology.subtopologies).unwrap_or_default();
        let names: BTreeSet<&str> = subtopologies.iter().flat_map(input_topics).collect();
        let topics = self.topics(&Vec::from_iter(names)).await?;
        let counts: BTreeMap<&str, usize> = topics.iter().map(|it| (it.name.as_str(), it.partitions.len())).collect();
        let mut inputs = Inputs::new();
        for subtopology in &subtopologies {
            let counted = input_topics(subtopology).filter_map(|name| Some((name, *counts.get(name)?)));
            inputs.insert(&subtopology.subtopology_id, counted.collect());
        }
        Ok(DescribedGroup {
            group_id: group.to_owned(),
            state: described.group_state.into(),
            protocol_type: STREAMS.to_owned(),
            assignor: described.assignor_name.unwrap_or_default().into(),
            coordinator,
            group_epoch: Some(described.group_epoch),
            assignment_epoch: Some(described.assignment_epoch),
            members: described.members.into_iter().map(|one| member(one, &inputs)).collect(),
            statuses: described.error_message.unwrap_or_default().lines().map(str::to_owned).collect(),
        })
    }
}

fn input_topics(subtopology: &Subtopology) -> impl Iterator<Item = &str> {
    let repartition = subtopology.repartition_source_topics.iter().map(|topic| &topic.name);
    subtopology.source_topics.iter().chain(repartition).map(|name| name.as_str())
}

fn member(member: Member, inputs: &Inputs<'_>) -> GroupMember {
    let [active, standby] = [&member.assignment.active_tasks, &member.assignment.standby_tasks].map(|tasks| {
        tasks
            .iter()
            .flat_map(|ids| ids.partitions.iter().map(|number| format!("{}_{number}", ids.subtopology_id)))
            .collect()
    });
    GroupMember {
        member_id: member.member_id.into(),
        instance_id: member.instance_id.map(String::from),
        client_id: member.client_id.into(),
        host: member.client_host.into(),
        assignment: input_partitions(&member.assignment.active_tasks, inputs),
        target_assignment: input_partitions(&member.target_assignment.active_tasks, inputs),
        epoch: Some(member.member_epoch),
        upgraded: None,
        tasks: Some(StreamsTasks { process_id: member.process_id.into(), active, standby }),
    }
}

/// A topic may have fewer partitions than its subtopology has tasks.
fn input_partitions(tasks: &[TaskIds], inputs: &Inputs<'_>) -> Vec<(String, i32)> {
    let mut partitions = Vec::new();
    for ids in tasks {
        for (topic, count) in inputs.get(ids.subtopology_id.as_str()).into_iter().flatten() {
            let existing = ids.partitions.iter().filter(|number| usize::try_from(**number).is_ok_and(|it| it < *count));
            partitions.extend(existing.map(|number| ((*topic).to_owned(), *number)));
        }
    }
    partitions
}
