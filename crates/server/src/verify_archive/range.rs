//! The verdict on a range of offsets, and the counts that it follows from.

use std::ops::Range;

use super::digests::Digest;
use super::topic_state::PartitionState;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Verdict {
    MatchesLog,
    MatchesDigest {
        was_unproven: bool,
    },
    /// `saved_records` is the count of a saved digest that does not match.
    Different {
        saved_records: Option<u64>,
    },
    /// Compaction has removed some of its records, so their lines could not be compared. The others match the log.
    Compacted,
    Unproven(Doubt),
    /// The user has declared it expired.
    Expired,
    /// It waits for the archive.
    Pending,
}

/// Why the log proves nothing about a range.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Doubt {
    NotInLog,
    /// Offsets without a record on either side, where compaction may have removed one that was archived.
    CompactedGaps,
    /// Archived records that the log lacks although it is not compacted, as after a restore.
    LostInLog,
    /// Records after the last object, where the archive's group does not say whether they were archived.
    NoProgress,
}

/// How many offsets have something in common, and the first of them.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Offsets {
    pub(super) count: u64,
    pub(super) first: i64,
}

impl Offsets {
    pub(super) fn add(&mut self, offset: i64) {
        if self.count == 0 {
            self.first = offset;
        }
        self.count += 1;
    }
}

/// What the archive and the log have in a range.
#[derive(Clone, Debug, Default)]
pub(super) struct Tally {
    /// The archive's lines.
    pub(super) records: u64,
    /// Lines where the log has nothing.
    pub(super) only_archived: u64,
    /// Markers and aborted records without a line.
    pub(super) left_out: u64,
    /// Committed records without a line.
    pub(super) missing: Offsets,
    /// Lines that differ from their records.
    pub(super) altered: Offsets,
    /// Lines where the log has a marker or an aborted record.
    pub(super) uncommitted: Offsets,
}

#[derive(Debug)]
pub(super) struct OffsetRange {
    pub(super) offsets: Range<i64>,
    pub(super) verdict: Verdict,
    pub(super) tally: Tally,
    /// The key of the object with its records.
    pub(super) object: Option<String>,
}

/// The verdict on a range that lies wholly inside the log or wholly outside it, or that has a `saved` digest.
pub(super) fn decide(
    offsets: &Range<i64>,
    tally: &Tally,
    sha256: &str,
    saved: Option<&Digest>,
    state: &PartitionState,
) -> Verdict {
    let saved_records = saved.filter(|saved| saved.sha256 != sha256).map(|saved| saved.records);
    if saved_records.is_some() || tally.missing.count + tally.altered.count + tally.uncommitted.count > 0 {
        return Verdict::Different { saved_records };
    }

    let doubt = if offsets.start < state.log.start || offsets.end > state.log.end {
        Some(Doubt::NotInLog)
    } else if state.is_compacted && gaps(offsets, tally) > 0 {
        Some(Doubt::CompactedGaps)
    } else if !state.is_compacted && tally.only_archived > 0 {
        Some(Doubt::LostInLog)
    } else {
        None
    };

    match (doubt, saved) {
        // Only a digest covers the content of records that were compacted since.
        (_, Some(saved)) if doubt.is_some() || tally.only_archived > 0 => {
            Verdict::MatchesDigest { was_unproven: saved.was_unproven }
        }
        (Some(doubt), _) => Verdict::Unproven(doubt),
        (None, _) if tally.only_archived > 0 => Verdict::Compacted,
        (None, _) => Verdict::MatchesLog,
    }
}

/// The offsets that have no line, and that the log does not explain.
fn gaps(offsets: &Range<i64>, tally: &Tally) -> u64 {
    offsets.end.abs_diff(offsets.start) - tally.records - tally.left_out - tally.missing.count
}

impl OffsetRange {
    /// A range whose records were not compared.
    pub(super) fn unread(offsets: Range<i64>, verdict: Verdict) -> OffsetRange {
        OffsetRange { offsets, verdict, tally: Tally::default(), object: None }
    }

    /// Appends this range, or extends the last one if it has the same verdict. Each difference keeps its own row.
    pub(super) fn append_to(self, ranges: &mut Vec<OffsetRange>) {
        match ranges.last_mut() {
            _ if self.offsets.is_empty() => {}
            Some(last) if last.verdict == self.verdict && !matches!(self.verdict, Verdict::Different { .. }) => {
                assert_eq!(last.offsets.end, self.offsets.start, "the ranges leave no offset out");
                last.offsets.end = self.offsets.end;
                last.tally.records += self.tally.records;
                last.tally.only_archived += self.tally.only_archived;
                last.tally.left_out += self.tally.left_out;
            }
            _ => ranges.push(self),
        }
    }

    /// Its name in the output.
    pub(super) fn status(&self) -> &'static str {
        match self.verdict {
            Verdict::MatchesLog => "matches-log",
            Verdict::MatchesDigest { .. } => "matches-digest",
            Verdict::Different { .. } => "different",
            Verdict::Compacted => "compacted",
            Verdict::Unproven(_) => "unproven",
            Verdict::Expired => "expired",
            Verdict::Pending => "pending",
        }
    }

    /// What the status alone does not say; possibly empty.
    pub(super) fn detail(&self) -> String {
        let only_archived = self.tally.only_archived;
        let gaps = gaps(&self.offsets, &self.tally);
        match self.verdict {
            Verdict::Compacted => format!("records compacted since, and not compared: {only_archived}"),
            Verdict::MatchesDigest { was_unproven: true } => "it was unproven when the digest was saved".to_owned(),
            Verdict::MatchesLog | Verdict::MatchesDigest { .. } | Verdict::Expired => String::new(),
            Verdict::Different { saved_records } => self.differences(saved_records),
            Verdict::Unproven(Doubt::NotInLog) if gaps == 0 => "not in the log".to_owned(),
            Verdict::Unproven(Doubt::NotInLog) => format!("not in the log; number of offsets without a record: {gaps}"),
            Verdict::Unproven(Doubt::CompactedGaps) => {
                format!("number of offsets without a record in the archive or the compacted log: {gaps}")
            }
            Verdict::Unproven(Doubt::LostInLog) => format!("archived records that the log lacks: {only_archived}"),
            Verdict::Unproven(Doubt::NoProgress) => {
                "the archive's group has no offset, so these may not be archived yet".to_owned()
            }
            Verdict::Pending => "not archived yet".to_owned(),
        }
    }

    fn differences(&self, saved_records: Option<u64>) -> String {
        let Tally { missing, altered, uncommitted, records, .. } = self.tally;
        let mut parts = Vec::new();
        for (offsets, kind) in [(missing, "missing"), (altered, "altered"), (uncommitted, "uncommitted")] {
            match offsets.count {
                0 => {}
                1 => parts.push(format!("1 {kind} record, at offset {}", offsets.first)),
                count => parts.push(format!("{count} {kind} records, the first at offset {}", offsets.first)),
            }
        }

        match saved_records {
            Some(saved) if saved == records => parts.push("the saved digest has other content".to_owned()),
            Some(saved) => parts.push(format!("the saved digest has a record count of {saved}")),
            None => {}
        }
        parts.join("; ")
    }
}
