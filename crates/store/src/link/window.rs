//! How many transfers are in flight: as few as fill the link.
//!
//! While transfers are fast, one more costs nobody much time, so the window simply grows. Slow transfers have two
//! causes with opposite remedies: a link that is full, and a limit on each request, as over a long distance. So the
//! window then takes a step after each round of transfers, and goes the way in which the link's speed follows it.
//!
//! A timeout or a request to slow down is *congestion*. It halves the window once for each episode, as in TCP, and the
//! window then grows by one transfer in each round, instead of doubling.

use std::time::Duration;

use tokio::time::Instant;

use super::TRANSFERS_MAX;
use super::meter::Sample;

/// With one, the link would be idle during each response.
const TRANSFERS_MIN: usize = 2;
/// A transfer is fast if it takes at most this time, and that of its bytes at [`FAST_BYTES_PER_SECOND`].
const FAST_SECONDS: f64 = 0.5;
const FAST_BYTES_PER_SECOND: f64 = 3e6;
/// Rounds whose concurrency differs by less than this factor cannot be compared.
const COMPARABLE_FACTOR: f64 = 1.15;
/// An episode in which nothing succeeds ends after this time, in case the window itself is why nothing does.
const EPISODE_MAX: Duration = Duration::from_mins(5);
/// For so long after congestion, the window grows slowly.
const SLOW_GROWTH: Duration = Duration::from_mins(1);

#[derive(Debug)]
pub(super) struct Window {
    transfers: usize,
    /// A transfer has had to wait since the last step. Otherwise a larger window would not be used.
    is_full: bool,
    /// Transfers from before the last step say nothing about it.
    stepped_at: Option<Instant>,
    /// The slow transfers since then, and their number.
    round: Sample,
    round_transfers: usize,
    previous_round: Option<Sample>,
    /// The fast transfers with a full window since its size last changed.
    fast_transfers: usize,
    last_episode: Option<Episode>,
}

/// The failures that one halving of the window responds to.
#[derive(Clone, Copy, Debug)]
struct Episode {
    shrunk_at: Instant,
    /// A transfer that began in the smaller window has succeeded.
    is_over: bool,
}

impl Window {
    pub(super) fn new(transfers: usize) -> Window {
        Window {
            transfers,
            is_full: false,
            stepped_at: None,
            round: Sample::default(),
            round_transfers: 0,
            previous_round: None,
            fast_transfers: 0,
            last_episode: None,
        }
    }

    pub(super) fn transfers(&self) -> usize {
        self.transfers
    }

    pub(super) fn note_full(&mut self) {
        self.is_full = true;
    }

    /// Takes a transfer that has succeeded.
    pub(super) fn observe(&mut self, sample: Sample, began: Instant, now: Instant) {
        if let Some(episode) = &mut self.last_episode {
            // Otherwise the transfers that the store did accept would undo the halving at once.
            if began < episode.shrunk_at {
                return;
            }
            episode.is_over = true;
        }

        if sample.seconds <= FAST_SECONDS + sample.bytes / FAST_BYTES_PER_SECOND {
            if std::mem::take(&mut self.is_full) {
                self.grow(now);
            }
            return;
        }

        if self.stepped_at.is_some_and(|stepped_at| began < stepped_at) {
            return;
        }
        self.round = sample.plus(self.round, 1.0);
        self.round_transfers += 1;
        if self.round_transfers < (self.transfers / 2).max(TRANSFERS_MIN) {
            return;
        }

        // At the minimum, only a step up can show whether the link has changed.
        let previous = self.previous_round.replace(self.round);
        let may_gain = previous.is_some_and(|previous| scales(previous, self.round)) || self.transfers == TRANSFERS_MIN;
        if may_gain && self.is_full {
            self.step_to(self.transfers + self.transfers / 2, now);
        } else {
            self.shrink(now);
        }
    }

    /// Takes a transfer that has timed out, or that the store has refused for its load.
    pub(super) fn note_congestion(&mut self, began: Instant, now: Instant) {
        // In an outage the retries fail too, at any size of the window. So only a success ends the episode.
        if let Some(Episode { shrunk_at, is_over }) = self.last_episode
            && (began < shrunk_at || (!is_over && now < shrunk_at + EPISODE_MAX))
        {
            return;
        }

        self.shrink(now);
        self.last_episode = Some(Episode { shrunk_at: now, is_over: false });
    }

    fn grow(&mut self, now: Instant) {
        self.fast_transfers += 1;
        let is_slow = self.last_episode.is_some_and(|episode| now < episode.shrunk_at + SLOW_GROWTH);
        if is_slow && self.fast_transfers < self.transfers {
            return;
        }

        self.transfers = (self.transfers + 1).min(TRANSFERS_MAX);
        self.fast_transfers = 0;
    }

    fn shrink(&mut self, now: Instant) {
        self.step_to(self.transfers / 2, now);
    }

    fn step_to(&mut self, transfers: usize, now: Instant) {
        self.transfers = transfers.clamp(TRANSFERS_MIN, TRANSFERS_MAX);
        self.is_full = false;
        self.stepped_at = Some(now);
        self.round = Sample::default();
        self.round_transfers = 0;
        self.fast_transfers = 0;
    }
}

/// Whether the round with more transfers in flight has gained at least half of what it would on an unlimited link.
fn scales(one: Sample, other: Sample) -> bool {
    let (fewer, more) = if one.concurrency() < other.concurrency() { (one, other) } else { (other, one) };
    let factor = more.concurrency() / fewer.concurrency();
    let gain = more.link_bytes_per_second() / fewer.link_bytes_per_second();
    factor >= COMPARABLE_FACTOR && gain - 1.0 >= (factor - 1.0) / 2.0
}

#[cfg(test)]
mod tests {
    use super::*;

    const FAST: Sample = Sample { bytes: 8e6, seconds: 0.1, link_seconds: 0.1 };
    const SECOND: Duration = Duration::from_secs(1);

    /// The sizes of the window in 40 waves of 8 MB transfers, with these limits in MB/s.
    fn waves(window: &mut Window, of_link: f64, of_request: f64) -> Vec<usize> {
        let mut now = window.stepped_at.unwrap_or_else(Instant::now);
        let mut wave = |_| {
            let transfers = window.transfers();
            let seconds = 8.0 / of_request.min(of_link / transfers as f64);
            let began = now;
            now += Duration::from_secs_f64(seconds);
            for _ in 0..transfers {
                window.note_full();
                window.observe(Sample { bytes: 8e6, seconds, link_seconds: seconds / transfers as f64 }, began, now);
            }
            window.transfers()
        };
        (0..40).map(&mut wave).collect()
    }

    #[test]
    fn a_wide_link_gets_the_whole_window_and_a_narrow_one_the_least() {
        let mut window = Window::new(4);
        assert_eq!(waves(&mut window, 1000.0, 5.0)[2], TRANSFERS_MAX);

        let narrow = waves(&mut window, 1.25, 5.0);
        assert!(narrow[4..].iter().all(|transfers| *transfers <= 3), "{narrow:?}");
    }

    #[test]
    fn slow_requests_on_a_wider_link_are_sent_side_by_side() {
        let sizes = waves(&mut Window::new(4), 10.0, 1.0);
        let mean_speed = sizes[10..].iter().map(|transfers| transfers.min(&10)).sum::<usize>() as f64 / 30.0;
        assert!(mean_speed >= 8.0, "{sizes:?}");
        assert!(sizes.iter().all(|transfers| *transfers < TRANSFERS_MAX), "{sizes:?}");
    }

    #[test]
    fn a_window_that_is_not_used_does_not_grow() {
        let now = Instant::now();
        let mut window = Window::new(4);
        window.observe(FAST, now, now);
        assert_eq!(window.transfers(), 4);
    }

    #[test]
    fn an_episode_ends_with_a_success_in_the_smaller_window_or_after_its_longest_time() {
        let start = Instant::now();
        let at = |seconds: u32| start + SECOND * seconds;
        let mut window = Window::new(32);

        // Two transfers time out, an earlier one gets through, and a retry times out.
        window.note_congestion(at(0), at(30));
        window.note_congestion(at(1), at(31));
        window.observe(FAST, at(2), at(32));
        window.note_congestion(at(31), at(61));
        assert_eq!(window.transfers(), 16);

        window.observe(FAST, at(62), at(63));
        window.note_congestion(at(3), at(64));
        assert_eq!(window.transfers(), 16);
        window.note_congestion(at(64), at(65));
        assert_eq!(window.transfers(), 8);

        window.note_congestion(at(66), at(65) + EPISODE_MAX);
        assert_eq!(window.transfers(), 4);
    }

    #[test]
    fn a_store_that_limits_concurrency_refuses_few_transfers_and_stays_busy() {
        const LIMIT: usize = 8;
        const WAVES: usize = 200;
        let mut window = Window::new(TRANSFERS_MAX);
        let mut now = Instant::now();
        let mut accepted = 0;
        let mut refused = 0;

        for _ in 0..WAVES {
            let began = now;
            let transfers = window.transfers();
            now += SECOND;
            for index in 0..transfers {
                window.note_full();
                if index < LIMIT {
                    accepted += 1;
                    window.observe(FAST, began, now);
                } else {
                    refused += 1;
                    window.note_congestion(began, now);
                }
            }
        }

        assert!(refused * 10 < accepted, "{refused} refused, {accepted} accepted");
        assert!(accepted * 10 > LIMIT * WAVES * 7, "{accepted} accepted");
    }
}
