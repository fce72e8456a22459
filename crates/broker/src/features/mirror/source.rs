//! The source cluster, as an ordinary client reads it. Errors are sentences for the operator.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use stream_client::client_properties::config_of_file;
use stream_client::{Client, ClientConfig, ClientError, OffsetSpec, ResourceType, Target, Topic};
use stream_codec::batch::BatchHeader;
use stream_metadata::features::HANZO_VERSION;
use stream_mirror::rejoin::PromotedTopic;
use stream_mirror::{BatchSummary, SourceEnd};
use stream_types::{ErrorCode, LeaderEpoch, Offset};
use stream_wire::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use stream_wire::fetch::{FetchPartition, FetchRequest, FetchTopic};
use stream_wire::node_message::MessageKind;

use super::log_pair::Agreements;
use crate::context::Context;

const KEY: &str = "hanzo.mirror.source.file";
const TIMEOUT: Duration = Duration::from_secs(10);
const RESOURCES_PER_REQUEST: usize = 500;
/// The last version of Fetch that names topics, and the last that Kafka 2.8 has.
pub(super) const FETCH_BY_NAME: i16 = 12;

/// A client of the source. Drop it after an error: the next one reads the file again.
#[derive(Clone, Debug)]
pub(super) struct Source {
    pub(super) client: Client,
    pub(super) cluster_id: String,
    /// It is hanzo-stream. Apache Kafka would close the connection at a NodeMessage.
    pub(super) is_ours: bool,
    /// They are dropped with the client, because a source that was unreachable may have been restored.
    pub(super) agreements: Arc<Mutex<Agreements>>,
}

/// Offsets of every partition, by topic. A topic is missing unless all its partitions have responded.
pub(super) type TopicOffsets = BTreeMap<String, Vec<Offset>>;

/// Keys and values, by the name of a resource.
pub(super) type Configs = BTreeMap<String, Result<BTreeMap<String, String>, String>>;

pub(super) fn unreadable(error: ClientError) -> String {
    let advice = match error.code() {
        Some(ErrorCode::TopicAuthorizationFailed) => {
            "; the mirror's user needs Read and DescribeConfigs on the topic there"
        }
        Some(ErrorCode::GroupAuthorizationFailed) => {
            "; the mirror's user needs Describe on the group there, and DescribeConfigs for its configuration"
        }
        Some(ErrorCode::ClusterAuthorizationFailed) => {
            "; the mirror's user needs Describe on that cluster, and DescribeConfigs for quotas"
        }
        _ if matches!(error, ClientError::Authentication { .. } | ClientError::Tls { .. }) => {
            "; check hanzo.mirror.source.file"
        }
        _ => "",
    };
    format!("cannot read the mirror's source: {}{advice}", error.to_string().trim_end_matches('.'))
}

impl Source {
    /// Connects to whichever other cluster the file names.
    pub(super) async fn connect_to_any(context: &Context) -> Result<Source, String> {
        let node = context.node_id();
        let unset = || format!("{KEY} is not set on broker {node}: set it on every broker, and restart them");
        let path = context.config.mirror_source_file.clone().ok_or_else(unset)?;
        let config = tokio::task::spawn_blocking(move || config_of_file(&path, "hanzo-stream-mirror")).await;
        let config =
            config.map_err(|error| error.to_string())?.map_err(|error| format!("{KEY} of broker {node}: {error}"))?;
        let client = Client::new(ClientConfig { timeout: TIMEOUT, ..config });
        // Without retries, so that the operator learns of a dead source at once.
        client.connect(Target::Any).await.map_err(unreadable)?;
        client.topics(&[]).await.map_err(unreadable)?;
        let cluster_id =
            client.cluster_id().filter(|id| !id.is_empty()).ok_or("the mirror's source has no cluster id")?;
        // Two clusters may be configured with the same id.
        let (image, brokers) = (context.image(), client.brokers());
        let mut endpoints = image.brokers().flat_map(|broker| &broker.endpoints);
        if cluster_id == image.cluster_id()
            && endpoints.any(|own| brokers.iter().any(|it| it.host == own.host && it.port == i32::from(own.port)))
        {
            return Err(format!("the source in {KEY} is this cluster"));
        }
        let offered = client.offered_versions(Target::Any).await.map_err(unreadable)?;
        let is_ours = offered.features.iter().any(|(name, ..)| name == HANZO_VERSION);
        Ok(Source { client, cluster_id, is_ours, agreements: Arc::default() })
    }

    /// Connects to the cluster that is mirrored, unless `kept` still can.
    pub(super) async fn connect(context: &Context, kept: Option<Source>) -> Result<Source, String> {
        let expected = context.image().mirror_source().cluster_id.clone();
        if let Some(kept) = kept.filter(|kept| kept.cluster_id == expected)
            && kept.client.connect(Target::Any).await.is_ok()
        {
            return Ok(kept);
        }
        let source = Source { cluster_id: expected, ..Source::connect_to_any(context).await? };
        source.check_cluster().map(|()| source)
    }

    /// A name in the file may lead to another cluster later, as after the DNS change of a cut-over.
    fn check_cluster(&self) -> Result<(), String> {
        match self.client.cluster_id() {
            Some(found) if found != self.cluster_id => {
                Err(format!("{KEY} leads to cluster {found}, not to the mirror's source {}", self.cluster_id))
            }
            _ => Ok(()),
        }
    }

    /// These topics, each perhaps with an error code, or all that the mirror's user may describe.
    pub(super) async fn topics(&self, names: Option<&[&str]>) -> Result<Vec<Topic>, String> {
        let topics = match names {
            Some(names) => self.client.topics(names).await,
            None => self.client.all_topics().await,
        };
        self.check_cluster().and(topics.map_err(unreadable))
    }

    pub(super) async fn offsets(&self, topics: &[Topic], spec: OffsetSpec) -> Result<TopicOffsets, String> {
        let found = self.client.offsets_of(topics, spec).await.map_err(unreadable)?;
        let complete = |topic: &Topic| {
            let offsets = (0..topic.partitions.len() as i32)
                .map(|index| found.get(&(topic.name.clone(), index)).copied().map(Offset));
            Some((topic.name.clone(), offsets.collect::<Option<Vec<_>>>().filter(|offsets| !offsets.is_empty())?))
        };
        Ok(topics.iter().filter_map(complete).collect())
    }

    pub(super) async fn ends(&self, topics: &[Topic]) -> Result<BTreeMap<String, Vec<SourceEnd>>, String> {
        let latest = self.offsets(topics, OffsetSpec::Latest).await?;
        let stable = self.offsets(topics, OffsetSpec::LastStable).await?;
        let of_topic = |topic: &Topic| {
            let partitions = topic.partitions.iter().zip(latest.get(&topic.name)?).zip(stable.get(&topic.name)?);
            let ends = partitions.map(|((partition, latest), stable)| SourceEnd {
                high_watermark: *latest.max(stable),
                last_stable: *stable,
                leader_epoch: LeaderEpoch(partition.leader_epoch),
            });
            Some((topic.name.clone(), ends.collect()))
        };
        Ok(topics.iter().filter_map(of_topic).collect())
    }

    /// Effective values, by topic.
    pub(super) async fn configs(&self, topics: &[&str]) -> Result<Configs, String> {
        self.describe_configs(ResourceType::Topic, topics, |_| true).await
    }

    /// The values whose source `is_wanted`, by resource.
    pub(super) async fn describe_configs(
        &self,
        resource_type: ResourceType,
        names: &[&str],
        is_wanted: fn(i8) -> bool,
    ) -> Result<Configs, String> {
        let mut configs = BTreeMap::new();
        for some in names.chunks(RESOURCES_PER_REQUEST) {
            let resource = |name: &&str| DescribeConfigsResource {
                resource_type: resource_type.code(),
                resource_name: (*name).into(),
                configuration_keys: None,
            };
            let request =
                DescribeConfigsRequest { resources: some.iter().map(resource).collect(), ..Default::default() };
            for result in self.client.call(Target::Any, &request).await.map_err(unreadable)?.results {
                let checked =
                    ClientError::check(format!("configuration of {}", result.resource_name), result.error_code, None);
                let values = result
                    .configs
                    .iter()
                    .filter(|it| is_wanted(it.config_source))
                    .filter_map(|it| Some((it.name.to_string(), it.value.as_ref()?.to_string())));
                configs
                    .insert(result.resource_name.to_string(), checked.map(|()| values.collect()).map_err(unreadable));
            }
        }
        Ok(configs)
    }

    pub(super) async fn promotions(&self) -> Result<Vec<PromotedTopic>, String> {
        let unknown = || "--rejoin needs a hanzo-stream source that was promoted".to_owned();
        if !self.is_ours {
            return Err(unknown());
        }
        match self.client.mirror_request(Target::Any, MessageKind::MirrorPromotions, Bytes::new()).await {
            Err(error) if error.is_unknown_node_message() => Err(unknown()),
            content => stream_rpc::from_json(&content.map_err(unreadable)?).ok_or_else(unknown),
        }
    }

    /// Tells a restored source from one that was a mirror itself, and is promoted. `skips` is whether any epoch has skipped ahead.
    pub(super) async fn promotion_epochs(&self, skips: bool) -> Result<BTreeMap<String, LeaderEpoch>, String> {
        let promotions = if skips { self.promotions().await? } else { Vec::new() };
        Ok(promotions.into_iter().map(|topic| (topic.name, topic.leader_epoch)).collect())
    }

    /// Whether `mirror demote` works in it. Its features may change while this client is kept.
    pub(super) async fn has_mirrors(&self) -> Result<bool, String> {
        // A source that runs 0.9.0 can be below this level.
        const MIRROR_LEVEL: i16 = 2;

        let finalized = self.client.offered_versions(Target::Any).await.map_err(unreadable)?.finalized;
        Ok(finalized.iter().any(|(name, level)| name == HANZO_VERSION && *level >= MIRROR_LEVEL))
    }

    /// The batch with records that has the last offset below `end`.
    pub(super) async fn batch_before(
        &self,
        topic: &Topic,
        partition: i32,
        end: Offset,
    ) -> Result<Option<BatchSummary>, String> {
        let records = self.first_batch(topic, partition, end.plus(-1)).await.map_err(unreadable)?;
        Ok(records.and_then(|records| BatchSummary::of(&BatchHeader::parse(&records).ok()?, end)))
    }

    /// The first batch that reaches `offset`; `None` if there is none.
    pub(super) async fn first_batch(
        &self,
        topic: &Topic,
        partition: i32,
        offset: Offset,
    ) -> Result<Option<Bytes>, ClientError> {
        let partitions = vec![FetchPartition {
            partition,
            fetch_offset: offset.get(),
            partition_max_bytes: 1,
            ..Default::default()
        }];
        let topics = vec![FetchTopic { topic: (&topic.name).into(), partitions, ..Default::default() }];
        let request = FetchRequest { max_bytes: 1, topics, ..Default::default() };
        let leader = Target::Node(topic.partition(partition).map_or(-1, |found| found.leader));
        let response = self.client.call_versioned(leader, FETCH_BY_NAME, |_| request.clone()).await?;
        let what = format!("partition {}-{partition}", topic.name);
        let data = response.responses.into_iter().flat_map(|topic| topic.partitions).next();
        let data = data.ok_or_else(|| ClientError::refused(&what, ErrorCode::ThrottlingQuotaExceeded))?;
        if data.error_code != ErrorCode::OffsetOutOfRange.code() {
            ClientError::check(what, data.error_code, None)?;
        }
        Ok(data.records.and_then(|records| records.to_bytes()).filter(|it| !it.is_empty()))
    }
}
