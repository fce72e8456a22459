//! Changes that reassign partitions.

use maud::html;
use stream_admin::reassign::throttle::parse_rate;

use super::{Form, Inputs, optional};
use crate::address::path;
use crate::api::{CONFIRM, EXECUTE, Parameter, Route};
use crate::fields::Fields;
use crate::reassignments::PATH;

/// A reassignment. Throttles are in bytes per second and broker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReplicasChange {
    /// Changes a topic's replication factor.
    Factor {
        /// The topic.
        topic: String,
        /// At least 1.
        factor: usize,
        /// None for no limit.
        throttle: Option<i64>,
    },
    /// Moves every replica off a broker.
    Drain {
        /// Its id.
        broker: i32,
        /// None for no limit.
        throttle: Option<i64>,
    },
    /// Sets the throttle of the reassignments in progress.
    Throttle(i64),
    /// Cancels the reassignments of one topic, or of all.
    Cancel(Option<String>),
}

const THROTTLE: Parameter = ("throttle", "string", "The most bytes that a broker copies per second, such as 50MB.");

pub(super) const ROUTES: &[Route] = &[
    Route::change(
        "changeReplicationFactor",
        "/topics/{topic}/replication",
        "Starts changing a topic's replication factor.",
        &[("replicas", "integer", "The new replication factor."), THROTTLE, CONFIRM, EXECUTE],
    ),
    Route::change(
        "drainBroker",
        "/cluster/brokers/{broker}/drain",
        "Starts moving every replica off a broker.",
        &[THROTTLE, EXECUTE],
    ),
    Route::change(
        "throttleReassignments",
        "/cluster/reassignments/throttle",
        "Throttles the reassignments in progress.",
        &[THROTTLE, EXECUTE],
    ),
    Route::change(
        "cancelReassignments",
        "/cluster/reassignments/cancel",
        "Cancels the reassignments in progress, and removes their throttle.",
        &[("topic", "string", "Only this topic."), EXECUTE],
    ),
];

impl ReplicasChange {
    pub(crate) fn verb(&self) -> &'static str {
        match self {
            ReplicasChange::Factor { .. } => "Change the replication factor",
            ReplicasChange::Drain { .. } => "Drain the broker",
            ReplicasChange::Throttle(_) => "Set the throttle",
            ReplicasChange::Cancel(_) => "Cancel the reassignments",
        }
    }

    pub(crate) fn home(&self) -> String {
        match self {
            ReplicasChange::Factor { topic, .. } => path(&["topics", topic]),
            ReplicasChange::Drain { broker, .. } => format!("/cluster/brokers/{broker}"),
            ReplicasChange::Throttle(_) | ReplicasChange::Cancel(_) => PATH.to_owned(),
        }
    }
}

pub(super) fn parse(parts: &[&str], fields: &Fields) -> Result<Option<ReplicasChange>, String> {
    let throttle =
        fields.text("throttle").map(parse_rate).transpose().map_err(|why| format!("Invalid throttle: {why}."))?;
    Ok(Some(match *parts {
        ["topics", topic, "replication"] => match fields.needed("replicas")? {
            0 => return Err("The replication factor must be at least 1.".to_owned()),
            factor => ReplicasChange::Factor { topic: topic.to_owned(), factor, throttle },
        },
        ["cluster", "brokers", id, "drain"] => {
            ReplicasChange::Drain { broker: id.parse().map_err(|_| format!("{id} is not a broker id."))?, throttle }
        }
        ["cluster", "reassignments", "throttle"] => {
            ReplicasChange::Throttle(throttle.ok_or("Enter a throttle, such as 50MB.")?)
        }
        ["cluster", "reassignments", "cancel"] => ReplicasChange::Cancel(optional(fields, "topic")),
        _ => return Ok(None),
    }))
}

pub(super) fn form(parts: &[&str], inputs: Inputs<'_>) -> Option<Form> {
    let throttle = |default| inputs.text("throttle", "Throttle", "bytes per second and broker, such as 50MB", default);
    let (title, name, inputs) = match *parts {
        ["topics", topic, "replication"] => {
            let inputs =
                html! { (inputs.required("replicas", "New replication factor", "")) (throttle(Some("no limit"))) };
            ("Change the replication factor", topic.to_owned(), inputs)
        }
        ["cluster", "brokers", id, "drain"] => {
            let about = "Moves the broker's replicas to the other brokers, and keeps new topics off it.";
            ("Drain the broker", format!("Broker {id}"), html! { p { (about) } (throttle(Some("no limit"))) })
        }
        ["cluster", "reassignments", "throttle"] => ("Set the throttle", "Reassignments".to_owned(), throttle(None)),
        ["cluster", "reassignments", "cancel"] => {
            ("Cancel reassignments", "Reassignments".to_owned(), inputs.optional("topic", "Topic", "", "all"))
        }
        _ => return None,
    };
    Some(Form { title, trail: Some((path(&parts[..parts.len() - 1]), name)), inputs })
}
