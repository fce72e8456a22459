//! Starts the cluster of a plan, with its features turned on.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use stream_client::{ConfigResource, NewSchema, OffsetSpec, Registry, ResourceType, SchemaType};
use stream_mirror::api::Change;
use stream_sim::random::{Random, Stream};

use super::clients::{DEAD_LETTERS, FLOOD_SETTINGS, FLOODED, SESSION_TIMEOUT_MS, TOTALS, WORKERS};
use super::faults::{ANALYTICS, HEADROOM_BYTES, RESERVE_BYTES};
use super::model::Model;
use super::operator::{Action, RING, RING_BATCHES, RING_VALUE};
use super::procedures::Complication;
use super::resumption::Successes;
use super::{Fault, Feature, GROUP, PARTITIONS, Plan, Run, TOPIC};
use crate::{Cluster, Scratch, record, retry};

/// The ids of the clusters, by their first role.
const PRIMARY: &str = "primary";
const STANDBY: &str = "standby";
/// It has no effect here, but must last.
pub(super) const BROKER_CONFIG: &str = "producer.id.expiration.ms=86400001";
/// With a backoff, so that elections and clean stops have something to hand over.
pub(super) const QUEUE_CONFIG: &str = "share.auto.offset.reset=earliest share.isolation.level=read_committed \
    share.delivery.count.limit=10 hanzo.share.retry.backoff.ms=700 hanzo.share.retry.backoff.max.ms=700";

impl Run {
    pub(super) async fn start(plan: Plan, bugs: &'static str) -> Run {
        let scratch = Scratch::create();
        stream_scheduler::set_latency(Duration::from_micros(plan.settings.latency_micros_max));
        let cluster = new_cluster(&plan, PRIMARY, &scratch, bugs);
        let standby = plan.has(Feature::Standby).then(|| {
            let standby = lone_broker(&plan, STANDBY, &scratch, bugs);
            scratch.set_source(PRIMARY, &standby);
            scratch.set_source(STANDBY, &cluster);
            standby
        });
        if plan.is_upgraded {
            cluster.start_at_level_6().await;
        } else {
            cluster.start_all().await;
        }
        if let Some(standby) = &standby {
            standby.start_all().await;
        }
        for cluster in [&cluster].into_iter().chain(&standby) {
            // A standby does not copy this.
            cluster.alter_config(&all_brokers(), BROKER_CONFIG).await;
        }
        cluster.alter_config(&workers(), QUEUE_CONFIG).await;
        // So that backups have their records.
        let config = if plan.has(Feature::Tiering) { "remote.storage.enable=true" } else { "" };
        cluster.create_topic(TOTALS, &[plan.brokers], config).await;
        if plan.meets(Fault::FullDisks) || plan.meets(Fault::Headroom) {
            cluster.create_topic(ANALYTICS, &[plan.brokers], config).await;
        }
        if plan.has_flood {
            cluster.create_topic(FLOODED, &[plan.brokers], config).await;
        }
        if plan.actions.contains(&Action::FillRing) {
            let bytes = RING_BATCHES as usize * record(None, Some(RING_VALUE)).len();
            cluster
                .create_topic(RING, &[plan.brokers], &format!("{config} segment.ms=300 retention.bytes={bytes}"))
                .await;
        }
        if plan.has(Feature::Validation) {
            register_schema(&cluster).await;
            cluster.create_topic(DEAD_LETTERS, &[plan.brokers], config).await;
        }
        create_topic(&cluster, &plan).await;
        if let Some(standby) = &standby {
            standby.change_mirrors(Change::Start(Default::default())).await;
        }
        Run {
            model: RefCell::new(Model::new(&plan)),
            random: Random::new(plan.seed, Stream::Workload).into(),
            plan,
            bugs,
            cluster,
            standby,
            names: [PRIMARY, STANDBY],
            histories: RefCell::default(),
            reached: RefCell::default(),
            successes: Successes::default(),
            keeps_replicas: false.into(),
            keeps_log_dirs: false.into(),
            may_be_repairing: false.into(),
            leader_epochs: RefCell::default(),
            is_idle: [false; 2].into(),
            is_before_disaster: false.into(),
            lost_responses: [false; 2].into(),
            store_recovers_at: tokio::time::Instant::now().into(),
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

pub(super) fn workers() -> ConfigResource {
    ConfigResource { resource_type: ResourceType::Group, name: WORKERS.to_owned() }
}

pub(super) fn all_brokers() -> ConfigResource {
    ConfigResource { resource_type: ResourceType::Broker, name: String::new() }
}

/// One node with an empty disk, as the cluster `name`.
pub(super) fn lone_broker(plan: &Plan, name: &str, scratch: &Scratch, bugs: &'static str) -> Cluster {
    new_cluster(&Plan { brokers: &[1], voters: &[1], ..plan.clone() }, name, scratch, bugs)
}

pub(super) async fn create_topic(cluster: &Cluster, plan: &Plan) {
    let settings = &plan.settings;
    let workers = if plan.has(Feature::Queue) { format!(",{WORKERS}") } else { String::new() };
    let mut config = format!("segment.ms={}", settings.segment_ms.unwrap_or(86_400_000));
    for feature in &plan.features {
        match feature {
            Feature::Compaction => config += " cleanup.policy=compact,delete",
            Feature::Retention => {
                config += &format!(" retention.ms={0} hanzo.dedup.window.ms={0}", settings.retention_ms)
            }
            Feature::Tiering => config += " remote.storage.enable=true local.retention.bytes=1",
            Feature::Validation => config += " hanzo.validation=dead_letter",
            Feature::Deduplication => config += " hanzo.dedup.id=header:id",
            Feature::Holds => config += &format!(" hanzo.retention.groups={GROUP}{workers}"),
            Feature::Unreplicated => config += " min.insync.replicas=1",
            _ => {}
        }
    }
    if plan.has(Feature::Holds) && !plan.has(Feature::Retention) {
        config += " retention.bytes=1";
    }
    let count = if plan.has(Feature::Unreplicated) { 1 } else { cluster.brokers().len() };
    let reversed: Vec<i32> = cluster.brokers().iter().rev().copied().collect();
    cluster.create_topic(TOPIC, &[&cluster.brokers()[..count], &reversed[..count]], &config).await;
}

fn new_cluster(plan: &Plan, name: &str, scratch: &Scratch, bugs: &'static str) -> Cluster {
    let settings =
        format!("hanzo.cluster.id={name} {} {}", drawn_settings(plan), feature_settings(plan, name, scratch));
    let cluster = Cluster::with_bugs(plan.brokers, plan.voters, &settings, bugs);
    for node in cluster.nodes() {
        cluster.set_sync_latency(node, Duration::from_millis(plan.settings.sync_ms_max));
    }
    cluster
}

fn drawn_settings(plan: &Plan) -> String {
    let settings = &plan.settings;
    let brokers = plan.brokers.len() as u64;
    let numbers = [
        ("default.replication.factor", brokers),
        ("min.insync.replicas", brokers.min(2)),
        ("broker.session.timeout.ms", 3_000),
        ("replica.lag.time.max.ms", 2_000),
        ("replica.fetch.wait.max.ms", settings.replica_fetch_wait_ms),
        ("log.cleaner.delete.retention.ms", settings.delete_retention_ms),
        ("share.coordinator.write.timeout.ms", 1_000),
        ("group.min.session.timeout.ms", SESSION_TIMEOUT_MS),
        ("group.consumer.min.session.timeout.ms", SESSION_TIMEOUT_MS),
        ("group.consumer.session.timeout.ms", SESSION_TIMEOUT_MS),
        ("group.consumer.min.heartbeat.interval.ms", 200),
        ("group.consumer.heartbeat.interval.ms", 200),
        ("group.consumer.assignment.interval.ms", 0),
    ];
    let switches = [
        (settings.has_two_log_dirs, "log.dirs={dir}/a,{dir}/b"),
        (
            settings.compacts_internal_topics,
            "log.roll.ms=1000 share.coordinator.snapshot.update.records.per.snapshot=5",
        ),
        (
            settings.has_acls,
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer super.users=User:ANONYMOUS",
        ),
        (
            settings.fetches_from_followers,
            "broker.rack=rack-{id} replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector",
        ),
        (plan.has_flood, FLOOD_SETTINGS),
        // A pass over the logs each second.
        (Fault::SILENT.iter().any(|fault| plan.meets(*fault)), "hanzo.scrub.bytes.per.second=4294967296"),
    ];
    let mut text = format!("hanzo.flush.policy={} log.cleaner.min.cleanable.ratio=0.01", settings.flush_policy);
    text.extend([" ", &settings.of_storage()]);
    text.extend(numbers.map(|(key, value)| format!(" {key}={value}")));
    text.extend(switches.into_iter().filter(|(is_on, _)| *is_on).flat_map(|(_, keys)| [" ", keys]));
    text
}

fn feature_settings(plan: &Plan, name: &str, scratch: &Scratch) -> String {
    let mut text = String::new();
    if plan.meets(Fault::FullDisks) || plan.meets(Fault::Headroom) {
        text += &format!("hanzo.disk.reserve.bytes={RESERVE_BYTES} ");
    }
    if plan.meets(Fault::Headroom) {
        text += &format!(
            "hanzo.disk.priority.topics={TOPIC},{TOTALS} hanzo.disk.priority.headroom.bytes={HEADROOM_BYTES} "
        );
    }
    if plan.has_store() {
        // Only `Feature::Continuous` turns it on, below, so that plans also cover a store without it.
        text += &format!(
            "{} hanzo.backup.continuous=false hanzo.backup.interval.ms={}",
            scratch.store(&format!("{name}-store")),
            plan.settings.backup_interval_ms
        );
    }
    if let Some(millis) = plan.rewrite_after_ms {
        text += &format!(" rewrite.after.ms={millis}");
    }
    if plan.complications.contains(&Complication::LostUploads) {
        text += " tail.object.bytes=1000";
    }
    for feature in &plan.features {
        match feature {
            Feature::Tiering => {
                text += " remote.log.storage.system.enable=true remote.log.manager.task.interval.ms=200"
            }
            Feature::Continuous => {
                text += &format!(
                    " hanzo.backup.continuous=true hanzo.backup.continuous.interval.ms={}",
                    plan.settings.tail_interval_ms
                )
            }
            Feature::Validation => text += " hanzo.registry.listener={address}:3102{id}",
            Feature::Queue => {
                text += " group.share.min.record.lock.duration.ms=1000 group.share.record.lock.duration.ms=3000"
            }
            Feature::Standby => text += &format!(" {}", scratch.source_file(name)),
            _ => {}
        }
    }
    text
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
