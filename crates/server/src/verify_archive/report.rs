//! The output and the exit status of `archive verify`.

use std::path::PathBuf;
use std::process::ExitCode;

use serde_json::{Value, json};
use stream_admin::AdminError;
use stream_admin::dead_letters::Unreplayed;
use stream_admin::text::escaped;
use stream_cli::{Rows, print, print_json};
use stream_types::Uuid;

use super::PartitionKey;
use super::listing::BadObject;
use super::range::{OffsetRange, Verdict};

/// The worst verdict. Its value is the exit status.
#[derive(Clone, Copy)]
enum Status {
    Complete = 0,
    Different = 5,
    Unproven = 6,
}

pub(super) struct Report {
    topic: String,
    url: String,
    /// None if the topic is deleted.
    topic_id: Option<Uuid>,
    ranges: Vec<(PartitionKey, OffsetRange)>,
    bad_objects: Vec<BadObject>,
    dead_letters: Unreplayed,
    /// The digest file, and how many digests were added to it.
    pub(super) saved: Option<(PathBuf, usize)>,
}

impl Report {
    pub(super) fn new(
        topic: &str,
        url: String,
        topic_id: Option<Uuid>,
        bad_objects: Vec<BadObject>,
        dead_letters: Unreplayed,
    ) -> Report {
        Report { topic: topic.to_owned(), url, topic_id, ranges: Vec::new(), bad_objects, dead_letters, saved: None }
    }

    pub(super) fn add(&mut self, partition: PartitionKey, ranges: Vec<OffsetRange>, bad_objects: Vec<BadObject>) {
        self.ranges.extend(ranges.into_iter().map(|range| (partition, range)));
        self.bad_objects.extend(bad_objects);
    }

    pub(super) fn exit_code(&self) -> ExitCode {
        ExitCode::from(self.status() as u8)
    }

    fn status(&self) -> Status {
        let has = |is_wanted: fn(Verdict) -> bool| self.ranges.iter().any(|(_, range)| is_wanted(range.verdict));
        if !self.bad_objects.is_empty() || has(|verdict| matches!(verdict, Verdict::Different { .. })) {
            Status::Different
        } else if has(|verdict| matches!(verdict, Verdict::Unproven(_))) {
            Status::Unproven
        } else {
            Status::Complete
        }
    }

    pub(super) fn print(&self, is_json: bool) -> Result<(), AdminError> {
        if is_json {
            return print_json(&self.as_json());
        }

        for ranges in self.ranges.chunk_by(|((left, _), _), ((right, _), _)| left == right) {
            self.print_topic(ranges)?;
        }

        let mut lines = Vec::new();
        for BadObject { key, problem } in &self.bad_objects {
            lines.push(escaped(&format!("the object {key} {problem}")));
        }
        lines.extend(self.dead_letters.note.iter().map(|note| format!("note: {note}")));
        if let Some((path, count)) = &self.saved {
            lines.push(format!("digests added to {}: {count}", path.display()));
        }

        let state = match self.status() {
            Status::Complete if self.ranges.is_empty() => "is empty, like the topic",
            Status::Complete if self.ranges.iter().all(|(_, range)| range.verdict == Verdict::Expired) => {
                "is declared expired, so nothing was compared"
            }
            Status::Complete if self.ranges.iter().any(|(_, range)| range.verdict == Verdict::Compacted) => {
                "has no difference, but its compacted records could not be compared"
            }
            Status::Complete if self.dead_letters.count.is_some_and(|count| count > 0) => {
                "has every record of the log, but not the dead letters"
            }
            Status::Complete => "is complete",
            Status::Different => "has DIFFERENCES",
            Status::Unproven => "has no known difference, but unproven ranges",
        };
        lines.push(format!("the archive of {} in {} {state}\n", self.topic, self.url));
        print(&lines.join("\n"))
    }

    /// Prints the ranges of one topic id.
    fn print_topic(&self, ranges: &[(PartitionKey, OffsetRange)]) -> Result<(), AdminError> {
        let Some(((topic_id, _), _)) = ranges.first() else { return Ok(()) };
        let state = if self.topic_id == Some(*topic_id) { "" } else { " (deleted)" };
        print(&format!("{}  topic id {topic_id}{state}\n", self.topic))?;

        let mut rows = Rows::new(&["PARTITION", "FIRST", "LAST", "RECORDS", "STATUS", "DETAIL"]);
        for ((_, partition), range) in ranges {
            rows.push(vec![
                partition.to_string(),
                range.offsets.start.to_string(),
                (range.offsets.end - 1).to_string(),
                range.tally.records.to_string(),
                range.status().to_owned(),
                range.detail(),
            ]);
        }
        rows.print_or("")?;
        print("\n")
    }

    fn as_json(&self) -> Value {
        let mut ranges = Vec::new();
        for ((topic_id, partition), range) in &self.ranges {
            let is_different = matches!(range.verdict, Verdict::Different { .. });
            ranges.push(json!({
                "topic_id": topic_id.to_string(),
                "partition": partition,
                "first_offset": range.offsets.start,
                "last_offset": range.offsets.end - 1,
                "records": range.tally.records,
                "status": range.status(),
                "detail": range.detail(),
                "object": if is_different { range.object.as_deref() } else { None },
            }));
        }

        let bad_objects: Vec<Value> =
            self.bad_objects.iter().map(|object| json!({"key": object.key, "problem": object.problem})).collect();
        let status = match self.status() {
            Status::Complete => "complete",
            Status::Different => "different",
            Status::Unproven => "unproven",
        };
        json!({
            "topic": self.topic,
            "topic_id": self.topic_id.map(|id| id.to_string()),
            "url": self.url,
            "status": status,
            "ranges": ranges,
            "bad_objects": bad_objects,
            "unreplayed_dead_letters": self.dead_letters.count,
            "digests_added": self.saved.as_ref().map(|(_, count)| count),
        })
    }
}
