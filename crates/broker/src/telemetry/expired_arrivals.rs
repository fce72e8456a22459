//! Which clients have lately sent records that had expired before they arrived, and to which topic.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;
use stream_log::ExpiredBatch;
use stream_types::{Monotonic, Now};

use super::clients::Identity;

const ARRIVALS_MAX: usize = 128;
/// An arrival is reported while its records stay, and at least this long.
const REPORTED_FOR_MIN: Duration = Duration::from_secs(600);
/// A younger record has only been slower than a very short retention, which is no fault of its client.
const AGE_MILLIS_MIN: i64 = 60_000;

/// The last expired batch of one client in one topic.
#[derive(Clone, Debug)]
pub(crate) struct ExpiredArrival {
    pub(crate) topic: String,
    /// `None` for requests from the HTTP listeners, and beyond the limit of listed clients.
    pub(crate) client: Option<Identity>,
    pub(crate) batch: ExpiredBatch,
    pub(crate) at: Monotonic,
}

/// The newest first.
#[derive(Debug, Default)]
pub(crate) struct ExpiredArrivals(Mutex<VecDeque<ExpiredArrival>>);

impl ExpiredArrivals {
    pub(crate) fn record(&self, now: Now, topic: &str, client: Option<&Identity>, batch: ExpiredBatch) {
        if now.wall.0.saturating_sub(batch.timestamp) < AGE_MILLIS_MIN {
            return;
        }

        let at = now.monotonic;
        let mut arrivals = self.0.lock();
        let index = arrivals.iter().position(|known| known.topic == topic && known.client.as_ref() == client);
        let arrival = match index.and_then(|index| arrivals.remove(index)) {
            Some(known) => ExpiredArrival { batch, at, ..known },
            None => ExpiredArrival { topic: topic.to_owned(), client: client.cloned(), batch, at },
        };

        arrivals.push_front(arrival);
        arrivals.truncate(ARRIVALS_MAX);
    }

    /// Those that an operator should know of, the newest first.
    pub(crate) fn reported(&self, now: Monotonic) -> Vec<ExpiredArrival> {
        let is_reported = |arrival: &&ExpiredArrival| {
            now.since(arrival.at) < Duration::from_millis(arrival.batch.grace_ms.unsigned_abs()).max(REPORTED_FOR_MIN)
        };
        self.0.lock().iter().filter(is_reported).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use stream_types::WallMillis;

    use super::*;

    fn is_reported(age_ms: i64, grace_ms: i64, after_ms: u64) -> bool {
        let arrivals = ExpiredArrivals::default();
        let now = Now { monotonic: Monotonic::default(), wall: WallMillis(age_ms) };
        arrivals.record(now, "t", None, ExpiredBatch { timestamp: 0, grace_ms });
        !arrivals.reported(Monotonic::from_millis(after_ms)).is_empty()
    }

    #[test]
    fn an_arrival_is_reported_while_its_records_stay() {
        assert!(is_reported(60_000, 3_600_000, 3_599_999));
        assert!(!is_reported(60_000, 3_600_000, 3_600_000));
        assert!(is_reported(60_000, 1, 599_999));
        assert!(!is_reported(59_999, 1, 0));
    }
}
