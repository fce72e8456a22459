//! Starts the cluster of a plan, with its features turned on.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use stream_client::{ConfigResource, NewSchema, OffsetSpec, Registry, ResourceType, SchemaType, Target};
use stream_mirror::api::{Change, ChangeRequest};
use stream_wire::node_message::MessageKind;

use super::model::Model;
use super::producers::DEAD_LETTERS;
use super::queue::WORKERS;
use super::{Feature, GROUP, PARTITIONS, Plan, Run, TOPIC};
use crate::{Cluster, retry};

/// A real directory, for the object store and the standby's source file.
pub(super) struct Scratch(PathBuf);

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

impl Run {
    pub(super) async fn start(plan: Plan, bugs: &'static str) -> Run {
        let scratch =
            Scratch(std::env::temp_dir().join(format!("hanzo-ledger-{:x}", stream_client::clock::random_u64())));
        std::fs::create_dir_all(scratch.0.join("store")).expect("the temporary directory is writable");
        let (settings, topic_config) = configuration(&plan, &scratch);
        let cluster = Cluster::new(plan.brokers, plan.voters, &settings, bugs);
        cluster.start_all().await;
        if plan.has(Feature::Validation) {
            register_schema(&cluster).await;
            cluster.create_topic(DEAD_LETTERS, &[plan.brokers], "").await;
        }
        let reversed: Vec<i32> = plan.brokers.iter().rev().copied().collect();
        cluster.create_topic(TOPIC, &[plan.brokers, &reversed], &topic_config).await;
        let workers = ConfigResource { resource_type: ResourceType::Group, name: WORKERS.to_owned() };
        let queue =
            "share.auto.offset.reset=earliest share.isolation.level=read_committed share.delivery.count.limit=10";
        cluster.alter_config(&workers, queue).await;
        let standby =
            if plan.has(Feature::Standby) { Some(start_standby(&cluster, &scratch, bugs).await) } else { None };
        Run {
            model: RefCell::new(Model::new(plan.has(Feature::Compaction))),
            plan,
            cluster,
            standby,
            reached: RefCell::default(),
            is_quiet: false.into(),
            is_over: false.into(),
            _scratch: scratch,
        }
    }

    /// Notes whether some records are only in the object store.
    pub(super) async fn note_tiering(&self) {
        let offsets = async |spec| {
            let wanted = PARTITIONS.map(|partition| (partition, spec));
            retry("offsets are listed", async || self.cluster.client.list_offsets(TOPIC, &wanted).await).await
        };
        let local = offsets(OffsetSpec::EarliestLocal).await;
        if offsets(OffsetSpec::Earliest).await.iter().any(|(partition, start)| start.offset < local[partition].offset) {
            self.reach("tiered");
        }
    }
}

/// Of the brokers, and of the topic.
fn configuration(plan: &Plan, scratch: &Scratch) -> (String, String) {
    let mut broker = format!(
        "hanzo.flush.policy={} replica.fetch.max.bytes={} replica.fetch.wait.max.ms=50 replica.lag.time.max.ms=2000 \
         default.replication.factor={} min.insync.replicas={}",
        plan.flush_policy,
        plan.replica_fetch_bytes,
        plan.brokers.len(),
        plan.brokers.len().min(2),
    );
    let mut topic = "segment.ms=300".to_owned();
    let workers = if plan.has(Feature::Queue) { format!(",{WORKERS}") } else { String::new() };
    for feature in &plan.features {
        match feature {
            Feature::Compaction => topic += " cleanup.policy=compact,delete min.cleanable.dirty.ratio=0.01",
            Feature::Tiering => {
                broker += &format!(" hanzo.store.url=file://{}/store", scratch.0.display());
                broker += " remote.log.storage.system.enable=true remote.log.manager.task.interval.ms=200 hanzo.backup.interval.ms=1000";
                topic += " remote.storage.enable=true local.retention.bytes=1";
            }
            Feature::Validation => {
                broker += " hanzo.registry.listener={address}:3102{id}";
                topic += " hanzo.validation=dead_letter";
            }
            Feature::Deduplication => topic += " hanzo.dedup.id=header:id",
            Feature::Holds => topic += &format!(" retention.bytes=1 hanzo.retention.groups={GROUP}{workers}"),
            Feature::Queue => {
                broker += " group.share.min.record.lock.duration.ms=1000 group.share.record.lock.duration.ms=3000"
            }
            Feature::FollowerFetching => {
                broker += " broker.rack=rack-{id} replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector";
            }
            Feature::Transactions | Feature::Standby => {}
        }
    }
    (broker, topic)
}

async fn register_schema(cluster: &Cluster) {
    let registry =
        Registry::new(&format!("http://{}:31021", cluster.address()), &BTreeMap::new(), Duration::from_secs(30));
    let registry = registry.expect("the URL is valid");
    let schema =
        NewSchema { schema_type: SchemaType::Json, text: r#"{"type":"integer"}"#.to_owned(), references: Vec::new() };
    retry("the schema is registered", async || registry.register(&format!("{TOPIC}-value"), &schema, false).await)
        .await;
}

async fn start_standby(source: &Cluster, scratch: &Scratch, bugs: &'static str) -> Cluster {
    let file = scratch.0.join("source.properties");
    std::fs::write(&file, format!("bootstrap.servers={}", source.client.config().bootstrap.join(",")))
        .expect("it is writable");
    let settings = format!("hanzo.mirror.source.file={} hanzo.mirror.sync.interval.ms=500", file.display());
    let standby = Cluster::new(&[1], &[1], &settings, bugs);
    standby.start_all().await;
    let request = ChangeRequest {
        change: Change::Start(Default::default()),
        topics: Some(vec![TOPIC.to_owned()]),
        is_dry_run: false,
    };
    let request = bytes::Bytes::from(serde_json::to_vec(&request).expect("it is JSON"));
    retry("the mirror starts", async || {
        let response = standby.client.mirror_request(Target::Any, MessageKind::MirrorChange, request.clone()).await;
        standby.client.topic(TOPIC).await.map_err(|_| response)
    })
    .await;
    standby
}
