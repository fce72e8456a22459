//! The file of `--digests`: text that a team can keep under version control.
//!
//! ```text
//! hanzo-stream-archive-digests 1
//! cluster CLUSTER_ID
//! topic NAME
//! TOPIC_ID PARTITION FIRST_OFFSET LAST_OFFSET RECORDS DATE log|unproven SHA256
//! end SHA256
//! ```
//! A digest covers the archive's lines in its range. The last line covers the file, so that damage to it is not taken
//! for damage to the archive. Saving never changes or drops a digest.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::ops::Range;
use std::path::Path;

use ring::digest::{Context, SHA256};
use stream_admin::AdminError;
use stream_admin::error::Tried;
use stream_admin::time::{format_moment, parse_moment};
use stream_client::text_file;

use super::PartitionKey;

const FORMAT: &str = "hanzo-stream-archive-digests";
const VERSION: &str = "1";
/// The format, the cluster and the topic.
const HEADER_LINES: usize = 3;

/// What the archive had in a range of offsets.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Digest {
    pub(super) offsets: Range<i64>,
    pub(super) records: u64,
    /// The day in its object's name (milliseconds since 1970); none without records.
    pub(super) day: Option<i64>,
    /// Whether it was saved without matching the log.
    pub(super) was_unproven: bool,
    /// In hexadecimal.
    pub(super) sha256: String,
}

pub(super) struct DigestFile {
    cluster_id: String,
    topic: String,
    /// The ranges of a partition ascend, and do not overlap.
    digests: BTreeMap<PartitionKey, Vec<Digest>>,
}

impl DigestFile {
    pub(super) fn new(cluster_id: &str, topic: &str) -> DigestFile {
        DigestFile { cluster_id: cluster_id.to_owned(), topic: topic.to_owned(), digests: BTreeMap::new() }
    }

    /// Refuses a file that is damaged, or is of another cluster or topic.
    pub(super) fn load(&mut self, path: &Path, may_be_absent: bool) -> Result<(), AdminError> {
        let loaded = match text_file::read(path) {
            Ok(text) => self.parse(&text),
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(format!("cannot be read: {error}")),
            Err(_) if may_be_absent => Ok(()),
            Err(_) => Err("does not exist; --save creates it".to_owned()),
        };
        loaded.map_err(|problem| AdminError::usage(format!("the digest file {} {problem}", path.display())))
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = PartitionKey> {
        self.digests.keys().copied()
    }

    pub(super) fn of(&self, partition: PartitionKey) -> &[Digest] {
        self.digests.get(&partition).map_or(&[], Vec::as_slice)
    }

    /// Writes the file with these digests added.
    pub(super) fn save(mut self, path: &Path, added: Vec<(PartitionKey, Digest)>) -> Result<(), AdminError> {
        for (partition, digest) in added {
            self.digests.entry(partition).or_default().push(digest);
        }
        for digests in self.digests.values_mut() {
            digests.sort_by_key(|digest| digest.offsets.start);
            assert!(digests.is_sorted_by(|left, right| left.offsets.end <= right.offsets.start), "no ranges overlap");
        }

        replace(path, &self.text()).tried(|| format!("saving the digests to {}", path.display()))
    }

    fn text(&self) -> String {
        let mut lines = vec![
            format!("{FORMAT} {VERSION}"),
            format!("cluster {}", self.cluster_id),
            format!("topic {}", self.topic),
        ];
        for ((topic_id, partition), digests) in &self.digests {
            for Digest { offsets, records, day, was_unproven, sha256 } in digests {
                let date = day.map_or_else(|| "-".to_owned(), |day| format_moment(day).chars().take(10).collect());
                let basis = if *was_unproven { "unproven" } else { "log" };
                let range = format!("{} {}", offsets.start, offsets.end - 1);
                lines.push(format!("{topic_id} {partition} {range} {records} {date} {basis} {sha256}"));
            }
        }

        lines.push(last_line(&lines));
        lines.join("\n") + "\n"
    }

    /// The error continues a sentence about the file.
    fn parse(&mut self, text: &str) -> Result<(), String> {
        let mut lines: Vec<&str> = text.trim_end().lines().collect();
        match lines.first().and_then(|line| line.split_once(' ')) {
            Some((FORMAT, VERSION)) => {}
            Some((FORMAT, version)) => return Err(format!("has version {version}, and this release reads {VERSION}")),
            _ => return Err("was not written by 'archive verify'".to_owned()),
        }
        if lines.pop() != Some(&last_line(&lines)) || lines.len() < HEADER_LINES {
            return Err("is damaged: its last line is not the checksum of the others; use another copy".to_owned());
        }

        let expected = [format!("cluster {}", self.cluster_id), format!("topic {}", self.topic)];
        for (found, expected) in lines[1..].iter().zip(expected) {
            if *found != expected {
                return Err(format!("belongs to {found}, not to {expected}"));
            }
        }

        for (number, line) in (1..).zip(lines).skip(HEADER_LINES) {
            let (partition, digest) =
                parse_line(line).ok_or_else(|| format!("is damaged: line {number} is invalid"))?;
            let digests = self.digests.entry(partition).or_default();
            if digests.last().is_some_and(|last| last.offsets.end > digest.offsets.start) {
                return Err(format!("is damaged: line {number} overlaps an earlier range"));
            }
            digests.push(digest);
        }
        Ok(())
    }
}

pub(super) fn hex(hash: Context) -> String {
    hex::encode(hash.finish())
}

/// The checksum is that of lines with LF, so a checkout with CRLF does not change it.
fn last_line(lines: &[impl AsRef<str>]) -> String {
    let mut hash = Context::new(&SHA256);
    for line in lines {
        hash.update(line.as_ref().as_bytes());
        hash.update(b"\n");
    }
    format!("end {}", hex(hash))
}

fn parse_line(line: &str) -> Option<(PartitionKey, Digest)> {
    let words: Vec<&str> = line.split(' ').collect();
    let [topic_id, partition, first, last, records, date, basis @ ("log" | "unproven"), sha256] = words[..] else {
        return None;
    };

    let offsets = first.parse().ok()?..last.parse::<i64>().ok()?.checked_add(1)?;
    if offsets.start < 0 || offsets.is_empty() {
        return None;
    }

    let digest = Digest {
        offsets,
        records: records.parse().ok()?,
        day: if date == "-" { None } else { Some(parse_moment(date, 0).ok()?) },
        was_unproven: basis == "unproven",
        sha256: sha256.to_owned(),
    };
    Some(((topic_id.parse().ok()?, partition.parse().ok()?), digest))
}

/// Replaces a file in one step: once the log has expired, the digests in it cannot be made again.
fn replace(path: &Path, text: &str) -> io::Result<()> {
    // A link to the team's copy stays a link.
    let path = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let temporary = path.with_added_extension(format!("{}.tmp", std::process::id()));

    let mut file = File::create(&temporary)?;
    let mut write = || {
        if let Ok(old) = fs::metadata(&path) {
            file.set_permissions(old.permissions())?;
        }
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&temporary, &path)
    };
    write().inspect_err(|_| drop(fs::remove_file(&temporary)))
}
