//! The times that divide a backup into what is certain and what needs evidence.

use stream_store_logic::backup::CLOCK_MARGIN;
use stream_types::WallMillis;

/// A backup can have commits from this long after its time, because its logs are read one by one (milliseconds).
const CUT_MS_MAX: i64 = 5_000;

/// Of backups that are not one cut.
#[derive(Clone, Copy, Debug)]
pub(in super::super) struct Horizon {
    /// The earliest time up to which the backup of a partition is complete.
    oldest: WallMillis,
    /// The time of the newest backup.
    newest: WallMillis,
    /// By how much two clocks may differ.
    margin_ms: i64,
}

impl Horizon {
    pub(in super::super) fn new(oldest: WallMillis, newest: WallMillis, has_one_clock: bool) -> Horizon {
        let margin_ms = if has_one_clock { 0 } else { CLOCK_MARGIN.as_millis() as i64 };
        Horizon { oldest, newest, margin_ms }
    }

    pub(in super::super) fn oldest(self) -> WallMillis {
        self.oldest
    }

    pub(in super::super) fn newest(self) -> WallMillis {
        self.newest
    }

    /// Every backup has what was committed before this time, by whichever broker's clock.
    pub(in super::super) fn certain(self) -> WallMillis {
        self.less_margin(self.oldest)
    }

    /// What happened before this time cannot depend on anything uncertain, by whichever broker's clock.
    pub(super) fn settled(self) -> WallMillis {
        self.less_margin(self.certain())
    }

    /// Whether a backup that is complete up to `until` has what another broker's clock puts at `time`.
    pub(super) fn covers(self, until: WallMillis, time: WallMillis) -> bool {
        time < self.less_margin(until)
    }

    /// Whether something of this time may depend on what a backup lacks.
    pub(super) fn is_uncertain(self, time: WallMillis) -> bool {
        self.certain() <= time && !self.is_from_wrong_clock(time)
    }

    /// A time long after all backups is from a clock that was ahead once, and says nothing.
    pub(super) fn is_from_wrong_clock(self, time: WallMillis) -> bool {
        time.0.saturating_sub(CUT_MS_MAX) > self.newest.0
    }

    fn less_margin(self, time: WallMillis) -> WallMillis {
        WallMillis(time.0.saturating_sub(self.margin_ms))
    }
}
