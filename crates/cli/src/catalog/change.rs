//! A difference between what is declared and what exists: as people read it, and as JSON.

use serde_json::{Map, Value, json};
use stream_admin::impact::Impact;
use stream_admin::loss_schedule::LossSchedule;

use super::kind::{Kind, Work};
use crate::loss::Loss;
use crate::units::meaning;

/// What is done to something.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Action {
    Create,
    Alter,
    Delete,
}

impl Action {
    fn sign(self) -> char {
        match self {
            Action::Create => '+',
            Action::Alter => '~',
            Action::Delete => '-',
        }
    }

    fn name(self) -> &'static str {
        match self {
            Action::Create => "create",
            Action::Alter => "alter",
            Action::Delete => "delete",
        }
    }
}

/// A value that becomes another.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Difference {
    pub(super) key: String,
    pub(super) from: Option<String>,
    pub(super) to: Option<String>,
}

/// One difference, and what makes it go away.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Change {
    pub(super) kind: Kind,
    pub(super) action: Action,
    /// Which one: `llm_usage`.
    pub(super) name: String,
    pub(super) differences: Vec<Difference>,
    /// What may hurt, a sentence each.
    pub(super) dangers: Vec<String>,
    pub(super) loss: Option<Loss>,
    /// Whether its only danger is that tiering is turned off, for which a script needs no `--yes`.
    pub(super) is_only_tiering: bool,
    /// What a confirmation compares instead of the loss, and of the dangers that have counts.
    pub(super) impact: Impact,
    /// Whether it takes away what somebody made and the file does not have: that needs `--prune`.
    pub(super) is_undeclared: bool,
    pub(super) work: Work,
}

impl Difference {
    pub(super) fn new(key: &str, from: Option<impl ToString>, to: Option<impl ToString>) -> Difference {
        Difference { key: key.to_owned(), from: from.map(|from| from.to_string()), to: to.map(|to| to.to_string()) }
    }

    fn text(&self) -> String {
        let Difference { key, from, to } = self;
        match (from.as_deref().map(|value| shown(key, value)), to.as_deref().map(|value| shown(key, value))) {
            (None, Some(to)) => format!("{key} {to}"),
            (Some(from), Some(to)) => format!("{key} {from} -> {to}"),
            (Some(from), None) => format!("{key} {from} -> the default"),
            (None, None) => key.clone(),
        }
    }
}

/// A value with its unit, where its key says one.
fn shown(key: &str, value: &str) -> String {
    match value.parse::<i64>() {
        Ok(-1) if key.starts_with("retention.") => "without limit".to_owned(),
        Ok(millis) if key.ends_with(".ms") && millis > 0 && !meaning(key, Some(value)).is_empty() => {
            stream_catalog::format_millis(millis)
        }
        _ if value.is_empty() => "''".to_owned(),
        _ => value.to_owned() + &meaning(key, Some(value)),
    }
}

fn loss_as_json(loss: &Loss) -> Value {
    let unread = |(group, records): &(String, i64)| json!({"group": group, "records": records});
    let (records_now, rest_at) = match loss.schedule {
        LossSchedule::NotByRetention | LossSchedule::Now => (Some(loss.records), None),
        LossSchedule::Unknown => (None, None),
        LossSchedule::Later(later) => (Some(later.records_now), later.rest_at),
    };
    json!({
        "records": loss.records,
        "records_now": records_now,
        "rest_at": rest_at,
        "bytes": loss.bytes,
        "unread": loss.unread.iter().map(unread).collect::<Vec<_>>(),
    })
}

impl Change {
    /// A change without differences, dangers and losses.
    pub(super) fn new(kind: Kind, action: Action, name: impl Into<String>, work: Work) -> Change {
        Change {
            kind,
            action,
            name: name.into(),
            differences: Vec::new(),
            dangers: Vec::new(),
            loss: None,
            is_only_tiering: false,
            impact: Impact::default(),
            is_undeclared: false,
            work,
        }
    }

    /// Whether somebody should be asked first.
    pub(super) fn is_dangerous(&self) -> bool {
        !self.dangers.is_empty() || self.loss.is_some() || self.action == Action::Delete
    }

    /// Whether both do the same to the same resource, whatever that costs.
    pub(super) fn is_same_as(&self, other: &Change) -> bool {
        (self.kind, self.action, &self.name, &self.differences)
            == (other.kind, other.action, &other.name, &other.differences)
    }

    /// The loss and the dangers.
    pub(super) fn full_impact(&self) -> Impact {
        self.impact.clone().with_facts(self.dangers.clone())
    }

    /// `~ topic llm_usage: retention.ms 14d -> 7d`, with a line below for each danger.
    pub(super) fn text(&self) -> String {
        let differences: Vec<String> = self.differences.iter().map(Difference::text).collect();
        let colon = if differences.is_empty() { "" } else { ": " };
        let (sign, noun) = (self.action.sign(), self.kind.noun());
        let mut text = format!("{sign} {noun} {}{colon}{}\n", self.name, differences.join(", "));
        for danger in
            self.loss.iter().map(|loss| format!("deletes {}", loss.text())).chain(self.dangers.iter().cloned())
        {
            text.push_str(&format!("    ! {danger}\n"));
        }
        text
    }

    pub(super) fn as_json(&self) -> Value {
        let difference = |Difference { key, from, to }: &Difference| json!({"key": key, "from": from, "to": to});
        let mut object = Map::new();
        object.insert("action".to_owned(), self.action.name().into());
        object.insert("kind".to_owned(), self.kind.noun().into());
        object.insert("name".to_owned(), self.name.clone().into());
        object.insert("differences".to_owned(), self.differences.iter().map(difference).collect());
        object.insert("dangerous".to_owned(), self.is_dangerous().into());
        object.insert("dangers".to_owned(), self.dangers.clone().into());
        if let Some(loss) = &self.loss {
            object.insert("deletes".to_owned(), loss_as_json(loss));
        }
        Value::Object(object)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_a_line_and_its_dangers_are_lines_below() {
        let mut change = Change::new(Kind::Topics, Action::Alter, "llm_usage", Work::Nothing);
        change.differences = vec![
            Difference::new("retention.ms", Some("1209600000"), Some("604800000")),
            Difference::new("partitions", Some(4), Some(8)),
            Difference::new("retention.bytes", None::<i64>, Some(-1)),
            Difference::new("cleanup.policy", Some("compact"), None::<i64>),
        ];
        change.loss = Some(Loss {
            records: 1_234_567,
            bytes: Some(41_000_000_000),
            unread: vec![("billing-agg".into(), 12)],
            ..Loss::default()
        });
        assert_eq!(
            change.text(),
            "~ topic llm_usage: retention.ms 14d -> 7d, partitions 4 -> 8, retention.bytes without limit, \
             cleanup.policy compact -> the default\n    \
             ! deletes up to 1,234,567 records (41 GB); group billing-agg has not read 12 of them\n"
        );
        assert!(change.is_dangerous());
    }
}
