//! Starts the cluster of a plan, with its features turned on.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use stream_client::{ConfigResource, NewSchema, OffsetSpec, Registry, ResourceType, SchemaType};
use stream_mirror::api::Change;

use super::model::Model;
use super::producers::DEAD_LETTERS;
use super::queue::WORKERS;
use super::{Fault, Feature, GROUP, PARTITIONS, Plan, Run, TOPIC};
use crate::{Cluster, Scratch, retry};

/// The ids of the clusters, by their first role.
const PRIMARY: &str = "primary";
const STANDBY: &str = "standby";
const QUEUE_CONFIG: &str =
    "share.auto.offset.reset=earliest share.isolation.level=read_committed share.delivery.count.limit=10";

impl Run {
    pub(super) async fn start(plan: Plan, bugs: &'static str) -> Run {
        let scratch = Scratch::create();
        let settings = broker_settings(&plan, PRIMARY, plan.brokers.len(), &scratch);
        let cluster = Cluster::new(plan.brokers, plan.voters, &settings, bugs);
        let standby = plan.has(Feature::Standby).then(|| {
            let standby = Cluster::new(&[1], &[1], &broker_settings(&plan, STANDBY, 1, &scratch), bugs);
            scratch.set_source(PRIMARY, &standby);
            scratch.set_source(STANDBY, &cluster);
            standby
        });
        for cluster in [&cluster].into_iter().chain(&standby) {
            cluster.start_all().await;
        }
        let workers = ConfigResource { resource_type: ResourceType::Group, name: WORKERS.to_owned() };
        cluster.alter_config(&workers, QUEUE_CONFIG).await;
        if plan.has(Feature::Validation) {
            register_schema(&cluster).await;
            let config = if plan.has(Feature::Tiering) { "remote.storage.enable=true" } else { "" };
            cluster.create_topic(DEAD_LETTERS, &[plan.brokers], config).await;
        }
        create_topic(&cluster, &plan).await;
        if let Some(standby) = &standby {
            standby.change_mirrors(Change::Start(Default::default())).await;
        }
        Run {
            model: RefCell::new(Model::new(plan.has(Feature::Compaction))),
            plan,
            bugs,
            round: 0,
            cluster,
            standby,
            names: [PRIMARY, STANDBY],
            reached: RefCell::default(),
            is_quiet: false.into(),
            reads_the_past: true.into(),
            is_over: false.into(),
            scratch,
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

/// One node with an empty disk, in place of the cluster `name`.
pub(super) fn restored_cluster(plan: &Plan, name: &str, scratch: &Scratch, bugs: &'static str) -> Cluster {
    Cluster::new(&[1], &[1], &broker_settings(plan, name, 1, scratch), bugs)
}

/// With replicas on every broker.
pub(super) async fn create_topic(cluster: &Cluster, plan: &Plan) {
    let workers = if plan.has(Feature::Queue) { format!(",{WORKERS}") } else { String::new() };
    let mut config = "segment.ms=300".to_owned();
    for feature in &plan.features {
        match feature {
            Feature::Compaction => config += " cleanup.policy=compact,delete min.cleanable.dirty.ratio=0.01",
            Feature::Tiering => config += " remote.storage.enable=true local.retention.bytes=1",
            Feature::Validation => config += " hanzo.validation=dead_letter",
            Feature::Deduplication => config += " hanzo.dedup.id=header:id",
            Feature::Holds => config += &format!(" retention.bytes=1 hanzo.retention.groups={GROUP}{workers}"),
            _ => {}
        }
    }
    let reversed: Vec<i32> = cluster.brokers().iter().rev().copied().collect();
    cluster.create_topic(TOPIC, &[cluster.brokers(), &reversed], &config).await;
}

fn broker_settings(plan: &Plan, name: &str, brokers: usize, scratch: &Scratch) -> String {
    let mut settings = format!(
        "hanzo.cluster.id={name} hanzo.flush.policy={} replica.fetch.max.bytes={} replica.fetch.wait.max.ms=50 \
         replica.lag.time.max.ms=2000 broker.session.timeout.ms=3000 default.replication.factor={brokers} min.insync.replicas={}",
        plan.flush_policy,
        plan.replica_fetch_bytes,
        brokers.min(2),
    );
    if plan.faults.iter().any(|fault| matches!(fault, Fault::DamagedReplicas | Fault::DamagedObject)) {
        // A pass over the logs each second.
        settings += " hanzo.scrub.bytes.per.second=4294967296";
    }
    if plan.has(Feature::Tiering) || plan.has(Feature::Continuous) {
        let interval_ms = if plan.has(Feature::Continuous) { 2_500 } else { 1_000 };
        settings += &format!(" {} hanzo.backup.interval.ms={interval_ms}", scratch.store(&format!("{name}-store")));
    }
    for feature in &plan.features {
        match feature {
            Feature::Tiering => {
                settings += " remote.log.storage.system.enable=true remote.log.manager.task.interval.ms=200";
            }
            Feature::Continuous => settings += " hanzo.backup.continuous=true hanzo.backup.continuous.interval.ms=200",
            Feature::Validation => settings += " hanzo.registry.listener={address}:3102{id}",
            Feature::Queue => {
                settings += " group.share.min.record.lock.duration.ms=1000 group.share.record.lock.duration.ms=3000"
            }
            Feature::FollowerFetching => {
                settings += " broker.rack=rack-{id} replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector";
            }
            Feature::Standby => settings += &format!(" {}", scratch.source_file(name)),
            Feature::Acls => {
                settings += " authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer super.users=User:ANONYMOUS"
            }
            _ => {}
        }
    }
    settings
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
