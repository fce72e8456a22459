//! What ShareFetch and ShareAcknowledge have in common: the member, its permissions and its acknowledgements.

use std::collections::BTreeMap;
use std::sync::Arc;

use stream_codec::Str;
use stream_partition::share::{AcknowledgeType, Acknowledgement};
use stream_security::acl::{Operation, ResourceType};
use stream_types::{ErrorCode, Offset, Uuid, limits};

use crate::broker::Broker;
use crate::features::share::{AcknowledgeFailure, FINAL_EPOCH, MemberKey, PartitionId};
use crate::handlers::leaders::Leaders;
use crate::handlers::request::{Request, Responder};
use crate::net::Session;
use crate::security::audit::AccessKind;

/// As in Kafka: a UUID in its longest form.
const MEMBER_ID_BYTES_MAX: usize = 36;
/// Runs of one type for one partition. No member holds as many records.
const RUNS_MAX: usize = 32_768;

/// Acknowledgement batches by partition: first offset, last offset and types.
pub(crate) type Batches = BTreeMap<PartitionId, Vec<(i64, i64, Vec<i8>)>>;
/// Their results, by partition.
pub(crate) type Acknowledged = Vec<(PartitionId, Result<(), AcknowledgeFailure>)>;

/// Why a request fails as a whole.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rejection {
    pub(crate) code: ErrorCode,
    message: Option<&'static str>,
}

/// The sender of a request, who may read its group.
#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) broker: Arc<Broker>,
    pub(crate) client: Session,
    pub(crate) responder: Responder,
    pub(crate) key: MemberKey,
    /// Partitions of one topic follow each other.
    last_topic: Option<(Uuid, Result<(), ErrorCode>)>,
}

impl From<ErrorCode> for Rejection {
    fn from(code: ErrorCode) -> Rejection {
        Rejection { code, message: None }
    }
}

impl Rejection {
    pub(crate) fn invalid(message: &'static str) -> Rejection {
        Rejection { code: ErrorCode::InvalidRequest, message: Some(message) }
    }

    /// Counts the error, and returns the fields of the response.
    pub(crate) fn report(self, broker: &Broker, request: &Request) -> (i16, Option<Str>) {
        broker.metrics.error(request.responder.api, self.code);
        (self.code.code(), self.message.map(Str::from_static))
    }
}

impl Member {
    pub(crate) fn admit(
        broker: &Arc<Broker>,
        request: &Request,
        group_id: Option<&str>,
        member_id: Option<&str>,
        partition_count: usize,
    ) -> Result<Member, Rejection> {
        let group_id = group_id.filter(|id| id.len() <= limits::SHARE_GROUP_ID_BYTES_MAX);
        let group_id = group_id.ok_or(Rejection::invalid("the group id is missing or too long"))?;
        if !broker.may(&request.session, Operation::Read, ResourceType::Group, group_id) {
            return Err(ErrorCode::GroupAuthorizationFailed.into());
        }
        let member_id = member_id.filter(|id| (1..=MEMBER_ID_BYTES_MAX).contains(&id.len()));
        let member_id = member_id.ok_or(Rejection::invalid("the member id must have 1 to 36 characters"))?;
        if partition_count > limits::PARTITIONS_PER_REQUEST_MAX {
            return Err(Rejection::invalid("a request may name at most 10,000 partitions"));
        }
        Ok(Member {
            broker: Arc::clone(broker),
            client: request.session.clone(),
            responder: request.responder,
            key: MemberKey { group_id: group_id.into(), member_id: member_id.into() },
            last_topic: None,
        })
    }

    pub(crate) fn authorize(&mut self, topic_id: Uuid) -> Result<(), ErrorCode> {
        if let Some((_, result)) = self.last_topic.filter(|(last, _)| *last == topic_id) {
            return result;
        }
        let result = match self.broker.image().topics().by_id(topic_id) {
            Some(topic) if self.broker.may(&self.client, Operation::Read, ResourceType::Topic, &topic.name) => {
                self.broker.audit.accessed(&self.client, AccessKind::Read, &topic.name);
                Ok(())
            }
            Some(_) => Err(ErrorCode::TopicAuthorizationFailed),
            None => Err(ErrorCode::UnknownTopicId),
        };
        self.last_topic = Some((topic_id, result));
        result
    }

    /// Whether records of the topic may still be delivered after a wait.
    pub(crate) fn authorize_delivery(&mut self, topic_id: Uuid) -> Result<(), ErrorCode> {
        self.last_topic = None;
        // Clients know no group error for a partition. Their next request gets it.
        match self.broker.may(&self.client, Operation::Read, ResourceType::Group, &self.key.group_id) {
            true => self.authorize(topic_id),
            false => Err(ErrorCode::TopicAuthorizationFailed),
        }
    }

    /// Applies the acknowledgements at once, and releases the rest if the session ends. The future waits for their commit.
    pub(crate) fn acknowledge(
        &mut self,
        batches: Batches,
        may_renew: bool,
        epoch: i32,
    ) -> impl Future<Output = Acknowledged> + use<> {
        let ids: Vec<PartitionId> = batches.keys().copied().collect();
        let apply = |(id, batches): (PartitionId, Vec<_>)| {
            let acknowledgements = parse(&batches, may_renew).map_err(AcknowledgeFailure::Malformed)?;
            self.authorize(id.0).map_err(AcknowledgeFailure::Refused)?;
            self.broker.queues.acknowledge(&self.key.group_id, id, &self.key.member_id, &acknowledgements)
        };
        let applied = batches.into_iter().map(apply).collect();
        if epoch == FINAL_EPOCH {
            self.broker.queues.release_all(&self.key);
        }
        let results = self.broker.queues.commit(applied);
        async move { ids.into_iter().zip(results.await).collect() }
    }

    /// Counts a partition's error. Returns the id and epoch of its leader if the client has to go there, and otherwise -1.
    pub(in crate::handlers) fn report(
        &self,
        leaders: &mut Leaders,
        (topic_id, index): PartitionId,
        error: ErrorCode,
    ) -> (i32, i32) {
        self.broker.metrics.error(self.responder.api, error);
        self.client.visit.client().inspect(|client| client.failed(self.responder.api));
        leaders.of(error, (topic_id, ""), index.get()).unwrap_or((-1, -1))
    }

    pub(crate) fn lock_timeout_ms(&self) -> i32 {
        self.broker.queues.config(&self.key.group_id).lock_duration.as_millis() as i32
    }
}

/// Turns batches into runs of one type.
fn parse(batches: &[(i64, i64, Vec<i8>)], may_renew: bool) -> Result<Vec<Acknowledgement>, &'static str> {
    let (mut runs, mut next) = (Vec::<Acknowledgement>::new(), 0);
    for (first, last, types) in batches {
        if *first < next || last < first || *last == i64::MAX {
            return Err("acknowledged offsets must ascend, and must not overlap");
        }
        if types.len() != 1 && types.len() as i64 != last - first + 1 {
            return Err("an acknowledgement batch needs one type, or one for each offset");
        }
        next = *first;
        for run in types.chunk_by(|left, right| left == right) {
            let kind = AcknowledgeType::from_code(run[0]).ok_or("unknown acknowledgement type")?;
            if kind == AcknowledgeType::Renew && !may_renew {
                return Err("a renewal needs version 2 and IsRenewAck");
            }
            let offsets = Offset(next)..Offset(if types.len() == 1 { last + 1 } else { next + run.len() as i64 });
            next = offsets.end.get();
            match runs.last_mut() {
                Some(previous) if previous.kind == kind && previous.offsets.end == offsets.start => {
                    previous.offsets.end = offsets.end
                }
                _ => runs.push(Acknowledgement { offsets, kind }),
            }
            if runs.len() > RUNS_MAX {
                return Err("more offsets are acknowledged than a member can hold");
            }
        }
    }
    Ok(runs)
}
