//! One file for each API. A handler decodes its request, starts the work, and encodes the response.
//!
//! [`dispatch`] runs stage 1 of each request on the connection's task, in request order. Stage 2 is whatever has to wait: a future in
//! the returned [`Pending`]. Requests whose first stage may be slow run on other threads (`long`).

mod by_topic;
mod in_process;
mod leaders;
mod list_answer;
mod long;
mod request;
mod share_groups;
mod transactional;
mod txn_offset_commit;
mod wait_for_acls;

mod add_offsets_to_txn;
mod add_partitions_to_txn;
mod add_raft_voter;
mod alter_client_quotas;
mod alter_configs;
mod alter_partition_reassignments;
mod alter_replica_log_dirs;
mod alter_share_group_offsets;
mod alter_user_scram_credentials;
mod api_versions;
mod consumer_group_describe;
mod consumer_group_heartbeat;
mod create_acls;
mod create_delegation_token;
mod create_partitions;
mod create_topics;
mod delete_acls;
mod delete_groups;
mod delete_records;
mod delete_share_group_offsets;
mod delete_share_group_state;
mod delete_topics;
mod describe_acls;
mod describe_client_quotas;
mod describe_cluster;
mod describe_configs;
mod describe_delegation_token;
mod describe_groups;
mod describe_log_dirs;
mod describe_producers;
mod describe_quorum;
mod describe_share_group_offsets;
mod describe_topic_partitions;
mod describe_transactions;
mod describe_user_scram_credentials;
mod duplicates;
mod elect_leaders;
mod end_txn;
mod expire_delegation_token;
mod fetch;
mod find_coordinator;
mod get_telemetry_subscriptions;
mod heartbeat;
mod incremental_alter_configs;
mod init_producer_id;
mod initialize_share_group_state;
mod join_group;
mod leave_group;
mod list_config_resources;
mod list_groups;
mod list_offsets;
mod list_partition_reassignments;
mod list_transactions;
mod metadata;
mod node_message;
mod offset_commit;
mod offset_delete;
mod offset_fetch;
mod offset_for_leader_epoch;
mod produce;
mod push_telemetry;
mod quota_exemption;
mod read_share_group_state;
mod read_share_group_state_summary;
mod remove_raft_voter;
mod renew_delegation_token;
mod sasl_authenticate;
mod sasl_handshake;
mod share_acknowledge;
mod share_fetch;
mod share_group_describe;
mod share_group_heartbeat;
mod streams_group_describe;
mod streams_group_heartbeat;
mod streams_group_topology_description_update;
mod sync_group;
mod topic_problems;
mod unregister_broker;
mod unregister_controller;
mod update_features;
mod write_share_group_state;
mod write_txn_markers;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use stream_codec::Decoder;
use stream_config::ListenerSasl;
use stream_security::quota::QuotaType;
use stream_security::sasl::scram::NONCE_BYTES;
use stream_security::sasl::server::{Context, Exchange, Step};
use stream_types::{Monotonic, limits};
use stream_wire::api::{Api, ApiKey};
use stream_wire::header::{self, RequestHeader};
use tokio::sync::Notify;

use crate::broker::Broker;
use crate::clock::{self, Clock};
use crate::net::{Authentication, ConnectionQuotas, Frame, Memory, Pending, ResponseAction, Service, Session};
use crate::security::controller_port::{self, Admission};
use crate::stopping::Stopping;
use crate::telemetry::clients::Clients;
use crate::telemetry::metrics::Metrics;
use request::{Request, Responder};

pub(crate) use in_process::client;
pub(crate) use node_message::probe_overdue_brokers;

impl Service for Broker {
    fn clock(&self) -> Clock {
        self.clock
    }

    fn pipeline(&self) -> impl Sized + use<> {
        self.workers.arriving()
    }

    fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    fn memory(&self) -> &Arc<Memory> {
        &self.memory
    }

    fn connection_quotas(&self) -> &Arc<ConnectionQuotas> {
        &self.connection_quotas
    }

    fn clients(&self) -> &Clients {
        &self.clients
    }

    fn stopping(&self) -> &Stopping {
        &self.stopping
    }

    fn disconnect(&self) -> &Notify {
        &self.disk_watch.disconnect
    }

    fn idle_max(&self) -> Option<Duration> {
        self.config.network.connection_idle_max
    }

    fn sasl_frame_bytes_max(&self) -> usize {
        self.config.sasl.receive_bytes_max
    }

    fn sasl_step(&self, sasl: &ListenerSasl, exchange: &mut Exchange, message: &[u8]) -> Step {
        let mut nonce = [0; NONCE_BYTES];
        clock::fill_random(&mut nonce);

        let image = self.image();
        let users = self.credentials.users(sasl, &image);
        let now = self.clock.wall();
        exchange.step(message, &Context { users: &users, nonce, salt_key: self.credentials.salt_key(), now })
    }

    fn must_close(&self, session: &Session, client_id: &str) -> bool {
        self.is_revoked(session) && !self.is_node_connection(session, client_id)
    }

    fn authentication_failed(&self, listener: &str, peer: SocketAddr, mechanism: &str, reason: &str) {
        self.audit.authentication_failed(listener, peer, mechanism, reason);
    }

    fn connection_refused(&self, listener: &str, from: IpAddr, reason: &str) {
        self.audit.connection_refused(listener, from, reason);
    }

    fn begin(
        self: &Arc<Self>,
        session: &mut Session,
        authentication: &mut Authentication,
        frame: Frame,
        now: Monotonic,
    ) -> Pending {
        dispatch(self, session, authentication, frame, now)
    }
}

/// The requests that a broker with a hung disk still serves: those of other nodes, and those that `cluster status` needs.
/// Metadata is not among them: a stale response would keep sending clients here.
fn is_diagnostic(key: ApiKey) -> bool {
    matches!(
        key,
        ApiKey::ApiVersions
            | ApiKey::SaslHandshake
            | ApiKey::SaslAuthenticate
            | ApiKey::NodeMessage
            | ApiKey::DescribeCluster
    )
}

/// Starts the request in `frame`. A malformed or unsupported request closes the connection, as in Kafka. Only an unsupported
/// version of ApiVersions gets a response (KIP-511).
fn dispatch(
    broker: &Arc<Broker>,
    session: &mut Session,
    authentication: &mut Authentication,
    frame: Frame,
    now: Monotonic,
) -> Pending {
    if authentication.takes_raw_tokens() {
        return sasl_authenticate::raw_token(broker, session, authentication, &frame.bytes);
    }

    let Frame { bytes, buffer_bytes } = frame;
    let frame_bytes = bytes.len();
    let mut decoder = Decoder::new(bytes);
    let RequestHeader { api_key, api_version, correlation_id, client_id } = match header::decode(&mut decoder) {
        Ok(header) => header,
        Err(error) => return close(format!("a request header is malformed: {error}")),
    };
    let Some(key) = ApiKey::from_code(api_key) else {
        return close(format!("request of the unknown API {api_key}"));
    };

    // Before the body is decoded, so that an unauthenticated client reaches only ApiVersions and the SASL handlers.
    if let Err(reason) = authentication.check_request(key, now) {
        return close(reason);
    }

    if !is_served_on_listener(key.api(), session) || !key.api().serves(api_version) {
        if key == ApiKey::ApiVersions {
            return Pending::Ready(api_versions::unsupported_version(broker, session, correlation_id));
        }
        return close(format!("request {key} v{api_version} is not served on listener {}", session.listener.name));
    }

    // Decided for each request, because a connection can outlast the last other node.
    match controller_port::admission(broker, session, key) {
        Admission::Closed => return close(controller_port::OWN_HOST_ONLY.to_owned()),
        admission => session.is_denied = admission == Admission::Denied,
    }

    if broker.disk_watch.is_withdrawn() && !is_diagnostic(key) {
        return close("this broker is fenced because its disk hangs".to_owned());
    }

    // Decoded structs are larger than their bytes: only record data, which is not decoded, may be large.
    let carries_records = matches!(key, ApiKey::Produce | ApiKey::NodeMessage);
    if !carries_records && frame_bytes > limits::OTHER_REQUEST_BYTES_MAX {
        let limit = limits::OTHER_REQUEST_BYTES_MAX;
        return close(format!(
            "{key} request of {frame_bytes} bytes, more than the {limit} that one without records may have"
        ));
    }

    broker.metrics.request(key);
    let responder = Responder { api: key, version: api_version, correlation_id };
    let request = Request { responder, session: session.clone(), client_id, body: decoder.rest(), buffer_bytes };

    // As in Kafka, no quota applies until the client has authenticated: there is no principal to charge.
    match key {
        ApiKey::SaslAuthenticate => sasl_authenticate::handle(broker, session, &request, authentication),
        ApiKey::SaslHandshake => sasl_handshake::handle(broker, &request, authentication),
        _ if authentication.is_pending() => handle(broker, &request),
        _ if wait_for_acls::is_needed(broker, &request) => wait_for_acls::begin(broker, request),
        _ => begin_admitted(broker, request),
    }
}

/// Begins the request of an authenticated client, on this thread unless it may take long.
fn begin_admitted(broker: &Arc<Broker>, request: Request) -> Pending {
    if long::is_long(broker, &request) { long::begin(broker, request) } else { handle_and_charge(broker, &request) }
}

/// Handles a request, and charges the time of its first stage to the client's request quota.
fn handle_and_charge(broker: &Arc<Broker>, request: &Request) -> Pending {
    if !broker.quotas.limits_any(QuotaType::Request) || quota_exemption::is_exempt(broker, request) {
        return handle(broker, request);
    }

    let Request { responder, session, client_id, .. } = request;
    let began = broker.clock.monotonic();
    let pending = handle(broker, request);
    let spent = broker.clock.monotonic().since(began);

    broker.quotas.charge_time((responder.api, responder.version), session, client_id.as_deref(), spent, pending)
}

/// Calls the API's handler.
fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    match request.responder.api {
        ApiKey::Produce => produce::handle(broker, request),
        ApiKey::Fetch => fetch::handle(broker, request),
        ApiKey::ShareFetch => share_fetch::handle(broker, request),
        ApiKey::ShareAcknowledge => share_acknowledge::handle(broker, request),
        ApiKey::ListOffsets => list_offsets::handle(broker, request),
        ApiKey::Metadata => metadata::handle(broker, request),
        ApiKey::ApiVersions => api_versions::handle(broker, request),
        ApiKey::CreateTopics => create_topics::handle(broker, request),
        ApiKey::DeleteTopics => delete_topics::handle(broker, request),
        ApiKey::InitProducerId => init_producer_id::handle(broker, request),
        ApiKey::AddPartitionsToTxn => add_partitions_to_txn::handle(broker, request),
        ApiKey::AddOffsetsToTxn => add_offsets_to_txn::handle(broker, request),
        ApiKey::TxnOffsetCommit => txn_offset_commit::handle(broker, request),
        ApiKey::EndTxn => end_txn::handle(broker, request),
        ApiKey::DescribeTransactions => describe_transactions::handle(broker, request),
        ApiKey::ListTransactions => list_transactions::handle(broker, request),
        ApiKey::DescribeConfigs => describe_configs::handle(broker, request),
        ApiKey::OffsetCommit => offset_commit::handle(broker, request),
        ApiKey::OffsetFetch => offset_fetch::handle(broker, request),
        ApiKey::FindCoordinator => find_coordinator::handle(broker, request),
        ApiKey::JoinGroup => join_group::handle(broker, request),
        ApiKey::Heartbeat => heartbeat::handle(broker, request),
        ApiKey::LeaveGroup => leave_group::handle(broker, request),
        ApiKey::SyncGroup => sync_group::handle(broker, request),
        ApiKey::ConsumerGroupHeartbeat => consumer_group_heartbeat::handle(broker, request),
        ApiKey::ConsumerGroupDescribe => consumer_group_describe::handle(broker, request),
        ApiKey::DescribeGroups => describe_groups::handle(broker, request),
        ApiKey::ListGroups => list_groups::handle(broker, request),
        ApiKey::DeleteGroups => delete_groups::handle(broker, request),
        ApiKey::OffsetDelete => offset_delete::handle(broker, request),
        ApiKey::ShareGroupHeartbeat => share_group_heartbeat::handle(broker, request),
        ApiKey::ShareGroupDescribe => share_group_describe::handle(broker, request),
        ApiKey::DescribeShareGroupOffsets => describe_share_group_offsets::handle(broker, request),
        ApiKey::AlterShareGroupOffsets => alter_share_group_offsets::handle(broker, request),
        ApiKey::DeleteShareGroupOffsets => delete_share_group_offsets::handle(broker, request),
        ApiKey::InitializeShareGroupState => initialize_share_group_state::handle(broker, request),
        ApiKey::ReadShareGroupState => read_share_group_state::handle(broker, request),
        ApiKey::WriteShareGroupState => write_share_group_state::handle(broker, request),
        ApiKey::DeleteShareGroupState => delete_share_group_state::handle(broker, request),
        ApiKey::ReadShareGroupStateSummary => read_share_group_state_summary::handle(broker, request),
        _ => handle_administration(broker, request),
    }
}

/// Continues [`handle`] with the less frequent APIs.
fn handle_administration(broker: &Arc<Broker>, request: &Request) -> Pending {
    match request.responder.api {
        ApiKey::AlterClientQuotas => alter_client_quotas::handle(broker, request),
        ApiKey::AlterConfigs => alter_configs::handle(broker, request),
        ApiKey::CreateAcls => create_acls::handle(broker, request),
        ApiKey::CreateDelegationToken => create_delegation_token::handle(broker, request),
        ApiKey::DescribeDelegationToken => describe_delegation_token::handle(broker, request),
        ApiKey::ExpireDelegationToken => expire_delegation_token::handle(broker, request),
        ApiKey::RenewDelegationToken => renew_delegation_token::handle(broker, request),
        ApiKey::CreatePartitions => create_partitions::handle(broker, request),
        ApiKey::DeleteAcls => delete_acls::handle(broker, request),
        ApiKey::DeleteRecords => delete_records::handle(broker, request),
        ApiKey::DescribeAcls => describe_acls::handle(broker, request),
        ApiKey::DescribeClientQuotas => describe_client_quotas::handle(broker, request),
        ApiKey::DescribeCluster => describe_cluster::handle(broker, request),
        ApiKey::DescribeLogDirs => describe_log_dirs::handle(broker, request),
        ApiKey::DescribeProducers => describe_producers::handle(broker, request),
        ApiKey::DescribeQuorum => describe_quorum::handle(broker, request),
        ApiKey::DescribeTopicPartitions => describe_topic_partitions::handle(broker, request),
        ApiKey::ElectLeaders => elect_leaders::handle(broker, request),
        ApiKey::IncrementalAlterConfigs => incremental_alter_configs::handle(broker, request),
        ApiKey::ListConfigResources => list_config_resources::handle(broker, request),
        ApiKey::ListPartitionReassignments => list_partition_reassignments::handle(broker, request),
        ApiKey::AlterPartitionReassignments => alter_partition_reassignments::handle(broker, request),
        ApiKey::AlterReplicaLogDirs => alter_replica_log_dirs::handle(broker, request),
        ApiKey::AlterUserScramCredentials => alter_user_scram_credentials::handle(broker, request),
        ApiKey::DescribeUserScramCredentials => describe_user_scram_credentials::handle(broker, request),
        ApiKey::AddRaftVoter => add_raft_voter::handle(broker, request),
        ApiKey::RemoveRaftVoter => remove_raft_voter::handle(broker, request),
        ApiKey::UnregisterBroker => unregister_broker::handle(broker, request),
        ApiKey::UnregisterController => unregister_controller::handle(broker, request),
        ApiKey::UpdateFeatures => update_features::handle(broker, request),
        ApiKey::WriteTxnMarkers => write_txn_markers::handle(broker, request),
        ApiKey::StreamsGroupHeartbeat => streams_group_heartbeat::handle(broker, request),
        ApiKey::StreamsGroupDescribe => streams_group_describe::handle(broker, request),
        ApiKey::StreamsGroupTopologyDescriptionUpdate => {
            streams_group_topology_description_update::handle(broker, request)
        }
        ApiKey::GetTelemetrySubscriptions => get_telemetry_subscriptions::handle(broker, request),
        ApiKey::PushTelemetry => push_telemetry::handle(broker, request),
        ApiKey::NodeMessage => node_message::handle(broker, request),
        ApiKey::TopicProblems => topic_problems::handle(broker, request),
        ApiKey::OffsetForLeaderEpoch => offset_for_leader_epoch::handle(broker, request),
        other => close(format!("request {other} is advertised without a handler")),
    }
}

/// Whether this kind of listener serves the API.
pub(crate) fn is_served_on_listener(api: &Api, session: &Session) -> bool {
    if session.listener.is_controller { api.listeners.controller } else { api.listeners.broker }
}

fn close(reason: String) -> Pending {
    Pending::Ready(ResponseAction::Close(reason))
}
