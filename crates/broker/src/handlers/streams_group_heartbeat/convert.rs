//! The request as the coordinator's command, and its reply as the response.

use std::time::Duration;

use stream_codec::Str;
use stream_codec::stored::streams_group as stored;
use stream_coordinator::Rejection;
use stream_coordinator::group::streams::{
    Accepted, EndpointPartitions, Partitions, Role, StatusCode, StreamsHeartbeat, TaskOffsets, Tasks, Topology,
    by_subtopology, collect_tasks,
};
use stream_types::ErrorCode;
use stream_wire::streams_group_heartbeat::{self as wire, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};

use crate::handlers::join_group::client_host;
use crate::handlers::request::Request;

pub(super) fn command(request: &Request, body: StreamsGroupHeartbeatRequest) -> Result<StreamsHeartbeat, Rejection> {
    let tag = |wire::KeyValue { key, value }| stored::KeyValue { key, value };
    Ok(StreamsHeartbeat {
        group_id: body.group_id,
        member_id: body.member_id,
        member_epoch: body.member_epoch,
        endpoint_epoch: body.endpoint_information_epoch,
        instance_id: body.instance_id,
        rack_id: body.rack_id,
        client_id: request.client_id.clone().unwrap_or_default(),
        client_host: client_host(request.session.peer),
        rebalance_timeout_ms: Some(body.rebalance_timeout_ms).filter(|timeout| *timeout != -1),
        topology: body.topology.map(|sent| Topology {
            epoch: sent.epoch,
            subtopologies: sent.subtopologies.into_iter().map(subtopology).collect(),
        }),
        owned: owned([body.active_tasks, body.standby_tasks, body.warmup_tasks])?,
        process_id: body.process_id,
        endpoint: body.user_endpoint.map(|wire::Endpoint { host, port }| stored::Endpoint { host, port }),
        client_tags: body.client_tags.map(|tags| tags.into_iter().map(tag).collect()),
        task_offsets: body.task_offsets.map(offsets),
        task_end_offsets: body.task_end_offsets.map(offsets),
        shutdown_application: body.shutdown_application,
    })
}

fn owned(lists: [Option<Vec<wire::TaskIds>>; 3]) -> Result<Option<Tasks>, Rejection> {
    match lists {
        [None, None, None] => Ok(None),
        [Some(active), Some(standby), Some(warmup)] => {
            let roles = Role::ALL.into_iter().zip([active, standby, warmup]);
            let lists =
                roles.flat_map(|(role, list)| list.into_iter().map(move |it| (role, it.subtopology_id, it.partitions)));
            collect_tasks(lists).map(Some)
        }
        _ => Err(Rejection::new(ErrorCode::InvalidRequest, "A member must send all three lists of tasks, or none.")),
    }
}

fn offsets(sent: Vec<wire::TaskOffset>) -> TaskOffsets {
    sent.into_iter().map(|task| ((task.subtopology_id, task.partition), task.offset)).collect()
}

fn subtopology(sent: wire::Subtopology) -> stored::Subtopology {
    let groups = sent.copartition_groups.into_iter().map(|group| stored::CopartitionGroup {
        source_topics: group.source_topics,
        source_topic_regex: group.source_topic_regex,
        repartition_source_topics: group.repartition_source_topics,
    });
    stored::Subtopology {
        subtopology_id: sent.subtopology_id,
        source_topics: sent.source_topics,
        source_topic_regex: sent.source_topic_regex,
        state_changelog_topics: sent.state_changelog_topics.into_iter().map(topic).collect(),
        repartition_sink_topics: sent.repartition_sink_topics,
        repartition_source_topics: sent.repartition_source_topics.into_iter().map(topic).collect(),
        copartition_groups: groups.collect(),
    }
}

fn topic(
    wire::TopicInfo { name, partitions, replication_factor, topic_configs }: wire::TopicInfo,
) -> stored::TopicInfo {
    let configs = topic_configs.into_iter().map(|wire::KeyValue { key, value }| stored::TopicConfig { key, value });
    stored::TopicInfo { name, partitions, replication_factor, topic_configs: configs.collect() }
}

pub(super) fn response(member_id: Str, accepted: Accepted, version: i16) -> StreamsGroupHeartbeatResponse {
    let ids = |(subtopology_id, partitions)| wire::TaskIds { subtopology_id, partitions };
    let [active_tasks, standby_tasks, warmup_tasks] =
        Role::ALL.map(|role| Some(by_subtopology(accepted.tasks.as_ref()?, role).into_iter().map(ids).collect()));
    let statuses = accepted.statuses.into_iter().filter(|it| version >= 1 || it.code != StatusCode::MissingClientTags);
    let statuses = statuses.map(|it| wire::Status { status_code: it.code as i8, status_detail: it.detail.into() });
    let settings = accepted.settings.as_deref();
    let millis = |duration: Duration| i32::try_from(duration.as_millis()).unwrap_or(i32::MAX);
    StreamsGroupHeartbeatResponse {
        member_id,
        member_epoch: accepted.member_epoch,
        heartbeat_interval_ms: settings.map_or(0, |settings| millis(settings.heartbeat_interval)),
        task_offset_interval_ms: settings.map_or(0, |settings| millis(settings.task_offset_interval)),
        acceptable_recovery_lag: settings.map_or(-1, |settings| settings.acceptable_recovery_lag),
        status: Some(statuses.collect()),
        active_tasks,
        standby_tasks,
        warmup_tasks,
        endpoint_information_epoch: accepted.endpoint_epoch,
        partitions_by_user_endpoint: accepted
            .endpoints
            .map(|endpoints| endpoints.iter().map(|one| endpoint(one)).collect()),
        ..Default::default()
    }
}

fn endpoint(EndpointPartitions { endpoint, active, standby }: &EndpointPartitions) -> wire::EndpointToPartitions {
    let topics = |partitions: &Partitions| {
        let topics = partitions.clone().into_iter();
        topics.map(|(topic, numbers)| wire::TopicPartition { topic, partitions: Vec::from_iter(numbers) }).collect()
    };
    wire::EndpointToPartitions {
        user_endpoint: wire::Endpoint { host: endpoint.host.clone(), port: endpoint.port },
        active_partitions: topics(active),
        standby_partitions: topics(standby),
    }
}
