//! What the repair of a log gets from a store that the real uploader and backup have filled.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::{BoxFuture, ok, pending};
use parking_lot::Mutex;
use stream_codec::batch::{BatchBuilder, BatchIter};
use stream_disk::memory::MemoryDisk;
use stream_log::{Log, LogConfig, LogReader};
use stream_store::read::{Charge, ReadMemory, RemoteReader, Stored, StoredIn};
use stream_store::{Claim, Cluster, ClusterState, Inspection, Owner, PeerViews, Store, StoreConfig, StoreError};
use stream_store_logic::backup::{
    self, Backup, Contents, Cut, Leader, Limits, Metadata, PartitionId, Request, Response,
};
use stream_store_logic::tier::{Action, Outcome, PartitionKey, PartitionView, SegmentCopy, TierPolicy, Uploader};
use stream_types::{LeaderEpoch, NodeId, Now, Offset, PartitionIndex, StoreClaim, TieredRange, TopicPartition, Uuid};

const KEY: PartitionKey = PartitionKey { topic_id: Uuid([7; 16]), partition: PartitionIndex(0) };
const EPOCH: LeaderEpoch = LeaderEpoch(3);
/// Batches have ten records of this size, and segments a hundred.
const VALUE_BYTES: usize = 2000;

/// Its controller accepts every claim.
#[derive(Debug, Default, Clone)]
struct Broker(Arc<Mutex<StoreClaim>>);

impl Cluster for Broker {
    fn state(&self) -> ClusterState {
        ClusterState { owner: owner("own"), if_unowned: Claim::Never, claim: *self.0.lock() }
    }

    fn random(&self) -> u64 {
        0
    }

    fn catch_up(&self) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(ok(()))
    }

    fn commit(&self, _: u64, claim: StoreClaim) -> BoxFuture<'_, Result<(), StoreError>> {
        *self.0.lock() = claim;
        Box::pin(ok(()))
    }

    fn follows_backups(&self, _: &Store) -> BoxFuture<'_, Result<bool, StoreError>> {
        Box::pin(ok(true))
    }

    fn inspect_others(&self, _: Inspection) -> BoxFuture<'_, Result<PeerViews, StoreError>> {
        Box::pin(ok(Vec::new()))
    }
}

impl ReadMemory for Broker {
    fn bytes_max(&self) -> usize {
        64 << 20
    }

    fn charge(&self, _: usize) -> Charge {
        Box::new(())
    }

    fn is_short(&self) -> bool {
        false
    }

    fn room_to_decompress(&self) -> BoxFuture<'static, Charge> {
        Box::pin(pending())
    }
}

fn owner(cluster_id: &str) -> Owner {
    Owner { cluster_id: cluster_id.to_owned(), generation: 0 }
}

/// Offsets 0 to 200 are tiered, and 200 to 250 are in a backup.
struct Fixture {
    dir: PathBuf,
    tiered: Option<TieredRange>,
    /// Its claim is in the metadata, and so outlives a process.
    broker: Broker,
}

impl Fixture {
    async fn new(name: &str) -> Fixture {
        let dir = std::env::temp_dir().join(format!("hanzo-stored-{}-{name}", std::process::id()));
        fs::create_dir_all(&dir).expect("creates");
        let store = Store::open(StoreConfig::directory(&dir));
        store.write_owner(&owner("own")).await.expect("writes");
        let log = log().reader();
        let tiered = upload(&store, &log).await;
        back_up(&store, log).await;
        Fixture { dir, tiered, broker: Broker::default() }
    }

    /// Reads the range to its end, as a new process: `Tier 0..100`, `absent 100..110`.
    async fn read(&self, key: PartitionKey, mut offsets: Range<i64>) -> Result<Vec<String>, StoreError> {
        let store = Store::for_broker(StoreConfig::directory(&self.dir));
        store.set_cluster(self.broker.clone());
        let reader = RemoteReader::new(store, Default::default(), Arc::new(self.broker.clone()));
        let tiered = self.tiered.filter(|_| key == KEY);
        let mut pieces = Vec::new();
        while !offsets.is_empty() {
            let wanted = Offset(offsets.start)..Offset(offsets.end);
            offsets.start =
                match Box::pin(reader.read_stored(&Default::default(), &owner("own"), key, tiered, wanted)).await? {
                    Stored::Absent { until } => {
                        pieces.push(format!("absent {}..{until}", offsets.start));
                        until.get()
                    }
                    Stored::Batches(found) => {
                        let first = BatchIter::new(found.bytes.clone()).flatten().next().expect("a batch");
                        let first = first.header().base_offset.get();
                        let expected: Vec<Bytes> = (first..found.end.get()).step_by(10).map(batch).collect();
                        assert!(found.bytes == expected.concat(), "the batches from {first} are as they were written");
                        let source = if found.source == StoredIn::Tier { "tier" } else { "backup" };
                        pieces.push(format!("{source} {first}..{}", found.end));
                        found.end.get()
                    }
                };
        }
        Ok(pieces)
    }

    /// The first file below `directory` whose name ends with `suffix`.
    fn object(&self, directory: &str, suffix: &str) -> PathBuf {
        let files = fs::read_dir(self.dir.join(directory)).expect("lists").flatten().map(|entry| entry.path());
        files.filter(|path| path.to_string_lossy().ends_with(suffix)).min().expect("an object")
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.dir);
    }
}

fn batch(base: i64) -> Bytes {
    let mut builder = BatchBuilder::new().base_offset(Offset(base)).leader_epoch(EPOCH);
    (0..10).for_each(|_| builder.push(0, None, Some(&[base as u8; VALUE_BYTES]), &[]));
    builder.build().expect("a batch")
}

fn log() -> Log {
    let config = LogConfig {
        segment_bytes_max: 10 * batch(0).len() as u64,
        segment_ms: i64::MAX,
        segment_jitter_ms: 0,
        segment_index_bytes_max: 1 << 20,
        index_interval_bytes: 4096,
        delete: true,
        compact: false,
        retention_ms: None,
        retention_grace_ms: 0,
        retention_bytes: None,
        local_retention: None,
        delete_retention_ms: 0,
        producer_id_expiration_ms: 1,
        tail_cache_bytes_max: 0,
        disk_reserve_bytes: 0,
        closed_aborts_max: stream_log::CLOSED_ABORTS_MAX,
    };
    let now = Now::default();
    let disk = Arc::new(MemoryDisk::new(0));
    let mut log = Log::create(disk, Path::new("/data/t-0"), KEY.topic_id, config, now.wall).expect("creates");
    for base in (0..250).step_by(10) {
        log.append_as_follower(now, &batch(base)).expect("appends");
    }
    log.reader().set_high_watermark(Offset(250));
    log
}

async fn upload(store: &Store, log: &Arc<LogReader>) -> Option<TieredRange> {
    let policy = TierPolicy {
        committed: None,
        sequence: 0,
        is_copy_enabled: true,
        copy_lag_ms: None,
        copy_lag_bytes: None,
        retention_ms: None,
        retention_bytes: None,
        archive_limit: None,
        backups: None,
        oldest_backup: None,
    };
    let view = PartitionView::of(log, policy).expect("reads");
    let mut uploader = Uploader::new(KEY, EPOCH, 256);
    loop {
        let outcome = match uploader.next(Now::default(), &view)? {
            Action::Copy(id) => {
                let mut copy = SegmentCopy::new(Arc::clone(log), id);
                let mut object = Vec::new();
                while !copy.is_complete() {
                    copy.read_into(&mut object, 1 << 20).expect("reads");
                }
                store.put(&KEY.log(&id), object.into()).await.expect("writes");
                Outcome::Copied(copy.finish(Now::default().wall).expect("reads"))
            }
            Action::Put(key, bytes) => store.put(&key, bytes).await.map(|()| Outcome::Done).expect("writes"),
            Action::Commit(range) => return Some(range),
            _ => Outcome::Failed,
        };
        uploader.complete(Now::default(), outcome);
    }
}

async fn back_up(store: &Store, log: Arc<LogReader>) {
    let source = backup::Source {
        id: PartitionId { topic_id: KEY.topic_id, index: KEY.partition },
        name: TopicPartition::new("t", KEY.partition),
        contents: Contents::Records(Offset(200)),
        is_tiered: false,
        is_compacted: false,
        leader: Leader::Local(EPOCH, Arc::clone(&log)),
    };
    let metadata = Metadata { cluster_id: "own".to_owned(), offset: 0, image: Bytes::new() };
    let limits = Limits { piece_bytes: 3 * batch(0).len(), pack_bytes: 1, ..Limits::broker(0, 0) };
    let mut machine = Backup::new(backup::Writer { generation: 0, node: NodeId(1) }, limits, 0);
    machine.begin(Cut::take(Now::default().wall, metadata, vec![source]));
    while let backup::Action::Request(request) = machine.poll() {
        machine.respond(match request {
            Request::Put(key, bytes) | Request::Copy { key, bytes, .. } => {
                store.put(&key, bytes).await.map(|()| Response::Done).expect("writes")
            }
            Request::Get(_) => Response::Object(None),
            Request::Size(_) => Response::Size(None),
            Request::List(_) | Request::Delete(_) => Response::Keys(Default::default()),
        });
    }
}

fn change(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).expect("reads");
    change(&mut bytes);
    fs::write(path, bytes).expect("writes");
}

#[tokio::test]
async fn batches_come_from_the_tier_and_then_from_the_backup() {
    let fixture = Fixture::new("intact").await;
    // The backup's two pieces are small, so one read returns both.
    let all = ["tier 0..100", "tier 100..200", "backup 200..250", "absent 250..300"];
    assert_eq!(fixture.read(KEY, 0..300).await.expect("answers"), all);
    assert_eq!(fixture.read(KEY, 55..61).await.expect("answers"), ["tier 50..70"]);
    assert_eq!(fixture.read(KEY, 210..220).await.expect("answers"), ["backup 210..220"]);
    let recreated = PartitionKey { topic_id: Uuid([8; 16]), ..KEY };
    assert_eq!(fixture.read(recreated, 0..300).await.expect("answers"), ["absent 0..300"]);
}

#[tokio::test]
async fn only_the_damaged_batches_are_absent() {
    let fixture = Fixture::new("damaged").await;
    let (log, size) = (fixture.object(&KEY.directory(), ".log"), batch(0).len());
    change(&log, |bytes| bytes[size + 100] ^= 1);
    assert_eq!(fixture.read(KEY, 0..100).await.expect("answers"), ["tier 0..10", "absent 10..20", "tier 20..100"]);
    change(&log, |bytes| bytes.truncate(5 * size + 1));
    let cut = ["tier 20..40", "tier 40..50", "absent 50..80", "absent 80..100"];
    assert_eq!(fixture.read(KEY, 20..100).await.expect("answers"), cut);
    fs::remove_file(log).expect("removes");
    assert_eq!(fixture.read(KEY, 0..200).await.expect("answers"), ["absent 0..100", "tier 100..200"]);
    change(&fixture.object("backup/data/0/1", "-1"), |bytes| bytes[100] ^= 1);
    assert_eq!(fixture.read(KEY, 200..250).await.expect("answers"), ["absent 200..210", "backup 210..250"]);
}

#[tokio::test]
async fn a_store_that_hides_records_or_is_not_ours_has_not_answered() {
    let fixture = Fixture::new("unanswered").await;
    change(&fixture.object(&KEY.directory(), ".index"), |bytes| bytes[10] ^= 1);
    assert!(matches!(fixture.read(KEY, 0..10).await, Err(StoreError::Damaged { .. })));
    fs::remove_dir_all(fixture.dir.join("backup/manifests/0/1")).expect("removes");
    Store::open(StoreConfig::directory(&fixture.dir)).write_owner(&owner("other")).await.expect("writes");
    assert!(matches!(fixture.read(KEY, 200..210).await, Err(StoreError::OtherCluster { .. })));
    fs::remove_dir_all(&fixture.dir).expect("removes");
    assert!(matches!(fixture.read(KEY, 100..110).await, Err(StoreError::NoDirectory { .. })));
    fs::create_dir(&fixture.dir).expect("creates");
    assert!(matches!(fixture.read(KEY, 100..110).await, Err(StoreError::OwnerMissing { .. })));
}
