//! The limits of streams groups, and the checks of a heartbeat that need no group.

use std::collections::BTreeSet;

use stream_codec::Str;
use stream_codec::stored::streams_group::Subtopology;
use stream_types::ErrorCode;

use super::layout::{inputs, internal_topics, topic_names};
use super::partition_counts::derive_repartition_counts;
use super::{JOIN_EPOCH, Member, STATIC_LEAVE_EPOCH, StreamsHeartbeat, Topology};
use crate::Rejection;
use crate::record::TEXT_BYTES_MAX;

pub(super) const MEMBERS_MAX: usize = 5000;
pub(super) const TASKS_MAX: usize = 20_000;
/// Of the input topics of all subtopologies.
pub(super) const INPUT_PARTITIONS_MAX: usize = 100_000;
pub(super) const SUBTOPOLOGY_ID_BYTES_MAX: usize = 64;
const SUBTOPOLOGIES_MAX: usize = 1000;
/// By [`topology_bytes`].
const TOPOLOGY_BYTES_MAX: usize = 2 * 1024 * 1024;
/// By [`member_bytes`].
const MEMBER_BYTES_MAX: usize = 16 * 1024;
/// As in DNS. Every member is sent the hosts of all.
const HOST_BYTES_MAX: usize = 255;
/// What a text or a list takes in memory beside its content. That is more than in a record.
const OVERHEAD_BYTES: usize = 32;

/// Comes before everything that visits each topic of a topology.
///
/// # Errors
/// STREAMS_INVALID_TOPOLOGY above a limit.
pub fn validate_size(topology: &Topology) -> Result<(), Rejection> {
    let subtopologies = &topology.subtopologies;
    let message = if subtopologies.len() > SUBTOPOLOGIES_MAX {
        format!("The topology has more than {SUBTOPOLOGIES_MAX} subtopologies.")
    } else if subtopologies.iter().any(|one| one.subtopology_id.len() > SUBTOPOLOGY_ID_BYTES_MAX) {
        format!("A subtopology id is longer than {SUBTOPOLOGY_ID_BYTES_MAX} bytes.")
    } else if texts(topology).any(|text| text.len() > TEXT_BYTES_MAX) {
        format!("A name or value in the topology is longer than {TEXT_BYTES_MAX} bytes.")
    } else if topology_bytes(topology) > TOPOLOGY_BYTES_MAX {
        format!("The topology takes more than {TOPOLOGY_BYTES_MAX} bytes.")
    } else {
        return Ok(());
    };
    Err(Rejection::new(ErrorCode::StreamsInvalidTopology, message))
}

/// Checks a heartbeat before it goes to the coordinator.
///
/// # Errors
/// INVALID_REQUEST or STREAMS_INVALID_TOPOLOGY.
pub fn validate(request: &StreamsHeartbeat) -> Result<(), Rejection> {
    if let Some(problem) = malformed(request) {
        return Err(Rejection::new(ErrorCode::InvalidRequest, problem));
    }
    check_member_size(request, None)?;
    let Some(topology) = &request.topology else { return Ok(()) };
    validate_size(topology)?;
    check_topology(topology).map_err(|message| Rejection::new(ErrorCode::StreamsInvalidTopology, message))
}

fn malformed(request: &StreamsHeartbeat) -> Option<&'static str> {
    let is_joining = request.member_epoch == JOIN_EPOCH;
    let is_empty = |text: &Option<Str>| text.as_ref().is_some_and(|text| text.is_empty());
    let mut subtopologies = request.topology.iter().flat_map(|topology| &topology.subtopologies);
    let mut offsets = request.task_offsets.iter().chain(&request.task_end_offsets);
    let problems = [
        (request.member_id.is_empty(), "The member id is empty."),
        (request.group_id.is_empty(), "The group id is empty."),
        (is_empty(&request.instance_id), "The instance id is empty."),
        (is_empty(&request.rack_id), "The rack id is empty."),
        (
            request.endpoint.as_ref().is_some_and(|it| it.host.len() > HOST_BYTES_MAX),
            "The endpoint's host is too long.",
        ),
        (request.member_epoch < STATIC_LEAVE_EPOCH, "The member epoch is below -2."),
        (
            request.member_epoch == STATIC_LEAVE_EPOCH && request.instance_id.is_none(),
            "Only a member with an instance id can leave with epoch -2.",
        ),
        (is_joining && request.rebalance_timeout_ms.is_none(), "A joining member must send its rebalance timeout."),
        (
            is_joining && request.owned.as_ref().is_none_or(|owned| !owned.is_empty()),
            "A joining member must send empty lists of tasks.",
        ),
        (is_joining != request.topology.is_some(), "A member must send its topology when it joins, and only then."),
        (
            subtopologies.any(|subtopology| !subtopology.source_topic_regex.is_empty()),
            "Streams groups do not support source topics by regular expression. Set group.protocol=classic.",
        ),
        (
            offsets.any(|offsets| offsets.len() > TASKS_MAX),
            "The member reports offsets of more tasks than a group can have.",
        ),
    ];
    problems.into_iter().find_map(|(applies, problem)| applies.then_some(problem))
}

fn check_topology(topology: &Topology) -> Result<(), String> {
    let mut ids = BTreeSet::new();
    for subtopology in &topology.subtopologies {
        let id = &subtopology.subtopology_id;
        let problem = if ids.insert(id) { subtopology_problem(subtopology) } else { Some("appears twice") };
        if let Some(problem) = problem {
            return Err(format!("Subtopology {id} {problem}."));
        }
    }
    // Whether the counts can be derived does not depend on those of the source topics.
    let sources = topology.subtopologies.iter().flat_map(|subtopology| &subtopology.source_topics);
    derive_repartition_counts(topology, &mut sources.map(|name| (name.clone(), 1)).collect())
}

fn subtopology_problem(subtopology: &Subtopology) -> Option<&'static str> {
    let exceeds =
        |indexes: &[i16], count| indexes.iter().any(|index| !usize::try_from(*index).is_ok_and(|it| it < count));
    let has_bad_index = subtopology.copartition_groups.iter().any(|group| {
        exceeds(&group.source_topics, subtopology.source_topics.len())
            || exceeds(&group.repartition_source_topics, subtopology.repartition_source_topics.len())
            || !group.source_topic_regex.is_empty()
    });
    let problems = [
        (inputs(subtopology).next().is_none(), "reads no topic"),
        (
            subtopology.state_changelog_topics.iter().any(|topic| topic.partitions != 0),
            "sets the partition count of a changelog topic",
        ),
        (internal_topics(subtopology).any(|topic| topic.partitions < 0), "has a negative partition count"),
        (has_bad_index, "has a copartition group with a topic that it does not read"),
    ];
    problems.into_iter().find_map(|(applies, problem)| applies.then_some(problem))
}

fn texts(topology: &Topology) -> impl Iterator<Item = &Str> {
    let configs = topology.subtopologies.iter().flat_map(internal_topics).flat_map(|topic| &topic.topic_configs);
    let ids = topology.subtopologies.iter().map(|subtopology| &subtopology.subtopology_id);
    topic_names(topology).chain(ids).chain(configs.flat_map(|config| [&config.key, &config.value]))
}

pub(super) fn topology_bytes(topology: &Topology) -> usize {
    let groups = topology.subtopologies.iter().flat_map(|subtopology| &subtopology.copartition_groups);
    let indexes: usize =
        groups.map(|group| 1 + group.source_topics.len() + group.repartition_source_topics.len()).sum();
    texts(topology).map(|text| text.len() + OVERHEAD_BYTES).sum::<usize>() + indexes * OVERHEAD_BYTES
}

pub(super) fn member_bytes(member_id: &Str, member: &Member) -> usize {
    let texts = [member_id, &member.client_id, &member.client_host, &member.process_id].into_iter();
    let tags = member.client_tags.iter().flat_map(|tag| [&tag.key, &tag.value]);
    let host = member.user_endpoint.iter().map(|endpoint| &endpoint.host);
    texts
        .chain(&member.instance_id)
        .chain(&member.rack_id)
        .chain(tags)
        .chain(host)
        .map(|text| text.len() + OVERHEAD_BYTES)
        .sum()
}

pub(super) fn check_member_size(request: &StreamsHeartbeat, known: Option<&Member>) -> Result<(), Rejection> {
    if request.group_id.len() + member_bytes(&request.member_id, &request.updated(known)) > MEMBER_BYTES_MAX {
        let message = format!("The member's ids, endpoint and tags take more than {MEMBER_BYTES_MAX} bytes.");
        return Err(Rejection::new(ErrorCode::InvalidRequest, message));
    }
    Ok(())
}
