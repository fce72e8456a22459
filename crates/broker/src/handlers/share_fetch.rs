//! ShareFetch (key 78), versions 1–2.
//!
//! - Needs Read on the group and on each topic, also when records are delivered after a wait. The sender need not have joined the group.
//! - Epoch 0 opens a share session, and -1 closes it. Later responses have only the partitions with records, errors or acknowledgements.
//! - Acknowledgements are handled as in ShareAcknowledge. Records are acquired after their commit.
//! - The response has the whole batches of the acquired records, and the first one even above `max_bytes`. Markers, aborted records and
//!   the gaps between batches are finished by the broker, and not sent.
//! - A client above `consumer_byte_rate` gets its records, and is throttled afterwards (KIP-219).
//! - v2: a strict record limit (KIP-1206), and renewal of locks (KIP-1222).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use stream_codec::{RecordPart, Str};
use stream_log::SlicePart;
use stream_partition::share::Demand;
use stream_security::quota::QuotaType;
use stream_types::{ErrorCode, PartitionIndex};
use stream_wire::share_fetch::{
    AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchRequest, ShareFetchResponse,
    ShareFetchableTopicResponse,
};

use super::leaders::{LeaderEndpoint, Leaders};
use super::request::{FileRange, Request};
use super::share_acknowledge::member::{Acknowledged, Batches, Member, Rejection};
use crate::broker::Broker;
use crate::features::share::{
    Delivery, FINAL_EPOCH, FetchPlan, INITIAL_EPOCH, PartitionId, Pass, SessionUpdate, ShareSession,
};
use crate::net::{Pending, ResponseAction};

const BATCH_OPTIMIZED: i8 = 0;
const RECORD_LIMIT: i8 = 1;
/// How long SHARE_SESSION_LIMIT_REACHED is held back, unless the request waits less.
const SESSION_LIMIT_DELAY_MAX: Duration = Duration::from_millis(500);

/// A response in the making.
#[derive(Default)]
struct Results {
    partitions: BTreeMap<PartitionId, PartitionData>,
    files: Vec<FileRange>,
    bytes: usize,
}

pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: ShareFetchRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    let wait = Duration::from_millis(u64::try_from(body.max_wait_ms).unwrap_or(0));
    begin(broker, request, body, wait).unwrap_or_else(|rejection| {
        let (error_code, error_message) = rejection.report(broker, request);
        let answer = request.responder.respond(&ShareFetchResponse { error_code, error_message, ..Default::default() });
        if rejection.code != ErrorCode::ShareSessionLimitReached {
            return Pending::Ready(answer);
        }
        // Clients retry without a pause. The delay is limited, because a closing connection can free a session at any moment.
        let stopping = broker.stopping.clone();
        Pending::parked(async move {
            stopping.sleep(wait.min(SESSION_LIMIT_DELAY_MAX)).await;
            answer
        })
    })
}

fn begin(
    broker: &Arc<Broker>,
    request: &Request,
    mut body: ShareFetchRequest,
    wait: Duration,
) -> Result<Pending, Rejection> {
    let named = body.topics.iter().map(|topic| topic.partitions.len());
    let named = named.chain(body.forgotten_topics_data.iter().map(|topic| topic.partitions.len())).sum();
    let mut member = Member::admit(broker, request, body.group_id.as_deref(), body.member_id.as_deref(), named)?;
    let (update, batches) = take_partitions(&mut body);
    validate(&body, &batches)?;
    let (epoch, mut results) = (update.epoch, Results::default());
    let ShareSession { mut partitions, ended } = broker.queues.update_session(&request.session, &member.key, update)?;
    // A partition that is loading must not delay the confirmation of others.
    let awaits_loading = batches.is_empty();
    let acknowledged = member.acknowledge(batches, body.is_renew_ack, epoch);
    partitions.retain(|id| member.authorize(id.0).inspect_err(|error| results.fail(*id, *error)).is_ok());
    let wait = if results.partitions.is_empty() { wait } else { Duration::ZERO };
    if epoch == INITIAL_EPOCH {
        partitions.iter().for_each(|id| _ = results.entry(*id));
    }
    let plan = FetchPlan { awaits_loading, ..plan(&member, request, &body, partitions, wait) };
    let client_id = request.client_id.as_ref().map(Str::detached);
    let batch_size = Some(body.batch_size).filter(|size| *size > 0 && body.share_acquire_mode == BATCH_OPTIMIZED);
    Ok(Pending::parked(async move {
        results.add_acknowledged(acknowledged.await);
        if !plan.partitions.is_empty() {
            let pass = tokio::select! {
                biased;
                () = ended.requested() => Default::default(),
                pass = member.broker.queues.fetch(&plan) => pass,
            };
            results.add_pass(&mut member, pass, batch_size);
        }
        results.respond(&member, client_id.as_deref())
    }))
}

fn take_partitions(body: &mut ShareFetchRequest) -> (SessionUpdate, Batches) {
    let epoch = body.share_session_epoch;
    let fetches = epoch != FINAL_EPOCH && body.max_records > 0;
    let (mut update, mut batches) = (SessionUpdate { epoch, fetches, ..SessionUpdate::default() }, Batches::new());
    for topic in body.topics.drain(..) {
        for partition in topic.partitions {
            let id = (topic.topic_id, PartitionIndex(partition.partition_index));
            update.added.push(id);
            for batch in partition.acknowledgement_batches {
                batches.entry(id).or_default().push((batch.first_offset, batch.last_offset, batch.acknowledge_types));
            }
        }
    }
    for topic in &body.forgotten_topics_data {
        update.forgotten.extend(topic.partitions.iter().map(|index| (topic.topic_id, PartitionIndex(*index))));
    }
    (update, batches)
}

fn validate(body: &ShareFetchRequest, batches: &Batches) -> Result<(), Rejection> {
    if body.is_renew_ack && [body.max_bytes, body.min_bytes, body.max_records, body.max_wait_ms] != [0; 4] {
        return Err(Rejection::invalid("with IsRenewAck, MaxBytes, MinBytes, MaxRecords and MaxWaitMs must be 0"));
    }
    if body.share_session_epoch == INITIAL_EPOCH && !batches.is_empty() {
        return Err(Rejection::invalid("the request that opens a share session cannot acknowledge records"));
    }
    if ![BATCH_OPTIMIZED, RECORD_LIMIT].contains(&body.share_acquire_mode) {
        return Err(Rejection::invalid("unknown ShareAcquireMode"));
    }
    Ok(())
}

fn plan(
    member: &Member,
    request: &Request,
    body: &ShareFetchRequest,
    partitions: Vec<PartitionId>,
    wait: Duration,
) -> FetchPlan {
    let Member { broker, client, key, .. } = member;
    let quota_bytes = broker.quotas.at_once_max(QuotaType::Fetch, client, request.client_id.as_deref());
    let bytes_max = usize::try_from(body.max_bytes).unwrap_or(0).min(broker.config.network.fetch_bytes_max);
    let bytes_max = bytes_max.min(quota_bytes.unwrap_or(usize::MAX));
    FetchPlan {
        group_id: Arc::clone(&key.group_id),
        partitions,
        demand: Demand {
            owner: Arc::clone(&key.member_id),
            records_max: u64::try_from(body.max_records).unwrap_or(0),
            is_strict: body.share_acquire_mode == RECORD_LIMIT,
            is_first: true,
        },
        bytes_max,
        bytes_min: usize::try_from(body.min_bytes).unwrap_or(0).min(bytes_max),
        deadline: broker.clock.deadline(wait),
        awaits_loading: true,
        subscribes: false,
    }
}

impl Results {
    fn entry(&mut self, id: PartitionId) -> &mut PartitionData {
        self.partitions.entry(id).or_insert_with(|| PartitionData { partition_index: id.1.get(), ..Default::default() })
    }

    fn fail(&mut self, id: PartitionId, error: ErrorCode) {
        // These concern an HTTP worker of the same group, and are fatal to Kafka's clients.
        let is_refusal = matches!(error, ErrorCode::GroupIdNotFound | ErrorCode::InvalidGroupId);
        self.entry(id).error_code = if is_refusal { ErrorCode::UnknownTopicOrPartition } else { error }.code();
    }

    fn add_acknowledged(&mut self, acknowledged: Acknowledged) {
        for (id, result) in acknowledged {
            let data = self.entry(id);
            if let Err(failure) = result {
                data.acknowledge_error_code = failure.code().code();
                data.acknowledge_error_message = failure.message().map(Str::from);
            }
        }
    }

    fn add_pass(&mut self, member: &mut Member, pass: Pass, batch_size: Option<i32>) {
        pass.errors.into_iter().for_each(|(id, error)| self.fail(id, error));
        for (id, mut delivery) in pass.deliveries {
            if let Some(size) = batch_size {
                delivery.split(size.into());
            }
            match member.authorize_delivery(id.0) {
                Ok(()) => self.add_delivery(id, delivery),
                Err(error) => self.fail(id, error),
            }
        }
    }

    fn add_delivery(&mut self, id: PartitionId, delivery: Delivery) {
        let (records, acquisition) = delivery.send();
        self.bytes += records.len;
        let parts = records.parts.into_iter().map(|part| match part {
            SlicePart::Bytes(bytes) => RecordPart::Bytes(bytes),
            SlicePart::File { file, position, len } => {
                self.files.push(FileRange { file, position, len });
                RecordPart::External { id: self.files.len() as u32 - 1, len }
            }
        });
        let parts = parts.collect();
        let data = self.entry(id);
        data.records.parts = parts;
        data.acquired_records.extend(acquisition.ranges.into_iter().map(|range| AcquiredRecords {
            first_offset: range.offsets.start.get(),
            last_offset: range.offsets.end.get() - 1,
            delivery_count: range.delivery_count,
        }));
    }

    fn respond(self, member: &Member, client_id: Option<&str>) -> ResponseAction {
        let Member { broker, client, .. } = member;
        let mut leaders = Leaders::new(broker);
        let mut responses: Vec<ShareFetchableTopicResponse> = Vec::new();
        for (id @ (topic_id, _), mut data) in self.partitions {
            let code = [data.error_code, data.acknowledge_error_code].into_iter().find(|code| *code != 0);
            if let Some(error) = code.and_then(ErrorCode::from_code) {
                let (leader_id, leader_epoch) = member.report(&mut leaders, id, error);
                data.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch };
            }
            match responses.last_mut() {
                Some(last) if last.topic_id == topic_id => last.partitions.push(data),
                _ => responses.push(ShareFetchableTopicResponse { topic_id, partitions: vec![data] }),
            }
        }
        let usage = broker.quotas.record(QuotaType::Fetch, client, client_id, self.bytes as f64);
        let node = |LeaderEndpoint { node_id, host, port, rack }| NodeEndpoint { node_id, host, port, rack };
        let response = ShareFetchResponse {
            throttle_time_ms: broker.quotas.pause(&client.channel_throttle, usage.throttle),
            acquisition_lock_timeout_ms: member.lock_timeout_ms(),
            responses,
            node_endpoints: leaders.endpoints(&client.listener.name).into_iter().map(node).collect(),
            ..Default::default()
        };
        member.responder.respond_with_files(&response, &self.files)
    }
}
