//! Bounds what repeats itself: each event once a window, the rest as a count.
//!
//! A client that is denied once is mostly denied a thousand times a second. Whoever makes many different events uses up a share of its own:
//! nobody can hide behind somebody else's noise. Denied administration is always reported.

use std::collections::HashMap;

use super::event::{Event, Source};

/// Different events of one source in a window; above it they are only counted.
const EVENTS_PER_SOURCE_MAX: usize = 32;
/// Different events of a window, of all sources together.
const EVENTS_MAX: usize = 4096;

/// The events of the present window.
#[derive(Debug, Default)]
pub(super) struct Repeats {
    seen: HashMap<String, Event>,
    /// How many of `seen` each source has.
    shares: HashMap<Source, usize>,
    left_out: u64,
}

impl Repeats {
    /// Whether the event is to be reported now: it is new in this window.
    pub(super) fn admit(&mut self, event: &Event) -> bool {
        let key = event.key();
        if let Some(seen) = self.seen.get_mut(&key) {
            seen.repeated += 1;
            return false;
        }
        let source = event.source();
        let share = self.shares.get(&source).copied().unwrap_or(0);
        if share >= EVENTS_PER_SOURCE_MAX || self.seen.len() >= EVENTS_MAX {
            let is_reported = event.is_denied_administration();
            self.left_out += u64::from(!is_reported);
            return is_reported;
        }
        self.shares.insert(source, share + 1);
        self.seen.insert(key, event.clone());
        true
    }

    /// Ends the window: the events that happened again, and how many were left out altogether.
    pub(super) fn take(&mut self) -> (Vec<Event>, u64) {
        self.shares.clear();
        let seen = std::mem::take(&mut self.seen);
        let repeated = seen.into_values().filter(|event| event.repeated > 0).collect();
        (repeated, std::mem::take(&mut self.left_out))
    }
}

#[cfg(test)]
mod tests {
    use stream_security::Principal;
    use stream_security::acl::{Operation, ResourceType};

    use super::super::event::What;
    use super::*;

    fn failure(reason: &str) -> Event {
        let what = What::AuthenticationFailed { mechanism: "PLAIN".into(), reason: reason.into() };
        Event::new(None, None, "SASL_PLAINTEXT", what)
    }

    #[test]
    fn what_repeats_is_counted() {
        let mut repeats = Repeats::default();
        assert!(repeats.admit(&failure("a")));
        assert!(!repeats.admit(&failure("a")));
        assert!(!repeats.admit(&failure("a")));
        assert!(repeats.admit(&failure("b")));
        let (repeated, left_out) = repeats.take();
        assert_eq!((repeated.len(), repeated[0].repeated, left_out), (1, 2, 0));
        assert!(repeats.admit(&failure("a")), "a new window");
    }

    fn denied(from: [u8; 4], resource_type: ResourceType, name: usize) -> Event {
        let what = What::Denied { operation: Operation::Create, resource_type, name: name.to_string() };
        Event::new(Some(Principal::user("mallory")), Some((from, 1).into()), "SASL_PLAINTEXT", what)
    }

    #[test]
    fn a_flood_of_different_events_hides_nobody_elses() {
        let mut repeats = Repeats::default();
        let reported = (0..10_000).filter(|n| repeats.admit(&failure(&n.to_string()))).count();
        assert_eq!(reported, EVENTS_PER_SOURCE_MAX);
        assert!(repeats.admit(&denied([10, 0, 0, 1], ResourceType::Topic, 1)), "another kind of event");
        let reported = (0..100).filter(|n| repeats.admit(&denied([10, 0, 0, 1], ResourceType::Topic, *n))).count();
        assert_eq!(reported, EVENTS_PER_SOURCE_MAX - 1);
        assert!(repeats.admit(&denied([10, 0, 0, 2], ResourceType::Topic, 1)), "another address");
        let (repeated, left_out) = repeats.take();
        let expected = 10_000 - EVENTS_PER_SOURCE_MAX + 100 - EVENTS_PER_SOURCE_MAX;
        assert_eq!((repeated.len(), left_out), (1, expected as u64));
    }

    #[test]
    fn denied_administration_is_always_reported() {
        let mut repeats = Repeats::default();
        let all = (0..100).all(|n| repeats.admit(&denied([10, 0, 0, 1], ResourceType::Cluster, n)));
        assert!(all && repeats.take() == (Vec::new(), 0));
    }

    #[test]
    fn all_sources_together_are_bounded() {
        let mut repeats = Repeats::default();
        let from = |n: usize| [10, 0, (n / 256) as u8, (n % 256) as u8];
        let reported = (0..10_000).filter(|n| repeats.admit(&denied(from(*n), ResourceType::Topic, 1))).count();
        assert_eq!(reported, EVENTS_MAX);
    }
}
