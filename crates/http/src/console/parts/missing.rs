//! What a partial result lacks.

use maud::{Markup, html};
use schemars::JsonSchema;
use serde::Serialize;

use super::text::inert;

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
pub(crate) fn banner(missing: &[Missing]) -> Markup {
    html! {
        @if !missing.is_empty() {
            div.missing role="status" {
                strong { "Partial result" }
                ul { @for part in missing { li { (inert(&part.what)) } } }
            }
        }
    }
}
