//! The production checklist of `cluster check`. Each broker gives its verdicts, because only it knows its
//! configuration, and they travel as JSON. An item's result is the worst of them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::text::list;

/// The content of the request for [`Symptoms`](crate::problems::Symptoms) that adds the verdicts.
pub const SECTION: &str = "checklist";

/// One line of the checklist. The names are part of the interface.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Item {
    Logins,
    Tls,
    Acls,
    Replicas,
    MinIsr,
    Racks,
    Backup,
    Retention,
    DiskForecast,
    Certificates,
    Metrics,
}

/// From the best to the worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    Ok,
    /// A forecast that has no history yet. It is shown as unknown, and passes.
    NoHistory,
    Unknown,
    Warning,
}

/// What one broker, or the cluster, has found for an item.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Verdict {
    pub state: State,
    pub message: String,
    /// Of a warning.
    pub remedy: Option<String>,
}

/// One broker's verdicts, by the name of their item. An item can have several warnings.
pub type Checklist = BTreeMap<String, Vec<Verdict>>;

impl Item {
    /// In the order in which they are shown.
    pub const ALL: [Item; 11] = {
        use Item::*;
        [Logins, Tls, Acls, Replicas, MinIsr, Racks, Backup, Retention, DiskForecast, Certificates, Metrics]
    };

    /// As `--skip` takes it.
    pub fn name(self) -> &'static str {
        match self {
            Item::Logins => "logins",
            Item::Tls => "tls",
            Item::Acls => "acls",
            Item::Replicas => "replicas",
            Item::MinIsr => "min-isr",
            Item::Racks => "racks",
            Item::Backup => "backup",
            Item::Retention => "retention",
            Item::DiskForecast => "disk-forecast",
            Item::Certificates => "certificates",
            Item::Metrics => "metrics",
        }
    }

    /// The distinct verdicts, the worst first, and those that are ok only if all are. `brokers` has the checklist of
    /// each, or the reason why it is missing.
    pub fn combine(self, brokers: &BTreeMap<i32, Result<Checklist, String>>) -> Vec<Verdict> {
        let mut distinct: Vec<(Verdict, Vec<i32>)> = Vec::new();
        for (broker, checklist) in brokers {
            let verdicts = match checklist.as_ref().map(|checklist| checklist.get(self.name())) {
                Ok(Some(verdicts)) => verdicts.clone(),
                Ok(None) => vec![Verdict::unknown("the broker's release does not check this")],
                Err(reason) => vec![Verdict::unknown(reason)],
            };
            for verdict in verdicts {
                match distinct.iter_mut().find(|(known, _)| *known == verdict) {
                    Some((_, ids)) => ids.push(*broker),
                    None => distinct.push((verdict, vec![*broker])),
                }
            }
        }

        distinct.sort_by_key(|(verdict, _)| std::cmp::Reverse(verdict.state));
        let Some(worst) = distinct.first().map(|(verdict, _)| verdict.state) else {
            return vec![Verdict::unknown("no broker is available")];
        };
        distinct.retain(|(verdict, _)| verdict.state != State::Ok || worst == State::Ok);

        let with_brokers = |(mut verdict, ids): (Verdict, Vec<i32>)| {
            if ids.len() < brokers.len() {
                let noun = if ids.len() == 1 { "broker" } else { "brokers" };
                verdict.message = format!("{noun} {}: {}", list(&ids), verdict.message);
            }
            verdict
        };
        distinct.into_iter().map(with_brokers).collect()
    }
}

impl State {
    /// As it is printed.
    pub fn name(self) -> &'static str {
        match self {
            State::Ok => "ok",
            State::NoHistory | State::Unknown => "unknown",
            State::Warning => "warning",
        }
    }

    /// Whether `cluster check` succeeds with it.
    pub fn passes(self) -> bool {
        self <= State::NoHistory
    }
}

impl Verdict {
    /// With what was found.
    pub fn ok(message: impl Into<String>) -> Verdict {
        Verdict { state: State::Ok, message: message.into(), remedy: None }
    }

    /// With the reason.
    pub fn unknown(reason: impl Into<String>) -> Verdict {
        Verdict { state: State::Unknown, ..Verdict::ok(reason) }
    }

    /// With what is wrong, and what to do.
    pub fn warning(message: impl Into<String>, remedy: impl Into<String>) -> Verdict {
        Verdict { state: State::Warning, message: message.into(), remedy: Some(remedy.into()) }
    }
}
