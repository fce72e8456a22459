//! One client's way to the cluster. It keeps sending to a leader until that fails, and retries only the errors that real clients retry.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use stream_client::{Client, ClientConfig, ClientError, Connection, Partition, Target};
use stream_types::ErrorCode;
use stream_wire::Request;

use crate::ledger::{GROUP, Run};
use crate::requests::describe;
use crate::retry;

/// The partition whose leader gets a request.
pub(in crate::ledger) type Route = (&'static str, i32);

/// The internal topics have one partition each.
pub(super) const GROUP_COORDINATOR: Route = ("__consumer_offsets", 0);
pub(super) const TRANSACTION_COORDINATOR: Route = ("__transaction_state", 0);
/// Short enough that a client reaches the new leader while the old one is frozen, and longer than a rebalance.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_millis(2_000);
pub(super) const RETRY_BACKOFF: Duration = Duration::from_millis(100);
/// Shorter than most faults.
const DELIVERY_TIMEOUT: Duration = Duration::from_millis(1_000);

/// When a producer gives up on a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RetryLimit {
    ThreeRetries,
    DeliveryTimeout,
}

impl RetryLimit {
    /// As in real clients, `attempts` counts only the requests that were sent, and not the wait for a leader.
    pub(super) fn is_reached(self, attempts: u32, created: Instant) -> bool {
        match self {
            RetryLimit::ThreeRetries => attempts > 3,
            RetryLimit::DeliveryTimeout => created.elapsed() >= DELIVERY_TIMEOUT,
        }
    }
}

pub(super) struct Link<'a> {
    pub(super) run: &'a Run,
    client: Client,
    partitions: BTreeMap<Route, Partition>,
    /// How many requests got no response in time. Each can still arrive after its retry.
    pub(super) timeouts: u64,
}

impl<'a> Link<'a> {
    pub(super) fn new(run: &'a Run) -> Link<'a> {
        Link { run, client: run.cluster.client.within(REQUEST_TIMEOUT), partitions: BTreeMap::new(), timeouts: 0 }
    }

    /// Retries until the response has no retriable error, and returns it with its error.
    pub(super) async fn call<R: Request + Sync>(
        &mut self,
        route: Route,
        version: i16,
        request: &R,
        error_code: fn(&R::Response) -> i16,
    ) -> (ErrorCode, R::Response) {
        retry(&format!("rule 4: {} succeeds on {route:?}", R::KEY.name()), async || {
            let leader = self.locate(route).await?.leader;
            let response = self.send(leader, version, request).await?;
            self.classify(error_code(&response)).map(|error| (error, response))
        })
        .await
    }

    /// The same, but `None` once the limit is reached. The request may have taken effect, or may still do so.
    pub(super) async fn call_with_limit<R: Request + Sync>(
        &mut self,
        limit: RetryLimit,
        route: Route,
        version: i16,
        request: &R,
        error_code: fn(&R::Response) -> i16,
    ) -> Option<(ErrorCode, R::Response)> {
        let created = Instant::now();
        let mut attempts = 0;
        while !limit.is_reached(attempts, created) {
            let connection = self.wait_for_leader(route).await;
            attempts += 1;
            if let Ok(response) =
                connection.call(request, version, REQUEST_TIMEOUT).await.inspect_err(|error| self.fail(error))
                && let Ok(error) = self.classify(error_code(&response))
            {
                return Some((error, response));
            }
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
        None
    }

    pub(super) async fn wait_for_leader(&mut self, route: Route) -> Arc<Connection> {
        retry("rule 4: the leader is reached", async || {
            let leader = self.locate(route).await?.leader;
            self.connect(leader).await
        })
        .await
    }

    /// One attempt.
    pub(super) async fn send<R: Request + Sync>(
        &mut self,
        node: i32,
        version: i16,
        request: &R,
    ) -> Result<R::Response, ClientError> {
        let connection = self.connect(node).await?;
        connection.call(request, version, REQUEST_TIMEOUT).await.inspect_err(|error| self.fail(error))
    }

    pub(super) async fn connect(&mut self, node: i32) -> Result<Arc<Connection>, ClientError> {
        self.client.connect(Target::Node(node)).await.inspect_err(|error| self.fail(error))
    }

    /// A partition as this client last saw it.
    pub(super) async fn locate(&mut self, route: Route) -> Result<Partition, ClientError> {
        if !self.partitions.contains_key(&route) {
            let partition = Box::pin(self.describe(route)).await.inspect_err(|error| self.fail(error))?;
            self.partitions.insert(route, partition);
        }
        Ok(self.partitions[&route].clone())
    }

    /// Forgets the leaders that another client has seen replaced. A leader that is cut off serves stale reads, as in Kafka, so one client's
    /// reads can be compared with another's writes only after this.
    pub(super) fn forget_former_leaders(&mut self) {
        let newest = self.run.leader_epochs.borrow();
        self.partitions.retain(|route, partition| newest.get(route) <= Some(&partition.leader_epoch));
    }

    /// `Err` if a client retries this error.
    pub(super) fn classify(&mut self, error_code: i16) -> Result<ErrorCode, ClientError> {
        let code = ErrorCode::from_code(error_code).expect("rule 4: the error is one of Kafka's");
        let error = ClientError::refused("the request", code);
        if !error.is_retriable() && !matches!(code, ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId) {
            return Ok(code);
        }
        self.partitions.clear();
        Err(error)
    }

    /// Closes the connections, and gets the next metadata from another broker.
    pub(super) fn fail(&mut self, error: &ClientError) {
        self.timeouts += u64::from(matches!(error, ClientError::NoAnswer { .. }));
        let mut config: ClientConfig = self.client.config().clone();
        config.bootstrap.rotate_left(1);
        self.client = Client::new(config);
        self.partitions.clear();
    }

    async fn describe(&self, route: Route) -> Result<Partition, ClientError> {
        // The first request creates the internal topic.
        if !self.run.leader_epochs.borrow().contains_key(&route) {
            match route {
                GROUP_COORDINATOR => _ = self.client.find_coordinator(GROUP).await?,
                TRANSACTION_COORDINATOR => _ = self.run.cluster.transaction_coordinator(GROUP).await?,
                _ => {}
            }
        }
        let partition = describe(&self.client, route.0, route.1).await?;
        let mut epochs = self.run.leader_epochs.borrow_mut();
        let newest = epochs.entry(route).or_default();
        if partition.leader_epoch < *newest {
            return Err(ClientError::refused("stale metadata", ErrorCode::FencedLeaderEpoch));
        }
        *newest = partition.leader_epoch;
        Ok(partition)
    }
}

/// `Err` for an error that the client handles. Any other would end a real client.
#[track_caller]
pub(super) fn tolerate(api: &str, error: ErrorCode, handled: &[ErrorCode]) -> Result<(), ErrorCode> {
    assert!(error.is_none() || handled.contains(&error), "rule 4: {api} gets the fatal error {error}");
    if error.is_none() { Ok(()) } else { Err(error) }
}
