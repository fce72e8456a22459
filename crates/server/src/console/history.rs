//! The last hours: of this broker, of a topic on all its leaders, or of a group on its coordinator.

use stream_http::console::{History, Missing, Past, PastOf, Track};

use super::Pages;
use crate::coordinator::OFFSETS_TOPIC;
use crate::history::Range;
use crate::reports::gather::{Gaps, gather, gather_from};
use crate::reports::{HistoryOf, Query};

impl History for Pages {
    fn past(&self, subject: PastOf<'_>, hours: u32) -> Past {
        let (history, range) = (&self.broker.history, Range::of(hours));
        let (tracks, missing) = match subject {
            PastOf::Broker if !self.sees_cluster() => (Vec::new(), Vec::new()),
            PastOf::Broker => {
                let disk = history.of_fullest_disk(range).map(|values| ("disk_free_bytes", values));
                let tracks = history.of_broker(range).into_iter().chain(disk);
                (tracks.map(|(name, values)| Track { name, values }).collect(), Vec::new())
            }
            PastOf::Topic(topic) => of_topic(self, topic, hours),
            PastOf::Group(group) => of_group(self, group, hours),
        };
        let times = history.times();
        Past { step_seconds: range.step_seconds(), end: times.end, since: times.began, tracks, missing }
    }
}

fn of_topic(pages: &Pages, topic: &str, hours: u32) -> (Vec<Track>, Vec<Missing>) {
    let name = "records_in_per_second";
    let reports =
        gather(pages, &Query { history: Some((HistoryOf::Topic(topic.to_owned()), hours)), ..Query::default() });
    let values = reports.reports.values().filter_map(|report| report.history.get(name).cloned()).reduce(add);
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

/// Adds two series that end at the same time.
fn add(one: Vec<Option<f32>>, other: Vec<Option<f32>>) -> Vec<Option<f32>> {
    let (mut longer, shorter) = if one.len() >= other.len() { (one, other) } else { (other, one) };
    for (sum, value) in longer.iter_mut().rev().zip(shorter.into_iter().rev()) {
        *sum = [*sum, value].into_iter().flatten().reduce(|a, b| a + b);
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
}
