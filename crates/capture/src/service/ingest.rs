//! One request with events: read, decode, commit, respond. 200 means that every event is committed, to the topic or as a dead letter.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::StatusCode;
use stream_client::{ProducerRecord, partition_for_key};
use stream_types::panics::isolated_fn;
use tokio::time::{Instant, timeout};

use super::dead_letter::{DeadLetter, Origin};
use super::{Capture, Service};
use crate::decode::{Batch, DecodeError, Event, Fault, Limits, RequestHead, UNKNOWN_TOKEN, decode};
use crate::listener::{BodyError, RequestBody};
use crate::memory::{Charge, NoMemory};
use crate::tokens::Team;
use crate::writer::WriteError;

/// What is decoded on a thread that polls sockets: less than a millisecond of work.
const INLINE_LIMITS: Limits = Limits { body_bytes: 192 * 1024, events: 500 };
/// How long a larger body waits for a CPU.
const DECODER_WAIT_MAX: Duration = Duration::from_secs(4);
/// A larger response may not fit into the socket's buffer, so it is charged until the client has read it (bytes).
const UNCHARGED_RESPONSE_BYTES_MAX: usize = 8 * 1024;
const REJECTED: Fault = Fault { path: "", message: "the topic rejects the event" };

/// The form of the response.
#[derive(Clone, Copy, Debug)]
pub(super) enum Protocol {
    /// A status for the whole request.
    First,
    /// A result for each event.
    Second,
}

/// A response other than 200.
#[derive(Debug)]
pub(super) struct Refusal {
    pub(super) status: StatusCode,
    pub(super) message: String,
}

impl Refusal {
    pub(super) fn new(status: StatusCode, message: impl ToString) -> Refusal {
        Refusal { status, message: message.to_string() }
    }

    /// The reason is for the log: it names topics and brokers.
    pub(super) fn unavailable() -> Refusal {
        Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "events cannot be stored now; retry later")
    }
}

impl Service {
    pub(super) async fn ingest(
        &self,
        protocol: Protocol,
        head: RequestHead,
        body: RequestBody,
    ) -> Result<Bytes, Refusal> {
        if head.bearer.as_deref().is_some_and(|token| self.tokens.read().team(token).is_none()) {
            return Err(Refusal::new(StatusCode::UNAUTHORIZED, UNKNOWN_TOKEN));
        }
        let (mut charge, arrival_ms) = (self.memory.charge(), head.arrival_ms);
        let body = body.read(Limits::MAX.body_bytes, &mut charge).await.map_err(|error| match error {
            BodyError::NoMemory(error) => self.no_memory(error),
            error => Refusal::new(error.status(), error),
        })?;
        let (decoded, charge) = self.decode(head, body.into(), charge).await?;
        let charge = Arc::new(charge);
        let deadline = Instant::now() + Capture::COMMIT_WAIT_MAX;
        match decoded {
            Ok(Batch { team, mut events }) => {
                let origin = self.origin(&team, arrival_ms, deadline).await?;
                self.commit(&mut events, &origin, &charge, deadline).await?;
                match protocol {
                    Protocol::First => Ok(r#"{"status":1}"#.into()),
                    Protocol::Second => self.charged(results(&events)).map_err(|error| self.no_memory(error)),
                }
            }
            Err(DecodeError::Malformed { reason, known }) => {
                if let Some((team, value)) = known {
                    let origin = self.origin(&team, arrival_ms, deadline).await?;
                    let letter = DeadLetter { value, path: "", error: reason.clone().into() };
                    self.commit_dead_letters(vec![letter], &origin, &charge, deadline).await?;
                }
                Err(Refusal::new(StatusCode::BAD_REQUEST, reason))
            }
            Err(error @ DecodeError::Unauthorized(_)) => Err(Refusal::new(StatusCode::UNAUTHORIZED, error)),
            Err(error @ DecodeError::TooLarge(..)) => Err(Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, error)),
            Err(DecodeError::NoMemory(error)) => Err(self.no_memory(error)),
        }
    }

    async fn decode(
        &self,
        head: RequestHead,
        body: Bytes,
        mut charge: Charge,
    ) -> Result<(Result<Batch, DecodeError>, Charge), Refusal> {
        let (tokens, body_bytes) = (Arc::clone(&self.tokens.read()), charge.bytes());
        let decode_within = move |limits, charge: &mut Charge| {
            charge.shrink_to(body_bytes);
            decode(&head, &body, &tokens, limits, charge)
        };
        let mut decoded = decode_within(INLINE_LIMITS, &mut charge);
        if matches!(decoded, Err(DecodeError::TooLarge(..))) {
            let busy = || {
                self.events.fail("decoding large requests uses every CPU".to_owned());
                Refusal::unavailable()
            };
            let permit = timeout(DECODER_WAIT_MAX, Arc::clone(&self.decoders).acquire_owned()).await;
            let permit = permit.map_err(|_| busy())?;
            let task = tokio::task::spawn_blocking(isolated_fn(move || {
                let _permit = permit;
                (decode_within(Limits::MAX, &mut charge), charge)
            }));
            (decoded, charge) = task.await.map_err(|_| Refusal::unavailable())?;
        }
        if decoded.is_ok() {
            // The body is freed with the closure.
            charge.shrink_to(charge.bytes() - body_bytes);
        }
        Ok((decoded, charge))
    }

    async fn origin(&self, team: &Team, arrival_ms: i64, deadline: Instant) -> Result<Origin, Refusal> {
        let count = self.writer.partition_count(&self.config.topic, 0, deadline).await;
        let count = count.map_err(|error| self.not_committed(&error))?;
        Ok(Origin { key: team.key.clone(), partition: partition_for_key(&team.key, count), arrival_ms })
    }

    /// Valid events come first: if dead letters cannot be written, they are stored all the same.
    async fn commit(
        &self,
        events: &mut [Event],
        origin: &Origin,
        charge: &Arc<Charge>,
        deadline: Instant,
    ) -> Result<(), Refusal> {
        let (mut letters, mut records, mut valid) = (Vec::new(), Vec::new(), Vec::new());
        for event in events {
            let value = event.value.clone();
            if let Some(Fault { path, message }) = event.fault {
                letters.push(DeadLetter { value, path, error: message.into() });
                continue;
            }
            records.push(ProducerRecord {
                partition: Some(origin.partition),
                key: Some(origin.key.clone()),
                value: Some(value),
                headers: Vec::new(),
                // Not the event's time: retention could delete imported events at once.
                timestamp: Some(origin.arrival_ms),
            });
            valid.push(event);
        }
        let outcomes = self.writer.write(&self.config.topic, records, charge, deadline).await;
        let outcomes = outcomes.map_err(|error| self.not_committed(&error))?;
        self.events.commit(outcomes.iter().filter(|outcome| outcome.is_ok()).count());
        for (event, outcome) in valid.into_iter().zip(outcomes) {
            match outcome {
                Ok(_) => {}
                Err(error) if error.is_rejection() => {
                    event.fault = Some(REJECTED);
                    letters.push(DeadLetter { value: event.value.clone(), path: "", error: error.to_string().into() });
                }
                Err(error) => return Err(self.not_committed(&error)),
            }
        }
        self.commit_dead_letters(letters, origin, charge, deadline).await
    }

    fn charged(&self, response: Vec<u8>) -> Result<Bytes, NoMemory> {
        struct Charged {
            response: Vec<u8>,
            _charge: Charge,
        }

        impl AsRef<[u8]> for Charged {
            fn as_ref(&self) -> &[u8] {
                &self.response
            }
        }

        if response.len() <= UNCHARGED_RESPONSE_BYTES_MAX {
            return Ok(response.into());
        }
        let mut charge = self.memory.charge();
        charge.set_slow(true)?;
        charge.grow(response.capacity())?;
        Ok(Bytes::from_owner(Charged { response, _charge: charge }))
    }

    fn not_committed(&self, error: &WriteError) -> Refusal {
        self.events.fail(format!("{} cannot write to topic {}: {error}", self.principal, self.config.topic));
        Refusal::unavailable()
    }

    pub(super) fn no_memory(&self, error: NoMemory) -> Refusal {
        self.events.fail(error.to_string());
        Refusal::unavailable()
    }
}

/// The response of the second protocol. No message of a fault needs escaping.
fn results(events: &[Event]) -> Vec<u8> {
    let mut response = br#"{"results":{"#.to_vec();
    for (index, event) in events.iter().enumerate() {
        if index > 0 {
            response.push(b',');
        }
        response.extend_from_slice(&event.id);
        match event.fault {
            None => response.extend_from_slice(br#":{"result":"ok"}"#),
            Some(Fault { message, .. }) => {
                response.extend_from_slice(format!(r#":{{"result":"drop","details":"{message}"}}"#).as_bytes());
            }
        }
    }
    response.extend_from_slice(b"}}");
    response
}
