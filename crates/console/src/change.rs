//! The changes that the console makes, their previews, and how a form or a JSON body names one.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Serialize;
use stream_admin::impact::Impact;
use stream_admin::time::parse_duration;
use stream_admin::units::key_and_value;

use super::fields::Fields;
use super::new_record::{NewRecord, StoredRecord};
use super::{
    AccessChange, BrokerLoadChange, Missing, OffsetsChange, ReplicaMove, ReplicasChange, SubjectChange, edit,
    topic_config,
};

/// A requested change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Change {
    /// Creates a topic.
    CreateTopic {
        /// Its name.
        topic: String,
        /// None for the broker's default.
        partitions: Option<i32>,
        /// The replication factor; none for the broker's default.
        replicas: Option<i16>,
        /// `KEY=VALUE`
        configuration: Vec<String>,
    },
    /// Changes a topic's configuration.
    Configure {
        /// The topic.
        topic: String,
        /// `KEY=VALUE`, or `KEY=` for the default.
        configuration: Vec<String>,
    },
    /// Adds partitions.
    AddPartitions {
        /// The topic.
        topic: String,
        /// The new total.
        partitions: i32,
    },
    /// Deletes records and keeps the topic.
    Purge {
        /// The topic.
        topic: String,
        /// None for all partitions.
        partition: Option<i32>,
        /// A time, as typed; none for all records.
        before: Option<String>,
    },
    /// Deletes a topic with its records.
    DeleteTopic {
        /// The topic.
        topic: String,
    },
    /// Produces a record.
    Produce {
        /// The topic.
        topic: String,
        /// The record.
        record: NewRecord,
    },
    /// Resets a group's offsets.
    ResetOffsets {
        /// The group.
        group: String,
        /// None for every partition with a committed offset.
        topic: Option<String>,
        /// None for all partitions of `topic`.
        partition: Option<i32>,
        /// The new offsets.
        to: ResetTarget,
    },
    /// Deletes a group with its offsets.
    DeleteGroup {
        /// The group.
        group: String,
    },
    /// Registers a schema, or a new version of one.
    RegisterSchema {
        /// The subject.
        subject: String,
        /// `JSON`, `AVRO` or `PROTOBUF`.
        kind: String,
        /// Its text.
        schema: String,
        /// References: `NAME=SUBJECT:VERSION`.
        uses: Vec<String>,
    },
    /// Replays dead letters.
    Replay {
        /// The dead-letter topic.
        letters: String,
        /// Only those of this source topic.
        topic: Option<String>,
        /// Only those whose reason contains this.
        reason: Option<String>,
        /// Also those that were replayed before.
        again: bool,
        /// Also damaged ones, and those that still fail after three replays.
        force: bool,
        /// The writers whose dead letters are sent although they may not write the target.
        trusted: Vec<String>,
    },
    /// Changes ACLs, users or quotas.
    Access(AccessChange),
    /// Reassigns partitions.
    Replicas(ReplicasChange),
    /// Copies or deletes a group's offsets.
    Offsets(OffsetsChange),
    /// Deletes a schema, or sets its compatibility.
    Subject(SubjectChange),
}

/// Where offsets are reset to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ResetTarget {
    /// The log start offset.
    Earliest,
    /// The high watermark.
    Latest,
    /// The first record at or after a time, as typed.
    Time(String),
    /// The committed offset plus this; negative rewinds.
    Shift(i64),
    /// One offset for all partitions.
    Offset(i64),
    /// An offset for each topic and partition; `None` deletes the committed one.
    Each(BTreeMap<(String, i32), Option<i64>>),
}

/// How far a request takes a change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step<'a> {
    /// Plans it.
    Preview,
    /// Executes the plan with this token. If that is not possible, the result is a new preview with an error.
    Confirm(&'a str),
    /// Plans and executes it at once.
    Execute,
}

impl Step<'_> {
    /// Ends the token of a preview with a warning. Without it, a plan needs no typed name, because it cannot gain a warning.
    pub const WARNED: &'static str = ".w";
}

/// Absolute offsets, by topic and partition.
pub type Pinned = BTreeMap<String, BTreeMap<i32, i64>>;

/// What a change does, or did.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize)]
pub struct Effect {
    /// A description, the most important line first.
    pub says: Vec<String>,
    /// What is lost, or may go wrong.
    pub warnings: Vec<String>,
    /// Of an offset reset: the offset of each partition.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub offsets: Vec<Moved>,
    /// Of a reassignment: the replicas of each partition.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub moves: Vec<ReplicaMove>,
    /// Of a reassignment: what each broker holds before and after.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub brokers: Vec<BrokerLoadChange>,
    /// What a preview could not take into account.
    pub missing: Vec<Missing>,
    /// False for a preview.
    pub is_done: bool,
    /// Of a preview: its one-time token. The same request with this `plan` makes exactly the previewed change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<String>,
    /// With status 409: why a plan was not executed. The other fields are a new preview.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// Of a produced record that is not known to be stored: the title of the page that says so.
    #[serde(skip)]
    pub title: Option<&'static str>,
    /// Whether the API needs no `confirm` despite the warnings: they are only that tiering is turned off, or that a subject has no schema.
    #[serde(skip)]
    pub is_api_exempt: bool,
    /// Whether the change is known to be refused, so that its preview offers no confirmation. The warnings say why.
    #[serde(skip)]
    pub will_be_refused: bool,
    /// The offsets that a confirmation applies, whatever has been produced or committed since. Of a
    /// reassignment: the sizes that it was planned with.
    #[serde(skip)]
    pub pinned: Pinned,
    /// What a confirmation compares instead of the warnings whose numbers change by themselves.
    #[serde(skip)]
    pub impact: Impact,
}

/// The offset reset of one partition.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize)]
pub struct Moved {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The committed offset; without one, the log start offset.
    pub before: i64,
    /// The committed offset, if there is one.
    pub committed: Option<i64>,
    /// The new offset; -1 if the committed offset is deleted.
    pub after: i64,
    /// How many offsets of the log the group skips; negative if it reads them again. Not every offset has a record.
    /// None without a committed offset before or after, because `auto.offset.reset` decides then.
    pub skipped_offsets: Option<i64>,
}

impl Moved {
    /// In [`Moved::after`] and in [`Effect::pinned`].
    pub const DELETED: i64 = -1;
}

/// Why a change was refused or failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Refused {
    /// Decides the HTTP status.
    pub failure: Failure,
    /// In one or two sentences.
    pub why: String,
}

/// What a failed change needs before it can succeed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Failure {
    /// Another request.
    Invalid,
    /// A permission.
    Forbidden,
    /// A controller, leader or coordinator that responds.
    Unavailable,
}

impl Refused {
    /// The same request may succeed once the cluster has recovered.
    pub fn unavailable(why: impl Into<String>) -> Refused {
        Refused { failure: Failure::Unavailable, why: why.into() }
    }
}

impl From<String> for Refused {
    fn from(why: String) -> Refused {
        Refused { failure: Failure::Invalid, why }
    }
}

impl Change {
    /// The change that is requested at this path. `source` is the record that a produce form names.
    ///
    /// # Errors
    /// What is missing or invalid; the outer `None` is a path where nothing can be changed.
    pub(super) fn of(path: &[&str], fields: &Fields, source: &StoredRecord) -> Option<Result<Change, String>> {
        let text = |name: &str| (*name).to_owned();
        Some(match path {
            ["topics"] => create(fields),
            ["topics", topic, "configuration"] => {
                Ok(Change::Configure { topic: text(topic), configuration: topic_config::edited(fields) })
            }
            ["topics", topic, "partitions"] => {
                fields.needed("partitions").map(|partitions| Change::AddPartitions { topic: text(topic), partitions })
            }
            ["topics", topic, "purge"] => {
                let before = fields.text("before").map(str::to_owned);
                fields.number("partition").map(|partition| Change::Purge { topic: text(topic), partition, before })
            }
            ["topics", topic, "delete"] => Ok(Change::DeleteTopic { topic: text(topic) }),
            ["topics", topic, "send"] => source
                .target(topic, fields)
                .and_then(|topic| NewRecord::parse(fields, source).map(|record| Change::Produce { topic, record })),
            ["groups", group, "offsets"] => reset(text(group), fields),
            ["groups", group, "delete"] => Ok(Change::DeleteGroup { group: text(group) }),
            ["schemas"] => match fields.text("subject") {
                Some(subject) => register(subject, fields),
                None => Err("Enter the subject, such as orders-value.".to_owned()),
            },
            ["schemas", subject, "register"] => register(subject, fields),
            ["dead-letters", letters, "replay"] => Ok(Change::Replay {
                letters: text(letters),
                topic: fields.text("topic").map(str::to_owned),
                reason: fields.text("reason").map(str::to_owned),
                again: fields.is_set("again"),
                force: fields.is_set("force"),
                trusted: fields.lines("trust"),
            }),
            _ => edit::parse(path, fields).transpose()?,
        })
    }

    /// The name that the user has to type first, if the change cannot be undone. `warns` is whether its preview has a warning.
    pub(super) fn confirmation(&self, warns: bool) -> Option<&str> {
        match self {
            Change::DeleteTopic { topic } | Change::Purge { topic, .. } | Change::AddPartitions { topic, .. } => {
                Some(topic)
            }
            Change::Configure { topic, .. } | Change::Replicas(ReplicasChange::Factor { topic, .. }) if warns => {
                Some(topic)
            }
            Change::DeleteGroup { group } => Some(group),
            Change::Subject(SubjectChange::Delete { subject, .. }) => Some(subject),
            Change::Access(change) => change.confirmation(warns),
            Change::Offsets(change) => change.confirmation(warns),
            _ => None,
        }
    }
}

fn create(fields: &Fields) -> Result<Change, String> {
    let mut configuration = fields.lines("configuration");
    if let Some(retention) = fields.text("retention") {
        if configuration.iter().any(|line| key_and_value(line).is_ok_and(|(key, _)| key == "retention.ms")) {
            return Err("The retention is given twice. Remove retention.ms from the configuration.".to_owned());
        }
        configuration.insert(0, format!("retention.ms={}", retention_ms(retention.trim())?));
    }

    Ok(Change::CreateTopic {
        topic: fields.text("name").ok_or("Enter a name for the topic.")?.trim().to_owned(),
        partitions: fields.number("partitions")?,
        replicas: fields.number("replicas")?,
        configuration,
    })
}

/// A bare number is refused: people mean days, and Kafka means milliseconds.
fn retention_ms(text: &str) -> Result<String, String> {
    if text.eq_ignore_ascii_case("forever") || text == "-1" {
        return Ok("-1".to_owned());
    }
    let duration =
        parse_duration(text).map_err(|_| "Write the retention with its unit, such as 14d or 12h, or forever.")?;
    Ok(duration.as_millis().to_string())
}

fn register(subject: &str, fields: &Fields) -> Result<Change, String> {
    let schema = fields.text("schema").ok_or("Enter the text of the schema.")?;
    Ok(Change::RegisterSchema {
        subject: subject.trim().to_owned(),
        kind: fields.text("type").unwrap_or("JSON").to_owned(),
        schema: schema.to_owned(),
        uses: fields.lines("uses"),
    })
}

fn reset(group: String, fields: &Fields) -> Result<Change, String> {
    let (topic, partition) = (fields.text("topic").map(|topic| topic.trim().to_owned()), fields.number("partition")?);
    if partition.is_some() && topic.is_none() {
        return Err("Enter the topic of the partition.".to_owned());
    }
    Ok(Change::ResetOffsets { group, topic, partition, to: reset_target(fields)? })
}

fn reset_target(fields: &Fields) -> Result<ResetTarget, String> {
    let each = fields.lines("offsets");
    if !each.is_empty() {
        let offset = |line: &String| {
            let (place, offset) = line.rsplit_once('=')?;
            let (topic, partition) = place.rsplit_once(':')?;
            let offset = match offset.trim() {
                "none" => None,
                number => Some(number.parse::<i64>().ok()?),
            };
            Some(((topic.to_owned(), partition.parse().ok()?), offset))
        };
        let offsets: Option<_> = each.iter().map(offset).collect();
        return Ok(ResetTarget::Each(offsets.ok_or("Write one offset per line: TOPIC:PARTITION=OFFSET.")?));
    }
    let typed = ["time", "by", "offset"].into_iter().filter(|name| fields.text(name).is_some());
    let typed: Vec<&str> = typed.collect();
    let to = match (fields.text("to"), typed.as_slice()) {
        (Some(to), []) => to,
        (None, [only]) => only,
        (Some(to), typed) if typed == [to] => to,
        (to, typed) if !typed.is_empty() => {
            let to = to.unwrap_or("nothing");
            return Err(format!("There is a value for {}, but {to} is selected. Choose one.", typed.join(" and ")));
        }
        _ => "",
    };
    match to {
        "earliest" => Ok(ResetTarget::Earliest),
        "latest" => Ok(ResetTarget::Latest),
        "time" => match fields.text("time") {
            Some(time) => Ok(ResetTarget::Time(time.to_owned())),
            None => Err("Enter a time, such as 2026-01-31T09:00:00Z, or 2h for two hours ago.".to_owned()),
        },
        "by" => fields.needed("by").map(ResetTarget::Shift),
        "offset" => fields.needed("offset").map(ResetTarget::Offset),
        _ => Err("Choose where to reset to: earliest, latest, time, offset or by.".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(path: &[&str], form: &str) -> Result<Change, String> {
        Change::of(path, &Fields::of_form(form), &StoredRecord::default()).expect("something can be changed there")
    }

    #[test]
    fn forms_become_changes() {
        let created = change(&["topics"], "name=+orders+&partitions=&configuration=retention.ms%3D7d%0D%0A%0D%0Aa=b");
        let configuration = vec!["retention.ms=7d".to_owned(), "a=b".to_owned()];
        let topic = "orders".to_owned();
        assert_eq!(created, Ok(Change::CreateTopic { topic, partitions: None, replicas: None, configuration }));
        let to = ResetTarget::Shift(-5);
        let reset = change(&["groups", "g", "offsets"], "to=by&by=-5&topic=&partition=");
        assert_eq!(reset, Ok(Change::ResetOffsets { group: "g".into(), topic: None, partition: None, to }));
    }

    #[test]
    fn the_retention_of_a_new_topic_needs_its_unit() {
        let configuration = |form: &str| match change(&["topics"], &format!("name=a&{form}"))? {
            Change::CreateTopic { configuration, .. } => Ok(configuration.join(" ")),
            other => Err(format!("{other:?}")),
        };
        assert_eq!(configuration("retention=14d&configuration=a=b"), Ok("retention.ms=1209600000 a=b".to_owned()));
        assert_eq!(configuration("retention=forever"), Ok("retention.ms=-1".to_owned()));
        assert!(configuration("retention=14").is_err_and(|why| why.contains("unit")));
        assert!(configuration("retention=1d&configuration=retention.ms=2d").is_err_and(|why| why.contains("twice")));
    }

    #[test]
    fn what_is_missing_is_said() {
        let reset = |form| change(&["groups", "g", "offsets"], form);
        assert!(change(&["topics"], "name=").is_err_and(|why| why.contains("name")));
        assert!(change(&["topics"], "name=a&partitions=x").is_err_and(|why| why.contains("partitions")));
        assert!(reset("").is_err_and(|why| why.contains("earliest")));
        assert!(reset("to=earliest&offset=7").is_err_and(|why| why.contains("Choose one")));
        assert!(reset("to=earliest&partition=1").is_err_and(|why| why.contains("topic")));
        assert!(reset("offsets=orders=1").is_err_and(|why| why.contains("TOPIC:PARTITION=OFFSET")));
        assert!(reset("offset=7").is_ok());
        assert!(Change::of(&["cluster"], &Fields::default(), &StoredRecord::default()).is_none());
    }
}
