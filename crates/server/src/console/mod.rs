//! What the web console shows, from what this broker has in its memory at that moment; records alone are read from their logs. Who looks sees
//! what they may see as a client (`auth`), and what they change is asked of the handlers for clients (`change`).

mod access;
mod auth;
mod change;
mod clients;
mod cluster;
mod dead_letters;
mod groups;
mod history;
mod messages;
mod offsets;
mod permissions;
mod remote;
mod schemas;
mod topics;

use std::sync::Arc;

use stream_http::console::{
    Access, Change, ClientAddress, Cluster, Console, Effect, Group, GroupRow, Messages, Overview, Places, Question,
    Refused, Right, Rights, Schema, Signs, Subject, Topic, TopicRow, Wanted,
};
use stream_security::acl::{Operation, ResourceType};

use crate::broker::Broker;
use crate::config::ConsoleMode;
use crate::net::Session;
use crate::problems::REDACTED;

pub(crate) use auth::ConsoleAuthenticator;

/// The broker as somebody sees it.
#[derive(Debug)]
pub(crate) struct Pages {
    broker: Arc<Broker>,
    /// How clients connect.
    address: ClientAddress,
    /// Who looks.
    session: Session,
}

impl Pages {
    fn sees_topic(&self, name: &str) -> bool {
        self.broker.would_let(&self.session, Operation::Describe, ResourceType::Topic, name)
    }

    fn sees_group(&self, name: &str) -> bool {
        self.broker.would_let(&self.session, Operation::Describe, ResourceType::Group, name)
    }

    fn sees_cluster(&self) -> bool {
        self.broker.would_let_on_cluster(&self.session, Operation::Describe)
    }
}

impl Console for Pages {
    fn address(&self) -> ClientAddress {
        self.address.clone()
    }

    fn denied(&self, right: Right<'_>) -> Option<String> {
        let (operation, kind, name) = match right {
            Right::Topic(name) => (Operation::Describe, ResourceType::Topic, name),
            Right::Messages(name) => (Operation::Read, ResourceType::Topic, name),
            Right::Group(name) => (Operation::Describe, ResourceType::Group, name),
            Right::Cluster => (Operation::Describe, ResourceType::Cluster, ResourceType::CLUSTER_NAME),
        };
        let what = match kind {
            ResourceType::Cluster => "the cluster".to_owned(),
            ResourceType::Group => format!("the group {name}"),
            _ => format!("the topic {name}"),
        };
        let why =
            || format!("{} may not {operation} {what}. Whoever manages ACLs can allow it.", self.session.principal);
        (!self.broker.may(&self.session, operation, kind, name)).then(why)
    }

    fn change(&self, change: &Change, executes: bool) -> Result<Effect, Refused> {
        change::change(self, change, executes)
    }

    fn overview(&self) -> Overview {
        let broker = &self.broker;
        let (image, status, rates) = (broker.image(), broker.controller.status(), broker.metrics.rates());
        let groups = Console::groups(self);
        let mut lost: Vec<(String, u64)> =
            groups.iter().filter(|group| group.lost > 0).map(|group| (group.group.clone(), group.lost)).collect();
        lost.sort_by_key(|(_, lost)| std::cmp::Reverse(*lost));
        let mut misfits: Vec<(String, u64)> = broker
            .problems
            .counts()
            .into_iter()
            .filter(|(topic, _)| self.sees_topic(topic))
            .map(|(topic, count)| (topic.to_string(), count))
            .collect();
        misfits.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
        let (mut offline, mut under_replicated) = (Places::default(), Places::default());
        for topic in image.topics().iter().filter(|topic| self.sees_topic(&topic.name)) {
            for (index, partition) in &topic.partitions {
                if topics::is_offline(broker, topic, *index, partition) {
                    offline.add(&topic.name, index.get());
                } else if partition.is_under_replicated() {
                    under_replicated.add(&topic.name, index.get());
                }
            }
        }
        let own = || image.topics().iter().filter(|topic| !topic.is_internal() && self.sees_topic(&topic.name));
        Overview {
            cluster_id: image.cluster_id().to_owned(),
            node_id: broker.node_id().get(),
            version: env!("CARGO_PKG_VERSION"),
            address: self.address.clone(),
            messages_in: rates.messages_in,
            bytes_in: rates.bytes_in,
            bytes_out: rates.bytes_out,
            topics: own().count(),
            partitions: own().map(|topic| topic.partition_count()).sum(),
            groups: groups.len(),
            lag: groups.iter().map(|group| group.lag).sum(),
            unknown_partitions: groups.iter().map(|group| group.unknown_partitions).sum(),
            brokers: image.brokers().count(),
            brokers_down: image.brokers().filter(|broker| broker.fenced).map(|broker| broker.id.get()).collect(),
            quorum_leader: status.leader.map(stream_types::NodeId::get),
            voters: status.voters.len(),
            log_dirs: if self.sees_cluster() { cluster::log_dirs(broker) } else { Vec::new() },
            problems: Vec::new(),
            signs: Signs { offline, under_replicated, lost, misfits, ..history::signs(self, &groups) },
        }
    }

    fn topics(&self) -> Vec<TopicRow> {
        let mut rows = topics::rows(&self.broker);
        rows.retain(|row| self.sees_topic(&row.name));
        rows
    }

    fn topic(&self, name: &str) -> Option<Topic> {
        let mut topic = topics::one(&self.broker, name)?;
        topic.readers.retain(|reader| self.sees_group(&reader.group));
        if !self.broker.would_let(&self.session, Operation::DescribeConfigs, ResourceType::Topic, name) {
            topic.configuration.clear();
        }
        if !self.broker.would_let(&self.session, Operation::Read, ResourceType::Topic, name) {
            for misfit in &mut topic.last_misfits {
                (misfit.path, misfit.message) = (String::new(), REDACTED.to_owned());
            }
        }
        Some(topic)
    }

    fn messages(&self, topic: &str, wanted: &Wanted) -> Option<Messages> {
        messages::find(&self.broker, topic, wanted)
    }

    fn groups(&self) -> Vec<GroupRow> {
        let mut rows = groups::rows(&self.broker);
        rows.retain(|row| self.sees_group(&row.group));
        rows
    }

    fn group(&self, group: &str) -> Option<Group> {
        let mut group = groups::one(&self.broker, group)?;
        // As OffsetFetch answers it.
        group.positions.retain(|position| self.sees_topic(&position.topic));
        let name = group.row.group.as_str();
        let may = |operation| {
            self.broker.config.console == ConsoleMode::On
                && self.broker.would_let(&self.session, operation, ResourceType::Group, name)
        };
        (group.may_reset, group.may_delete) = (may(Operation::Read), may(Operation::Delete));
        Some(group)
    }

    fn cluster(&self) -> Cluster {
        cluster::describe(&self.broker)
    }

    fn subjects(&self) -> Result<Vec<Subject>, String> {
        schemas::subjects(self)
    }

    fn schema(&self, subject: &str, version: Option<i32>, with: Option<i32>) -> Result<Schema, String> {
        schemas::one(self, subject, version, with)
    }

    fn access(&self) -> Access {
        access::describe(&self.broker)
    }

    fn rights(&self, principal: &str, question: Option<&Question>) -> Result<Rights, String> {
        access::rights(self, principal, question)
    }
}
