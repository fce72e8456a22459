//! The router and the quorum's links, against brokers that are tasks on in-process connections.
//! The clock is paused: it moves only when every task waits.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use stream_client::{Link, Security};
use stream_codec::stored::metadata::{
    BrokerEndpoint, PartitionChangeRecord, PartitionRecord, RegisterBrokerRecord, TopicRecord,
};
use stream_codec::{Decoder, Message, Segment};
use stream_metadata::{MetadataImage, MetadataRecord, SecurityProtocol};
use stream_rpc::quorum::{PeerListener, PeerSettings, Peers};
use stream_rpc::stopping::Stopping;
use stream_rpc::{Backoff, CallError, Content, Lane, NodeRequest, Route, Router, RouterSettings};
use stream_types::{ErrorCode, NodeId, PartitionIndex, TopicPartition, Uuid};
use stream_wire::api_versions::ApiVersionsResponse;
use stream_wire::node_message::{MessageKind, NodeMessageRequest, NodeMessageResponse};
use stream_wire::{ApiKey, frame, header};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);
const ROUTE: Route = Route { lane: Lane::Lag, timeout: Duration::from_secs(30) };
/// The broker whose router is tested.
const LOCAL: i32 = 1;

/// The response is the host that served it, after a delay of so many seconds.
struct Ping(u8);

impl Content for Ping {
    fn encode(&self) -> Bytes {
        vec![self.0].into()
    }

    fn decode(content: Bytes) -> Option<Ping> {
        content.first().copied().map(Ping)
    }
}

impl NodeRequest for Ping {
    const KIND: MessageKind = MessageKind::Backlogs;
    type Response = Bytes;
}

#[derive(Clone, Copy, Default)]
enum Behaviour {
    #[default]
    Serves,
    Frozen,
    Down,
    Rejects(ErrorCode),
}

#[derive(Clone, Copy, Default)]
struct Host {
    behaviour: Behaviour,
    connections: usize,
    requests: usize,
}

type Hosts = Arc<Mutex<BTreeMap<String, Host>>>;

/// Brokers 1 to 3 on the hosts `one`, `two` and `three`, and one partition that broker 2 leads.
struct Cluster {
    router: Router,
    images: watch::Sender<Arc<MetadataImage>>,
    hosts: Hosts,
}

impl Cluster {
    fn new() -> Cluster {
        let (hosts, images) = (Hosts::default(), watch::Sender::new(Arc::new(MetadataImage::empty("cluster"))));
        let shared = Arc::clone(&hosts);
        let link = Link::new(move |address| std::future::ready(accept(&shared, address.trim_end_matches(":9092"))));
        let settings =
            RouterSettings { node_id: NodeId(LOCAL), listener: "INTERNAL".into(), security: Security::by(link) };
        let cluster = Cluster { router: Router::new(settings, images.subscribe()), images, hosts };
        (1..).zip(["one", "two", "three"]).for_each(|(id, host)| cluster.register(id, host));
        cluster.apply(TopicRecord { name: "events".into(), topic_id: topic_id() });
        let (replicas, isr) = (vec![1, 2, 3], vec![1, 2, 3]);
        let partition = PartitionRecord { partition_id: 0, topic_id: topic_id(), leader: 2, ..Default::default() };
        cluster.apply(PartitionRecord { replicas, isr, leader_epoch: 0, partition_epoch: 0, ..partition });
        cluster
    }

    fn apply(&self, record: impl Into<MetadataRecord>) {
        self.images.send_modify(|image| Arc::make_mut(image).replay(&record.into()).unwrap());
    }

    fn register(&self, broker_id: i32, host: &str) {
        let end_points =
            vec![BrokerEndpoint { name: "INTERNAL".into(), host: host.into(), port: 9092, ..Default::default() }];
        let broker_epoch = self.images.borrow().broker_epoch_highest() + 1;
        self.apply(RegisterBrokerRecord { broker_id, broker_epoch, end_points, ..Default::default() });
    }

    fn elect(&self, leader: i32) {
        self.apply(PartitionChangeRecord { partition_id: 0, topic_id: topic_id(), leader, ..Default::default() });
    }

    fn set(&self, host: &str, behaviour: Behaviour) {
        self.hosts.lock().entry(host.to_owned()).or_default().behaviour = behaviour;
    }

    fn host(&self, host: &str) -> Host {
        self.hosts.lock().get(host).copied().unwrap_or_default()
    }

    async fn call_leader(&self, backoff: Option<Backoff>) -> Result<Bytes, CallError> {
        let local = || async { Ok(Bytes::from("local")) };
        self.router.call_leader(&partition(), ROUTE, backoff, &Ping(0), local).await
    }

    async fn elect_after(&self, delay: Duration, leader: i32) {
        sleep(delay).await;
        self.elect(leader);
    }
}

fn topic_id() -> Uuid {
    Uuid::from_random([7; 16])
}

fn partition() -> TopicPartition {
    TopicPartition::new("events", PartitionIndex(0))
}

fn accept(hosts: &Hosts, name: &str) -> io::Result<DuplexStream> {
    let mut locked = hosts.lock();
    let host = locked.entry(name.to_owned()).or_default();
    host.connections += 1;
    if matches!(host.behaviour, Behaviour::Down) {
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    let (near, far) = tokio::io::duplex(4096);
    tokio::spawn(serve(far, Arc::clone(hosts), name.to_owned()));
    Ok(near)
}

/// Responds in request order, as a broker does.
async fn serve(mut stream: DuplexStream, hosts: Hosts, name: String) -> io::Result<()> {
    loop {
        let mut request = BytesMut::zeroed(stream.read_u32().await? as usize);
        stream.read_exact(&mut request).await?;
        let mut decoder = Decoder::new(request.freeze());
        let head = header::decode(&mut decoder).unwrap();
        let (key, version, id) = (head.key().unwrap(), head.api_version, head.correlation_id);
        let segments = if key == ApiKey::ApiVersions {
            frame::encode_response(key, version, id, &ApiVersionsResponse::default())
        } else {
            let behaviour = hosts.lock().get_mut(&name).map(|host| {
                host.requests += 1;
                host.behaviour
            });
            let Ping(delay) = Ping::decode(NodeMessageRequest::decode(&mut decoder, 0).unwrap().content).unwrap();
            sleep(SECOND * delay.into()).await;
            let error = match behaviour.unwrap() {
                Behaviour::Serves => ErrorCode::None,
                Behaviour::Rejects(error) => error,
                Behaviour::Frozen => std::future::pending().await,
                Behaviour::Down => return Ok(()),
            };
            frame::encode_response(
                key,
                version,
                id,
                &NodeMessageResponse { error_code: error.code(), content: name.clone().into() },
            )
        };
        for segment in segments.unwrap() {
            let Segment::Bytes(bytes) = segment else { panic!("a response without records has no file") };
            stream.write_all(&bytes).await?;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn calls_of_a_lane_share_one_connection_to_the_leader() {
    let cluster = Cluster::new();
    let (first, second) = tokio::join!(cluster.call_leader(None), cluster.call_leader(None));
    assert_eq!([first.unwrap(), second.unwrap()], ["two", "two"]);
    assert_eq!(cluster.host("two").connections, 1);
}

#[tokio::test(start_paused = true)]
async fn a_local_leader_needs_no_connection() {
    let cluster = Cluster::new();
    cluster.elect(LOCAL);
    assert_eq!(cluster.call_leader(None).await.unwrap(), "local");
    assert!(cluster.hosts.lock().is_empty());
}

#[tokio::test(start_paused = true)]
async fn without_a_leader_a_call_fails_at_once_or_waits_for_the_election() {
    let (cluster, start) = (Cluster::new(), Instant::now());
    cluster.elect(-1);
    assert!(matches!(cluster.call_leader(None).await, Err(CallError::NoLeader)));
    assert_eq!(start.elapsed(), Duration::ZERO);
    let (response, ()) =
        tokio::join!(cluster.call_leader(Some(Backoff::new(SECOND))), cluster.elect_after(5 * SECOND, 3));
    assert_eq!(response.unwrap(), "three");
}

#[tokio::test(start_paused = true)]
async fn a_frozen_leader_times_out_and_is_not_retried() {
    let (cluster, start) = (Cluster::new(), Instant::now());
    cluster.set("two", Behaviour::Frozen);
    assert!(matches!(cluster.call_leader(None).await, Err(CallError::TimedOut)));
    assert_eq!((start.elapsed(), cluster.host("two").requests), (ROUTE.timeout, 1));
}

#[tokio::test(start_paused = true)]
async fn a_call_is_abandoned_when_leadership_moves() {
    let (cluster, start) = (Cluster::new(), Instant::now());
    cluster.set("two", Behaviour::Frozen);
    let retried = cluster.call_leader(Some(Backoff::new(SECOND).retries(1)));
    let (once, retried, ()) = tokio::join!(cluster.call_leader(None), retried, cluster.elect_after(9 * SECOND, LOCAL));
    assert!(matches!(once, Err(CallError::NoLeader)));
    assert_eq!(retried.unwrap(), "local");
    assert_eq!(start.elapsed(), 10 * SECOND);
}

#[tokio::test(start_paused = true)]
async fn a_call_goes_on_while_its_broker_leads_one_of_the_partitions() {
    let cluster = Cluster::new();
    let partitions = [TopicPartition::new("deleted", PartitionIndex(0)), partition()];
    let call = cluster.router.call_while_leader(NodeId(2), &partitions, ROUTE, &Ping(20));
    let (response, ()) = tokio::join!(call, cluster.elect_after(SECOND, 2));
    assert_eq!(response.unwrap(), "two");
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_restarts_is_reached_at_its_new_address() {
    let cluster = Cluster::new();
    assert_eq!(cluster.call_leader(None).await.unwrap(), "two");
    cluster.register(2, "elsewhere");
    assert_eq!(cluster.call_leader(None).await.unwrap(), "elsewhere");
    cluster.set("elsewhere", Behaviour::Down);
    for _ in 0..2 {
        assert!(matches!(cluster.call_leader(None).await, Err(CallError::Unreachable(_))));
    }
    cluster.set("elsewhere", Behaviour::Serves);
    assert_eq!(cluster.call_leader(None).await.unwrap(), "elsewhere");
}

#[tokio::test(start_paused = true)]
async fn an_older_release_differs_from_a_rejection() {
    let cluster = Cluster::new();
    cluster.set("two", Behaviour::Rejects(ErrorCode::InvalidRequest));
    assert!(matches!(cluster.call_leader(None).await, Err(CallError::Unsupported)));
    cluster.set("two", Behaviour::Rejects(ErrorCode::ClusterAuthorizationFailed));
    assert!(matches!(
        cluster.call_leader(None).await,
        Err(CallError::Rejected(ErrorCode::ClusterAuthorizationFailed, _))
    ));
}

#[tokio::test(start_paused = true)]
async fn a_backoff_doubles_and_ends_as_it_says() {
    let cluster = Cluster::new();
    let attempts = async |error, backoff| {
        let (before, start) = (cluster.host("two").requests, Instant::now());
        cluster.set("two", Behaviour::Rejects(error));
        assert_eq!(cluster.call_leader(Some(backoff)).await.unwrap_err().code(), error);
        (cluster.host("two").requests - before, start.elapsed().as_secs())
    };
    let (stale, backoff) = (ErrorCode::NotLeaderOrFollower, || Backoff::new(SECOND));
    assert_eq!(attempts(stale, backoff().doubling_up_to(4 * SECOND).retries(4)).await, (5, 1 + 2 + 4 + 4));
    assert_eq!(attempts(stale, backoff().until(Instant::now() + 3 * SECOND)).await, (4, 3));
    assert_eq!(attempts(stale, backoff().retries(2).only_if(CallError::is_stale_metadata)).await, (3, 2));
    assert_eq!(attempts(ErrorCode::MessageTooLarge, backoff().only_if(CallError::is_stale_metadata)).await, (1, 0));
    let stopping = Stopping::default();
    stopping.request();
    assert_eq!(attempts(stale, backoff().unless(&stopping)).await, (1, 0));
}

#[tokio::test(start_paused = true)]
async fn a_slow_call_delays_only_its_own_lane() {
    let (cluster, start) = (Cluster::new(), Instant::now());
    let (router, node) = (&cluster.router, NodeId(2));
    let seconds = async |lane, delay| {
        router.call(node, Route { lane, ..ROUTE }, &Ping(delay)).await.unwrap();
        start.elapsed().as_secs()
    };
    let later = |lane| async move {
        sleep(SECOND).await;
        seconds(lane, 0).await
    };
    assert_eq!(tokio::join!(seconds(Lane::Markers, 20), later(Lane::Markers), later(Lane::Lag)), (20, 20, 1));
}

#[tokio::test(start_paused = true)]
async fn a_leased_connection_is_reused_unless_a_response_is_outstanding() {
    let cluster = Cluster::new();
    let call = async |delay| cluster.router.call_leased(NodeId(2), 5 * SECOND, &Ping(delay)).await;
    assert!(call(0).await.is_ok());
    assert!(matches!(call(60).await, Err(CallError::TimedOut)));
    assert_eq!(cluster.host("two").connections, 1);
    assert!(call(0).await.is_ok());
    assert_eq!(cluster.host("two").connections, 2);
}

#[tokio::test(start_paused = true)]
async fn all_brokers_are_called_at_once() {
    let (cluster, start) = (Cluster::new(), Instant::now());
    let results = cluster.router.call_all(ROUTE, [2, 9, 3].map(|node| (NodeId(node), Ping(10))).into()).await;
    let results: Vec<_> = results.into_iter().map(|(_, result)| result.map_err(|error| error.code())).collect();
    assert_eq!(results, [Ok("two".into()), Err(ErrorCode::NetworkException), Ok("three".into())]);
    assert_eq!(start.elapsed(), 10 * SECOND);
}

struct Gone(tokio::sync::mpsc::UnboundedSender<NodeId>);

impl PeerListener for Gone {
    fn peer_is_gone(&self, node: NodeId) {
        self.0.send(node).unwrap();
    }

    fn receive(&self, _: NodeId, _: Bytes) {}
}

#[tokio::test(start_paused = true)]
async fn a_killed_voter_is_reported_although_its_listener_accepts_one_more_connection() {
    let (hosts, connections) = (Hosts::default(), AtomicUsize::new(0));
    hosts.lock().entry("two".to_owned()).or_default().behaviour = Behaviour::Down;
    let link = Link::new(move |_| {
        let (near, far) = tokio::io::duplex(4096);
        std::future::ready(match connections.fetch_add(1, Ordering::Relaxed) {
            // It ends after the first message.
            0 => {
                tokio::spawn(serve(far, Arc::clone(&hosts), "two".to_owned()));
                Ok(near)
            }
            1 => Ok(near),
            _ => Err(io::ErrorKind::ConnectionRefused.into()),
        })
    });
    let settings = PeerSettings {
        node_id: NodeId(LOCAL),
        cluster_id: "cluster".into(),
        own_address: "one:9093".to_owned(),
        addresses: BTreeMap::from([(NodeId(2), "two:9093".to_owned())]),
        listener: ("CONTROLLER".to_owned(), SecurityProtocol::Plaintext),
        security: Security::by(link),
    };
    let (sender, mut gone) = tokio::sync::mpsc::unbounded_channel();
    let peers = Peers::new(settings, Arc::new(Gone(sender)));
    peers.send(NodeId(2), Ping(0).encode());
    assert_eq!(tokio::time::timeout(SECOND, gone.recv()).await, Ok(Some(NodeId(2))));
}
