//! What named groups keep from retention. Each leader reports its partitions; a user sees the topics and groups that it may describe.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use stream_admin::holds::GroupHold;
use stream_metadata::{MetadataImage, TopicImage};
use stream_security::acl::{Operation, ResourceType};

use super::gather::{Reports, gather};
use super::{Query, Report, Reporter, Viewer};
use crate::broker::Broker;
use crate::net::Session;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum HoldScope {
    Topic(String),
    Group(String),
}

impl HoldScope {
    /// The visible topics in the scope, each with one visible group that it names.
    pub(crate) fn select<'a>(
        &self,
        broker: &Broker,
        session: &Session,
        image: &'a MetadataImage,
    ) -> Vec<(&'a TopicImage, &'a str)> {
        let sees = |kind, name: &str| broker.would_let(session, Operation::Describe, kind, name);
        let topics: Vec<_> = match self {
            HoldScope::Topic(name) => image.topic(name).into_iter().collect(),
            HoldScope::Group(_) => image.topics().iter().collect(),
        };
        let mut selected = Vec::new();
        for topic in topics {
            for group in image.hold_settings(&topic.name).into_iter().flat_map(|settings| settings.groups) {
                let is_other = matches!(self, HoldScope::Group(wanted) if wanted != group);
                if !is_other && sees(ResourceType::Topic, &topic.name) && sees(ResourceType::Group, group) {
                    selected.push((&**topic, group));
                }
            }
        }
        selected
    }

    /// Calls no broker if there is no hold. Blocks: not for tasks.
    pub(crate) fn collect(self, viewer: &Viewer) -> Vec<GroupHold> {
        if self.select(&viewer.broker, &viewer.session, &viewer.broker.image()).is_empty() {
            return Vec::new();
        }
        self.sum(viewer, &gather(viewer, &Query { holds: Some(self.clone()), ..Query::default() }))
    }

    fn sum(&self, viewer: &Viewer, reports: &Reports) -> Vec<GroupHold> {
        let rows = reports.reports.values().flat_map(|report| &report.holds);
        let rows: BTreeMap<_, _> = rows.map(|(index, hold)| ((&*hold.topic, &*hold.group, *index), hold)).collect();
        let total = |(topic, group): (&TopicImage, &str)| {
            let mut total =
                GroupHold { topic: topic.name.to_string(), group: group.to_owned(), ..GroupHold::default() };
            for index in topic.partitions.keys().map(|index| index.get()) {
                let Some(part) = rows.get(&(&*topic.name, group, index)) else {
                    total.missing_partitions.push(index);
                    continue;
                };
                total.held_bytes += part.held_bytes;
                total.held_records += part.held_records;
                total.unknown_position = total.unknown_position.or_else(|| part.unknown_position.clone());
            }
            let deleted =
                reports.reports.values().filter_map(|report| report.deleted_unread.get(&*topic.name)?.get(group));
            total.deleted_unread_records = deleted.sum();
            total
        };
        self.select(&viewer.broker, &viewer.session, &reports.image).into_iter().map(total).collect()
    }
}

impl Reporter<'_> {
    pub(super) fn add_holds(self, scope: &HoldScope, report: &mut Report) {
        let (image, mut led) = (self.broker.image(), self.broker.partitions.all());
        let selected = scope.select(self.broker, self.session, &image);
        let topics: BTreeSet<_> = selected.iter().map(|(topic, _)| topic.id).collect();
        let names: BTreeSet<_> = selected.iter().map(|(topic, group)| (&*topic.name, *group)).collect();
        led.retain(|partition| partition.is_leading() && topics.contains(&partition.topic_id));
        report.holds = self.broker.retention_groups.describe(&led);
        report.holds.retain(|(_, hold)| names.contains(&(&*hold.topic, &*hold.group)));
        for ((topic, group), status) in self.broker.retention_groups.status() {
            if status.deleted_unread > 0 && names.contains(&(&*topic, &*group)) {
                report.deleted_unread.entry(topic).or_default().insert(group, status.deleted_unread);
            }
        }
    }
}
