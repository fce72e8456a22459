//! Where a search continues. It is part of the URL, so any broker can serve the next piece.
//!
//! ```text
//! BEGAN.LOOKED.FOUND  then any of  .PARTITION-OFFSET[-AGE][_END]  .xMISSING_PARTITION  .sSKIPPED
//! ```
//! `AGE` is the time of the partition's next record, in milliseconds before `BEGAN`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

use serde::{Serialize, Serializer};

/// Partitions of one cursor in a URL.
const PARTITIONS_MAX: usize = 10_000;

/// The progress of a search.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Cursor {
    /// When it began, in milliseconds since 1970: `15m` means 15 minutes before that.
    pub began: i64,
    /// Offsets that were scanned.
    pub looked: u64,
    /// Records that matched.
    pub found: u64,
    /// Values that the filter could not be applied to.
    pub skipped: u64,
    /// The partitions that are not done.
    pub positions: BTreeMap<i32, CursorPosition>,
    /// Partitions that could not be read, wholly or in part.
    pub missing: BTreeSet<i32>,
    /// The search leaves out later offsets, assuming that timestamps rise.
    pub is_cut_at_time: bool,
}

/// Where a search continues in one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct CursorPosition {
    /// Newest first: the offset after the next record. Oldest first: that of the next record.
    pub offset: i64,
    /// Approximate timestamp of the next record. With it, a page reads only the partitions that it shows.
    pub time: Option<i64>,
    /// Oldest first: the offset at which the search ends.
    pub end: Option<i64>,
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.began, self.looked, self.found)?;
        for (partition, CursorPosition { offset, time, end }) in &self.positions {
            write!(f, ".{partition}-{offset}")?;
            if let Some(age) = time.and_then(|time| self.began.checked_sub(time)).filter(|age| *age >= 0) {
                write!(f, "-{age}")?;
            }
            if let Some(end) = end {
                write!(f, "_{end}")?;
            }
        }
        // A count of zero stands for the cut.
        if self.is_cut_at_time {
            f.write_str(".s0")?;
        }
        self.missing.iter().try_for_each(|partition| write!(f, ".x{partition}"))?;
        if self.skipped > 0 { write!(f, ".s{}", self.skipped) } else { Ok(()) }
    }
}

impl FromStr for Cursor {
    type Err = ();

    fn from_str(text: &str) -> Result<Cursor, ()> {
        let mut parts = text.split('.');
        let mut next = || parts.next().ok_or(());
        let mut cursor =
            Cursor { began: number(next()?)?, looked: number(next()?)?, found: number(next()?)?, ..Cursor::default() };
        for part in parts {
            if cursor.positions.len() + cursor.missing.len() == PARTITIONS_MAX {
                return Err(());
            }
            if let Some(partition) = part.strip_prefix('x') {
                cursor.missing.insert(number(partition)?);
            } else if part == "s0" {
                cursor.is_cut_at_time = true;
            } else if let Some(skipped) = part.strip_prefix('s') {
                cursor.skipped = number(skipped)?;
            } else {
                let (partition, rest) = part.split_once('-').ok_or(())?;
                let (rest, end) = split_number(rest, '_')?;
                let (offset, age) = split_number(rest, '-')?;
                let time = age.map(|age| cursor.began - age);
                cursor.positions.insert(number(partition)?, CursorPosition { offset: number(offset)?, time, end });
            }
        }
        Ok(cursor)
    }
}

impl Serialize for Cursor {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// Never negative.
fn number<T: TryFrom<u64>>(text: &str) -> Result<T, ()> {
    text.parse::<u64>().ok().and_then(|number| T::try_from(number).ok()).ok_or(())
}

/// The text before a separator, and the number after it.
fn split_number(text: &str, separator: char) -> Result<(&str, Option<i64>), ()> {
    match text.split_once(separator) {
        Some((before, after)) => Ok((before, Some(number(after)?))),
        None => Ok((text, None)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_round_trips() {
        let positions = BTreeMap::from([
            (0, CursorPosition { offset: 1500, time: Some(1_766_518_559_000), end: Some(1600) }),
            (12, CursorPosition { offset: i64::MAX, time: None, end: None }),
        ]);
        let cursor = Cursor {
            began: 1_766_518_560_000,
            looked: 7,
            found: 1,
            skipped: 2,
            positions,
            missing: [3].into(),
            is_cut_at_time: true,
        };
        assert_eq!(cursor.to_string(), "1766518560000.7.1.0-1500-1000_1600.12-9223372036854775807.s0.x3.s2");
        assert_eq!(cursor.to_string().parse(), Ok(cursor));
    }

    #[test]
    fn an_invalid_cursor_is_rejected() {
        for text in ["", "1", "1.2.x", "1.2.3.4", "1.2.3.0--5", "1.2.3.-1-5", "1.2.3.", "99999999999999999999.0.0"] {
            assert!(Cursor::from_str(text).is_err(), "{text}");
        }
    }
}
