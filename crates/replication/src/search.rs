//! What one pass of a repair has found out about the holes of a log, and the verdict on them.
//!
//! Records are [`Absent`] only if every source has said that it lacks every one of them. A pass that ends early, or skips a source,
//! therefore never gives records up.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use stream_types::{NodeId, Offset};

/// Where batches can come from.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Source {
    /// Another replica.
    Replica(NodeId),
    /// Tiered storage and the backups.
    Store,
}

/// Something that has happened in a pass.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Observation {
    /// Batches were installed.
    Filled,
    /// The replica has changed, or its log was busy.
    Changed,
    /// The log has other holes than when the pass began.
    NewHoles,
    /// Why this source may still have records.
    Uncertain(Source, String),
    /// Why the repair cannot go on, whatever the sources have.
    Obstacle(String),
    /// An intact replica is in sync, and can take over.
    Successor,
    /// No range from the leader can repair this log, but its whole log would.
    NeedsCopy,
    /// The same, and the log has nothing to serve while that is copied.
    Unusable,
}

/// The record of one pass.
#[derive(Debug)]
pub struct Search {
    /// Every source, and the offsets that it lacks.
    lacking: BTreeMap<Source, Vec<Range<Offset>>>,
    observations: Vec<Observation>,
}

/// What follows from a pass for the holes that remain.
#[derive(PartialEq, Eq, Debug)]
pub enum Verdict {
    /// Another pass may get further at once.
    Retry,
    /// A source may have their records.
    Wait,
    /// None has.
    Absent(Absent),
}

/// The evidence that no source has some offsets. Only [`Search::verdict`] produces it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Absent(Vec<Range<Offset>>);

impl Search {
    /// Begins a pass over these other replicas, and the store.
    pub fn new(replicas: impl IntoIterator<Item = NodeId>) -> Search {
        let sources = replicas.into_iter().map(Source::Replica).chain([Source::Store]);
        Search { lacking: sources.map(|source| (source, Vec::new())).collect(), observations: Vec::new() }
    }

    /// A pass that has ended before it requested any records.
    pub fn ended_by(observation: Observation) -> Search {
        Search { observations: vec![observation], ..Search::new([]) }
    }

    /// Adds an observation, unless it is known.
    pub fn note(&mut self, observation: Observation) {
        if !self.has(&observation) {
            self.observations.push(observation);
        }
    }

    /// The source has responded that it has no intact copy of these offsets. A broker without a store or a backup says so of all.
    pub fn note_lacking(&mut self, source: Source, offsets: Range<Offset>) {
        let lacking = self.lacking.get_mut(&source).expect("only the sources of the pass are queried");
        let place = lacking.partition_point(|known| known.start <= offsets.start);
        lacking.insert(place, offsets);
    }

    /// Whether this has happened.
    pub fn has(&self, observation: &Observation) -> bool {
        self.observations.contains(observation)
    }

    /// Decides on the `holes` that the log has after the pass, in the order of their offsets.
    pub fn verdict(&self, holes: Vec<Range<Offset>>) -> Verdict {
        let mut has_obstacle = false;
        for observation in &self.observations {
            match observation {
                Observation::Filled | Observation::Changed | Observation::NewHoles => return Verdict::Retry,
                Observation::Uncertain(..) | Observation::Obstacle(_) => has_obstacle = true,
                Observation::Successor | Observation::NeedsCopy | Observation::Unusable => {}
            }
        }

        let is_absent = |hole: &Range<Offset>| self.lacking.values().all(|lacking| covers(lacking, hole));
        if has_obstacle || !holes.iter().all(is_absent) {
            return Verdict::Wait;
        }
        Verdict::Absent(Absent(holes))
    }

    /// Why the pass was not conclusive, for the operator.
    pub fn obstacles(&self) -> Vec<String> {
        let reasons = self.observations.iter().filter_map(|observation| match observation {
            Observation::Uncertain(_, reason) | Observation::Obstacle(reason) => Some(reason.clone()),
            _ => None,
        });
        reasons.collect()
    }

    /// The other replicas that may have records of the holes.
    pub fn uncertain_replicas(&self) -> BTreeSet<NodeId> {
        let replicas = self.observations.iter().filter_map(|observation| match observation {
            Observation::Uncertain(Source::Replica(node), _) => Some(*node),
            _ => None,
        });
        replicas.collect()
    }
}

impl Absent {
    /// It covers no offset.
    pub const NOTHING: Absent = Absent(Vec::new());

    /// Whether all these offsets are absent.
    pub fn covers(&self, offsets: &Range<Offset>) -> bool {
        covers(&self.0, offsets)
    }
}

impl std::fmt::Display for Source {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Source::Replica(node) => write!(f, "broker {node}"),
            Source::Store => f.write_str("the object store"),
        }
    }
}

/// `ranges` are in the order of their starts, and may overlap.
fn covers(ranges: &[Range<Offset>], offsets: &Range<Offset>) -> bool {
    let mut next = offsets.start;
    for range in ranges {
        if range.contains(&next) {
            next = range.end;
        }
    }
    next >= offsets.end
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOLE: Range<Offset> = Offset(10)..Offset(20);
    const OTHER: Source = Source::Replica(NodeId(2));

    fn search(lacking: &[(Source, i64, i64)]) -> Search {
        let mut search = Search::new([NodeId(2)]);
        for (source, start, end) in lacking {
            search.note_lacking(*source, Offset(*start)..Offset(*end));
        }
        search
    }

    #[test]
    fn records_are_absent_only_if_every_source_lacks_all_of_them() {
        let verdict = |lacking: &[(Source, i64, i64)]| search(lacking).verdict(vec![HOLE]);
        assert_eq!(verdict(&[]), Verdict::Wait);
        assert_eq!(verdict(&[(OTHER, 10, 20)]), Verdict::Wait);
        assert_eq!(verdict(&[(Source::Store, 10, 20)]), Verdict::Wait);
        assert_eq!(verdict(&[(Source::Store, 10, 20), (OTHER, 10, 14), (OTHER, 15, 20)]), Verdict::Wait);

        let Verdict::Absent(absent) = verdict(&[(Source::Store, 0, 30), (OTHER, 14, 20), (OTHER, 10, 15)]) else {
            panic!("both sources lack the hole");
        };
        assert!(absent.covers(&HOLE));
        assert!(!absent.covers(&(Offset(10)..Offset(21))));
        assert!(!Absent::NOTHING.covers(&HOLE));
    }

    #[test]
    fn a_change_or_a_failure_outweighs_what_the_sources_have_said() {
        for (observation, verdict) in [
            (Observation::Filled, Verdict::Retry),
            (Observation::Changed, Verdict::Retry),
            (Observation::NewHoles, Verdict::Retry),
            (Observation::Uncertain(Source::Store, "unreachable".to_owned()), Verdict::Wait),
            (Observation::Obstacle("the disk is full".to_owned()), Verdict::Wait),
        ] {
            let mut search = search(&[(Source::Store, 10, 20), (OTHER, 10, 20)]);
            search.note(observation);
            assert_eq!(search.verdict(vec![HOLE]), verdict);
        }
    }
}
