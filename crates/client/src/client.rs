//! The client: connections by address, brokers by id, and what is known of topics.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use stream_codec::Decoder;
use stream_types::{ErrorCode, Uuid};
use stream_wire::header::RequestHeader;
use stream_wire::{ApiKey, Request, frame};

use crate::config::ClientConfig;
use crate::connection::{Connection, Encode};
use crate::error::ClientError;
use crate::metadata::{Broker, Topic};
use crate::new_topics::NewTopics;
use crate::retry::Retry;

/// Longest that one address is dialled while there may be others (each attempt).
const DIAL_MAX: Duration = Duration::from_secs(5);
/// How long a call retries a [`Target::Leader`].
const LEADER_RETRY_MAX: Duration = Duration::from_millis(500);

/// Whom a request is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Target {
    /// Whoever answers; brokers forward to the controller what it decides.
    Any,
    /// The broker with this id.
    Node(i32),
    /// The broker with this id, as the leader or coordinator of something. A call soon gives up on it if it cannot be
    /// reached, so that the caller has time to look up its successor.
    Leader(i32),
}

/// A client of one cluster; clones share its connections.
#[derive(Clone, Debug)]
pub struct Client {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    config: ClientConfig,
    known: Mutex<Known>,
    /// Shared with the clients that are derived from this one.
    new_topics: Arc<NewTopics>,
}

/// What a broker answered, not decoded yet.
struct Answer {
    connection: Arc<Connection>,
    version: i16,
    body: Decoder,
}

impl Answer {
    fn decode<R: Request>(mut self) -> Result<R::Response, ClientError> {
        self.connection.decode::<R>(&mut self.body, self.version)
    }
}

#[derive(Debug, Default)]
struct Known {
    connections: HashMap<String, Arc<Connection>>,
    /// One dial at a time for each address: the second caller finds the connection of the first.
    dialling: HashMap<String, Arc<tokio::sync::Mutex<()>>>,
    brokers: Vec<Broker>,
    cluster_id: Option<String>,
    topics: HashMap<String, Topic>,
    /// The address that answered last without being asked for by id.
    last_any: Option<String>,
}

impl Client {
    /// A client that connects when it is first used.
    pub fn new(config: ClientConfig) -> Client {
        let known = Mutex::new(Known::default());
        Client { inner: Arc::new(Inner { config, known, new_topics: Arc::default() }) }
    }

    /// A client of the same cluster with connections of its own: a broker answers the requests of one connection in
    /// their order, so that a Fetch that waits for records would hold up everything behind it.
    pub(crate) fn with_own_connections(&self) -> Client {
        self.within(Duration::MAX)
    }

    /// A client of the same cluster with connections of its own that gives no operation, and no request, more time than this.
    pub fn within(&self, timeout: Duration) -> Client {
        let mut config = self.config().clone();
        config.timeout = config.timeout.min(timeout);
        config.request_timeout = config.request_timeout.min(timeout);
        let new_topics = Arc::clone(&self.inner.new_topics);
        let client = Client { inner: Arc::new(Inner { config, known: Mutex::default(), new_topics }) };
        client.remember(self.brokers(), self.cluster_id(), &[]);
        client
    }

    /// The name that it logs in with; none if it shows who it is in another way, or not at all.
    pub fn username(&self) -> Option<String> {
        self.config().security.username()
    }

    /// Its configuration.
    pub fn config(&self) -> &ClientConfig {
        &self.inner.config
    }

    /// Sends a request in the highest version that both sides know and waits for the answer. Lost connections and
    /// brokers that do not listen yet are tried again until the operation's time is up.
    ///
    /// # Errors
    /// Everything but Kafka's errors inside of answers, which are the caller's.
    pub async fn call<R: Request + Sync>(&self, target: Target, request: &R) -> Result<R::Response, ClientError> {
        let encode = |header: &RequestHeader| frame::encode_request(header, request);
        self.ask(target, R::KEY, i16::MAX, &encode).await?.decode::<R>()
    }

    /// Connects to a broker, without a retry.
    ///
    /// # Errors
    /// When that one attempt fails.
    pub async fn try_to_connect(&self, target: Target) -> Result<(), ClientError> {
        self.connection(target, self.retry().left()).await.map(drop)
    }

    /// As [`Client::call`], with a request that depends on its version, which is at most `max`.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub async fn call_versioned<R: Request>(
        &self,
        target: Target,
        max: i16,
        request: impl Fn(i16) -> R + Send + Sync,
    ) -> Result<R::Response, ClientError> {
        let encode = |header: &RequestHeader| frame::encode_request(header, &request(header.api_version));
        self.ask(target, R::KEY, max, &encode).await?.decode::<R>()
    }

    fn ask<'a>(
        &'a self,
        target: Target,
        key: ApiKey,
        max: i16,
        encode: Encode<'a>,
    ) -> Pin<Box<dyn Future<Output = Result<Answer, ClientError>> + Send + 'a>> {
        Box::pin(async move {
            // One attempt may still take all the time, since a connection to a leader can be slow.
            let operation = self.retry();
            let mut retry = match target {
                Target::Leader(_) => Retry::within(operation.left().min(LEADER_RETRY_MAX)),
                _ => operation,
            };
            loop {
                match self.attempt(target, key, max, encode, &operation).await {
                    Ok(answer) => return Ok(answer),
                    Err(error) => retry.after(error).await?,
                }
            }
        })
    }

    async fn attempt(
        &self,
        target: Target,
        key: ApiKey,
        max: i16,
        encode: Encode<'_>,
        retry: &Retry,
    ) -> Result<Answer, ClientError> {
        let connection = self.connection(target, retry.left()).await?;
        let version = connection.version(key, max)?;
        let body = connection.exchange(key, version, encode, self.config().request_timeout).await?;
        Ok(Answer { connection, version, body })
    }

    /// Whether a broker offers an API.
    ///
    /// # Errors
    /// When no broker can be reached in time.
    pub async fn offers(&self, key: ApiKey) -> Result<bool, ClientError> {
        let mut retry = self.retry();
        loop {
            match self.connection(Target::Any, retry.left()).await {
                Ok(connection) => return Ok(connection.offers(key).is_some()),
                Err(error) => retry.after(error).await?,
            }
        }
    }

    /// The brokers that are known, by id.
    pub fn brokers(&self) -> Vec<Broker> {
        self.inner.known.lock().brokers.clone()
    }

    /// The cluster's id, once a broker has told it.
    pub fn cluster_id(&self) -> Option<String> {
        self.inner.known.lock().cluster_id.clone()
    }

    pub(crate) fn retry(&self) -> Retry {
        Retry::within(self.config().timeout)
    }

    pub(crate) fn cached_topic(&self, name: &str) -> Option<Topic> {
        self.inner.known.lock().topics.get(name).cloned()
    }

    /// Forgets what is known of a topic, so that it is asked for again.
    pub(crate) fn forget_topic(&self, name: &str) {
        self.inner.known.lock().topics.remove(name);
    }

    /// Has later requests wait until their broker has this topic. `id` is zero if it is not known.
    pub(crate) fn note_created(&self, name: &str, id: Uuid, partitions_min: usize) {
        self.forget_topic(name);
        self.inner.new_topics.insert(name, id, partitions_min, self.config().timeout);
    }

    pub(crate) fn note_deleted(&self, name: &str) {
        self.forget_topic(name);
        self.inner.new_topics.remove(name);
    }

    pub(crate) fn remember(&self, mut brokers: Vec<Broker>, cluster_id: Option<String>, topics: &[Topic]) {
        brokers.sort_by_key(|broker| broker.id);
        let mut known = self.inner.known.lock();
        if !brokers.is_empty() {
            known.brokers = brokers;
        }
        known.cluster_id = cluster_id.or_else(|| known.cluster_id.take());
        for topic in topics {
            if topic.error_code == 0 {
                known.topics.insert(topic.name.clone(), topic.clone());
            } else {
                known.topics.remove(&topic.name);
            }
        }
    }

    /// An open connection to the target, which has the topics that this client has created.
    pub(crate) async fn connection(&self, target: Target, wait: Duration) -> Result<Arc<Connection>, ClientError> {
        let connection = match target {
            Target::Any => self.any_connection(wait).await?,
            Target::Node(id) | Target::Leader(id) => {
                let address = self.address_of(id).await?;
                self.connection_to(&address, wait).await?
            }
        };
        self.inner.new_topics.wait_for_broker(&connection, wait, self.config().request_timeout).await?;
        Ok(connection)
    }

    async fn address_of(&self, id: i32) -> Result<String, ClientError> {
        let find = || self.brokers().into_iter().find(|broker| broker.id == id).map(|broker| broker.address());
        if let Some(address) = find() {
            return Ok(address);
        }
        Box::pin(self.refresh_brokers()).await?;
        find().ok_or_else(|| ClientError::Refused {
            what: format!("broker {id}"),
            code: ErrorCode::LeaderNotAvailable.code(),
            message: Some("no broker with this id is available".to_owned()),
        })
    }

    async fn any_connection(&self, wait: Duration) -> Result<Arc<Connection>, ClientError> {
        let mut addresses: Vec<String> = {
            let known = self.inner.known.lock();
            let advertised = known.brokers.iter().map(Broker::address);
            known.last_any.iter().cloned().chain(self.config().bootstrap.iter().cloned()).chain(advertised).collect()
        };
        let mut tried = Vec::new();
        addresses.retain(|address| {
            let is_new = !tried.contains(address);
            tried.push(address.clone());
            is_new
        });
        let last = self.inner.known.lock().last_any.clone();
        if last.is_some_and(|last| self.open_connection(&last).is_none()) && addresses.len() > 1 {
            // A broker that closed the connection may accept the next one and close it again.
            addresses.rotate_left(1);
        }
        let mut first_error = None;
        // Those that do not answer leave time for the others.
        let wait = wait / addresses.len().max(1) as u32;
        for address in addresses {
            match self.connection_to(&address, wait.min(DIAL_MAX)).await {
                Ok(connection) => {
                    self.inner.known.lock().last_any = Some(address);
                    return Ok(connection);
                }
                Err(error) => {
                    first_error.get_or_insert(error);
                }
            }
        }
        Err(first_error.unwrap_or(ClientError::InvalidAddress { address: String::new() }))
    }

    pub(crate) async fn connection_to(&self, address: &str, wait: Duration) -> Result<Arc<Connection>, ClientError> {
        if let Some(open) = self.open_connection(address) {
            return Ok(open);
        }
        let dialling = Arc::clone(self.inner.known.lock().dialling.entry(address.to_owned()).or_default());
        let _one_at_a_time = dialling.lock().await;
        if let Some(open) = self.open_connection(address) {
            return Ok(open);
        }
        let wait = wait.max(Duration::from_millis(1));
        let config = self.config();
        let connection = Arc::new(Connection::open(address, None, &config.client_id, &config.security, wait).await?);
        self.inner.known.lock().connections.insert(address.to_owned(), Arc::clone(&connection));
        Ok(connection)
    }

    fn open_connection(&self, address: &str) -> Option<Arc<Connection>> {
        let known = self.inner.known.lock();
        known.connections.get(address).filter(|connection| connection.is_usable()).cloned()
    }
}
