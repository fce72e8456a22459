//! The web console: pages made on the server, and the same as JSON below `/api/v1`.
//!
//! - A page is a function from a model to markup, which escapes whatever clients wrote.
//! - `GET` changes nothing. `POST` needs a form of ours, or JSON: neither can come from a page of another site.
//! - Everybody sees and does what they may as a client of the broker (`auth`).
//! - Every page works without the script. With it, the live part of a page is asked for again while somebody looks.
//! - Nothing is kept or computed between requests. What takes time runs on threads that may wait, a few requests at a time.

mod access;
mod actions;
mod address;
mod api;
mod auth;
mod backups;
mod broker;
mod change;
mod checklist;
mod client_metrics;
mod clients;
mod closed;
mod cluster;
mod connect;
mod dead_letters;
mod edit;
mod fields;
mod find;
mod forms;
mod frame;
mod groups;
mod guarantees;
mod history;
mod in_flight;
mod inbound;
mod login;
mod messages;
mod model;
mod new_record;
mod overview;
mod parts;
mod prefix;
mod preview;
mod problems;
mod queue;
mod reassignments;
mod rebalances;
mod record;
mod schemas;
mod sign_on;
mod site;
mod stuck;
mod topic;
mod topic_archive;
mod topic_config;
mod topic_mirror;
mod topics;
mod transactions;

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use maud::{Html, html};
use serde::Serialize;
use serde_json::json;
use stream_admin::holds::GroupHold;

use actions::Actions;
use address::Address;
use fields::Fields;
use frame::{Page, frame, note};
use site::Site;
use stream_http::Ticket;

pub use access::{Access, Acl, Question, Quota, Rights, User, Verdict};
pub use actions::{Action, Permissions};
pub use auth::{Authenticator, Later, Mode, Refusal, Settings, Visit, Visitor};
pub use backups::{BackupCheckpoint, Backups, BrokerBackup, UndoableChange};
pub use broker::{BrokerDetails, BrokerPartition, ReplicaLog, ReplicaState};
pub use change::{Change, Effect, Failure, Moved, Pinned, Refused, ResetTarget, Step};
pub use checklist::{Checklist, ChecklistFinding};
pub use client_metrics::{ClientInstance, ClientMetric};
pub use clients::{ApiUse, Client, ClientList, Clients, TurnedAway};
pub use dead_letters::{DeadLetters, LetterTopic, Letters, Reason};
pub use edit::access::{AccessChange, AclFields, DEFAULT_ENTITY, Password};
pub use edit::offsets::OffsetsChange;
pub use edit::replicas::ReplicasChange;
pub use edit::subjects::SubjectChange;
pub use guarantees::TopicDedup;
pub use history::{History, Past, PastOf, Track};
pub use messages::{Cursor, CursorPosition};
pub use model::{
    Address as ClientAddress, BrokerRow, Cluster, DirState, Group, GroupRow, InFlightRow, InvalidRecord, Log, LogDir,
    Member, OpenTransaction, Overview, Partition, Position, Problem, Quorum, QuorumMember, Reader, Rebalance, Setting,
    StreamsTasks, TieredLog, Topic, TopicRow, Transaction,
};
pub use new_record::{Content, LetterTarget, NewRecord, StoredPayload, StoredRecord};
pub use parts::missing::{Missing, Partial};
pub use prefix::parse_path_prefix;
pub use reassignments::{BrokerLoad, BrokerLoadChange, DrainedBroker, Reassignments, ReplicaMove};
pub use record::{
    BlockedPartition, Fault, FileFormat, Message, MessageQuery, Messages, Order, Payload, Rendering, SearchFilter, View,
};
pub use schemas::{Schema, Subject};
pub use sign_on::{Authorization, CALLBACK_PATH, Callback, SignOnError};
pub use site::site;
pub use topic_archive::TopicArchive;
pub use topic_config::TopicKey;
pub use topic_mirror::TopicMirror;
pub use topics::Retention;

/// What somebody would see.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Right<'a> {
    /// A topic.
    Topic(&'a str),
    /// Its records.
    Messages(&'a str),
    /// A group.
    Group(&'a str),
    /// Brokers and disks.
    Cluster,
}

/// What the console shows to somebody, from what the broker has in its memory, and what they may change. All of it may take its time.
pub trait Console: Clients + DeadLetters + History + Send + Sync + 'static {
    /// How clients reach the broker.
    fn address(&self) -> ClientAddress;

    /// Why they may not see it, in one sentence; none if they may.
    fn denied(&self, right: Right<'_>) -> Option<String>;

    /// Changes something, or only finds out what that would do.
    ///
    /// # Errors
    /// Why it is not done.
    fn change(&self, change: &Change, step: Step<'_>) -> Result<Effect, Refused>;

    /// One record with its exact bytes, to edit and resend.
    ///
    /// # Errors
    /// Why it cannot be read.
    fn stored_record(&self, topic: &str, partition: i32, offset: i64) -> Result<StoredRecord, Refused>;

    /// The front page, without its problems.
    fn overview(&self) -> Overview;

    /// Every topic, by name.
    fn topics(&self, with_internal: bool) -> Partial<TopicRow>;

    /// The names of all topics.
    fn topic_names(&self) -> Vec<String>;

    /// One topic.
    fn topic(&self, name: &str) -> Option<Topic>;

    /// One piece of a topic's records, below the high watermarks. None if there is no such topic.
    fn messages(&self, topic: &str, query: &MessageQuery) -> Option<Messages>;

    /// Audits a user's search or download, if access to the topic is audited.
    fn audit_messages(&self, topic: &str, query: &MessageQuery);

    /// Every group, by name.
    fn groups(&self) -> Partial<GroupRow>;

    /// The names of all groups.
    fn group_names(&self) -> Partial<String>;

    /// One group; `None` if it does not exist.
    ///
    /// # Errors
    /// If its coordinator is unavailable.
    fn group(&self, group: &str) -> Result<Option<Group>, String>;

    /// What a group keeps from retention. It need not exist.
    fn group_holds(&self, group: &str) -> Vec<GroupHold>;

    /// Open transactions, the oldest first.
    fn transactions(&self) -> Partial<Transaction>;

    /// Brokers, quorum and log directories.
    fn cluster(&self) -> Cluster;

    /// A registered broker, and the partitions of which it has a replica.
    fn broker(&self, id: i32) -> Option<(BrokerDetails, Vec<BrokerPartition>)>;

    /// The reassignments in progress.
    fn reassignments(&self) -> Reassignments;

    /// The backups, and their lag.
    fn backups(&self) -> Backups;

    /// The brokers' verdicts on the production checklist.
    fn checklist(&self) -> Checklist;

    /// What the schema registry has, by name.
    ///
    /// # Errors
    /// Why it cannot say.
    fn subjects(&self) -> Result<Vec<Subject>, String>;

    /// A schema at a version, or at its newest, beside the text of another one.
    ///
    /// # Errors
    /// Why it cannot be shown.
    fn schema(&self, subject: &str, version: Option<i32>, with: Option<i32>) -> Result<Schema, String>;

    /// Users, and what limits them.
    fn access(&self) -> Access;

    /// What somebody may do, and whether they may do one thing.
    ///
    /// # Errors
    /// What is wrong with the question.
    fn rights(&self, principal: &str, question: Option<&Question>) -> Result<Rights, String>;
}

/// A request for a page, or for what is on it.
struct Asked {
    address: Address,
    visit: Visit,
    site: Site,
    /// The place of its connection.
    ticket: Ticket,
}

impl Asked {
    /// The parts of the path without those of the JSON API.
    fn parts(&self) -> Vec<String> {
        let mut parts = self.address.parts();
        if self.is_json() {
            parts.drain(..parts.len().min(2));
        }
        parts
    }

    fn take(&self, fields: &Fields) -> Response {
        let parts = self.parts();
        let parts: Vec<&str> = parts.iter().map(String::as_str).collect();
        if !api::knows("post", &parts) {
            let told = self.told(StatusCode::METHOD_NOT_ALLOWED, "This path does not accept POST.");
            return ([(header::ALLOW, "GET, HEAD")], told).into_response();
        }
        if let Some(why) = self.is_json().then(|| api::stranger("post", &parts, fields.names())).flatten() {
            return self.told(StatusCode::BAD_REQUEST, &why);
        }
        preview::submit(self, &parts, fields)
    }

    fn answer(&self) -> Response {
        let Asked { address, .. } = self;
        let console = &self.visit.console;
        let parts = self.parts();
        let parts: Vec<&str> = parts.iter().map(String::as_str).collect();
        if self.is_json() && matches!(parts.as_slice(), [] | ["openapi.json"]) {
            return json_answer(StatusCode::OK, &api::document(&self.site.settings().path_prefix));
        }
        if self.is_json() && !api::knows("get", &parts) {
            return self.missing("page");
        }
        if let Some(why) = self.is_json().then(|| api::stranger("get", &parts, address.names())).flatten() {
            return self.told(StatusCode::BAD_REQUEST, &why);
        }
        let right = match parts.as_slice() {
            ["topics", name, "messages"] | ["dead-letters", name] => Some(Right::Messages(name)),
            ["topics", name, ..] => Some(Right::Topic(name)),
            ["groups", name, ..] => Some(Right::Group(name)),
            ["clients"] | ["cluster" | "access", ..] => Some(Right::Cluster),
            ["history"] => Some(history::right(address)),
            _ => None,
        };
        if let Some(why) = right.and_then(|right| console.denied(right)) {
            return self.told(StatusCode::FORBIDDEN, &why);
        }
        match parts.as_slice() {
            [] | ["overview"] => overview::answer(self),
            ["topics"] => topics::answer(self),
            ["topics", name] => topic::answer(self, name),
            ["topics", name, "messages"] => messages::answer(self, name),
            ["groups"] => groups::answer(self),
            ["groups", id] => groups::one(self, id),
            ["transactions"] => transactions::answer(self),
            ["clients"] => clients::answer(self),
            ["history"] => history::answer(self),
            ["schemas"] => schemas::answer(self),
            ["schemas", subject] => schemas::one(self, subject),
            ["dead-letters"] => dead_letters::answer(self),
            ["dead-letters", topic] => dead_letters::one(self, topic),
            ["access"] => access::answer(self),
            ["access", principal] => access::one(self, principal),
            ["cluster"] => self.show(&console.cluster(), cluster::page),
            ["cluster", "brokers", id] => broker::answer(self, id),
            ["cluster", "reassignments"] => reassignments::answer(self),
            ["cluster", "backups"] => backups::answer(self),
            ["cluster", "checklist"] => checklist::answer(self),
            ["find"] => find::answer(self),
            _ => preview::form_page(self, &parts),
        }
    }

    fn is_json(&self) -> bool {
        self.address.parts().starts_with(&["api".to_owned(), "v1".to_owned()])
    }

    fn node_id(&self) -> i32 {
        self.site.settings().node_id
    }

    fn is_read_only(&self) -> bool {
        self.site.settings().mode == Mode::ReadOnly
    }

    fn actions(&self) -> Actions<'_> {
        Actions(&*self.visit.permissions)
    }

    fn may(&self, action: Action<'_>) -> bool {
        self.actions().may(action)
    }

    fn button(&self, action: Action<'_>, label: &str) -> Html {
        self.actions().button(action, label)
    }

    /// What forms carry to show that they are ours.
    fn form_key(&self) -> Html {
        html! { input type="hidden" name="form_key" value=(self.visit.form_key); }
    }

    /// One sentence instead of a page.
    fn told(&self, status: StatusCode, text: &str) -> Response {
        if self.is_json() {
            return json_answer(status, &json!({"error": text}));
        }
        self.page(status, &note(status.canonical_reason().unwrap_or("Error"), &html! { p { (text) } }))
    }

    /// The page, its live part, or its model.
    fn show<T: Serialize>(&self, model: &T, page: impl FnOnce(&T) -> Page) -> Response {
        if self.is_json() {
            return json_answer(StatusCode::OK, model);
        }
        self.page(StatusCode::OK, &page(model))
    }

    fn page(&self, status: StatusCode, page: &Page) -> Response {
        let markup = if self.address.text("part").is_some() {
            page.live.clone()
        } else {
            // The script shows no other status, and would say that the broker is not responding.
            let refreshes = status.is_success() || matches!(status, StatusCode::NOT_FOUND | StatusCode::FORBIDDEN);
            frame(&self.address, page, refreshes, &self.visit, self.site.settings())
        };
        (status, [(header::CONTENT_TYPE, "text/html; charset=utf-8")], markup.into_string()).into_response()
    }

    fn missing(&self, what: &str) -> Response {
        let text = format!("There is no such {what}.");
        if self.is_json() {
            return json_answer(StatusCode::NOT_FOUND, &json!({"error": text}));
        }
        let list = match what {
            "group" => "/groups",
            "broker" => "/cluster",
            _ => "/topics",
        };
        let text = html! { p { (text) " It may have been deleted." } p { a href=(list) { "Show all" } } };
        self.page(StatusCode::NOT_FOUND, &note("Not found", &text))
    }
}

fn json_answer(status: StatusCode, model: &impl Serialize) -> Response {
    match serde_json::to_string(model) {
        Ok(text) => (status, [(header::CONTENT_TYPE, "application/json")], text + "\n").into_response(),
        Err(_) => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
    }
}
