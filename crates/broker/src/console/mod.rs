//! What the web console shows and changes, for the whole cluster and with the user's permissions. Pages merge the reports of all brokers
//! (`reports`); records and changes go through a Kafka client in the user's name (`remote`).

mod access;
mod archive;
mod auth;
mod backups;
mod broker;
mod change;
mod checklist;
mod client_listener;
mod clients;
mod cluster;
mod dead_letters;
mod decoder;
mod groups;
mod history;
mod membership;
mod messages;
mod oidc;
mod overview;
mod permissions;
mod reassignments;
mod remote;
mod schemas;
mod sessions;
mod topic_list;
mod topics;
mod transactions;

use stream_admin::holds::GroupHold;
use stream_console::{
    Access, Backups, BrokerDetails, BrokerPartition, Change, Checklist, ClientAddress, Cluster, Console, Effect, Group,
    GroupRow, MessageQuery, Messages, Overview, Partial, Question, Reassignments, Refused, Right, Rights, Schema, Step,
    StoredRecord, Subject, Topic, TopicRow, Transaction,
};
use stream_security::acl::{Operation, ResourceType};
use stream_types::NodeId;

use crate::monitoring::reports::{HoldScope, Viewer};

pub(crate) use auth::ConsoleAuthenticator;

/// The broker as somebody sees it.
#[derive(Clone, Debug)]
pub(crate) struct Pages {
    viewer: Viewer,
    /// How clients connect.
    address: ClientAddress,
}

impl std::ops::Deref for Pages {
    type Target = Viewer;

    fn deref(&self) -> &Viewer {
        &self.viewer
    }
}

impl Pages {
    fn sees_topic(&self, name: &str) -> bool {
        self.broker.would_let(&self.session, Operation::Describe, ResourceType::Topic, name)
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
        // A download calls this before each piece, long after its login.
        if matches!(right, Right::Messages(_)) && self.broker.is_revoked(&self.session) {
            return Some(format!("The password of {} was changed or deleted.", self.session.principal));
        }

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
        let why = || {
            format!(
                "{} may not {operation} {what}. An administrator can add an ACL that allows it.",
                self.session.principal
            )
        };
        (!self.broker.may(&self.session, operation, kind, name)).then(why)
    }

    fn change(&self, change: &Change, step: Step<'_>) -> Result<Effect, Refused> {
        change::change(self, change, step)
    }

    fn stored_record(&self, topic: &str, partition: i32, offset: i64) -> Result<StoredRecord, Refused> {
        change::stored_record(self, topic, partition, offset)
    }

    fn overview(&self) -> Overview {
        let pages = self.clone();
        Overview {
            address: self.address(),
            ..self
                .broker
                .large_work
                .shared(&self.session.principal, self.session.peer.ip(), "", move || overview::overview(&pages))
        }
    }

    fn topics(&self, with_internal: bool) -> Partial<TopicRow> {
        let (pages, key) = (self.clone(), if with_internal { "internal" } else { "" });
        self.broker.large_work.shared(&self.session.principal, self.session.peer.ip(), key, move || {
            topic_list::list(&pages, with_internal)
        })
    }

    fn topic_names(&self) -> Vec<String> {
        let image = self.broker.image();
        image.topics().iter().filter(|topic| self.sees_topic(&topic.name)).map(|topic| topic.name.to_string()).collect()
    }

    fn topic(&self, name: &str) -> Option<Topic> {
        let (pages, topic) = (self.clone(), name.to_owned());
        self.broker
            .large_work
            .shared(&self.session.principal, self.session.peer.ip(), name, move || topics::one(&pages, &topic))
    }

    fn messages(&self, topic: &str, query: &MessageQuery) -> Option<Messages> {
        messages::find(self, topic, query)
    }

    fn audit_messages(&self, topic: &str, query: &MessageQuery) {
        messages::audit(self, topic, query);
    }

    fn groups(&self) -> Partial<GroupRow> {
        let pages = self.clone();
        self.broker.large_work.shared(&self.session.principal, self.session.peer.ip(), "", move || groups::rows(&pages))
    }

    fn group_names(&self) -> Partial<String> {
        groups::names(self)
    }

    fn group(&self, group: &str) -> Result<Option<Group>, String> {
        groups::one(self, group)
    }

    fn group_holds(&self, group: &str) -> Vec<GroupHold> {
        HoldScope::Group(group.to_owned()).collect(self)
    }

    fn transactions(&self) -> Partial<Transaction> {
        transactions::open(self)
    }

    fn cluster(&self) -> Cluster {
        cluster::describe(self)
    }

    fn broker(&self, id: i32) -> Option<(BrokerDetails, Vec<BrokerPartition>)> {
        broker::describe(self, NodeId(id))
    }

    fn reassignments(&self) -> Reassignments {
        reassignments::describe(self)
    }

    fn backups(&self) -> Backups {
        backups::describe(self)
    }

    fn checklist(&self) -> Checklist {
        checklist::describe(self)
    }

    fn subjects(&self) -> Result<Vec<Subject>, String> {
        schemas::subjects(self)
    }

    fn schema(&self, subject: &str, version: Option<i32>, with: Option<i32>) -> Result<Schema, String> {
        schemas::one(self, subject, version, with)
    }

    fn access(&self) -> Access {
        access::describe(self)
    }

    fn rights(&self, principal: &str, question: Option<&Question>) -> Result<Rights, String> {
        access::rights(self, principal, question)
    }
}
