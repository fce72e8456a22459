//! The last step of a Fetch: charges the quota, updates the session and the metrics, and encodes the response.

use stream_security::quota::QuotaType;
use stream_types::ErrorCode;
use stream_wire::api::ApiKey;
use stream_wire::fetch::{FetchResponse, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData};

use super::{FetchPlan, PartitionFetch, ReadPass};
use crate::broker::Broker;
use crate::fetch_sessions::{FetchSession, RequestedPartition, SessionContext};
use crate::handlers::leaders::{LeaderEndpoint, Leaders};
use crate::net::ResponseAction;

/// The first version with leader hints (KIP-951).
const HINTS_VERSION: i16 = 16;
/// The most unused entries in a list of partitions, so that a very large Fetch does not hold its results twice.
const SPARE_CAPACITY_MAX: usize = 4096;

impl FetchPlan {
    /// Turns the final pass into the response.
    pub(super) fn respond(&self, broker: &Broker, mut pass: ReadPass) -> ResponseAction {
        self.withhold_from_offline(broker, &mut pass);
        self.add_append_times(broker, &mut pass);

        // Before the session is updated: it must not record offsets as sent that a throttled client never gets.
        let throttle_time_ms = match self.charge_quota(broker, pass.bytes) {
            Ok(throttle_time_ms) => throttle_time_ms,
            Err(empty_response) => return empty_response,
        };

        self.record_traffic(broker, &pass.results);
        let node_endpoints = self.report_errors(broker, &mut pass.results);
        // After the leader hints, which would send the consumer straight back to this broker.
        self.redirect_if_isolated(broker, &mut pass);

        let mut session = self.session.lock();
        let responses = self.group_by_topic(session.as_deref_mut(), pass.results);
        let session_id = session.map_or(0, |session| session.id);

        let response = FetchResponse { throttle_time_ms, session_id, responses, node_endpoints, ..Default::default() };
        self.responder.respond_with_files(&response, &pass.files)
    }

    /// Charges the response's bytes to the client's quota, and returns the throttle time.
    ///
    /// # Errors
    /// The empty response that a client above its quota gets instead (KIP-219).
    fn charge_quota(&self, broker: &Broker, bytes: usize) -> Result<i32, ResponseAction> {
        let Some((session, client_id)) = &self.quota else { return Ok(0) };
        let client_id = client_id.as_deref();
        let bytes = bytes as f64;

        let usage = broker.quotas.record(QuotaType::Fetch, session, client_id, bytes);
        let throttle_time_ms = broker.quotas.pause(&session.channel_throttle, usage.throttle);
        if throttle_time_ms == 0 || usage.alone {
            return Ok(throttle_time_ms);
        }

        // The client will fetch these records again, and must not pay for them twice.
        broker.quotas.unrecord(QuotaType::Fetch, session, client_id, bytes);

        let session_id = match &self.session {
            SessionContext::Incremental(session) => session.lock().id,
            // The client's next request is a full Fetch.
            SessionContext::Sessionless | SessionContext::Full(_) => 0,
        };
        let response = FetchResponse { throttle_time_ms, session_id, ..Default::default() };
        Err(self.responder.respond(&response))
    }

    /// Makes a consumer look for a new leader, if this broker may have been replaced without knowing it.
    ///
    /// Only when the Fetch has found nothing in any partition. There may be no new leader, and a consumer that has
    /// refreshed its metadata no longer reads what is stored here. The Fetch has waited by then, so no client spins.
    fn redirect_if_isolated(&self, broker: &Broker, pass: &mut ReadPass) {
        if self.follower.is_some() || pass.bytes > 0 || pass.remote.is_some() || !broker.is_isolated() {
            return;
        }

        for (fetch, data) in self.fetches.iter().zip(&mut pass.results) {
            let Ok(partition) = &fetch.partition else { continue };
            let is_served = data.error_code == ErrorCode::None.code() && fetch.diverging.is_none();
            if is_served && broker.cannot_lead(partition.topic_id, partition.id.partition) {
                *data = fetch.error_response(ErrorCode::NotLeaderOrFollower);
                broker.metrics.error(ApiKey::Fetch, ErrorCode::NotLeaderOrFollower);
            }
        }
    }

    fn record_traffic(&self, broker: &Broker, results: &[PartitionData]) {
        for (fetch, data) in self.fetches.iter().zip(results) {
            let (Ok(partition), Some(records)) = (&fetch.partition, &data.records) else { continue };

            if self.follower.is_none() {
                partition.traffic.fetched(records.len() as u64);
            } else if fetch.is_throttled {
                broker.replication.leader_throttle.copied(broker.clock.monotonic(), records.len());
            }
        }
    }

    /// Counts the partitions' errors, and names the current leader where it has moved. Returns the endpoints of those leaders.
    fn report_errors(&self, broker: &Broker, results: &mut [PartitionData]) -> Vec<NodeEndpoint> {
        let mut leaders: Option<Leaders> = None;
        for (fetch, data) in self.fetches.iter().zip(results) {
            if data.error_code == ErrorCode::None.code() {
                continue;
            }
            let Some(error) = ErrorCode::from_code(data.error_code) else { continue };

            broker.metrics.error(ApiKey::Fetch, error);
            if let Some(client) = self.visit.client() {
                client.failed(ApiKey::Fetch);
            }

            if self.responder.version >= HINTS_VERSION {
                let leaders = leaders.get_or_insert_with(|| Leaders::new(broker));
                let RequestedPartition { topic, topic_id, .. } = &fetch.requested;
                if let Some((leader_id, leader_epoch)) = leaders.of(error, (*topic_id, topic), data.partition_index) {
                    data.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch };
                }
            }
        }

        let mut endpoints = Vec::new();
        if let Some(leaders) = leaders {
            for LeaderEndpoint { node_id, host, port, rack } in leaders.endpoints(&self.listener.name) {
                endpoints.push(NodeEndpoint { node_id, host, port, rack });
            }
        }
        endpoints
    }

    /// Lists the partitions that the client needs, in the order in which they were read.
    fn group_by_topic(
        &self,
        mut session: Option<&mut FetchSession>,
        results: Vec<PartitionData>,
    ) -> Vec<FetchableTopicResponse> {
        let mut responses: Vec<FetchableTopicResponse> = Vec::new();
        let mut results = drain_and_free(results);

        for fetches in self.fetches.chunk_by(|one, next| one.requested.has_topic_of(&next.requested)) {
            // An incremental response leaves out most partitions.
            let capacity = if self.is_incremental() { 0 } else { fetches.len().min(SPARE_CAPACITY_MAX) };
            let mut partitions = Vec::with_capacity(capacity);
            for (fetch, data) in fetches.iter().zip(&mut results) {
                if let Some(session) = &mut session
                    && !self.update_session(session, fetch, &data)
                {
                    continue;
                }
                partitions.push(data);
            }
            if partitions.is_empty() {
                continue;
            }

            let RequestedPartition { topic, topic_id, .. } = &fetches[0].requested;
            match responses.last_mut() {
                Some(last) if last.topic == *topic && last.topic_id == *topic_id => {
                    last.partitions.append(&mut partitions)
                }
                _ => responses.push(FetchableTopicResponse { topic: topic.clone(), topic_id: *topic_id, partitions }),
            }
        }
        responses
    }

    /// Records a partition's result in the session. Returns whether the response has to include it.
    fn update_session(&self, session: &mut FetchSession, fetch: &PartitionFetch, data: &PartitionData) -> bool {
        // A full Fetch records it too, because the next incremental one is compared with it.
        let has_changed = session.must_respond(&fetch.requested, data);
        if has_changed || !self.is_incremental() {
            return true;
        }

        if self.skips_idle
            && let Some(follower) = self.follower
        {
            fetch.make_idle(session, follower);
        }
        false
    }

    fn is_incremental(&self) -> bool {
        matches!(self.session, SessionContext::Incremental(_))
    }
}

/// Frees the results as they move into the response.
fn drain_and_free(mut results: Vec<PartitionData>) -> impl Iterator<Item = PartitionData> {
    results.reverse();
    std::iter::from_fn(move || {
        if results.capacity() - results.len() > SPARE_CAPACITY_MAX {
            results.shrink_to_fit();
        }
        results.pop()
    })
}
