//! Sends a call to a broker, to several, or to a partition's leader, by this broker's metadata.

use std::sync::Arc;
use std::time::Duration;

use stream_client::{Connection, Security};
use stream_metadata::MetadataImage;
use stream_types::{ErrorCode, NodeId, TopicPartition};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::pool::{CONNECT_TIMEOUT, Pool};
use crate::{Backoff, Call, CallError, Lane, Peer, address_of};

/// How this broker reaches the others.
#[derive(Debug)]
pub struct RouterSettings {
    /// This broker.
    pub node_id: NodeId,
    /// `inter.broker.listener.name`
    pub listener: String,
    /// TLS and SASL of that listener.
    pub security: Security,
}

/// How a kind of call travels.
#[derive(Debug, Clone, Copy)]
pub struct Route {
    /// Its connection.
    pub lane: Lane,
    /// For one attempt, including the time to connect.
    pub timeout: Duration,
}

/// The one way to call another broker. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Router {
    node_id: NodeId,
    listener: Arc<str>,
    images: watch::Receiver<Arc<MetadataImage>>,
    pool: Arc<Pool>,
}

impl Router {
    /// Opens no connection yet. Must be called on the runtime that is to poll them.
    pub fn new(settings: RouterSettings, images: watch::Receiver<Arc<MetadataImage>>) -> Router {
        let RouterSettings { node_id, listener, security } = settings;
        let pool = Arc::new(Pool::new(images.borrow().cluster_id().into(), security));
        Router { node_id, listener: listener.into(), images, pool }
    }

    /// Calls `node` once.
    ///
    /// # Errors
    /// Any but [`CallError::NoLeader`].
    pub async fn call<C: Call>(&self, node: NodeId, route: Route, call: &C) -> Result<C::Response, CallError> {
        let exchange = async {
            let connection = self.pool.shared(node, route.lane, self.address(node)?).await?;
            call.send(self.peer(&connection, route.timeout)).await
        };
        timeout(route.timeout, Box::pin(exchange)).await.unwrap_or(Err(CallError::TimedOut))
    }

    /// Starts all calls at once. The future has each call with its result, in their order.
    pub fn call_all<C: Call + Send + 'static>(
        &self,
        route: Route,
        calls: Vec<(NodeId, C)>,
    ) -> impl Future<Output = Vec<(C, Result<C::Response, CallError>)>> + Send + use<C> {
        let start = |(node, call): (NodeId, C)| {
            let router = self.clone();
            tokio::spawn(async move {
                let result = router.call(node, route, &call).await;
                (call, result)
            })
        };
        let tasks: Vec<_> = calls.into_iter().map(start).collect();
        async move {
            let mut results = Vec::with_capacity(tasks.len());
            for task in tasks {
                // A task ends early only with the runtime.
                results.extend(task.await);
            }
            results
        }
    }

    /// Calls `node` once, and abandons the call when it leads none of `partitions` any more.
    ///
    /// # Errors
    /// [`CallError::NoLeader`] then; otherwise as [`Router::call`].
    pub async fn call_while_leader<C: Call>(
        &self,
        node: NodeId,
        partitions: &[TopicPartition],
        route: Route,
        call: &C,
    ) -> Result<C::Response, CallError> {
        let mut images = self.images.clone();
        let leads_none = |image: &Arc<MetadataImage>| !partitions.iter().any(|one| leader_of(image, one) == Ok(node));
        let has_moved = async { drop(images.wait_for(leads_none).await) };
        tokio::select! {
            biased;
            result = self.call(node, route, call) => result,
            () = has_moved => Err(CallError::NoLeader),
        }
    }

    /// Calls the leader of `partition`, and retries only with a `backoff`. If this broker leads, `local` serves the call instead. That
    /// is neither timed out nor abandoned: the partition itself fails what it cannot commit.
    ///
    /// # Errors
    /// That of the last attempt.
    pub async fn call_leader<C: Call, F: Future<Output = Result<C::Response, ErrorCode>>>(
        &self,
        partition: &TopicPartition,
        route: Route,
        mut backoff: Option<Backoff>,
        call: &C,
        local: impl Fn() -> F,
    ) -> Result<C::Response, CallError> {
        loop {
            let leader = leader_of(&self.images.borrow(), partition);
            let result = match leader {
                Ok(node) if node == self.node_id => local().await.map_err(CallError::rejected),
                Ok(node) => self.call_while_leader(node, std::slice::from_ref(partition), route, call).await,
                Err(_) => Err(CallError::NoLeader),
            };
            match (result, &mut backoff) {
                (Err(error), Some(backoff)) => backoff.after(error).await?,
                (result, _) => return result,
            }
        }
    }

    /// Calls `node` once on a leased connection, so that a slow call delays no other.
    ///
    /// # Errors
    /// As [`Router::call`].
    pub async fn call_leased<C: Call>(
        &self,
        node: NodeId,
        limit: Duration,
        call: &C,
    ) -> Result<C::Response, CallError> {
        let exchange = async {
            let address = self.address(node)?;
            let connection = self.pool.lease(node, &address, limit).await?;
            let result = call.send(self.peer(&connection, limit)).await;
            if !matches!(result, Err(CallError::TimedOut | CallError::Unreachable(_))) {
                self.pool.release(node, address, connection);
            }
            result
        };
        timeout(limit, Box::pin(exchange)).await.unwrap_or(Err(CallError::TimedOut))
    }

    /// Calls `node` once on a new connection, which also tests its address, certificate and credentials.
    ///
    /// # Errors
    /// As [`Router::call`].
    pub async fn probe<C: Call>(&self, node: NodeId, limit: Duration, call: &C) -> Result<C::Response, CallError> {
        let exchange = async {
            let connection = self.pool.open(node, self.address(node)?, CONNECT_TIMEOUT).await?;
            call.send(self.peer(&connection, limit)).await
        };
        timeout(limit, Box::pin(exchange)).await.unwrap_or(Err(CallError::TimedOut))
    }

    /// The address of a broker's inter-broker listener.
    ///
    /// # Errors
    /// If it has not registered one.
    pub fn address(&self, node: NodeId) -> Result<String, CallError> {
        address_of(&self.images.borrow(), node, &self.listener).map_err(|reason| CallError::unreachable(node, reason))
    }

    fn peer<'a>(&self, connection: &'a Connection, timeout: Duration) -> Peer<'a> {
        Peer { connection, sender: self.node_id, timeout }
    }
}

/// The leader of a partition.
///
/// # Errors
/// UNKNOWN_TOPIC_OR_PARTITION or LEADER_NOT_AVAILABLE.
pub fn leader_of(image: &MetadataImage, partition: &TopicPartition) -> Result<NodeId, ErrorCode> {
    let found = image.topic(&partition.topic).and_then(|topic| topic.partition(partition.partition));
    found.ok_or(ErrorCode::UnknownTopicOrPartition)?.leader.ok_or(ErrorCode::LeaderNotAvailable)
}
