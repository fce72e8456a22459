//! Where copies of an erased key remain, and until when.

use serde::Serialize;

use super::plan::ErasePlan;
use crate::figure::minute;

const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;
/// A backup checkpoint rewrites an object with dead records once it is this old.
const BACKUP_REWRITE_MS: i64 = 7 * 24 * HOUR_MS;

/// A place that an erasure does not reach.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct RemainingCopy {
    /// `tombstone`, `log-start`, `journal`, `backup`, `archive`, `dead-letters`, `mirrors` or `set-aside`.
    pub place: &'static str,
    /// When the copy goes by itself, in milliseconds since 1970; none if that depends on more than time.
    pub until: Option<i64>,
    /// What stays there and for how long, for the operator.
    pub text: String,
}

/// For an erasure that was confirmed at `now`. `backup_retention_ms` is `None` if no backup has the topic's records.
pub(super) fn list(plan: &ErasePlan, backup_retention_ms: Option<i64>, now: i64) -> Vec<RemainingCopy> {
    let settings = &plan.settings;
    let mut copies = Vec::new();
    let mut add = |place, until, text: String| copies.push(RemainingCopy { place, until, text });

    if !plan.partitions.is_empty() {
        let expiry = minute(now.saturating_add(settings.millis("delete.retention.ms").unwrap_or(0)));
        let text = format!("the key itself, until a compaction after {expiry}; an idle partition has none");
        add("tombstone", None, text);
    }

    if !plan.trimmed.is_empty() {
        let text = format!(
            "values below the log start of partition{} {}, which no client can read, until their segment is deleted",
            if plan.trimmed.len() == 1 { "" } else { "s" },
            crate::text::list(&plan.trimmed)
        );
        add("log-start", None, text);
    }

    // Times are shown without their seconds.
    let until = now + 2 * MINUTE_MS;
    add("journal", Some(until), format!("recent values and the key, until {}", minute(until)));

    if let Some(retention_ms) = backup_retention_ms {
        let until = (now + BACKUP_REWRITE_MS).saturating_add(retention_ms.max(HOUR_MS));
        let text = format!(
            "the values until about {}, if backups keep working, and the key as long after its tombstone; a restore can bring \
             them back; hanzo-undo/ on the brokers may have them until the next backup",
            minute(until)
        );
        add("backup", Some(until), text);
    }

    let archived = if settings.is_archived() { "" } else { ", if the topic was ever archived" };
    add("archive", None, format!("the key and its values, for ever{archived}"));

    let named = match settings.text("hanzo.validation") {
        "dead_letter" => {
            format!(", such as {}", settings.text("hanzo.dead.letter.topic").replace("{topic}", &plan.topic.name))
        }
        _ => String::new(),
    };
    add("dead-letters", None, format!("rejected and failed records, for the retention of their own topic{named}"));
    add("mirrors", None, "the values, until the mirror or standby compacts; run this command there too".to_owned());
    add(
        "set-aside",
        None,
        "set-aside records, stray or damaged logs and volume snapshots, until you delete them".into(),
    );
    copies
}
