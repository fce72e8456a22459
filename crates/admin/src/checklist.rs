//! The production checklist of `cluster check`. Each broker gives its verdicts, because only it knows its
//! configuration, and they travel as JSON. An item's result is the worst of them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use stream_types::ProblemKind;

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
    /// Whether every node can connect to every voter of the metadata quorum.
    Voters,
    Backup,
    Retention,
    DiskForecast,
    Certificates,
    Metrics,
    /// Only a client can test it.
    Reachable,
    /// The schema registry, at the addresses that this client would use.
    Registry,
    /// The problems of `cluster status`, which its client collects.
    Health,
    Settings,
    Restart,
}

/// From the best to the worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    Ok,
    /// What the user's rights leave unchecked. It passes.
    Note,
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

/// The checklist of each broker, or the reason why it is missing.
pub type Checklists = BTreeMap<i32, Result<Checklist, String>>;

impl Item {
    /// In the order in which they are shown.
    pub const ALL: [Item; 17] = [
        Item::Logins,
        Item::Tls,
        Item::Acls,
        Item::Replicas,
        Item::MinIsr,
        Item::Racks,
        Item::Voters,
        Item::Backup,
        Item::Retention,
        Item::DiskForecast,
        Item::Certificates,
        Item::Metrics,
        Item::Reachable,
        Item::Registry,
        Item::Health,
        Item::Settings,
        Item::Restart,
    ];

    /// Those on which brokers give verdicts.
    pub fn of_brokers() -> impl Iterator<Item = Item> {
        Item::ALL.into_iter().filter(|item| !matches!(item, Item::Reachable | Item::Registry | Item::Health))
    }

    /// As `--skip` takes it.
    pub fn name(self) -> &'static str {
        match self {
            Item::Logins => "logins",
            Item::Tls => "tls",
            Item::Acls => "acls",
            Item::Replicas => "replicas",
            Item::MinIsr => "min-isr",
            Item::Racks => "racks",
            Item::Voters => "voters",
            Item::Backup => "backup",
            Item::Retention => "retention",
            Item::DiskForecast => "disk-forecast",
            Item::Certificates => "certificates",
            Item::Metrics => "metrics",
            Item::Reachable => "reachable",
            Item::Registry => "registry",
            Item::Health => "health",
            Item::Settings => "settings",
            Item::Restart => "restart",
        }
    }

    /// Whether skipping this item also skips a problem of this kind in `health`.
    pub fn covers(self, kind: &ProblemKind) -> bool {
        match self {
            Item::Backup => ["backup-", "store-"].iter().any(|prefix| kind.name().starts_with(prefix)),
            Item::Certificates => matches!(kind, ProblemKind::ExpiredCertificate | ProblemKind::CertificateNotReloaded),
            Item::Reachable => *kind == ProblemKind::BrokerNotReached,
            Item::Restart => *kind == ProblemKind::CertificateNotReloaded,
            _ => false,
        }
    }

    /// The distinct verdicts, the worst first, and those that are ok only if all are.
    pub fn combine(self, brokers: &Checklists) -> Vec<Verdict> {
        let mut verdicts = self.distinct(brokers);
        if self == Item::Settings {
            verdicts.retain(|verdict| verdict.state != State::Ok);
            verdicts.extend(compare_settings(brokers));
        }

        verdicts.sort_by_key(|verdict| std::cmp::Reverse(verdict.state));
        let Some(worst) = verdicts.first().map(|verdict| verdict.state) else {
            return vec![Verdict::unknown("no broker is available")];
        };
        verdicts.retain(|verdict| verdict.state != State::Ok || worst == State::Ok);
        verdicts
    }

    /// Each verdict once. One that not all brokers share names them.
    fn distinct(self, brokers: &Checklists) -> Vec<Verdict> {
        const OLDER: &str = "the broker's release does not check this";

        let mut distinct: Vec<(Verdict, Vec<i32>)> = Vec::new();
        for (broker, checklist) in brokers {
            let verdicts = match checklist.as_ref().map(|checklist| checklist.get(self.name())) {
                Ok(Some(verdicts)) => verdicts.clone(),
                // A check that has passed must not fail because its command line was upgraded first.
                Ok(None) if matches!(self, Item::Voters | Item::Settings | Item::Restart) => vec![Verdict::note(OLDER)],
                Ok(None) => vec![Verdict::unknown(OLDER)],
                Err(reason) => vec![Verdict::unknown(reason)],
            };
            for verdict in verdicts {
                match distinct.iter_mut().find(|(known, _)| *known == verdict) {
                    Some((_, ids)) => ids.push(*broker),
                    None => distinct.push((verdict, vec![*broker])),
                }
            }
        }

        let with_brokers = |(mut verdict, ids): (Verdict, Vec<i32>)| {
            if ids.len() < brokers.len() {
                verdict.message = format!("{}: {}", name_brokers(&ids), verdict.message);
            }
            verdict
        };
        distinct.into_iter().map(with_brokers).collect()
    }
}

/// One warning for each key on which the brokers differ. Nothing if none has reported its values.
fn compare_settings(brokers: &Checklists) -> Vec<Verdict> {
    let mut keys = BTreeMap::<&str, BTreeMap<&str, Vec<i32>>>::new();
    for (broker, checklist) in brokers {
        let verdicts = checklist.iter().filter_map(|checklist| checklist.get(Item::Settings.name())).flatten();
        for (key, value) in verdicts.filter_map(Verdict::as_setting) {
            keys.entry(key).or_default().entry(value).or_default().push(*broker);
        }
    }

    let mut found = Vec::new();
    for (key, values) in keys.iter().filter(|(_, values)| values.len() > 1) {
        let on_brokers = |(value, ids): (&&str, &Vec<i32>)| {
            format!("{} on {}", if value.is_empty() { "not set" } else { value }, name_brokers(ids))
        };
        let values: Vec<String> = values.iter().map(on_brokers).collect();
        let remedy = "give every broker the same value, and restart those that you have changed, one at a time";
        found.push(Verdict::warning(format!("{key} is {}", values.join(", but ")), remedy));
    }

    if found.is_empty() && !keys.is_empty() {
        found.push(Verdict::ok(format!("the brokers agree on {} settings", keys.len())));
    }
    found
}

fn name_brokers(ids: &[i32]) -> String {
    format!("{} {}", if ids.len() == 1 { "broker" } else { "brokers" }, list(ids))
}

impl State {
    /// As it is printed.
    pub fn name(self) -> &'static str {
        match self {
            State::Ok => "ok",
            State::Note => "note",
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

    /// One of a broker's values for [`Item::Settings`].
    pub fn setting(key: &str, value: &str) -> Verdict {
        Verdict::ok(format!("{key}={value}"))
    }

    fn as_setting(&self) -> Option<(&str, &str)> {
        self.message.split_once('=').filter(|_| self.state == State::Ok)
    }

    /// With what was left unchecked.
    pub fn note(message: impl Into<String>) -> Verdict {
        Verdict { state: State::Note, ..Verdict::ok(message) }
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

#[cfg(test)]
mod tests {
    use super::*;

    fn with_flush_policy(value: &str) -> Result<Checklist, String> {
        let values = vec![Verdict::setting("hanzo.flush.policy", value), Verdict::setting("num.partitions", "1")];
        Ok([("settings".to_owned(), values)].into())
    }

    #[test]
    fn an_older_broker_is_a_note_and_hides_no_difference() {
        let mut brokers = Checklists::from([
            (1, with_flush_policy("auto")),
            (2, with_flush_policy("auto")),
            (3, Ok(Checklist::new())),
        ]);
        let older = Verdict::note("broker 3: the broker's release does not check this");
        assert_eq!(Item::Settings.combine(&brokers), std::slice::from_ref(&older));
        assert!(Item::Voters.combine(&brokers).iter().all(|verdict| verdict.state.passes()));
        assert!(Item::Restart.combine(&brokers).iter().all(|verdict| verdict.state.passes()));

        brokers.insert(4, with_flush_policy("never"));
        let [difference, note] = &Item::Settings.combine(&brokers)[..] else { panic!("two verdicts") };
        assert_eq!(difference.message, "hanzo.flush.policy is auto on brokers 1,2, but never on broker 4");
        assert_eq!(*note, older);
    }
}
