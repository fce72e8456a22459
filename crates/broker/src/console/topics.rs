//! Topics: their metadata, and what the leader of each partition reports.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use stream_console::{
    InvalidRecord, Log, Missing, Partial, Partition, Reader, Setting, Topic, TopicDedup, TopicKey, TopicMirror,
    TopicRow,
};
use stream_metadata::config_def::{self, ConfigEntry, ConfigSource};
use stream_metadata::{ConfigResource, MetadataImage, PartitionImage, TopicImage};
use stream_security::acl::{Operation, ResourceType};
use stream_types::{NodeId, PartitionIndex};

use super::decoder::Part;
use super::schemas::subject_of_topic;
use super::{Pages, archive, topic_list};
use crate::features::lag::GroupLag;
use crate::monitoring::health::min_isr::is_under_min_isr;
use crate::monitoring::reports::gather::{Gaps, Reports, gather};
use crate::monitoring::reports::{GroupScope, HoldScope, LedPartition, Query, Report, TopicScope, group_rows};

/// The source of a key that is set on the topic.
pub(super) const OWN: &str = "for this topic";
/// Invalid records that a topic's page lists.
const INVALID_RECORDS_MAX: usize = 20;

/// A partition, by the metadata and its leader's report.
#[derive(Clone, Copy, Debug)]
pub(super) struct PartitionState {
    /// `None` also if the leader cannot serve its log.
    pub(super) leader: Option<NodeId>,
    pub(super) log: Option<Log>,
    pub(super) is_under_min_isr: bool,
}

/// The topics that the user may describe, by name, without their groups and retention.
pub(super) fn rows(pages: &Pages, select: impl Fn(&TopicImage) -> bool) -> Partial<TopicRow> {
    rows_of(pages, &gather(pages, &Query { topics: Some(TopicScope::All), ..Query::default() }), select)
}

pub(super) fn rows_of(pages: &Pages, reports: &Reports, select: impl Fn(&TopicImage) -> bool) -> Partial<TopicRow> {
    let mut gaps = Gaps::default();
    let topics = reports.image.topics().iter().filter(|topic| select(topic) && pages.sees_topic(&topic.name));
    let rows = topics.map(|topic| row(pages, reports, topic, &mut gaps)).collect();
    Partial { rows, missing: missing_logs(gaps, reports) }
}

/// One topic with its partitions, configuration and consumer groups.
pub(super) fn one(pages: &Pages, name: &str) -> Option<Topic> {
    pages.broker.image().topic(name)?;
    let (topics, groups) = (TopicScope::One(name.to_owned()), GroupScope::Reading(name.to_owned()));
    let reports =
        gather(pages, &Query { topics: Some(topics), groups: Some(groups), subscriptions: true, ..Query::default() });
    let topic = reports.image.topic(name)?;
    let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.get()).collect();
    let partitions = topic.partitions.iter().map(|(index, partition)| {
        let state = state(pages, &reports, topic, *index, partition);
        Partition {
            partition: index.get(),
            leader: state.leader.map(NodeId::get),
            replicas: ids(&partition.replicas),
            in_sync: ids(&partition.isr),
            is_under_min_isr: state.is_under_min_isr,
            log: state.log,
        }
    });
    let invalid = || reports.reports.values().filter_map(|report| report.invalid_records.get(name));
    let mut last_invalid: Vec<InvalidRecord> = invalid().flat_map(|invalid| invalid.last.iter().cloned()).collect();
    last_invalid.sort_by_key(|record| Reverse(record.at));
    last_invalid.truncate(INVALID_RECORDS_MAX);
    let mut configuration = Vec::new();
    if pages.broker.would_let(&pages.session, Operation::DescribeConfigs, ResourceType::Topic, name) {
        let entries = config_def::describe_topic(&reports.image, &pages.broker.static_config, name);
        configuration.extend(entries.into_iter().map(setting));
    }
    let mut gaps = Gaps::default();
    let (mut row, readers) = (row(pages, &reports, topic, &mut gaps), readers(pages, &reports));
    readers.iter().for_each(|reader| topic_list::add_reader(&mut row, reader));
    topic_list::add_retention(pages, &reports.image, std::slice::from_mut(&mut row));
    Some(Topic {
        row,
        id: topic.id.to_string(),
        archive: archive::of(
            pages,
            &reports,
            topic,
            partitions.clone().map(|row| row.log.map(|log| (log.start, log.end))),
        ),
        dedup: reports.reports.values().filter_map(|report| report.dedup).reduce(TopicDedup::combine),
        retention_holds: HoldScope::Topic(name.to_owned()).collect(pages),
        mirror: reports.image.mirror(topic.id).map(|mirror| TopicMirror {
            state: mirror.state.name().to_owned(),
            is_read_only: reports.image.is_read_only(name),
            reason: mirror.reason.clone(),
        }),
        key_subject: subject_of_topic(pages, name, Part::Key),
        value_subject: subject_of_topic(pages, name, Part::Value),
        partition_list: partitions.collect(),
        keys: if configuration.is_empty() { Vec::new() } else { keys(pages, &reports.image, name) },
        configuration,
        is_deletion_protected: reports.image.is_deletion_protected(name),
        readers,
        invalid_records: invalid().map(|invalid| invalid.count).sum(),
        last_invalid_records: last_invalid,
        missing: [missing_logs(gaps, &reports), group_rows::missing_coordinators(&reports)].concat(),
    })
}

/// The partitions of a topic that no leader serves now, and why; `None` if there is no such topic.
pub(super) fn unavailable(pages: &Pages, name: &str, what: &str) -> Option<(Vec<i32>, Vec<Missing>)> {
    let reports = gather(pages, &Query { topics: Some(TopicScope::One(name.to_owned())), ..Query::default() });
    let topic = reports.image.topic(name)?;
    let (mut indexes, mut gaps) = (Vec::new(), Gaps::default());
    for (index, partition) in &topic.partitions {
        let state = state(pages, &reports, topic, *index, partition);
        if state.leader.is_none() || state.log.is_none() {
            indexes.push(index.get());
            gaps.add(topic, index.get());
        }
    }
    Some((indexes, gaps.describe(what, &reports)))
}

pub(super) fn state(
    pages: &Pages,
    reports: &Reports,
    topic: &TopicImage,
    index: PartitionIndex,
    partition: &PartitionImage,
) -> PartitionState {
    let find = |report: &Report| -> Option<LedPartition> {
        let led = report.led.get(&*topic.name)?;
        Some(led[led.binary_search_by_key(&index.get(), |led| led.partition).ok()?])
    };
    let Some(leader) = partition.leader else {
        return PartitionState { leader: None, log: None, is_under_min_isr: false };
    };
    // Leadership may have moved while the reports were collected.
    match reports.reports.get(&leader).and_then(find).or_else(|| reports.reports.values().find_map(find)) {
        Some(led) => PartitionState {
            leader: (!led.is_offline).then_some(leader),
            log: led.log,
            is_under_min_isr: led.is_under_min_isr,
        },
        None => PartitionState {
            leader: Some(leader),
            log: None,
            is_under_min_isr: is_under_min_isr(&pages.broker, &reports.image, &topic.name, partition),
        },
    }
}

fn row(pages: &Pages, reports: &Reports, topic: &TopicImage, gaps: &mut Gaps) -> TopicRow {
    let rates = reports.reports.values().filter_map(|report| report.topic_rates.get(&*topic.name));
    let mirror = reports.image.mirror(topic.id).filter(|_| reports.image.is_read_only(&topic.name));
    let mut row = TopicRow {
        read_only: mirror.map(|mirror| mirror.state.name().to_lowercase()),
        name: topic.name.to_string(),
        is_internal: topic.is_internal(),
        partitions: topic.partition_count(),
        replicas: topic.replication_factor(),
        messages_in: rates.fold(0.0, |sum, rates| sum + rates.messages_in),
        ..TopicRow::default()
    };
    for (index, partition) in &topic.partitions {
        let state = state(pages, reports, topic, *index, partition);
        if state.leader.is_none() {
            row.offline += 1;
        } else {
            row.under_replicated += usize::from(partition.is_under_replicated());
            row.under_min_isr += usize::from(state.is_under_min_isr);
        }
        if let Some(log) = state.log {
            row.records += u64::try_from(log.end - log.start).unwrap_or(0);
            row.bytes += log.bytes;
            row.remote_bytes += log.tiered.map_or(0, |tiered| tiered.remote_bytes);
        } else {
            row.unknown_partitions += 1;
            gaps.add(topic, index.get());
        }
    }
    row
}

fn missing_logs(gaps: Gaps, reports: &Reports) -> Vec<Missing> {
    gaps.describe("Records, sizes and rates are missing for", reports)
}

pub(super) fn source_name(source: ConfigSource) -> &'static str {
    match source {
        ConfigSource::DynamicTopic => OWN,
        ConfigSource::DynamicBroker => "for this broker",
        ConfigSource::DynamicDefaultBroker => "for all brokers",
        ConfigSource::StaticBroker => "in the broker's configuration",
        _ => "default",
    }
}

/// The keys that have an effect, and any other that is set.
fn keys(pages: &Pages, image: &MetadataImage, topic: &str) -> Vec<TopicKey> {
    let factor = image.topic(topic).and_then(|topic| topic.lowest_replication_factor());
    let inherited = config_def::describe_topic_values(image, &pages.broker.static_config, &BTreeMap::new(), factor);
    let resource = ConfigResource::topic(topic);
    let mut keys = Vec::new();
    for key in config_def::topic_keys() {
        let own = image.configs().value(&resource, key.name).map(str::to_owned);
        // Our own keys are described only where they are set. They inherit nothing from the broker.
        let default = match inherited.iter().find(|entry| entry.name == key.name) {
            Some(entry) => entry.value.clone(),
            None => key.default.map(str::to_owned),
        };
        if own.is_some() || (key.honoured && !key.internal) {
            keys.push(TopicKey { name: key.name, own, default, doc: key.doc });
        }
    }
    keys
}

fn setting(entry: ConfigEntry) -> Setting {
    let (source, is_set) = (source_name(entry.source), entry.source != ConfigSource::Default);
    Setting { name: entry.name, value: entry.value, source, is_set, is_sensitive: entry.sensitive, doc: entry.doc }
}

/// The reported groups, the largest lag first.
fn readers(pages: &Pages, reports: &Reports) -> Vec<Reader> {
    let mut readers = Vec::new();
    for lags in group_rows::lags(pages, reports) {
        readers.extend(lags.chunk_by(|one, next| one.group == next.group).map(reader));
    }
    readers.extend(uncommitted_readers(reports).into_iter().map(|(_, reader)| reader));
    readers.sort_by_key(|reader| Reverse(reader.lag));
    readers
}

/// The groups that subscribe to a topic and have not committed in it yet, each with that topic. Their lag is unknown.
pub(super) fn uncommitted_readers(reports: &Reports) -> Vec<(&str, Reader)> {
    let mut readers = Vec::new();
    for (id, group) in group_rows::reported(reports) {
        for name in &group.uncommitted_topics {
            let Some(topic) = reports.image.topic(name) else { continue };
            let reader =
                Reader { group: id.to_owned(), unknown_partitions: topic.partition_count(), ..Reader::default() };
            readers.push((name.as_str(), reader));
        }
    }
    readers
}

/// From the lags of one group in one topic.
pub(super) fn reader(lags: &[GroupLag]) -> Reader {
    Reader {
        group: lags[0].group.to_string(),
        partitions: lags.len(),
        unknown_partitions: lags.iter().filter(|lag| lag.backlog.is_none()).count(),
        lag: lags.iter().filter_map(|lag| lag.backlog).fold(0, |sum, backlog| backlog.lag.saturating_add(sum)),
    }
}
