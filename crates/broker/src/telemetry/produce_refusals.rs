//! Which clients' records were refused lately, for which topic, and why. The alert KafkaProduceErrors divides the errors in the same way.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;
use stream_types::{ErrorCode, Monotonic};

use super::clients::Identity;

const REFUSALS_MAX: usize = 128;
/// No valid name is longer.
const TOPIC_BYTES_MAX: usize = 249;
const REPORTED_FOR: Duration = Duration::from_secs(600);
/// An error that a failover also causes is reported once it has recurred for this long, without a pause of this length.
const LASTING: Duration = Duration::from_secs(120);

/// One error of one client in one topic.
#[derive(Clone, Debug)]
pub(crate) struct ProduceRefusal {
    pub(crate) topic: String,
    /// `None` for requests from the HTTP listeners, and beyond the limit of listed clients.
    pub(crate) client: Option<Identity>,
    pub(crate) error: ErrorCode,
    first: Monotonic,
    pub(crate) last: Monotonic,
}

/// The newest first.
#[derive(Debug, Default)]
pub(crate) struct ProduceRefusals(Mutex<VecDeque<ProduceRefusal>>);

impl ProduceRefusals {
    pub(crate) fn record(&self, now: Monotonic, topic: &str, client: Option<&Identity>, error: ErrorCode) {
        if is_routine(error) || topic.is_empty() || topic.len() > TOPIC_BYTES_MAX {
            return;
        }

        let mut refusals = self.0.lock();
        let is_same =
            |known: &ProduceRefusal| known.error == error && known.topic == topic && known.client.as_ref() == client;
        let index = refusals.iter().position(is_same);
        let refusal = match index.and_then(|index| refusals.remove(index)) {
            Some(known) if now.since(known.last) < LASTING => ProduceRefusal { last: now, ..known },
            _ => ProduceRefusal { topic: topic.to_owned(), client: client.cloned(), error, first: now, last: now },
        };

        refusals.push_front(refusal);
        refusals.truncate(REFUSALS_MAX);
    }

    /// Those that an operator should know of, the newest first.
    pub(crate) fn reported(&self, now: Monotonic) -> Vec<ProduceRefusal> {
        let is_reported = |refusal: &&ProduceRefusal| {
            let has_lasted = refusal.last.since(refusal.first) >= LASTING;
            now.since(refusal.last) < REPORTED_FOR && (has_lasted || !is_transient(refusal.error))
        };
        self.0.lock().iter().filter(is_reported).cloned().collect()
    }
}

/// How a producer learns of a new leader, of its successor, or that its last transaction is still ending.
fn is_routine(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::NotLeaderOrFollower
            | ErrorCode::ConcurrentTransactions
            | ErrorCode::InvalidProducerEpoch
            | ErrorCode::ProducerFenced
    )
}

/// All but the errors that the same records get again, until an operator or a developer acts.
fn is_transient(error: ErrorCode) -> bool {
    !matches!(
        error,
        ErrorCode::InvalidTimestamp
            | ErrorCode::InvalidRecord
            | ErrorCode::InvalidRequiredAcks
            | ErrorCode::InvalidTopicException
            | ErrorCode::CorruptMessage
            | ErrorCode::PolicyViolation
            | ErrorCode::MessageTooLarge
            | ErrorCode::RecordListTooLarge
            | ErrorCode::TopicAuthorizationFailed
            | ErrorCode::TransactionalIdAuthorizationFailed
            | ErrorCode::UnsupportedCompressionType
            | ErrorCode::UnsupportedForMessageFormat
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_reported(error: ErrorCode, seconds: &[u64], now: u64) -> bool {
        let refusals = ProduceRefusals::default();
        for second in seconds {
            refusals.record(Monotonic::from_millis(second * 1000), "t", None, error);
        }
        !refusals.reported(Monotonic::from_millis(now * 1000)).is_empty()
    }

    #[test]
    fn the_errors_of_a_failover_are_reported_only_if_they_last() {
        assert!(is_reported(ErrorCode::InvalidTimestamp, &[0], 599));
        assert!(!is_reported(ErrorCode::InvalidTimestamp, &[0], 600));
        assert!(!is_reported(ErrorCode::NotEnoughReplicas, &[0, 30, 200, 230], 230));
        assert!(is_reported(ErrorCode::NotEnoughReplicas, &[0, 60, 120], 120));
        assert!(!is_reported(ErrorCode::NotLeaderOrFollower, &[0, 60, 120], 120));
    }
}
