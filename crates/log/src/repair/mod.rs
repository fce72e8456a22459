//! Repair of a damaged log. Every intact batch stays, at its offset.
//!
//! ```text
//! damaged   |0 ======== xx ========|100 ====
//! isolated  |0 ========|  |42 =====|100 ====      the hole 40..42 is a gap between two segments
//! filled    |0 ========|40|42 =====|100 ====
//! ```
//! 1. `survey` reads segments, and finds the offsets without an intact batch.
//! 2. `isolate` splits a damaged segment into its intact runs. From then on the log has only valid segments, so recovery, reads and
//!    truncation need to know nothing of damaged bytes. Reads stop at a hole (`holes`), and resume behind it.
//! 3. `fill` stages batches from another copy, and installs them as a new segment with one rename. Their state is derived first.
//! 4. If no copy has them, `accept` fills the hole with abort markers and empty batches.
//!
//! `missing` makes a hole of offsets that only another copy has shown to be lost. Where no range fits, `staged` collects a whole copy.

mod accept;
mod fill;
mod holes;
mod isolate;
mod markers;
mod missing;
mod room;
mod staged;
mod survey;

pub use accept::{LostTransaction, Repaired, TransactionFate};
pub use fill::{Fill, FillError};
pub use holes::Hole;
pub(crate) use holes::HolesFile;
pub use isolate::Isolation;
pub(crate) use markers::markers_in;
pub use staged::StagedLog;
pub use survey::{Loss, RepairPlan, WrongEpoch};
