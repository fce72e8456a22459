//! Two copies of a cluster on one store. Both run the same seed until their disks are "copied", and then get different records.
//!
//! - Neither deletes or overwrites an object that the other needs to read its records or to be restored.
//! - At most one renews the claim and publishes, and for that one all invariants of its scenario hold. The other may lose the claim; a
//!   cluster without a running copy never does.
//! - A copy that starts after the original has published writes nothing.

use std::collections::BTreeSet;

use super::SimStore;
use super::gate::{Facts, Gate};
use crate::random::{Random, Stream};
use crate::trace::Trace;
use crate::violation::{Checked, Violation, promise};

/// What the seeds have to reach.
pub const OUTCOMES: &[&str] = &["twins/stale-copy-refused", "twins/original-writes", "twins/copy-writes"];

/// The retention of backups (milliseconds). The twins run for less than that after their disks were copied.
pub(crate) const RETENTION: u64 = 30_000;
const TOGETHER: u64 = 28_000;

/// A scenario's cluster.
pub(crate) trait Twin {
    type Token;
    /// The milliseconds of one step.
    const TICK: u64;
    /// How long it runs before the copy, at least.
    const ALONE: u64;

    fn store(&mut self) -> (&mut SimStore<Self::Token>, &mut Trace);

    /// With faults and writes. The scenario's invariants apply if `is_writer`.
    fn step(&mut self, is_writer: bool) -> Checked;

    /// Restarts every broker. Clients and faults follow `random` from now on.
    fn restart(&mut self, random: Random) -> Checked;

    /// The objects that it needs.
    fn needed(&self) -> Result<BTreeSet<String>, Violation>;

    /// Whether the retention of an object that was needed when the disks were copied has ended since.
    fn has_expired(&self, _key: &str) -> bool {
        false
    }
}

/// `twins` are two new worlds of `seed`: the original and the copy.
pub(crate) fn run<T: Twin>(seed: u64, mut twins: [T; 2]) -> Checked {
    let mut random = Random::new(seed, Stream::Network);
    let (ticks, is_stale, was_stopped) =
        (T::ALONE / T::TICK + random.below(100), random.chance(350), random.chance(600));
    for twin in &mut twins {
        twin.store().0.gate = Some(Gate::new(seed));
        (0..ticks).try_for_each(|_| step(twin, true))?;
        promise!(!facts(twin).has_lost, "a cluster has lost its claim without a copy");
        gate(twin).facts.is_copied = true;
    }
    let [original, copy] = &mut twins;
    promise!(original.store().0.objects == copy.store().0.objects, "the same seed gave two different stores");
    copy.store().0.events.clear();
    restart(copy, &mut random)?;
    if was_stopped {
        restart(original, &mut random)?;
    }
    for _ in 0..TOGETHER / T::TICK {
        step_beside(original, copy)?;
        if !is_stale || facts(original).has_renewed {
            step_beside(copy, original)?;
        }
        let (original, copy) = (facts(original), facts(copy));
        promise!(!(original.has_renewed && copy.has_renewed), "both twins publish");
        promise!(!(original.has_lost && copy.has_lost), "both twins have lost the claim");
        promise!(!(is_stale && copy.has_written), "a stale copy has written");
    }
    let outcome = match (facts(original), facts(copy)) {
        (_, Facts { has_lost: true, .. }) if is_stale => "twins/stale-copy-refused",
        (Facts { has_renewed: true, .. }, Facts { has_lost: true, .. }) => "twins/original-writes",
        (Facts { has_lost: true, .. }, Facts { has_renewed: true, .. }) => "twins/copy-writes",
        _ => "twins/undecided",
    };
    original.store().1.outcome(outcome);
    Ok(())
}

fn step(twin: &mut impl Twin, is_writer: bool) -> Checked {
    twin.step(is_writer)?;
    let (store, trace) = twin.store();
    store.advance_gate(trace);
    Ok(())
}

/// Both have the same objects before and after.
fn step_beside<T: Twin>(twin: &mut T, other: &mut T) -> Checked {
    step(twin, !facts(other).has_renewed)?;
    let (before, after) = (&other.store().0.objects, &twin.store().0.objects);
    if before == after {
        return Ok(());
    }
    let changed = before.iter().filter(|(key, bytes)| after.get(*key) != Some(bytes));
    let changed: BTreeSet<String> = changed.map(|(key, _)| key.clone()).collect();
    let mut harmed = &other.needed()? & &changed;
    harmed.retain(|key| !twin.has_expired(key));
    promise!(harmed.is_empty(), "a twin has deleted or overwritten {harmed:?}, which the other needs");
    other.store().0.objects.clone_from(&twin.store().0.objects);
    Ok(())
}

fn restart(twin: &mut impl Twin, random: &mut Random) -> Checked {
    gate(twin).restart();
    gate(twin).random = Random::new(random.draw(), Stream::Network);
    twin.store().0.random = Random::new(random.draw(), Stream::Store);
    twin.restart(Random::new(random.draw(), Stream::Workload))
}

fn gate<T: Twin>(twin: &mut T) -> &mut Gate<T::Token> {
    twin.store().0.gate.as_mut().expect("a twin has a gate")
}

fn facts(twin: &mut impl Twin) -> Facts {
    gate(twin).facts
}
