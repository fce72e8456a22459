//! What a partial result lacks.

use maud::{Html, html};
use schemars::JsonSchema;
use serde::Serialize;

use super::table::{Column, Rows, choose};
use super::text::inert;
use crate::address::Address;

/// Partitions that one sentence names.
const NAMED_MAX: usize = 20;

/// A part of the cluster that is missing from a result.
#[derive(Clone, PartialEq, Eq, Debug, JsonSchema, Serialize)]
pub struct Missing {
    /// The broker that did not respond, if that is the cause.
    pub broker: Option<i32>,
    /// What is missing and why, in one sentence.
    pub what: String,
}

/// A list that may be incomplete.
#[derive(Clone, PartialEq, Debug)]
pub struct Partial<T> {
    /// What is known.
    pub rows: Vec<T>,
    /// What this result lacks; empty if it is complete.
    pub missing: Vec<Missing>,
}

/// One page of such a list.
#[derive(Debug, JsonSchema, Serialize)]
pub(crate) struct Listing<T> {
    #[serde(flatten)]
    pub(crate) rows: Rows<T>,
    /// What this result lacks; empty if it is complete.
    pub(crate) missing: Vec<Missing>,
}

impl<T> From<Vec<T>> for Partial<T> {
    fn from(rows: Vec<T>) -> Partial<T> {
        Partial { rows, missing: Vec::new() }
    }
}

impl<T> Listing<T> {
    pub(crate) fn new(address: &Address, columns: &[Column<T>], list: Partial<T>, name: fn(&T) -> &str) -> Listing<T> {
        Listing { rows: choose(address, columns, list.rows, Some(name)), missing: list.missing }
    }
}

impl Missing {
    /// Partitions of a topic. `reason` is a clause without a final period.
    pub fn partitions(topic: &str, partitions: &[i32], reason: &str) -> Missing {
        let named: Vec<String> = partitions.iter().take(NAMED_MAX).map(i32::to_string).collect();
        let named = named.join(", ");
        let what = match partitions.len() {
            1 => format!("Partition {named} of {topic} is missing: {reason}."),
            ..=NAMED_MAX => format!("Partitions {named} of {topic} are missing: {reason}."),
            count => format!("Partitions {named} and {} more of {topic} are missing: {reason}.", count - NAMED_MAX),
        };
        Missing { broker: None, what }
    }
}

/// Empty if the result is complete.
pub(crate) fn banner(missing: &[Missing]) -> Html {
    html! {
        @if !missing.is_empty() {
            div.missing role="status" {
                strong { "Partial result" }
                ul { @for part in missing { li { (inert(&part.what)) } } }
            }
        }
    }
}
