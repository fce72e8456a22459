//! What one broker contributes to a console page: the partitions that it leads, the groups and transactions that it coordinates, and
//! its own health. `gather` collects the reports of all brokers.
//!
//! - A report has only what the user may see: the reporting broker authorizes the user's principal and address.
//! - Queries and reports travel between brokers as JSON, so every new field needs a default.

mod broker;
mod checklist;
mod client_metrics;
mod clients;
mod disk_forecast;
mod expired_arrivals;
pub(crate) mod gather;
pub(crate) mod group_rows;
mod groups;
mod holds;
mod refused_records;
mod retention_advice;
mod set_aside;
mod share_group;
mod status;
mod streams_group;
pub(crate) mod symptoms;
mod topics;
mod transactions;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use stream_admin::checklist::Checklist;
use stream_admin::holds::GroupHold;
use stream_console::{ClientList, TopicDedup, Transaction};
use stream_security::acl::{Operation, ResourceType};
use stream_types::InFlight;
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout_at};

use crate::broker::Broker;
use crate::coordinators::shards::PendingReply;
use crate::net::Session;
use crate::telemetry::history::Range;

pub(crate) use broker::BrokerReport;
pub(crate) use groups::GroupReport;
pub(crate) use holds::HoldScope;
pub(crate) use status::Status;
pub(crate) use topics::{InvalidRecords, LedPartition, Rates};

/// How long one report waits for this broker's coordinators in all.
const COORDINATOR_WAIT_MAX: Duration = Duration::from_secs(3);

/// The user for whom the reports of all brokers are gathered.
#[derive(Clone, Debug)]
pub(crate) struct Viewer {
    pub(crate) broker: Arc<Broker>,
    pub(crate) session: Session,
}

/// The sections that a page needs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Query {
    pub(crate) topics: Option<TopicScope>,
    pub(crate) groups: Option<GroupScope>,
    /// With `groups`: also the subscriptions without committed offsets.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) subscriptions: bool,
    /// Instead of `groups`: these groups with their members, and without offsets.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) members_of: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) holds: Option<HoldScope>,
    /// Log directories, certificates and rejected clients.
    pub(crate) status: bool,
    /// What `cluster status` gets from this broker.
    pub(crate) findings: bool,
    pub(crate) transactions: bool,
    pub(crate) clients: bool,
    /// With `clients`: the instance whose metrics are wanted.
    pub(crate) client_instance: Option<String>,
    /// With the number of hours.
    pub(crate) history: Option<(HistoryOf, u32)>,
    /// The broker's own history, for this number of hours.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) broker_history: Option<u32>,
    /// Its replicas and its configuration.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) broker: bool,
    /// The topic whose set-aside records are wanted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) set_aside_of: Option<String>,
    /// The verdicts of `cluster check`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) checklist: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum TopicScope {
    All,
    One(String),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum GroupScope {
    /// Every group, without offsets.
    Names,
    All,
    /// The groups with offsets in this topic, and only those offsets.
    Reading(String),
    /// One group with its members.
    One(String),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum HistoryOf {
    Topic(String),
    Group(String),
}

/// The response to a [`Query`]. Sections that were not requested are empty.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Report {
    pub(crate) rates: Rates,
    pub(crate) topic_rates: BTreeMap<String, Rates>,
    /// By topic, in partition order.
    pub(crate) led: BTreeMap<String, Vec<LedPartition>>,
    pub(crate) invalid_records: BTreeMap<String, InvalidRecords>,
    /// Only for [`TopicScope::One`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) dedup: Option<TopicDedup>,
    /// Each of one partition, with its index.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) holds: Vec<(i32, GroupHold)>,
    /// Held records that this broker has deleted unread, by topic and group. It may no longer lead their partitions.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) deleted_unread: BTreeMap<String, BTreeMap<String, u64>>,
    pub(crate) groups: BTreeMap<String, GroupReport>,
    /// The partitions of `__consumer_offsets` that `groups` covers.
    pub(crate) group_shards: Vec<i32>,
    /// For one share group, in the partitions that this broker leads.
    pub(crate) in_flight: Vec<InFlight>,
    /// The locks of the share groups in [`Query::members_of`], in the partitions that this broker leads.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) in_flight_by_group: BTreeMap<String, Vec<InFlight>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) queues: Vec<stream_admin::queues::QueueActivity>,
    /// The keys that are set on that group.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) group_settings: BTreeMap<String, String>,
    pub(crate) transactions: Vec<Transaction>,
    /// Open transactions beyond the limit of one report.
    pub(crate) transactions_omitted: usize,
    /// The partitions of `__transaction_state` that `transactions` covers.
    pub(crate) transaction_shards: Vec<i32>,
    /// Transactions as partition leaders see them, one for each partition.
    pub(crate) blocking_transactions: Vec<Transaction>,
    pub(crate) status: Status,
    pub(crate) clients: ClientList,
    /// As `Finding::encode_all` writes them.
    pub(crate) findings: String,
    /// Values by the name of their track, the oldest first.
    pub(crate) history: BTreeMap<String, Vec<Option<f32>>>,
    /// A group's history is left out, because it includes topics that the user may not describe.
    pub(crate) is_history_withheld: bool,
    /// When the broker's own history begins (milliseconds since 1970).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) history_since: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) broker: Option<BrokerReport>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) set_aside: Vec<stream_client::SetAsideCopy>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) checklist: Checklist,
}

/// This broker as one user may see it.
#[derive(Clone, Copy)]
struct Reporter<'a> {
    broker: &'a Broker,
    session: &'a Session,
    deadline: Instant,
}

/// This broker's report. Blocks: not for tasks.
pub(crate) fn report(broker: &Broker, session: &Session, query: &Query) -> Report {
    let reporter = Reporter { broker, session, deadline: broker.clock.deadline(COORDINATOR_WAIT_MAX) };
    let mut report = Report::default();
    if query.topics.is_some() || query.groups.is_some() {
        reporter.add_rates(&mut report);
    }
    if let Some(scope) = &query.topics {
        reporter.add_topics(scope, &mut report);
    }
    if let Some(scope) = &query.groups {
        reporter.add_groups(scope, query.subscriptions, &mut report);
    }
    reporter.add_members(&query.members_of, &mut report);
    if let Some(GroupScope::One(id)) = &query.groups
        && broker.would_let(session, Operation::Describe, ResourceType::Group, id)
    {
        let sees_topic = |topic: &str| reporter.sees(ResourceType::Topic, topic);
        report.in_flight = broker.queues.in_flight(id, &sees_topic);
        report.queues = broker.queues.activity(id, &sees_topic);
        if broker.would_let(session, Operation::DescribeConfigs, ResourceType::Group, id) {
            let settings = broker.image().configs().get(&stream_metadata::ConfigResource::group(id)).cloned();
            report.group_settings = settings.map(|settings| BTreeMap::clone(&settings)).unwrap_or_default();
        }
    }
    if let Some(scope) = &query.holds {
        reporter.add_holds(scope, &mut report);
    }
    if let Some(topic) = &query.set_aside_of {
        reporter.add_set_aside(topic, &mut report);
    }
    if query.checklist {
        report.checklist = reporter.checklist();
    }
    if query.transactions {
        reporter.add_transactions(&mut report);
    }
    if let Some((subject, hours)) = &query.history {
        reporter.add_history(subject, Range::of(*hours), &mut report);
    }
    if broker.would_let_on_cluster(session, Operation::Describe) {
        if let Some(hours) = query.broker_history {
            reporter.add_broker_history(Range::of(hours), &mut report);
        }
        if query.broker {
            report.broker = Some(reporter.describe_broker());
        }
        if query.status {
            report.status = status::status(reporter);
        }
        if query.clients {
            report.clients = clients::clients(reporter, reporter.client_instances(query.client_instance.as_deref()));
        }
        if query.findings {
            report.findings = status::findings(reporter);
        }
    }
    report
}

impl Reporter<'_> {
    fn sees(self, resource_type: ResourceType, name: &str) -> bool {
        self.broker.would_let(self.session, Operation::Describe, resource_type, name)
    }

    /// `None` if the coordinator is elsewhere, is loading, or takes too long.
    fn wait<Reply>(self, reply: PendingReply<Reply>) -> Option<Reply> {
        Handle::current().block_on(async { timeout_at(self.deadline, reply.wait()).await }).ok()?.ok()
    }

    fn add_history(self, subject: &HistoryOf, range: Range, report: &mut Report) {
        let history = &self.broker.history;
        let tracks = match subject {
            HistoryOf::Topic(topic) if self.sees(ResourceType::Topic, topic) => {
                report.history_since = Some(history.times().began);
                history.of_topic(topic, range).map(|values| ("records_in_per_second", values)).into_iter().collect()
            }
            HistoryOf::Group(group) if self.sees(ResourceType::Group, group) => {
                report.is_history_withheld = !self.sees_topics_of(group);
                if report.is_history_withheld { Vec::new() } else { history.of_group(group, range) }
            }
            _ => Vec::new(),
        };
        report.history = tracks.into_iter().map(|(name, values)| (name.to_owned(), values)).collect();
    }
}
