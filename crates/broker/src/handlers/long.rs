//! Requests that may take longer than a millisecond. Threads of their own begin and answer them, so that those that poll sockets
//! go on with everybody else's.
//!
//! - Long is what names much, what the metadata of a large cluster answers, and administration: it is asked seldom, and its
//!   answers grow with what the broker holds.
//! - The connection begins no other request meanwhile: requests begin in their order, here too.
//! - The threads start with the first such request.
//! - Where an answer may be much larger than its request, it waits while others have all the memory.

use std::future::Future;
use std::sync::Arc;

use stream_types::limits;
use stream_types::panics::isolated;
use stream_wire::api::ApiKey;
use tokio::runtime::Handle;
use tokio::task::{JoinError, JoinHandle};

use super::request::Request;
use crate::broker::Broker;
use crate::net::{Pending, ResponseAction};

/// Partitions of a fetch session that are read on the thread that polls its connection.
const QUICK_FETCH_PARTITIONS_MAX: usize = 1500;

/// Whether a request is to be begun by [`begin`].
pub(super) fn is_long(broker: &Broker, request: &Request) -> bool {
    let frame_bytes = request.body.len();
    match request.responder.api {
        ApiKey::ApiVersions => false,
        // What is large in it is checked on other threads already.
        ApiKey::Produce => false,
        // An election waits for it.
        ApiKey::NodeMessage | ApiKey::TopicProblems => false,
        ApiKey::Fetch => {
            frame_bytes > limits::QUICK_FETCH_BYTES_MAX
                || fetch_session_id(request)
                    .is_some_and(|id| broker.fetch_sessions.has_more_than(QUICK_FETCH_PARTITIONS_MAX, id))
        }
        // Acknowledgements can take a byte for each record.
        ApiKey::ShareFetch | ApiKey::ShareAcknowledge => frame_bytes > 4 * limits::QUICK_REQUEST_BYTES_MAX,
        ApiKey::WriteTxnMarkers => frame_bytes > limits::QUICK_REQUEST_BYTES_MAX,
        ApiKey::Metadata => {
            frame_bytes > limits::QUICK_REQUEST_BYTES_MAX
                || broker.image().topics().partition_count() > limits::QUICK_METADATA_PARTITIONS_MAX
        }
        ApiKey::AddOffsetsToTxn
        | ApiKey::AddPartitionsToTxn
        | ApiKey::EndTxn
        | ApiKey::FindCoordinator
        | ApiKey::Heartbeat
        | ApiKey::ConsumerGroupHeartbeat
        | ApiKey::InitProducerId
        | ApiKey::JoinGroup
        | ApiKey::LeaveGroup
        | ApiKey::ListOffsets
        | ApiKey::OffsetCommit
        | ApiKey::OffsetFetch
        | ApiKey::OffsetForLeaderEpoch
        | ApiKey::ShareGroupHeartbeat
        | ApiKey::StreamsGroupHeartbeat
        | ApiKey::SyncGroup
        | ApiKey::TxnOffsetCommit => frame_bytes > limits::QUICK_REQUEST_BYTES_MAX,
        _ => true,
    }
}

/// A Fetch of a session names only what changed, and is answered for all that the session has.
fn fetch_session_id(request: &Request) -> Option<i32> {
    const REPLICA_ID_BYTES: usize = 4;
    // Times and sizes, and the isolation level.
    const BEFORE_SESSION_BYTES: usize = 3 * 4 + 1;
    let version = request.responder.version;
    let replica_id = if version >= 15 { 0 } else { REPLICA_ID_BYTES };
    let id = request.body.get(replica_id + BEFORE_SESSION_BYTES..)?.first_chunk()?;
    (version >= 7).then(|| i32::from_be_bytes(*id))
}

/// Whether an answer may be much larger than its request.
fn answers_much(api: ApiKey) -> bool {
    matches!(
        api,
        ApiKey::DescribeAcls
            | ApiKey::DescribeClientQuotas
            | ApiKey::DescribeConfigs
            | ApiKey::DescribeDelegationToken
            | ApiKey::DescribeGroups
            | ApiKey::ConsumerGroupDescribe
            | ApiKey::DescribeLogDirs
            | ApiKey::DescribeProducers
            | ApiKey::DescribeShareGroupOffsets
            | ApiKey::ShareGroupDescribe
            | ApiKey::ReadShareGroupState
            | ApiKey::DescribeTopicPartitions
            | ApiKey::DescribeTransactions
            | ApiKey::ListGroups
            | ApiKey::ListTransactions
            | ApiKey::OffsetFetch
            | ApiKey::StreamsGroupDescribe
    )
}

/// Begins a request on the threads for long ones, which answer it too.
pub(super) fn begin(broker: &Arc<Broker>, request: Request) -> Pending {
    let Some(threads) = broker.long_requests.handle() else { return super::handle_and_charge(broker, &request) };
    let broker = Arc::clone(broker);
    // A client that leaves does not take back what it sent.
    let beginning = threads.spawn(isolated(async move {
        let must_wait = answers_much(request.responder.api) && broker.memory.is_exhausted();
        let turn = if must_wait { Some(broker.memory.reserve_for_response(0).await) } else { None };
        let pending = super::handle_and_charge(&broker, &request);
        drop(turn);
        pending
    }));
    Pending::beginning(
        async move { beginning.await.map_or_else(|error| ended(&error), |pending| go_on(threads, pending)) },
    )
}

/// Has what is left of the request done there, too.
fn go_on(threads: Handle, pending: Pending) -> Pending {
    match pending {
        Pending::Ready(answer) => Pending::Ready(answer),
        Pending::Later(answer) => Pending::later(answered(threads, answer)),
        Pending::Parked(answer) => Pending::parked(answered(threads, answer)),
        Pending::Beginning(stage) => Pending::beginning(async move {
            run(&threads, stage).await.map_or_else(|error| ended(&error), |pending| go_on(threads, pending))
        }),
    }
}

async fn answered(threads: Handle, answer: impl Future<Output = ResponseAction> + Send + 'static) -> ResponseAction {
    run(&threads, answer).await.unwrap_or_else(|error| ResponseAction::Close(reason(&error)))
}

/// Runs the future there, as long as somebody waits for it.
async fn run<T: Send + 'static>(
    threads: &Handle,
    future: impl Future<Output = T> + Send + 'static,
) -> Result<T, JoinError> {
    let mut running = Running(threads.spawn(isolated(future)));
    (&mut running.0).await
}

struct Running<T>(JoinHandle<T>);

impl<T> Drop for Running<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}

fn ended(error: &JoinError) -> Pending {
    Pending::Ready(ResponseAction::Close(reason(error)))
}

fn reason(error: &JoinError) -> String {
    format!("its request ended without a response: {error}")
}
