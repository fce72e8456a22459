//! Counting and replaying dead letters. They are read a batch at a time, in bounded memory.

mod count;
mod duplicates;
mod forecast;
mod generations;
mod letter;
mod offset_set;
mod original;
mod pending;
mod plan;
mod progress;
mod read;
mod reason;
mod replay;
mod resume;
mod send;
mod unattended;
mod unreplayed;
mod untrusted;
mod wave;
mod writers;

pub use count::{Counts, LetterCount, letters};
pub use letter::Letter;
pub use original::{Original, original_at};
pub use pending::{Pending, PendingCounter};
pub use plan::{Destination, Plan};
pub use progress::REPLAY_GROUP;
pub use read::{DEFAULT_TOPIC, Range, Reader, Selection, Terminal};
pub use replay::{Outcome, Replay, ReplayOptions};
pub use unattended::{Counted, LettersToReplay, Replayed, count_letters, replay_letters};
pub use unreplayed::{SourceRange, Unreplayed};
