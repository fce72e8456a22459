//! One event, as a line of the log and as a record.

use std::fmt::{Display, Write};
use std::mem::Discriminant;
use std::net::{IpAddr, SocketAddr};

use serde_json::{Map, Value};
use stream_metadata::image::{AuditedClient, RecordedChange};
use stream_security::Principal;
use stream_security::acl::{Operation, ResourceType};

use super::refusals::{Refused, Why};
use crate::net::Session;

/// Longest text of an event that comes from a client (characters).
const TEXT_CHARS_MAX: usize = 1024;
/// The action of a console login. Its event lists the groups that the session keeps until it ends.
pub(crate) const LOG_IN: &str = "LogIn";

/// Who did what, from where.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Event {
    /// None for whoever is not known, and for the broker itself.
    principal: Option<Principal>,
    /// None for the broker itself.
    from: Option<SocketAddr>,
    listener: String,
    what: What,
    /// How often it happened again since it was reported.
    pub(super) repeated: u64,
    /// Only an event from the metadata log has it.
    identity: Option<Identity>,
}

/// What tells a repeat from a new event, and dates one that is logged late.
#[derive(Clone, PartialEq, Debug)]
struct Identity {
    id: String,
    /// Of the change (epoch milliseconds).
    time: i64,
}

/// A kind of event, an address and a principal.
pub(super) type Source = (Discriminant<What>, Option<IpAddr>, Option<Principal>);

/// What was done or tried.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum What {
    Denied { operation: Operation, resource_type: ResourceType, name: String },
    AuthenticationFailed { mechanism: String, reason: String },
    Changed { action: String, what: String },
    Accessed { operation: Operation, topic: String },
    Browsed { event: &'static str, topic: String, what: String },
    LeftOut { events: u64, topic: Option<String> },
}

impl Event {
    pub(super) fn new(principal: Option<Principal>, from: Option<SocketAddr>, listener: &str, what: What) -> Event {
        Event { principal, from, listener: listener.to_owned(), what: what.shortened(), repeated: 0, identity: None }
    }

    /// An event of a connection whose principal is known.
    pub(super) fn of(session: &Session, what: What) -> Event {
        Event::new(Some(session.principal.clone()), Some(session.peer), &session.listener.name, what)
    }

    /// A change that the client of `session` has made.
    pub(super) fn changed(session: &Session, action: &str, what: impl Display) -> Event {
        Event::of(session, What::Changed { action: action.to_owned(), what: what.to_string() })
    }

    /// A change that this client has made, or the broker itself.
    pub(super) fn changed_by(client: Option<&AuditedClient>, action: &str, what: String) -> Event {
        let what = What::Changed { action: action.to_owned(), what };
        match client {
            Some(client) => Event::new(Some(principal_of(client)), client.address.parse().ok(), &client.listener, what),
            None => Event::new(None, None, "", what),
        }
    }

    /// The events that were committed with a metadata change.
    pub(super) fn recorded(change: &RecordedChange) -> impl Iterator<Item = Event> {
        change.events.iter().enumerate().map(move |(position, (action, what))| {
            let identity = Identity { id: format!("{}.{position}", change.id), time: change.time.0 };
            Event { identity: Some(identity), ..Event::changed_by(change.client.as_ref(), action, what.clone()) }
        })
    }

    /// The same change, if it may or may not have happened. The mark is added after the text was shortened.
    pub(super) fn with_unknown_outcome(mut self) -> Event {
        if let What::Changed { what, .. } = &mut self.what {
            what.push_str(" outcome=unknown");
        }
        self
    }

    pub(super) fn principal(&self) -> Option<&Principal> {
        self.principal.as_ref()
    }

    /// The same for events that say the same, whatever port they come from.
    pub(super) fn key(&self) -> String {
        let Event { principal, from, listener, what, repeated: _, identity: _ } = self;
        let mut key = String::new();
        // Writing to a String cannot fail.
        let _ = write!(key, "{principal:?} {:?} {listener:?} {what:?}", from.map(|from| from.ip()));
        key
    }

    /// Whose share of the trail it uses up.
    pub(super) fn source(&self) -> Source {
        (std::mem::discriminant(&self.what), self.from.map(|from| from.ip()), self.principal.clone())
    }

    /// Whether somebody was kept from what is everybody's: users, ACLs, configurations, the quorum.
    pub(super) fn is_denied_administration(&self) -> bool {
        matches!(self.what, What::Denied { resource_type: ResourceType::Cluster, .. })
    }

    /// The same for those who look at the last refusals; none where nobody was refused.
    pub(super) fn refused(&self, at: i64) -> Option<Refused> {
        let why = match &self.what {
            What::Denied { operation, resource_type, name } => Why::Right {
                principal: self.principal.as_ref().map(ToString::to_string).unwrap_or_default(),
                operation: *operation,
                resource_type: *resource_type,
                name: name.clone(),
            },
            What::AuthenticationFailed { mechanism, reason } => {
                Why::Login { mechanism: mechanism.clone(), reason: reason.clone() }
            }
            What::Changed { .. } | What::Accessed { .. } | What::Browsed { .. } | What::LeftOut { .. } => return None,
        };
        // The first time was told by itself.
        let count = self.repeated.max(1);
        let from = self.from.map(|from| from.ip().to_canonical());
        Some(Refused { at, count, from, listener: self.listener.clone(), why })
    }

    /// Only a login lists them. They are not shortened, because a token with too many is refused.
    fn groups(&self) -> Option<&[String]> {
        let is_login = matches!(&self.what, What::Changed { action, .. } if action == LOG_IN);
        self.principal.as_ref()?.groups().filter(|_| is_login)
    }

    /// Writes the event's line.
    pub(super) fn log(&self) {
        let principal = self.principal.as_ref().map(ToString::to_string);
        let (principal, from) = (principal.as_deref(), self.from.map(tracing::field::display));
        let listener = Some(self.listener.as_str()).filter(|listener| !listener.is_empty());
        let repeated = Some(self.repeated).filter(|repeated| *repeated > 0);
        match &self.what {
            What::Denied { operation, resource_type, name } => {
                let (operation, resource) = (operation.name(), resource_type.name());
                tracing::info!(target: "audit", principal, from, listener, operation, resource, name, repeated, "audit: denied");
            }
            What::AuthenticationFailed { mechanism, reason } => {
                tracing::info!(target: "audit", from, listener, mechanism, reason, repeated, "audit: authentication failed");
            }
            What::Changed { action, what } => {
                let groups = self.groups().map(|groups| groups.join(","));
                let id = self.identity.as_ref().map(|identity| identity.id.as_str());
                let time = self.identity.as_ref().map(|identity| identity.time);
                tracing::info!(
                    target: "audit", principal, from, listener, id, time, action, what, groups, "audit: changed"
                );
            }
            What::Accessed { operation, topic: name } => {
                let (operation, resource) = (operation.name(), ResourceType::Topic.name());
                tracing::info!(
                    target: "audit", principal, from, listener, operation, resource, name, "audit: accessed"
                );
            }
            What::Browsed { event, topic: name, what } => {
                tracing::info!(target: "audit", principal, from, listener, name, what, "audit: {event}");
            }
            What::LeftOut { events, topic } => {
                tracing::info!(target: "audit", principal, name = topic.as_deref(), events, "audit: left out");
            }
        }
    }

    /// The event's record.
    pub(super) fn json(&self, at: i64) -> Value {
        let mut fields = Map::new();
        let mut text = |name: &str, value: &str| fields.insert(name.to_owned(), Value::from(value));
        match &self.what {
            What::Denied { operation, resource_type, name } => {
                text("event", "denied");
                text("operation", operation.name());
                text("resource", resource_type.name());
                text("name", name);
            }
            What::AuthenticationFailed { mechanism, reason } => {
                text("event", "authentication_failed");
                text("mechanism", mechanism);
                text("reason", reason);
            }
            What::Changed { action, what } => {
                text("event", "changed");
                text("action", action);
                text("what", what);
            }
            What::Accessed { operation, topic } => {
                text("event", "accessed");
                text("operation", operation.name());
                text("resource", ResourceType::Topic.name());
                text("name", topic);
            }
            What::Browsed { event, topic, what } => {
                text("event", event);
                text("name", topic);
                text("what", what);
            }
            What::LeftOut { topic, .. } => {
                text("event", "left_out");
                if let Some(topic) = topic {
                    text("name", topic);
                }
            }
        }
        if let Some(principal) = &self.principal {
            text("principal", &principal.to_string());
        }
        if let Some(from) = &self.from {
            text("from", &from.to_string());
            text("listener", &self.listener);
        }
        if let Some(identity) = &self.identity {
            text("id", &identity.id);
        }
        fields.insert("time".to_owned(), at.into());
        if let What::LeftOut { events, .. } = self.what {
            fields.insert("events".to_owned(), events.into());
        }
        if let Some(groups) = self.groups() {
            fields.insert("groups".to_owned(), groups.into());
        }
        if self.repeated > 0 {
            fields.insert("repeated".to_owned(), self.repeated.into());
        }
        Value::Object(fields)
    }
}

impl What {
    fn shortened(mut self) -> What {
        match &mut self {
            What::Denied { name, .. } => shorten(name),
            What::AuthenticationFailed { mechanism, reason } => {
                shorten(mechanism);
                shorten(reason);
            }
            What::Changed { what, .. } | What::Browsed { what, .. } => shorten(what),
            What::Accessed { .. } | What::LeftOut { .. } => {}
        }
        self
    }
}

/// Only a user without a name does not parse.
pub(super) fn principal_of(client: &AuditedClient) -> Principal {
    Principal::decode(&client.principal).unwrap_or_else(|| Principal::user(""))
}

/// Doing it twice changes nothing.
pub(super) fn shorten(text: &mut String) {
    if let Some((end, _)) = text.char_indices().nth(TEXT_CHARS_MAX) {
        text.truncate(end);
        text.push('…');
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn denied(port: u16, name: &str) -> Event {
        let what =
            What::Denied { operation: Operation::Read, resource_type: ResourceType::Topic, name: name.to_owned() };
        Event::new(Some(Principal::user("alice")), Some(([127, 0, 0, 1], port).into()), "SASL_SSL", what)
    }

    #[test]
    fn a_long_text_keeps_the_mark_of_an_unknown_outcome() {
        let what = What::Changed { action: "CreateAcls".to_owned(), what: "x".repeat(2 * TEXT_CHARS_MAX) };
        let json = Event::new(None, None, "", what).with_unknown_outcome().json(5);
        assert_eq!(json["what"], format!("{}… outcome=unknown", "x".repeat(TEXT_CHARS_MAX)));
    }

    #[test]
    fn a_record_says_who_from_where_and_what() {
        let json = denied(7, "a\"\n\u{1b}").json(5).to_string();
        let expected = r#"{"event":"denied","from":"127.0.0.1:7","listener":"SASL_SSL","name":"a\"\n\u001b","operation":"READ","principal":"User:alice","resource":"TOPIC","time":5}"#;
        assert_eq!(json, expected);
    }

    #[test]
    fn the_port_makes_no_other_event() {
        assert_eq!(denied(1, "t").key(), denied(2, "t").key());
        assert_ne!(denied(1, "t").key(), denied(1, "u").key());
    }

    #[test]
    fn long_texts_are_cut() {
        let json = denied(1, &"ä".repeat(5000)).json(0);
        assert_eq!(json["name"].as_str().unwrap().chars().count(), TEXT_CHARS_MAX + 1);
    }
}
