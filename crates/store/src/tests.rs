//! The client against a directory, and against a socket that never responds. tests/store covers S3.

#[path = "../../../tests/lib/own_process.rs"]
mod own_process;

use std::fs;
use std::io::Read;
use std::net::TcpListener;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, ok};
use parking_lot::Mutex;
use stream_types::StoreClaim;

use self::own_process::in_own_process;
use crate::{
    Claim, Cluster, ClusterState, Created, Credentials, Inspection, Owner, PART_BYTES, PeerViews, Store, StoreConfig,
    StoreError, Task,
};

/// A cluster without backups, whose controller accepts every claim.
#[derive(Debug)]
struct Alone(Mutex<ClusterState>);

impl Cluster for Alone {
    fn state(&self) -> ClusterState {
        self.0.lock().clone()
    }

    fn random(&self) -> u64 {
        0
    }

    fn catch_up(&self) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(ok(()))
    }

    fn commit(&self, _: u64, claim: StoreClaim) -> BoxFuture<'_, Result<(), StoreError>> {
        self.0.lock().claim = claim;
        Box::pin(ok(()))
    }

    fn follows_backups(&self, _: &Store) -> BoxFuture<'_, Result<bool, StoreError>> {
        Box::pin(ok(true))
    }

    fn inspect_others(&self, _: Inspection) -> BoxFuture<'_, Result<PeerViews, StoreError>> {
        Box::pin(ok(Vec::new()))
    }
}

struct Directory(PathBuf);

impl Directory {
    fn new(name: &str) -> Directory {
        let path = std::env::temp_dir().join(format!("hanzo-store-client-{}-{name}", std::process::id()));
        fs::create_dir_all(&path).expect("creates");
        Directory(path)
    }

    fn store(&self, cluster_id: &str, generation: u64, claim: Claim) -> Store {
        let store = Store::open(StoreConfig::directory(&self.0));
        let owner = Owner { cluster_id: cluster_id.to_owned(), generation };
        store.set_cluster(Alone(Mutex::new(ClusterState { owner, if_unowned: claim, claim: StoreClaim::default() })));
        store
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

async fn keys(store: &Store, directory: &str) -> Vec<String> {
    let (handle, directory) = (store.clone(), directory.to_owned());
    let objects = store.spawn(async move { handle.list(&directory).await }).await.expect("ends").expect("lists");
    objects.into_iter().map(|object| object.key).collect()
}

#[tokio::test]
async fn objects_are_created_once_read_listed_and_deleted() {
    let directory = Directory::new("objects");
    let main = directory.store("a", 0, Claim::IfUnowned);
    let store = main.at(&main.url().join("archive"));
    assert_eq!(store.create("t/date=1/a", "first".into()).await, Ok(Created::Stored));
    assert_eq!(store.create("t/date=1/a", "first".into()).await, Ok(Created::Stored));
    assert_eq!(store.create("t/date=1/a", "other".into()).await, Ok(Created::Exists("first".into())));
    assert_eq!(store.put("t2/b", Bytes::new()).await, Ok(()));
    assert_eq!(store.get_range("t/date=1/a", 1..4).await, Ok("irs".into()));
    assert_eq!(store.size("t/date=1/a").await, Ok(5));
    for range in [3..6, 5..6] {
        assert_eq!(store.get_range("t/date=1/a", range).await, Err(StoreError::too_short("t/date=1/a")));
    }
    assert_eq!(keys(&store, "t").await, ["t/date=1/a"]);
    assert_eq!(keys(&main, "").await, ["archive/t/date=1/a", "archive/t2/b"]);
    for _ in 0..2 {
        assert_eq!(store.delete("t2/b").await, Ok(()));
    }
    assert_eq!(store.get("t2/b").await, Err(StoreError::NotFound { key: "t2/b".to_owned() }));
    assert!(matches!(store.get("../cluster").await, Err(StoreError::Other(_))));
}

#[tokio::test]
async fn an_upload_appears_only_when_it_is_finished() {
    let directory = Directory::new("upload");
    let store = directory.store("a", 0, Claim::IfUnowned);
    let content = Bytes::from(b"0123456".repeat(2 * PART_BYTES / 7 + 2));
    for size in [0, PART_BYTES, content.len()] {
        let (key, content) = (size.to_string(), content.slice(..size));
        let mut upload = store.upload(&key);
        upload.write(content.slice(..size / 3)).await.expect("writes");
        upload.write(content.slice(size / 3..)).await.expect("writes");
        assert!(matches!(store.size(&key).await, Err(StoreError::NotFound { .. })));
        store.spawn(upload.finish()).await.expect("ends").expect("finishes");
        assert!(store.get(&key).await == Ok(content), "{size} bytes differ");
    }
}

#[tokio::test]
async fn only_the_latest_generation_of_the_owner_may_write() {
    let directory = Directory::new("owner");
    let check =
        async |cluster_id, generation, claim| directory.store(cluster_id, generation, claim).check_owner().await;
    assert!(matches!(check("a", 0, Claim::Never).await, Err(StoreError::OwnerMissing { .. })));
    assert_eq!(check("a", 0, Claim::IfUnowned).await, Ok(()));
    let other = check("b", 7, Claim::IfUnowned).await.expect_err("it has an owner");
    assert!(matches!(other, StoreError::OtherCluster { .. }));
    assert!(other.to_string().contains("`hanzo-stream restore`"), "{other}");

    // A restore from a copy of the store has a higher generation too. Only a restore from this one records it here.
    assert!(matches!(check("a", 1, Claim::Never).await, Err(StoreError::NotWriter { .. })));
    let restored = Owner { cluster_id: "a".to_owned(), generation: 1 };
    Store::open(StoreConfig::directory(&directory.0)).write_owner(&restored).await.expect("writes");
    assert_eq!(check("a", 1, Claim::Never).await, Ok(()));
    assert!(matches!(check("a", 0, Claim::IfUnowned).await, Err(StoreError::Superseded { restored: 1, .. })));
    fs::write(directory.0.join("cluster"), "{").expect("writes");
    assert!(matches!(check("a", 1, Claim::IfUnowned).await, Err(StoreError::Damaged { .. })));
}

#[tokio::test]
async fn a_vanished_directory_is_neither_empty_nor_created_again() {
    let directory = Directory::new("vanished");
    let store = directory.store("a", 0, Claim::IfUnowned);
    store.check_owner().await.expect("claims");
    fs::remove_dir_all(&directory.0).expect("removes");
    let errors = async || {
        let (put, delete) = (store.put("a/b", "c".into()).await, store.delete("a/b").await);
        [put.err(), delete.err(), store.get("a/b").await.err(), store.list("").await.err()]
    };
    for error in errors().await {
        assert!(matches!(error, Some(StoreError::NoDirectory { .. })), "{error:?}");
    }
    // What an unmounted volume leaves behind.
    fs::create_dir(&directory.0).expect("it was not created again");
    for error in errors().await {
        assert!(matches!(error, Some(StoreError::OwnerMissing { .. })), "{error:?}");
    }
}

#[test]
fn a_server_that_never_responds_is_a_timeout() {
    // The client follows the HTTP_PROXY of its process.
    in_own_process(request_from_a_silent_server);
}

fn request_from_a_silent_server() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("binds");
    let store = bucket_at(&listener, Duration::from_millis(200));
    assert!(matches!(store.block_on(store.get("key")), Err(StoreError::Timeout { .. })));
    assert!(!format!("{store:?}").contains("the-"));
}

#[test]
fn an_upload_that_is_given_up_stops_sending() {
    in_own_process(give_up_an_upload);
}

fn give_up_an_upload() {
    const BYTES: usize = 64 << 20;
    let listener = TcpListener::bind("127.0.0.1:0").expect("binds");
    let store = bucket_at(&listener, Duration::from_secs(600));
    let handle = store.clone();
    let upload = store.spawn(async move { handle.put("key", vec![0; BYTES].into()).await });

    let (mut connection, _) = listener.accept().expect("the client connects");
    connection.read_exact(&mut [0; 100_000]).expect("the body begins");
    upload.abort();
    assert!(store.block_on(upload).is_err());

    // What was in the buffers still arrives.
    let mut rest = Vec::new();
    let _ = connection.read_to_end(&mut rest);
    assert!(rest.len() < BYTES / 2, "{} bytes followed", rest.len());
}

fn bucket_at(listener: &TcpListener, request_timeout: Duration) -> Store {
    let (access_key_id, secret_access_key) = ("the-key".to_owned(), "the-secret".to_owned());
    Store::open(StoreConfig {
        url: "s3://bucket".parse().expect("a URL"),
        endpoint: Some(format!("http://{}", listener.local_addr().expect("is bound"))),
        region: "us-east-1".to_owned(),
        credentials: Credentials::Keys { access_key_id, secret_access_key, session_token: None },
        request_timeout,
        encryption: None,
        forces_sha256: false,
    })
}

#[tokio::test]
async fn retry_goes_on_until_an_attempt_succeeds() {
    let directory = Directory::new("retry");
    let store = directory.store("a", 0, Claim::IfUnowned);
    let attempt = || {
        if store.errors(Task::Backup) == 2 {
            assert_eq!(store.problems().len(), 1);
            fs::write(directory.0.join("late"), "here").expect("writes");
        }
        store.get("late")
    };
    assert_eq!(store.retry(Task::Backup, "", attempt).await, "here");
    assert_eq!((store.errors(Task::Backup), store.problems()), (2, Vec::new()));
}
