//! One broker of partition logs, leaders and the group coordinator, small enough to lose power at every operation of every short
//! workload.

mod exhaustive;
mod groups;
mod host;
mod oracle;
pub(crate) mod partition;

use stream_coordinator::GroupReply;
use stream_log::LogError;
use stream_types::Offset;

pub use exhaustive::{Workload, every_workload, run_workload};

/// The process ends: its disk failed it.
#[derive(Clone, Debug)]
pub(crate) struct Down {
    reason: String,
}

impl Down {
    pub(crate) fn new(reason: impl ToString) -> Down {
        Down { reason: reason.to_string() }
    }
}

impl<E: Into<LogError>> From<E> for Down {
    fn from(error: E) -> Down {
        Down::new(error.into())
    }
}

/// An answer that may leave.
#[derive(Clone, Debug)]
pub(crate) enum Released {
    Produce {
        token: u64,
        first_offset: Offset,
    },
    Group {
        token: u64,
        reply: GroupReply,
    },
    /// The coordinator is not there, or not yet.
    Refused {
        token: u64,
    },
}

impl Released {
    fn token(&self) -> u64 {
        let (Released::Produce { token, .. } | Released::Group { token, .. } | Released::Refused { token }) = self;
        *token
    }
}
