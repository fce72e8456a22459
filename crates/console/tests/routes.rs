//! The HTTP server over a real socket.
#![allow(clippy::unwrap_used)]

use std::future::Future;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use stream_console::{
    self as console, Authenticator, Change, Client, ClientAddress, Clients, Cluster, Console, DeadLetters, Effect,
    Group, GroupRow, History, Later, LetterTopic, Letters, MessageQuery, Messages, Mode, Overview, Past, PastOf,
    Question, Refusal, Refused, Right, Rights, Schema, Subject, Topic, TopicRow, Visit, Visitor,
};
use stream_http::{Access, Backend, BodyCharge, Caller, Credentials, Readiness, Resource, Sockets, serve};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use zeroize::Zeroizing;

struct Fake {
    ready: AtomicBool,
    /// Whether `/metrics` asks for alice and her password.
    closed: bool,
}

struct Unlimited;

impl BodyCharge for Unlimited {
    fn grow_to(&mut self, _: usize) -> Later<'_, ()> {
        Box::pin(async {})
    }
}

impl Backend for Fake {
    fn body_charge(&self) -> Box<dyn BodyCharge> {
        Box::new(Unlimited)
    }

    fn readiness(&self) -> Readiness {
        if self.ready.load(Ordering::SeqCst) {
            Readiness::Ready
        } else {
            Readiness::NotReady("the logs are being recovered".to_owned())
        }
    }

    fn metrics(&self) -> String {
        "# TYPE kafka_messages_in_total counter\nkafka_messages_in_total 7\n".to_owned()
    }

    fn is_open(&self, resource: Resource) -> bool {
        !self.closed || resource == Resource::Health
    }

    fn access(&self, _: Resource, caller: Caller) -> Pin<Box<dyn Future<Output = Access> + Send + '_>> {
        Box::pin(async move {
            assert!(!caller.encrypted && caller.peer.ip().is_loopback());
            match caller.credentials {
                Some(Credentials::Basic { user, password }) if user == "alice" && *password == b"secret" => {
                    Access::Granted
                }
                Some(Credentials::Bearer(_)) => Access::Refused("alice alone".to_owned()),
                _ => Access::Unknown { bearer: true },
            }
        })
    }
}

impl Authenticator for Fake {
    fn settings(&self) -> &console::Settings {
        static SETTINGS: console::Settings = console::Settings {
            cluster_id: String::new(),
            sign_on_url: None,
            node_id: 1,
            mode: Mode::On,
            hosts: Vec::new(),
            path_prefix: String::new(),
            trusted_proxies: Vec::new(),
            cookie_name: String::new(),
        };
        &SETTINGS
    }

    fn authenticate(&self, _: Visitor) -> Later<'_, Result<Visit, Refusal>> {
        let visit = Visit {
            groups: Vec::new(),
            console: Arc::new(Shown),
            permissions: Arc::new(Shown),
            user: None,
            can_log_in: false,
            form_key: "key".to_owned(),
            notice: None,
        };
        let answer = if self.closed { Err(Refusal::Closed("clients log in".to_owned())) } else { Ok(visit) };
        Box::pin(async { answer })
    }

    fn log_in(&self, _: Caller) -> Later<'_, Result<Zeroizing<String>, Refusal>> {
        Box::pin(async { Err(Refusal::Login { bearer: false }) })
    }

    fn start_sign_on(&self) -> Later<'_, Result<console::Authorization, console::SignOnError>> {
        Box::pin(async { Err(console::SignOnError::Rejected(String::new())) })
    }

    fn finish_sign_on<'a>(
        &'a self,
        _: Caller,
        _: console::Callback<'a>,
    ) -> Later<'a, Result<Zeroizing<String>, console::SignOnError>> {
        Box::pin(async { Err(console::SignOnError::Rejected(String::new())) })
    }

    fn log_out(&self, _: Caller, _: &str) -> Later<'_, bool> {
        Box::pin(async { true })
    }
}

/// As many topics as a large cluster has, and one group whose name would like to be markup. Nobody may see the cluster.
struct Shown;

impl console::Permissions for Shown {
    fn allows(&self, action: console::Action<'_>) -> bool {
        action != console::Action::DescribeCluster
    }
}

impl Clients for Shown {
    fn clients(&self, _: Option<&str>) -> (Vec<console::ClientList>, Vec<console::Missing>) {
        let clients = vec![Client { client_id: "secret".to_owned(), ..Client::default() }];
        (vec![console::ClientList { clients, ..console::ClientList::default() }], Vec::new())
    }
}

impl History for Shown {
    fn past(&self, _: PastOf<'_>, _: u32) -> Past {
        Past::default()
    }
}

impl DeadLetters for Shown {
    fn letter_topics(&self) -> console::Partial<LetterTopic> {
        Vec::new().into()
    }

    fn letters(&self, _: &str) -> Result<Option<Letters>, String> {
        Err("there is none".to_owned())
    }
}

impl Console for Shown {
    fn denied(&self, right: Right<'_>) -> Option<String> {
        (right == Right::Cluster).then(|| "You may not Describe the cluster.".to_owned())
    }

    fn change(&self, _: &Change, _: console::Step<'_>) -> Result<Effect, Refused> {
        Err("nothing changes here".to_owned().into())
    }

    fn stored_record(&self, _: &str, _: i32, _: i64) -> Result<console::StoredRecord, Refused> {
        Err("there is no record".to_owned().into())
    }

    fn backups(&self) -> console::Backups {
        console::Backups::default()
    }

    fn checklist(&self) -> console::Checklist {
        console::Checklist::default()
    }

    fn reassignments(&self) -> console::Reassignments {
        console::Reassignments::default()
    }

    fn subjects(&self) -> Result<Vec<Subject>, String> {
        Ok(Vec::new())
    }

    fn schema(&self, _: &str, _: Option<i32>, _: Option<i32>) -> Result<Schema, String> {
        Err("there is none".to_owned())
    }

    fn access(&self) -> console::Access {
        console::Access::default()
    }

    fn rights(&self, _: &str, _: Option<&Question>) -> Result<Rights, String> {
        Ok(Rights::default())
    }

    fn address(&self) -> ClientAddress {
        ClientAddress { bootstrap: "127.0.0.1:19092".to_owned(), ..ClientAddress::default() }
    }

    fn overview(&self) -> Overview {
        Overview { topics: 5000, brokers: 1, quorum_leader: Some(1), address: self.address(), ..Overview::default() }
    }

    fn topics(&self, _: bool) -> console::Partial<TopicRow> {
        let rows = self.topic_names().into_iter().zip(0..).map(|(name, records)| TopicRow {
            name,
            records,
            ..TopicRow::default()
        });
        rows.collect::<Vec<_>>().into()
    }

    fn topic_names(&self) -> Vec<String> {
        (0..5000).map(|n| format!("topic-{n:04}")).collect()
    }

    fn topic(&self, name: &str) -> Option<Topic> {
        let row = self.topics(true).rows.into_iter().find(|topic| topic.name == name)?;
        Some(Topic { row, ..Topic::default() })
    }

    fn audit_messages(&self, _: &str, _: &MessageQuery) {}

    fn messages(&self, topic: &str, _: &MessageQuery) -> Option<Messages> {
        self.topic(topic).map(|topic| Messages { topic: topic.row.name, ..Messages::default() })
    }

    fn groups(&self) -> console::Partial<GroupRow> {
        vec![GroupRow { group: "<script>".to_owned(), ..GroupRow::default() }].into()
    }

    fn group_names(&self) -> console::Partial<String> {
        vec!["<script>".to_owned()].into()
    }

    fn group(&self, _: &str) -> Result<Option<Group>, String> {
        Ok(None)
    }

    fn group_holds(&self, _: &str) -> Vec<stream_admin::holds::GroupHold> {
        Vec::new()
    }

    fn transactions(&self) -> console::Partial<console::Transaction> {
        Vec::new().into()
    }

    fn broker(&self, _: i32) -> Option<(console::BrokerDetails, Vec<console::BrokerPartition>)> {
        None
    }

    fn cluster(&self) -> Cluster {
        Cluster::default()
    }
}

async fn get(address: SocketAddr, path: &str) -> String {
    get_of(address, "localhost", path).await
}

async fn get_of(address: SocketAddr, host: &str, path: &str) -> String {
    ask(address, "GET", path, &format!("Host: {host}\r\n")).await
}

async fn ask(address: SocketAddr, method: &str, path: &str, headers: &str) -> String {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream
        .write_all(format!("{method} {path} HTTP/1.1\r\n{headers}Connection: close\r\n\r\n").as_bytes())
        .await
        .unwrap();
    let mut text = String::new();
    stream.read_to_string(&mut text).await.unwrap();
    text
}

#[tokio::test]
async fn health_readiness_and_metrics_are_served_until_told_to_stop() {
    let sockets = Sockets::bind("localhost", 0).await.unwrap();
    let addresses = sockets.addresses();
    let backend = Arc::new(Fake { ready: AtomicBool::new(false), closed: false });
    let (stop, stopped) = oneshot::channel::<()>();
    let server = tokio::spawn(serve(sockets, None, console::site(backend.clone(), backend.clone()), async {
        let _ = stopped.await;
    }));
    for address in &addresses {
        for path in ["/healthz", "/livez"] {
            assert!(get(*address, path).await.ends_with("\r\n\r\nok\n"));
        }
    }
    let not_ready = get(addresses[0], "/readyz").await;
    assert!(not_ready.starts_with("HTTP/1.1 503") && not_ready.ends_with("not ready: the logs are being recovered\n"));
    backend.ready.store(true, Ordering::SeqCst);
    assert!(get(addresses[0], "/readyz").await.starts_with("HTTP/1.1 200"));
    let metrics = get(addresses[0], "/metrics").await;
    assert!(metrics.contains("content-type: text/plain; version=0.0.4"));
    assert!(metrics.ends_with("\nkafka_messages_in_total 7\n"));
    assert!(get(addresses[0], "/api/v1/nothing").await.starts_with("HTTP/1.1 404"));
    // A page whose name was pointed here reads nothing.
    for path in ["/metrics", "/healthz", "/nowhere"] {
        let rebound = get_of(addresses[0], "evil.example:8080", path).await;
        assert!(rebound.starts_with("HTTP/1.1 421") && !rebound.contains("kafka_messages"), "{rebound}");
    }
    assert!(get_of(addresses[0], &addresses[0].to_string(), "/metrics").await.starts_with("HTTP/1.1 200"));
    stop.send(()).unwrap();
    server.await.unwrap().unwrap();
    assert!(TcpStream::connect(addresses[0]).await.is_err());
}

#[tokio::test]
async fn what_is_closed_asks_who_comes_and_every_answer_is_kept_from_caches() {
    let sockets = Sockets::bind("127.0.0.1", 0).await.unwrap();
    let address = sockets.addresses()[0];
    let backend = Arc::new(Fake { ready: AtomicBool::new(true), closed: true });
    tokio::spawn(serve(sockets, None, console::site(backend.clone(), backend), std::future::pending()));
    let with = |authorization: &str| format!("Host: localhost\r\n{authorization}");

    let unknown = ask(address, "GET", "/metrics", &with("")).await;
    assert!(unknown.starts_with("HTTP/1.1 401") && !unknown.contains("kafka_messages"), "{unknown}");
    assert!(unknown.contains("www-authenticate: Basic realm=") && unknown.contains("www-authenticate: Bearer"));
    let wrong = ask(address, "GET", "/metrics", &with("Authorization: Basic YWxpY2U6d3Jvbmc=\r\n")).await;
    assert!(wrong.starts_with("HTTP/1.1 401"), "{wrong}");
    let refused = ask(address, "GET", "/metrics", &with("Authorization: Bearer x\r\n")).await;
    assert!(refused.starts_with("HTTP/1.1 403") && refused.ends_with("alice alone\n"), "{refused}");
    let alice = ask(address, "GET", "/metrics", &with("Authorization: Basic YWxpY2U6c2VjcmV0\r\n")).await;
    assert!(alice.starts_with("HTTP/1.1 200") && alice.contains("kafka_messages_in_total 7"), "{alice}");
    assert!(get(address, "/healthz").await.starts_with("HTTP/1.1 200"));

    for method in ["POST", "PUT", "DELETE", "OPTIONS"] {
        let answer = ask(address, method, "/healthz", &with("")).await;
        assert!(answer.starts_with("HTTP/1.1 405") && !answer.contains("access-control"), "{answer}");
    }
    for answer in [unknown, refused, alice] {
        assert!(answer.contains("x-content-type-options: nosniff") && answer.contains("cache-control: no-store"));
    }
}

#[tokio::test]
async fn the_console_shows_pages_and_the_same_as_json() {
    let sockets = Sockets::bind("127.0.0.1", 0).await.unwrap();
    let address = sockets.addresses()[0];
    let backend = Arc::new(Fake { ready: AtomicBool::new(true), closed: false });
    tokio::spawn(serve(sockets, None, console::site(backend.clone(), backend.clone()), std::future::pending()));

    let front = get(address, "/").await;
    assert!(
        front.starts_with("HTTP/1.1 200")
            && front.contains("The cluster is healthy.")
            && front.contains("127.0.0.1:19092")
    );
    for header in
        ["content-security-policy: default-src 'none'; ", "x-content-type-options: nosniff", "referrer-policy: "]
    {
        assert!(front.contains(header), "{front}");
    }
    backend.ready.store(false, Ordering::SeqCst);
    assert!(get(address, "/").await.contains("the logs are being recovered"));

    let topics = get(address, "/topics?sort=-records").await;
    assert!(topics.contains("topic-4999") && !topics.contains("topic-0001") && topics.len() < 100_000);
    let part = get(address, "/topics?part=live").await;
    assert!(part.contains("topic-0001") && !part.contains("<html"), "{part}");
    let json = get(address, "/api/v1/topics?q=4999").await;
    assert!(json.contains("content-type: application/json") && json.contains("\"found\":1,\"total\":5000"), "{json}");
    let groups = get(address, "/groups").await;
    assert!(groups.contains("&lt;script&gt;") && groups.contains("/groups/%3Cscript%3E"), "{groups}");
    assert!(get(address, "/find?q=topic-0042").await.contains("location: /topics/topic-0042"));

    for closed in ["/clients", "/history", "/cluster", "/api/v1/clients", "/api/v1/history"] {
        let answer = get(address, closed).await;
        assert!(answer.starts_with("HTTP/1.1 403") && !answer.contains("secret"), "{closed}: {answer}");
    }
    assert!(get(address, "/api/v1/history?group=x").await.contains("\"tracks\":[]"));
    assert!(!front.contains("What happened"), "{front}");

    for missing in ["/groups/x", "/topics/x", "/topics/x/messages", "/nowhere", "/api/v1/topics/x", "/assets/x"] {
        assert!(get(address, missing).await.starts_with("HTTP/1.1 404"), "{missing}");
    }
    assert!(ask(address, "PUT", "/topics", "Host: localhost\r\n").await.starts_with("HTTP/1.1 405"));
    // A form without the key that is in ours.
    assert!(ask(address, "POST", "/topics", "Host: localhost\r\n").await.starts_with("HTTP/1.1 403"));
    let embedded = "Host: localhost\r\nSec-Fetch-Site: cross-site\r\nSec-Fetch-Mode: no-cors\r\n";
    assert!(ask(address, "GET", "/topics", embedded).await.starts_with("HTTP/1.1 403"));
}

#[tokio::test]
async fn a_closed_console_says_why_and_nothing_else() {
    let sockets = Sockets::bind("127.0.0.1", 0).await.unwrap();
    let address = sockets.addresses()[0];
    let backend = Arc::new(Fake { ready: AtomicBool::new(true), closed: true });
    tokio::spawn(serve(sockets, None, console::site(backend.clone(), backend), std::future::pending()));
    for path in ["/", "/topics/topic-0001", "/api/v1/topics"] {
        let answer = get(address, path).await;
        assert!(answer.starts_with("HTTP/1.1 403") && answer.contains("clients log in"), "{answer}");
        assert!(!answer.contains("19092") && !answer.contains("topic-0001"), "{answer}");
    }
}

#[tokio::test]
async fn a_taken_port_is_told_from_other_failures() {
    let taken = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let error = Sockets::bind("127.0.0.1", taken.local_addr().unwrap().port()).await.unwrap_err();
    assert!(error.is_in_use());
    let error = Sockets::bind("192.0.2.1", 17600).await.unwrap_err();
    assert!(!error.is_in_use());
    assert!(error.to_string().starts_with("cannot listen for HTTP on 192.0.2.1:17600: "));
}
