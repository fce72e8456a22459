//! The request of `topics restore`: checks it, and makes the plan and the command that creates the topic.

use std::collections::BTreeMap;
use std::sync::Arc;

use stream_client::{RestoreRefusal, RestoreReport, RestoreTopic, RestoredPartition};
use stream_metadata::commands::{self, NewTopic, REPLICAS_MAX_KEY, check_topic_name, has_room};
use stream_metadata::config_def::effective_topic_config;
use stream_metadata::{Command, MetadataImage};
use stream_store_logic::backup::{self, BackupId, Key, Writer};
use stream_types::PartitionIndex;

use super::plan::Plan;
use super::source::{Search, Source};
use super::{TopicRestores, commits, refusal};
use crate::clock;

const RETENTION_KEYS: [&str; 2] = ["retention.ms", "retention.bytes"];

impl TopicRestores {
    /// Returns the report, and the command that begins the restore, unless that is running already.
    pub(crate) async fn prepare(
        self: &Arc<Self>,
        request: RestoreTopic,
    ) -> Result<(RestoreReport, Option<Command>), RestoreRefusal> {
        let no_controller = |code| RestoreRefusal::retriable(format!("no controller responds: {code}"));
        // The deletion may have been acknowledged by another broker a moment ago.
        self.context.metadata.catch_up().await.map_err(no_controller)?;
        let image = self.context.image();
        self.check(&image, &request)?;
        if let Some(existing) = image.topic(&request.name) {
            let plan = match image.is_restoring(existing.id) {
                true => Some(self.plan(existing.id).await?).filter(|plan| plan.report.topic == request.topic),
                false => None,
            };
            let exists = || {
                format!(
                    "topic {} exists, and is never overwritten: give the restored topic another name with --as",
                    request.name
                )
            };
            return plan.map(|plan| (plan.report.clone(), None)).ok_or_else(|| RestoreRefusal::permanent(exists()));
        }
        let warnings = self.back_up_all().await?;
        let (restores, wanted) = (Arc::clone(self), request.clone());
        let planning = self.client()?.spawn(async move { Box::pin(restores.make_plan(&wanted, warnings)).await });
        let (plan, topic) = planning.await.map_err(|error| RestoreRefusal::permanent(error.to_string()))??;
        let archived = (0..)
            .map(PartitionIndex)
            .zip(&plan.partitions)
            .filter_map(|(index, one)| Some((index, one.archived?.min(one.end))));
        let archived = archived.filter(|_| request.name == request.topic).collect();
        // The key of a data object that no manifest names, so the backup's sweep deletes it once the restore has ended.
        let writer = Writer { generation: image.store_generation(), node: self.context.node_id() };
        let key = Key::Data(writer, BackupId::default().next(self.context.clock.wall(), clock::random_u64() as u16), 0)
            .to_string();
        if !request.dry_run {
            let store = self.client()?;
            store.check_owner().await.map_err(refusal)?;
            store.put(&key, backup::encode(&plan)).await.map_err(refusal)?;
        }
        let begin = commands::RestoreTopic::Begin { topic, plan: key, archived, validate_only: request.dry_run };
        Ok((plan.report, Some(Command::RestoreTopic(begin))))
    }

    fn check(&self, image: &MetadataImage, request: &RestoreTopic) -> Result<(), RestoreRefusal> {
        for name in [&request.topic, &request.name] {
            check_topic_name(name).map_err(|error| RestoreRefusal::permanent(error.message))?;
            if stream_admin::purge::holds_cluster_state(name) {
                return Err(RestoreRefusal::permanent(format!("{name} is an internal topic")));
            }
        }
        self.client()?;
        if image.is_clone() {
            return Err(RestoreRefusal::permanent("this cluster is a clone, and never changes the object store"));
        }
        Ok(())
    }

    async fn make_plan(
        &self,
        request: &RestoreTopic,
        mut warnings: Vec<String>,
    ) -> Result<(Plan, NewTopic), RestoreRefusal> {
        let (store, image) = (self.client()?, self.context.image());
        let (config, now) = (&self.context.static_config, self.context.clock.wall());
        let source = Search { store, config, generation: image.store_generation(), now }.find(request).await?;
        let commits = commits::read(&image, &source, &request.name).await.map_err(refusal)?;
        let Source { topic, time, cause, partitions, other_changes, .. } = source;
        assert_eq!(partitions.len(), topic.partition_count, "each partition has a plan, also one that no backup has");
        warnings.extend(source.warnings);
        let brokers = image.brokers().filter(|broker| broker.is_active()).count().max(1);
        if brokers < topic.replication_factor {
            warnings.push(format!(
                "it gets {brokers} replicas instead of {}, because no more brokers are running",
                topic.replication_factor
            ));
        }
        let replication_factor = topic.replication_factor.min(brokers);
        if !has_room(&image, topic.partition_count, replication_factor) {
            warnings.push(format!(
                "it takes brokers above their limit of replicas ({REPLICAS_MAX_KEY}), so they may run out of memory"
            ));
        }
        let offsets = (0..).zip(&partitions).map(|(partition, one)| RestoredPartition {
            partition,
            start_offset: one.log_start.get(),
            end_offset: one.end.get(),
        });
        let report = RestoreReport {
            topic: request.topic.clone(),
            name: request.name.clone(),
            timestamp: time.0,
            before: cause.map(|cause| cause.name().to_owned()),
            partitions: offsets.collect(),
            bytes: partitions.iter().map(|partition| partition.bytes()).sum(),
            groups: commits.iter().map(|copy| copy.group.clone()).collect(),
            retention_command: retention_command(&request.name, &topic.config),
            other_changes,
            warnings,
        };
        let count = i32::try_from(topic.partition_count).unwrap_or(i32::MAX);
        let mut new = NewTopic::new(&request.name, count, i16::try_from(replication_factor).unwrap_or(1));
        new.configs = self
            .new_config(&image, topic.config, request.name != request.topic)
            .into_iter()
            .map(|(key, value)| (key, Some(value)))
            .collect();
        Ok((Plan { report, source_id: topic.id, partitions, commits }, new))
    }

    /// Retention would delete old records again at once, so it is unlimited.
    fn new_config(
        &self,
        image: &MetadataImage,
        mut config: BTreeMap<String, String>,
        is_renamed: bool,
    ) -> BTreeMap<String, String> {
        config
            .retain(|key, _| !(key.ends_with(".throttled.replicas") || is_renamed && key.starts_with("hanzo.archive")));
        let is_on = |key: &str| config.get(key).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
        let (is_tiered, is_copy_disabled) = (is_on("remote.storage.enable"), is_on("remote.log.copy.disable"));
        // No topic has an empty name, so these are the brokers' values.
        let defaults = effective_topic_config(image, &self.context.static_config, "");
        for (key, default) in RETENTION_KEYS.into_iter().zip([defaults.retention_ms, defaults.retention_bytes]) {
            let (limit, local) = (config.insert(key.to_owned(), "-1".to_owned()), format!("local.{key}"));
            let follows_total = config.get(&local).is_none_or(|value| value.trim() == "-2");
            if is_copy_disabled {
                config.remove(&local);
            } else if is_tiered && follows_total {
                // Otherwise all that was tiered would stay on the disks.
                let limit = limit.unwrap_or_else(|| default.to_string());
                config.extend((!limit.trim().starts_with('-')).then_some((local, limit)));
            }
        }
        config
    }
}

/// `None` if the old topic had no limit either.
fn retention_command(name: &str, config: &BTreeMap<String, String>) -> Option<String> {
    let flag = |key: &str| match config.get(key).map(|value| value.trim()) {
        Some("-1") => String::new(),
        Some(value) => format!(" --config {key}={value}"),
        None => format!(" --delete-config {key}"),
    };
    let flags: String = RETENTION_KEYS.into_iter().map(flag).collect();
    (!flags.is_empty()).then(|| format!("hanzo-stream topics alter {name}{flags}"))
}
