//! The last hours: of the cluster or one broker, of a topic on all its leaders, or of a group on its coordinator.

use stream_console::{History, Missing, Past, PastOf, Track};
use stream_types::NodeId;

use super::Pages;
use crate::coordinators::shards::OFFSETS_TOPIC;
use crate::monitoring::reports::gather::{Gaps, gather, gather_from};
use crate::monitoring::reports::{HistoryOf, Query};
use crate::telemetry::history::{DISK_TRACK, Range, TRACKS};

impl History for Pages {
    fn past(&self, subject: PastOf<'_>, hours: u32) -> Past {
        let times = self.broker.history.times();
        let mut since = times.began;
        let mut of_nodes = |nodes: Vec<NodeId>| {
            let (tracks, missing, latest_start) = of_brokers(self, &nodes, hours);
            since = latest_start.unwrap_or(0);
            (tracks, missing)
        };
        let (tracks, missing) = match subject {
            PastOf::Cluster | PastOf::Broker(_) if !self.sees_cluster() => (Vec::new(), Vec::new()),
            PastOf::Cluster => of_nodes(self.broker.image().brokers().map(|known| known.id).collect()),
            PastOf::Broker(id) => of_nodes(vec![NodeId(id)]),
            PastOf::Topic(topic) => of_topic(self, topic, hours),
            PastOf::Group(group) => of_group(self, group, hours),
        };
        Past { step_seconds: Range::of(hours).step_seconds(), end: times.end, since, tracks, missing }
    }
}

fn of_topic(pages: &Pages, topic: &str, hours: u32) -> (Vec<Track>, Vec<Missing>) {
    let name = "records_in_per_second";
    let reports =
        gather(pages, &Query { history: Some((HistoryOf::Topic(topic.to_owned()), hours)), ..Query::default() });
    let mut values = reports.reports.values().filter_map(|report| report.history.get(name).cloned()).reduce(add);

    // Any replica may have led before it restarted. Without its share, the sum would look like a lower rate.
    let partitions = reports.image.topic(topic).into_iter().flat_map(|topic| topic.partitions.values());
    let replicas = partitions.flat_map(|partition| &partition.replicas);
    let last_start = replicas.filter_map(|node| reports.reports.get(node)?.history_since).max();
    if let (Some(values), Some(last_start)) = (&mut values, last_start) {
        let known_ms = u64::try_from(pages.broker.clock.wall().0 - last_start).unwrap_or(0);
        let known_steps = known_ms.div_ceil(1000 * u64::from(Range::of(hours).step_seconds()));
        values.iter_mut().rev().skip(known_steps as usize + 1).for_each(|value| *value = None);
    }

    (values.map(|values| Track { name, values }).into_iter().collect(), reports.missing_brokers("The rates"))
}

fn of_group(pages: &Pages, group: &str, hours: u32) -> (Vec<Track>, Vec<Missing>) {
    let image = pages.broker.image();
    let (Some(topic), Some(shard)) = (image.topic(OFFSETS_TOPIC), pages.broker.groups.partition_of(group)) else {
        return (Vec::new(), Vec::new());
    };
    let coordinator = topic.partition(shard).and_then(|partition| partition.leader);
    let query = Query { history: Some((HistoryOf::Group(group.to_owned()), hours)), ..Query::default() };
    let reports = gather_from(pages, &query, |node| Some(node) == coordinator);
    let Some(report) = coordinator.and_then(|coordinator| reports.reports.get(&coordinator)) else {
        let mut gaps = Gaps::default();
        gaps.add(topic, shard.get());
        return (Vec::new(), gaps.describe("The history is missing. It is kept by the leader of", &reports));
    };
    if report.is_history_withheld {
        let what = "The history is missing: it needs Describe on every topic that the group consumes.".to_owned();
        return (Vec::new(), vec![Missing { broker: None, what }]);
    }
    let track = |name| Some(Track { name, values: report.history.get(name)?.clone() });
    (["lag_records", "lag_seconds"].into_iter().filter_map(track).collect(), Vec::new())
}

/// The brokers' tracks combined, what they lack, and when the last of the brokers started.
fn of_brokers(pages: &Pages, nodes: &[NodeId], hours: u32) -> (Vec<Track>, Vec<Missing>, Option<i64>) {
    let query = Query { broker_history: Some(hours), ..Query::default() };
    let reports = gather_from(pages, &query, |node| nodes.contains(&node));
    let track = |name| {
        let series = reports.reports.values().filter_map(|report| report.history.get(name).cloned());
        Some(Track { name, values: series.reduce(|one, other| merge(one, other, combination(name)))? })
    };
    let since = |node: &NodeId| reports.reports.get(node)?.history_since;
    let absent = nodes.iter().filter(|node| since(node).is_none());
    (
        TRACKS.into_iter().chain([DISK_TRACK]).filter_map(track).collect(),
        absent.map(|node| reports.missing_section("The charted values", *node)).collect(),
        nodes.iter().filter_map(since).max(),
    )
}

/// Makes one value of two brokers' values.
type Combination = fn(Option<f32>, Option<f32>) -> Option<f32>;

fn combination(track: &str) -> Combination {
    match track {
        DISK_TRACK => |a, b| a.into_iter().chain(b).reduce(f32::min),
        // Percentiles cannot be added, and a broker without requests has none.
        _ if track.ends_with("_seconds") => |a, b| a.into_iter().chain(b).reduce(f32::max),
        // A sum without one broker's share would look like a drop.
        _ => |a, b| Some(a? + b?),
    }
}

/// Adds two series that end at the same time.
fn add(one: Vec<Option<f32>>, other: Vec<Option<f32>>) -> Vec<Option<f32>> {
    merge(one, other, |a, b| a.into_iter().chain(b).reduce(|a, b| a + b))
}

fn merge(one: Vec<Option<f32>>, other: Vec<Option<f32>>, combine: Combination) -> Vec<Option<f32>> {
    let (mut longer, shorter) = if one.len() >= other.len() { (one, other) } else { (other, one) };

    // The shorter one lacks the time before its broker's start.
    let padded = shorter.into_iter().rev().chain(std::iter::repeat(None));
    for (sum, value) in longer.iter_mut().rev().zip(padded) {
        *sum = combine(*sum, value);
    }
    longer
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_are_added_from_their_ends() {
        let sum = add(vec![None, Some(1.0)], vec![Some(5.0), None, Some(2.0)]);
        assert_eq!(sum, [Some(5.0), None, Some(3.0)]);
    }

    #[test]
    fn a_sum_has_a_gap_where_a_restarted_broker_has_lost_its_share() {
        let merged = |track| merge(vec![Some(1.0)], vec![Some(5.0), Some(2.0)], combination(track));
        assert_eq!(merged("records_in_per_second"), [None, Some(3.0)]);
        assert_eq!(merged("produce_p99_seconds"), [Some(5.0), Some(2.0)]);
    }
}
