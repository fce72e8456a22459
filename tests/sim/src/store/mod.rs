//! An object store that fails, hangs, and stores a write but reports an error.
//!
//! A request is one attempt with a deadline, as in the broker: it always gets exactly one response. After
//! [`Response::Failed`] a write may have taken effect, may never do so, or may do so much later. A request takes effect
//! even if its sender has crashed meanwhile.

mod gate;
pub mod twins;

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;

use crate::random::{Random, Stream};
use crate::trace::Trace;

/// When a request that hangs is given up (milliseconds).
pub const DEADLINE: u64 = 3_000;

/// The faults that a scenario with this store has to reach.
pub const OUTCOMES: &[&str] =
    &["store/refused", "store/hung", "store/applied-but-failed", "store/applied-after-deadline", "store/outage"];

/// One operation.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub enum Request {
    Create { key: String, bytes: Bytes },
    Put { key: String, bytes: Bytes },
    Get { key: String },
    GetRange { key: String, range: Range<usize> },
    Delete { key: String },
    List { prefix: String },
}

/// Its result.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Response {
    /// Of `Create`, `Put` and `Delete`.
    Done,
    /// Of `Create`: the object is unchanged.
    AlreadyExists,
    /// Of `Get` and `GetRange`.
    Object(Bytes),
    /// Of `Get` and `GetRange`.
    NotFound,
    /// Of `List`, in order.
    Keys(Vec<String>),
    /// An error or the deadline.
    Failed,
}

#[derive(Debug)]
enum Event<Token> {
    /// The request takes effect. Without a token, its sender gets no word of that.
    Apply(Request, Option<Token>),
    Respond(Token, Response),
}

/// The store. A `Token` says who gets a response.
#[derive(Debug)]
pub struct SimStore<Token> {
    objects: BTreeMap<String, Bytes>,
    events: BTreeMap<(u64, u64), Event<Token>>,
    event_count: u64,
    random: Random,
    faults_per_mille: u64,
    outage_end: u64,
    /// Only for [`twins`].
    gate: Option<gate::Gate<Token>>,
    polled_at: u64,
}

impl<Token> SimStore<Token> {
    /// An empty store. The seed decides how often it fails.
    pub fn new(seed: u64) -> SimStore<Token> {
        let mut random = Random::new(seed, Stream::Store);
        let faults_per_mille = *random.pick(&[30, 150, 400]);
        let (objects, events) = (BTreeMap::new(), BTreeMap::new());
        SimStore { objects, events, event_count: 0, random, faults_per_mille, outage_end: 0, gate: None, polled_at: 0 }
    }

    /// Sends a request at `now` (milliseconds).
    pub fn submit(&mut self, now: u64, token: Token, request: Request, trace: &mut Trace) {
        match (&mut self.gate, &request) {
            (Some(gate), Request::Create { .. } | Request::Put { .. } | Request::Delete { .. }) => {
                gate.enter(token, request)
            }
            _ => self.send(now, token, request, trace),
        }
    }

    fn advance_gate(&mut self, trace: &mut Trace) {
        let Some(gate) = &mut self.gate else { return };
        for (token, request) in gate.advance(&mut self.objects) {
            match request {
                Some(request) => self.send(self.polled_at, token, request, trace),
                None => self.at(self.polled_at, Event::Respond(token, Response::Failed)),
            }
        }
    }

    fn send(&mut self, now: u64, token: Token, request: Request, trace: &mut Trace) {
        let soon = now + self.random.between(1, 40);
        if now >= self.outage_end && !self.random.chance(self.faults_per_mille) {
            return self.at(soon, Event::Apply(request, Some(token)));
        }
        let kinds = if now < self.outage_end { 2 } else { 9 };
        let (outcome, applied_at, failed_at) = match self.random.below(kinds) {
            0 | 2 => ("store/refused", None, soon),
            1 | 3 => ("store/hung", None, now + DEADLINE),
            4 | 5 => ("store/applied-but-failed", Some(soon), soon + 1),
            6 | 7 => {
                let late = now + self.random.between(DEADLINE + 1, 4 * DEADLINE);
                ("store/applied-after-deadline", Some(late), now + DEADLINE)
            }
            _ => {
                self.outage_end = now + self.random.between(DEADLINE, 5 * DEADLINE);
                ("store/outage", None, soon)
            }
        };
        trace.outcome(outcome);
        if let Some(applied_at) = applied_at {
            self.at(applied_at, Event::Apply(request, None));
        }
        self.at(failed_at, Event::Respond(token, Response::Failed));
    }

    /// Lets everything happen that is due at `now`, and returns the responses that have arrived.
    pub fn poll(&mut self, now: u64) -> Vec<(Token, Response)> {
        self.polled_at = now;
        let mut responses = Vec::new();
        while let Some(entry) = self.events.first_entry().filter(|entry| entry.key().0 <= now) {
            let ((due, _), event) = entry.remove_entry();
            match event {
                Event::Apply(request, token) => {
                    let response = self.apply(request);
                    if let Some(token) = token {
                        let arrival = due + self.random.between(1, 40);
                        self.at(arrival, Event::Respond(token, response));
                    }
                }
                Event::Respond(token, response) => responses.push((token, response)),
            }
        }
        responses
    }

    /// When [`SimStore::poll`] has something to do next. `None` if no request is under way, not even a late one.
    pub fn next_due(&self) -> Option<u64> {
        self.events.keys().next().map(|(due, _)| *due)
    }

    /// Later requests succeed.
    pub fn heal(&mut self) {
        (self.faults_per_mille, self.outage_end) = (0, 0);
    }

    /// What is stored, for oracles.
    pub fn objects(&self) -> &BTreeMap<String, Bytes> {
        &self.objects
    }

    fn at(&mut self, due: u64, event: Event<Token>) {
        self.event_count += 1;
        self.events.insert((due, self.event_count), event);
    }

    fn apply(&mut self, request: Request) -> Response {
        match request {
            Request::Create { key, .. } if self.objects.contains_key(&key) => Response::AlreadyExists,
            Request::Create { key, bytes } | Request::Put { key, bytes } => {
                self.objects.insert(key, bytes);
                Response::Done
            }
            Request::Get { key } => self.objects.get(&key).cloned().map_or(Response::NotFound, Response::Object),
            Request::GetRange { key, range } => match self.objects.get(&key) {
                None => Response::NotFound,
                Some(bytes) if range.start >= bytes.len() => Response::Failed,
                Some(bytes) => Response::Object(bytes.slice(range.start..range.end.min(bytes.len()))),
            },
            Request::Delete { key } => {
                self.objects.remove(&key);
                Response::Done
            }
            Request::List { prefix } => {
                Response::Keys(self.objects.keys().filter(|key| key.starts_with(&prefix)).cloned().collect())
            }
        }
    }
}
