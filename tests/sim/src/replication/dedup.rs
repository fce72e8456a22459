//! The scenario `guarantees` deduplicates [`Partition::Events`], whose producer often sends an event again.
//!
//! - An acknowledged event is committed: at its own offset, or earlier and within the window.
//! - It is not stored twice within the window, unless a power loss may have cost its sample.

use bytes::Bytes;
use stream_codec::batch::RecordView;
use stream_log::{DedupConfig, EventId, IdHasher, IdSource};
use stream_types::Offset;

use super::config::Partition;
use super::process::{Process, ProcessEvent};
use super::{Event, Replication};
use crate::violation::{Checked, promise};

/// What the scenario aims for.
pub const GUARANTEE_OUTCOMES: &[&str] = &[
    "dedup/append-waited",
    "dedup/repeat-dropped",
    "dedup/stored-after-window",
    "hold/position-unknown",
    "hold/segments-kept",
    "replication/retention",
    "replication/truncated",
];

const WINDOW_MILLIS: u64 = 3_000;
/// Clocks drift, and a sample can be much older or younger than the arrival of its records if they wait or travel slowly.
const EARLY_MILLIS: u64 = 50;
const LATE_MILLIS: u64 = 1_300;
/// Small, so that a load takes several steps.
const LOAD_BYTES: usize = 1_000;

/// The key is the id, and the value is when the record reached its leader.
#[derive(Debug)]
struct KeyId;

impl IdSource for KeyId {
    fn id_of<'a>(&self, record: &'a RecordView) -> EventId<'a> {
        EventId::Bytes(record.key.as_deref().unwrap_or_default().into())
    }
}

pub(super) fn config(process: &Process) -> DedupConfig {
    DedupConfig {
        hasher: IdHasher::new(KeyId, u128::from(process.life).to_le_bytes()),
        window_ms: WINDOW_MILLIS as i64,
    }
}

impl Replication<'_> {
    /// The scenario `guarantees`. It has only the faults that may lose no committed record. Wall clocks differ, and are not set.
    pub fn with_guarantees(mut self) -> Self {
        (self.config.has_guarantees, self.config.has_disasters) = (true, false);
        self.history_mut(Partition::Events).has_gaps = true;
        self.schedule.at(100, Event::WakeNamedGroup);
        self
    }

    /// A new id, one that may still be in flight, or one from about a window ago.
    pub(super) fn next_event_id(&mut self) -> u64 {
        let age_max = *self.workload_random.pick(&[0, 0, 100, 1_500, WINDOW_MILLIS + 2 * LATE_MILLIS]);
        self.millis.saturating_sub(self.workload_random.between(0, age_max)) / 40
    }

    pub(super) fn schedule_id_load(&mut self, process: &Process) {
        self.trace.outcome("dedup/append-waited");
        let delay = self.schedule.random().between(1, 8);
        self.after(delay, process, ProcessEvent::LoadIds);
    }

    pub(super) fn load_ids(&mut self, process: &mut Process) -> Checked {
        let Some(hosted) = process.replicas.get(&Partition::Events) else { return Ok(()) };
        let (effects, error) = hosted.replica.writer().load_ids(self.now(process), LOAD_BYTES);
        promise!(error.is_none(), "broker {} cannot load its ids: {error:?}", process.node);
        self.carry_out(process, Partition::Events, effects);
        Ok(())
    }

    pub(super) fn check_event(&mut self, offset: Offset, id: &Option<Bytes>, value: &Option<Bytes>) -> Checked {
        let (history, arrival) = (self.history(Partition::Events), millis_of(value));
        let earlier = history.last_with_key(id, offset).map(|(offset, value)| (offset, millis_of(value)));
        if !history.has_records(offset..offset.plus(1)) {
            let has_original = earlier.is_some_and(|(_, stored)| arrival <= stored + WINDOW_MILLIS + LATE_MILLIS);
            promise!(
                has_original,
                "the event {id:?} of {arrival} was acknowledged at {offset}, and is committed only at {earlier:?}"
            );
            self.trace.outcome("dedup/repeat-dropped");
            return Ok(());
        }
        history.check_acknowledged(offset, id, value)?;
        if let Some((first, stored)) =
            earlier.filter(|(first, stored)| !history.may_be_deleted(*first) && *stored > self.last_power_loss)
        {
            promise!(
                self.millis + EARLY_MILLIS >= stored + WINDOW_MILLIS,
                "the event {id:?} is stored at {first} and at {offset}"
            );
            self.trace.outcome("dedup/stored-after-window");
        }
        Ok(())
    }
}

fn millis_of(value: &Option<Bytes>) -> u64 {
    String::from_utf8_lossy(value.as_deref().unwrap_or_default()).parse().expect("the value is a time")
}
